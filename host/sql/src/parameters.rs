//! Connection parameters and their names.

use url::form_urlencoded;

use crate::mask;

/// PostgreSQL parameters that the driver implements.
const DRIVER: &[&str] = &[
    "application_name",
    "dbname",
    "host",
    "hostaddr",
    "options",
    "password",
    "port",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "ssl-mode",
    "ssl-root-cert",
    "sslcert",
    "sslkey",
    "sslmode",
    "sslrootcert",
    "statement-cache-capacity",
    "user",
];

/// MariaDB and MySQL parameters that the driver reads. It skips others without a word.
pub(crate) const MARIADB: &[&str] = &[
    "charset",
    "collation",
    "socket",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "ssl-mode",
    "sslca",
    "sslcert",
    "sslkey",
    "sslmode",
    "statement-cache-capacity",
    "time-zone",
    "timezone",
    "tls-sni-servername",
];

/// How various clients name the schema.
pub(crate) const SCHEMA: &[&str] = &["search_path", "currentSchema", "schema"];

/// Parameters of libpq that do not change which database is reached.
const TUNING: &[&str] = &[
    "channel_binding",
    "client_encoding",
    "connect_timeout",
    "fallback_application_name",
    "gssencmode",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "passfile",
    "require_auth",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "sslcompression",
    "sslcrl",
    "sslnegotiation",
    "sslpassword",
    "sslsni",
    "target_session_attrs",
    "tcp_user_timeout",
];

pub(crate) fn is_for_driver(key: &str) -> bool {
    DRIVER.contains(&key) || key.starts_with("options[")
}

pub(crate) fn is_known(key: &str) -> bool {
    is_for_driver(key) || SCHEMA.contains(&key) || TUNING.contains(&key)
}

/// Whether the value of this parameter may be a secret.
pub(crate) fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    ["pass", "pwd", "secret", "token"]
        .iter()
        .any(|word| key.contains(word))
}

/// Whether another client may take this parameter for a demand for TLS.
fn is_about_tls(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    ["ssl", "tls", "cert", "encrypt", "channel_binding"]
        .iter()
        .any(|word| key.contains(word))
}

/// Decoded query parameters.
pub(crate) struct Query(pub(crate) Vec<(String, String)>);

impl Query {
    /// What precedes a URL's parameters, and those.
    pub(crate) fn split(url: &str) -> (&str, Self) {
        let url = url.split('#').next().unwrap_or_default().trim_end();
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let pairs = form_urlencoded::parse(query.as_bytes()).into_owned();
        (base, Self(pairs.collect()))
    }

    /// The last value under any of these names.
    pub(crate) fn get(&self, names: &[&str]) -> Option<&str> {
        let found = self
            .0
            .iter()
            .rfind(|(key, _)| names.contains(&key.as_str()));
        found.map(|(_, value)| value.as_str())
    }

    /// One warning per parameter that has no effect.
    pub(crate) fn ignored(
        &self,
        url: &str,
        is_used: impl Fn(&str, &str) -> bool,
        tls_advice: &str,
    ) -> Vec<String> {
        // An unknown key may be the rest of a password that was not encoded.
        let mut after_secret = mask::has_stray_secret(url);
        let mut warnings = Vec::new();
        for (key, value) in &self.0 {
            after_secret |= is_secret(key);
            if is_used(key, value) {
                continue;
            }
            let mut warning = if after_secret && !is_known(key) {
                "an unknown connection parameter is ignored".to_owned()
            } else {
                format!("the connection parameter `{key}` is not supported and is ignored")
            };
            if is_about_tls(key) {
                warning = format!("{warning}; {tls_advice}");
            }
            warnings.push(warning);
        }
        warnings
    }
}

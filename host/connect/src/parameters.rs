//! Connection parameters and their names.

use percent_encoding::percent_decode_str;

use crate::{UrlError, mariadb, mask, postgres};

/// Names the file from which a metadata URL was read.
pub(crate) const LOGIN_FILE: &str = "login-file";

/// PostgreSQL parameters that select the server and the session.
const SERVER: &[&str] = &[
    "application_name",
    "dbname",
    "host",
    "hostaddr",
    "options",
    "password",
    "port",
    "statement-cache-capacity",
    "user",
    LOGIN_FILE,
];

/// The same for MariaDB and MySQL.
const MARIADB_SERVER: &[&str] = &[
    "charset",
    "collation",
    "socket",
    "statement-cache-capacity",
    "time-zone",
    "timezone",
    LOGIN_FILE,
];

/// How various clients name the schema.
pub(crate) const SCHEMA: &[&str] = &["search_path", "currentSchema", "schema"];

/// Parameters of libpq that are ignored. None of them demands anything of a server.
const TUNING: &[&str] = &[
    "client_encoding",
    "connect_timeout",
    "fallback_application_name",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "passfile",
    "sslcompression",
    "sslpassword",
    "target_session_attrs",
    "tcp_user_timeout",
];

/// The parameters that have an effect on MariaDB and MySQL.
pub(crate) fn of_mariadb() -> impl Iterator<Item = &'static str> {
    MARIADB_SERVER
        .iter()
        .copied()
        .chain(mariadb::security::parameters())
}

/// The parameters of PostgreSQL, with an effect or without.
pub(crate) fn of_postgres() -> impl Iterator<Item = &'static str> {
    [SERVER, postgres::security::PARAMETERS, SCHEMA, TUNING]
        .into_iter()
        .flatten()
        .copied()
}

/// Whether this is one of [`of_postgres`], or a setting of the server.
pub(crate) fn is_known(key: &str) -> bool {
    of_postgres().any(|known| known == key) || key.starts_with("options[")
}

pub(crate) fn is_ignored(key: &str) -> bool {
    !is_known(key) || TUNING.contains(&key)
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
    const WORDS: [&str; 11] = [
        "ssl",
        "tls",
        "cert",
        "encrypt",
        "channelbinding",
        "requireauth",
        "secure",
        "verify",
        "truststore",
        "keystore",
        "unauthorized",
    ];
    let letters = letters(key);
    let is_setting = key.starts_with("options[");
    !is_setting && (letters == "ca" || WORDS.iter().any(|word| letters.contains(word)))
}

/// What the spellings of one name have in common.
fn letters(key: &str) -> String {
    key.to_ascii_lowercase()
        .replace(|c: char| !c.is_ascii_alphabetic(), "")
}

/// Whether another client may take this value as a refusal of TLS, or of its checks.
pub(crate) fn means_no(value: &str) -> bool {
    let words = [
        "false",
        "0",
        "no",
        "off",
        "none",
        "disable",
        "disabled",
        "skip-verify",
    ];
    words.iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Decoded query parameters.
pub(crate) struct Query(pub(crate) Vec<(String, String)>);

impl Query {
    /// What precedes a URL's parameters, and those.
    pub(crate) fn split(url: &str) -> (&str, Self) {
        let url = url.split('#').next().unwrap_or_default().trim_end();
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        (base, Self(pairs.map(decode_pair).collect()))
    }

    /// The last value under any of these names.
    pub(crate) fn get(&self, names: &[&str]) -> Option<&str> {
        let found = self
            .0
            .iter()
            .rfind(|(key, _)| names.contains(&key.as_str()));
        found.map(|(_, value)| value.as_str())
    }

    /// Each parameter, with its name in quotes unless that may be the rest of a password that was not
    /// encoded.
    fn named(&self, url: &str) -> impl Iterator<Item = (&str, &str, Option<String>)> {
        let mut after_secret = mask::has_stray_secret(url);
        self.0.iter().map(move |(key, value)| {
            after_secret |= is_secret(key);
            let name = (!after_secret || is_known(key)).then(|| format!("`{key}`"));
            (key.as_str(), value.as_str(), name)
        })
    }

    /// Refuses a parameter about TLS that is not `known`. `advice` gets its value.
    pub(crate) fn refuse_unknown_tls(
        &self,
        url: &str,
        known: &[&str],
        advice: fn(&str) -> &'static str,
    ) -> Result<(), UrlError> {
        let mut all = self.named(url);
        let unknown = all.find(|(key, ..)| is_about_tls(key) && !known.contains(key));
        let Some((key, value, name)) = unknown else {
            return Ok(());
        };
        let advice = match known.iter().find(|known| letters(known) == letters(key)) {
            Some(spelling) => format!("write `{spelling}`"),
            None => advice(value).to_owned(),
        };
        let name = name.unwrap_or_else(|| "about TLS".to_owned());
        Err(UrlError::Setting(format!(
            "the parameter {name} is not supported; {advice}"
        )))
    }

    /// One warning per parameter that has no effect.
    pub(crate) fn ignored(&self, url: &str, is_used: impl Fn(&str, &str) -> bool) -> Vec<String> {
        let mut warnings = Vec::new();
        for (key, value, name) in self.named(url) {
            if is_used(key, value) {
                continue;
            }
            warnings.push(match name {
                Some(name) => {
                    format!("the connection parameter {name} is not supported and is ignored")
                }
                None => "an unknown connection parameter is ignored".to_owned(),
            });
        }
        warnings
    }
}

/// Many libraries write a space as `+`. In a login it is a plus, as it is to libpq.
fn decode_pair(pair: &str) -> (String, String) {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    let key = decode(key);
    let value = if matches!(&*key, "user" | "password") {
        decode(value)
    } else {
        decode(&value.replace('+', " "))
    };
    (key, value)
}

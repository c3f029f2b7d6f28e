//! The names of connection parameters.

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

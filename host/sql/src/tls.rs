//! Where the driver's certificate checks differ from those of the servers' own clients.

use std::env::{home_dir, var};

use sqlx::mysql::MySqlSslMode;
use sqlx::postgres::PgSslMode;

use crate::UrlError;
use crate::parameters::Query;
use crate::server::{Pem, PostgresServer, Tls};

pub(crate) const POSTGRES_ADVICE: &str =
    "only sslmode=verify-full ensures TLS with the right server";

pub(crate) const MARIADB_ADVICE: &str =
    "only ssl-mode=VERIFY_IDENTITY ensures TLS with the right server";

/// The variables with which libpq protects a connection, and which the driver does not read.
const IGNORED_VARIABLES: [&str; 10] = [
    "PGCHANNELBINDING",
    "PGREQUIREAUTH",
    "PGREQUIRESSL",
    "PGSSLCERTMODE",
    "PGSSLCRL",
    "PGSSLCRLDIR",
    "PGSSLMAXPROTOCOLVERSION",
    "PGSSLMINPROTOCOLVERSION",
    "PGSSLNEGOTIATION",
    "PGSSLSNI",
];

const NEVER_ENCRYPTED: &str = "sslmode=allow never uses TLS, even if the server demands it; set \
    sslmode=require or verify-full";

const NOT_VERIFIED: &str = "sslrootcert is set, but this sslmode does not verify the server's \
    certificate; set sslmode=verify-full, or verify-ca to skip the host name check";

const NOT_PINNED: &str = "the system's root certificates are trusted in addition to sslrootcert; \
    to trust only that file, set SSL_CERT_FILE to it and unset SSL_CERT_DIR";

/// Apply `sslrootcert=system`. Also returns a warning if libpq would check more.
pub(crate) fn configure(tls: &mut Tls, query: &Query) -> Result<Option<&'static str>, UrlError> {
    let named = query.get(&["sslrootcert", "ssl-root-cert", "ssl-ca"]);
    let Some(root) = named
        .map(str::to_owned)
        .or_else(|| var("PGSSLROOTCERT").ok())
    else {
        let is_allow = matches!(tls.mode, PgSslMode::Allow);
        return Ok(is_allow.then_some(NEVER_ENCRYPTED));
    };
    let system = root == "system";
    if system {
        // The driver always loads the system's roots, so there is nothing to add.
        tls.root = Some(Pem::Text(String::new()));
        if named.is_some()
            && query.get(&["sslmode", "ssl-mode"]).is_none()
            && var("PGSSLMODE").is_err()
        {
            tls.mode = PgSslMode::VerifyFull;
        }
    }
    let pinned = is_pinned(&root);
    let warning = match tls.mode {
        PgSslMode::Disable => None,
        PgSslMode::Allow | PgSslMode::Prefer | PgSslMode::Require => Some(NOT_VERIFIED),
        // Anyone can obtain a certificate from a public authority.
        PgSslMode::VerifyCa if system => {
            return Err(UrlError::Form(
                "sslrootcert=system needs sslmode=verify-full",
            ));
        }
        PgSslMode::VerifyCa | PgSslMode::VerifyFull => (!system && !pinned).then_some(NOT_PINNED),
    };
    Ok(warning)
}

/// Whether this file has also replaced the system's roots.
fn is_pinned(root: &str) -> bool {
    var("SSL_CERT_FILE").is_ok_and(|file| file == root)
        && var("SSL_CERT_DIR").unwrap_or_default().is_empty()
}

/// One warning for each file that libpq would use for this server without being told to.
pub(crate) fn ignored_files(server: &PostgresServer) -> Vec<String> {
    let tls = &server.tls;
    let may_use_tls = server.socket().is_none() && !matches!(tls.mode, PgSslMode::Disable);
    let Some(home) = home_dir().filter(|_| may_use_tls) else {
        return Vec::new();
    };
    let files = [
        (&tls.root, "root.crt", "sslmode=verify-full and sslrootcert"),
        (&tls.certificate, "postgresql.crt", "sslcert and sslkey"),
    ];
    files
        .into_iter()
        .filter(|(named, file, _)| named.is_none() && home.join(".postgresql").join(file).exists())
        .map(|(_, file, settings)| {
            format!("~/.postgresql/{file} is ignored; to use it, set {settings}")
        })
        .collect()
}

/// One warning for each of libpq's TLS variables that is set without effect.
pub(crate) fn ignored_variables() -> Vec<String> {
    let value = |name: &str| var(name).ok().filter(|value| !value.is_empty());
    let ignored = IGNORED_VARIABLES
        .iter()
        .filter(|name| value(name).is_some());
    let mut warnings: Vec<String> = ignored
        .map(|name| {
            format!("the variable {name} is not supported and is ignored; {POSTGRES_ADVICE}")
        })
        .collect();
    if value("PGSSLMODE").is_some_and(|mode| mode.parse::<PgSslMode>().is_err()) {
        warnings.push(format!(
            "the variable PGSSLMODE is invalid and is ignored; {POSTGRES_ADVICE}"
        ));
    }
    warnings
}

/// A warning if the clients of MariaDB or MySQL would do more with the URL's certificates.
pub(crate) fn mariadb_warning(mode: MySqlSslMode, query: &Query) -> Option<&'static str> {
    let client = query.get(&["sslcert", "ssl-cert", "sslkey", "ssl-key"]);
    match (mode, query.get(&["sslca", "ssl-ca"])) {
        (MySqlSslMode::VerifyCa | MySqlSslMode::VerifyIdentity, Some(root)) => (!is_pinned(root))
            .then_some(
                "the system's root certificates are trusted in addition to ssl-ca; to trust only \
             that file, set SSL_CERT_FILE to it and unset SSL_CERT_DIR",
            ),
        (_, Some(_)) => Some(
            "the parameter ssl-ca is ignored, because this ssl-mode does not verify the server's \
             certificate; set ssl-mode=VERIFY_IDENTITY, or VERIFY_CA to skip the host name check",
        ),
        (MySqlSslMode::Disabled | MySqlSslMode::Preferred, None) => client.and(Some(
            "the parameters ssl-cert and ssl-key are ignored without TLS, which this ssl-mode \
             does not require; set ssl-mode=REQUIRED or VERIFY_IDENTITY",
        )),
        _ => None,
    }
}

//! Where the driver's certificate checks differ from libpq's.

use std::env::var;

use sqlx::postgres::{PgConnectOptions, PgSslMode};

use crate::UrlError;
use crate::postgres::Query;

const NOT_VERIFIED: &str = "sslrootcert is set, but this sslmode does not verify the server's \
    certificate; set sslmode=verify-full, or verify-ca to skip the host name check";

const NOT_PINNED: &str = "the system's root certificates are trusted in addition to sslrootcert; \
    to trust only that file, set SSL_CERT_FILE to it and unset SSL_CERT_DIR";

/// Apply `sslrootcert=system`. Also returns a warning if libpq would check more.
pub(crate) fn configure(
    mut options: PgConnectOptions,
    query: &Query,
) -> Result<(PgConnectOptions, Option<&'static str>), UrlError> {
    let named = query.get(&["sslrootcert", "ssl-root-cert", "ssl-ca"]);
    let Some(root) = named
        .map(str::to_owned)
        .or_else(|| var("PGSSLROOTCERT").ok())
    else {
        return Ok((options, None));
    };
    let system = root == "system";
    if system {
        // The driver always loads the system's roots, so there is nothing to add.
        options = options.ssl_root_cert_from_pem(Vec::new());
        if named.is_some()
            && query.get(&["sslmode", "ssl-mode"]).is_none()
            && var("PGSSLMODE").is_err()
        {
            options = options.ssl_mode(PgSslMode::VerifyFull);
        }
    }
    let pinned =
        var("SSL_CERT_FILE") == Ok(root) && var("SSL_CERT_DIR").unwrap_or_default().is_empty();
    let warning = match options.get_ssl_mode() {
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
    Ok((options, warning))
}

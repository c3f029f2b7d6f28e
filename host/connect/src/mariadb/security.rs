//! What a MariaDB or MySQL URL demands of a connection.

use sqlx::mysql::MySqlSslMode;

use crate::UrlError;
use crate::parameters::Query;
use crate::tls::{Check, Client, Pem, Tls};

/// How the `mysql` client, sqlx and Go's driver name the cleartext plugin.
const CLEARTEXT: [&str; 3] = [
    "enable-cleartext-plugin",
    "enable_cleartext_plugin",
    "allowCleartextPasswords",
];

/// The other parameters that are read here.
const TLS: [&str; 9] = [
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "ssl-mode",
    "sslca",
    "sslcert",
    "sslkey",
    "sslmode",
    "tls-sni-servername",
];

pub(crate) fn parameters() -> impl Iterator<Item = &'static str> {
    TLS.into_iter().chain(CLEARTEXT)
}

#[derive(Clone, Debug)]
pub(super) struct Security {
    /// `None` if TLS is disabled.
    pub(super) tls: Option<Tls>,
    pub(super) requires_tls: bool,
    /// The name that the certificate must have, if it is not the host's.
    pub(super) server_name: Option<String>,
    /// Whether the server may ask for the password itself, as it does for a token, LDAP or PAM.
    pub(super) allows_cleartext: bool,
}

impl Security {
    /// A certificate's file implies TLS, and an authority's implies its check.
    pub(super) fn of(query: &Query) -> Result<Self, UrlError> {
        let mode = query
            .get(&["ssl-mode", "sslmode"])
            .map_or(Ok(MySqlSslMode::Preferred), str::parse);
        let mode = mode.map_err(|_| {
            UrlError::Form(
                "sslmode or ssl-mode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY",
            )
        })?;
        let check = match (mode, file(query, &["ssl-ca", "sslca"])) {
            (MySqlSslMode::VerifyIdentity, Some(authority)) => Check::IssuerAndHost(authority),
            (MySqlSslMode::VerifyIdentity, None) => Check::System,
            (_, Some(authority)) => Check::Issuer(authority),
            // Anyone can obtain a certificate from a public authority.
            (MySqlSslMode::VerifyCa, None) => {
                return Err(UrlError::Form(
                    "ssl-mode=VERIFY_CA needs ssl-ca; for the system's authorities, write \
                     ssl-mode=VERIFY_IDENTITY",
                ));
            }
            (_, None) => Check::Nothing,
        };
        let mut tls = Tls::new(Client::Mysql, check);
        tls.identity = match (
            file(query, &["ssl-cert", "sslcert"]),
            file(query, &["ssl-key", "sslkey"]),
        ) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some((certificate, key)),
            _ => return Err(UrlError::Form("set both ssl-cert and ssl-key, or neither")),
        };
        let is_disabled = matches!(mode, MySqlSslMode::Disabled);
        let is_demanded = !matches!(mode, MySqlSslMode::Preferred)
            || !matches!(tls.check, Check::Nothing)
            || tls.identity.is_some();
        Ok(Self {
            requires_tls: is_demanded && !is_disabled,
            tls: (!is_disabled).then_some(tls),
            server_name: text(query, &["tls-sni-servername"]).map(str::to_owned),
            allows_cleartext: allows_cleartext(query)?,
        })
    }
}

fn text<'a>(query: &'a Query, names: &[&str]) -> Option<&'a str> {
    query.get(names).filter(|value| !value.is_empty())
}

fn file(query: &Query, names: &[&str]) -> Option<Pem> {
    Some(Pem::File(text(query, names)?.into()))
}

fn allows_cleartext(query: &Query) -> Result<bool, UrlError> {
    let value = query.get(&CLEARTEXT).unwrap_or("false");
    match value.to_ascii_lowercase().as_str() {
        "" | "true" | "1" | "on" => Ok(true),
        "false" | "0" | "off" => Ok(false),
        _ => Err(UrlError::Form(
            "enable-cleartext-plugin must be true or false",
        )),
    }
}

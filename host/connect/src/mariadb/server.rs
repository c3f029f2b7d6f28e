//! Connects sqlx to a MariaDB or MySQL server.

use std::sync::Arc;
use std::{fmt, io};

use percent_encoding::percent_decode_str;
use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection, MySqlSslMode};
use tokio::net::UnixStream;
use url::Url;

use super::login::log_in;
use super::packet::{Meter, RowLimit};
use super::security::Security;
use crate::bridge::{Bridge, relay};
use crate::parameters::{self, Query};
use crate::transport::Endpoint;
use crate::{DatabaseUrl, UrlError, login_file, mask};

/// How to reach a server and log in.
#[derive(Clone)]
pub struct MysqlServer {
    url: String,
    options: MySqlConnectOptions,
    pub(super) password: String,
    pub(super) security: Security,
}

impl fmt::Debug for MysqlServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&mask(&self.url))
    }
}

impl MysqlServer {
    /// Reads a URL.
    ///
    /// # Errors
    /// It is invalid, or has a demand that cannot be honoured.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let (_, query) = Query::split(text);
        let known: Vec<_> = parameters::of_mariadb().collect();
        query.refuse_unknown_tls(text, &known, tls_advice)?;
        let mut security = Security::of(&query)?;
        let url: Url = text.parse().map_err(UrlError::invalid)?;
        // The caller sets the session up, which saves a round trip.
        let options = MySqlConnectOptions::from_url(&url)?
            .pipes_as_concat(false)
            .no_engine_substitution(false)
            .timezone(None)
            .set_names(false)
            .disable_statement_logging();
        if security.allows_cleartext && options.get_socket().is_none() {
            if security.tls.is_none() {
                return Err(UrlError::Form(
                    "the cleartext plugin needs TLS or a socket; remove ssl-mode=DISABLED",
                ));
            }
            security.requires_tls = true;
        }
        let password = percent_decode_str(url.password().unwrap_or_default());
        Ok(Self {
            url: text.to_owned(),
            options,
            password: password.decode_utf8_lossy().into_owned(),
            security,
        })
    }

    /// The host, port, socket, user and database.
    pub fn address(&self) -> &MySqlConnectOptions {
        &self.options
    }

    pub(super) fn endpoint(&self) -> Endpoint {
        match self.options.get_socket() {
            Some(path) => Endpoint::Unix(path.clone()),
            None => Endpoint::Host(self.options.get_host().to_owned(), self.options.get_port()),
        }
    }

    /// Opens a connection. The caller must set the character set, time zone and SQL mode.
    ///
    /// # Errors
    /// The server cannot be reached, does not meet the URL's demands, or refuses the login.
    pub async fn connect(&self) -> Result<MySqlConnection, sqlx::Error> {
        self.connect_limited(Arc::default()).await
    }

    /// Like [`Self::connect`], with a limit on the size of a row.
    ///
    /// # Errors
    /// As for [`Self::connect`].
    pub async fn connect_limited(
        &self,
        limit: Arc<RowLimit>,
    ) -> Result<MySqlConnection, sqlx::Error> {
        let server = self.with_current_login();
        let bridge = Bridge::new("mysql")?;
        let options = server.options.clone().socket(bridge.path());
        let options = options.ssl_mode(MySqlSslMode::Disabled);
        let serve = |driver| server.serve(driver, Meter::new(limit.clone()));
        Box::pin(bridge.run(options.connect(), serve)).await
    }

    async fn serve(&self, mut driver: UnixStream, mut meter: Meter) -> io::Result<()> {
        let socket = log_in(self, &mut driver).await?;
        relay(driver, socket, move |bytes| meter.admit(bytes));
        Ok(())
    }

    fn with_current_login(&self) -> Self {
        let mut server = self.clone();
        if let Some(DatabaseUrl::Mariadb(current)) = login_file::current(&self.url) {
            let options = server.options.username(current.options.get_username());
            server.options = options.password(&current.password);
            (server.password, server.security) = (current.password, current.security);
        }
        server
    }

    pub(crate) fn expose(&self) -> &str {
        &self.url
    }
}

fn tls_advice(value: &str) -> &'static str {
    if parameters::means_no(value) {
        "write ssl-mode=VERIFY_IDENTITY to verify the server, ssl-mode=REQUIRED only to encrypt, or \
         ssl-mode=DISABLED for no TLS"
    } else {
        "write ssl-mode=VERIFY_IDENTITY, with ssl-ca=FILE for a private authority"
    }
}

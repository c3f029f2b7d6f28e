//! Connects sqlx to a PostgreSQL server.

use std::io;

use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use url::form_urlencoded;

use super::server::PostgresServer;
use crate::bridge::{Bridge, relay};

impl PostgresServer {
    /// Opens a connection for the metadata.
    ///
    /// # Errors
    /// The server cannot be reached, does not meet the URL's demands, or refuses the login.
    pub async fn connect(&self) -> Result<PgConnection, sqlx::Error> {
        Box::pin(self.connect_with(|options| async move { options.connect().await })).await
    }

    /// Like [`Self::connect`], for another of the driver's types. The options work only until `open`
    /// has finished.
    ///
    /// # Errors
    /// As for [`Self::connect`].
    pub async fn connect_with<T, F: Future<Output = Result<T, sqlx::Error>>>(
        &self,
        open: impl FnOnce(PgConnectOptions) -> F,
    ) -> Result<T, sqlx::Error> {
        let bridge = Bridge::new(&format!(".s.PGSQL.{}", self.port))?;
        let directory = bridge.path().parent().unwrap_or(bridge.path());
        let options = self.driver_options()?.socket(directory);
        bridge.run(open(options), |driver| self.serve(driver)).await
    }

    /// Passes on the driver's startup message, and logs in on its behalf.
    async fn serve(&self, mut driver: UnixStream) -> io::Result<()> {
        let length = driver.read_u32().await?;
        let mut startup = length.to_be_bytes().to_vec();
        startup.resize(length as usize, 0);
        driver.read_exact(&mut startup[size_of::<u32>()..]).await?;
        let login = self.log_in(&startup).await?;
        driver.write_all(&login.unread).await?;
        relay(driver, login.socket, |_| true);
        Ok(())
    }

    pub(super) fn driver_options(&self) -> Result<PgConnectOptions, sqlx::Error> {
        // Only a URL can give it command-line options. The password keeps it from looking for one.
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("password", "");
        query.extend_pairs(self.options.iter().map(|option| ("options", option)));
        let options: PgConnectOptions = format!("postgres:///?{}", query.finish()).parse()?;
        let mut options = options
            .port(self.port)
            .username(&self.user)
            .ssl_mode(PgSslMode::Disable)
            // The driver would log slow statements, and their text contains rows.
            .disable_statement_logging()
            // Poolers may reject this startup parameter, and no query uses floats.
            .extra_float_digits(None);
        if let Some(database) = &self.database {
            options = options.database(database);
        }
        if let Some(name) = &self.application_name {
            options = options.application_name(name);
        }
        if let Some(capacity) = self.statement_cache_capacity {
            options = options.statement_cache_capacity(capacity);
        }
        Ok(options)
    }
}

//! The settings for one PostgreSQL server, from which both the metadata and the jobs connect.

use std::env::var;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use percent_encoding::percent_decode_str;
use sqlx::postgres::PgConnectOptions;
use url::Url;

use super::pgpass;
use super::route::Route;
use super::security::Security;
use crate::UrlError;
use crate::transport::Endpoint;

/// How to reach one server and log in, according to the URL, the environment and the password file.
#[derive(Clone)]
pub struct PostgresServer {
    /// A host name, an IP address or the directory of a socket.
    pub host: String,
    /// The directory of a socket that the URL names, which takes precedence.
    pub(crate) socket: Option<PathBuf>,
    /// The address to use instead of resolving the host name.
    pub address: Option<IpAddr>,
    /// The port, which is also part of a socket's name.
    pub port: u16,
    /// The login.
    pub user: String,
    /// Its password.
    pub password: Option<String>,
    /// The database, if it is not named after the login.
    pub database: Option<String>,
    /// The name under which the server lists the session.
    pub application_name: Option<String>,
    pub(super) security: Security,
    /// The server's command-line options that follow those of `PGOPTIONS`.
    pub(super) options: Vec<String>,
    pub(super) statement_cache_capacity: Option<usize>,
}

impl fmt::Debug for PostgresServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresServer").finish_non_exhaustive()
    }
}

impl PostgresServer {
    /// Reads the settings of `login@host/path`, of which each part may be empty, and the parameters.
    pub(crate) fn read(
        (login, host, path): (&str, &str, &str),
        parameters: &[(&str, &str)],
        security: Security,
    ) -> Result<Self, UrlError> {
        // libpq accepts a login or a port without a host, which a URL cannot have.
        let has_host = !host.is_empty() && !host.starts_with(':');
        // A further `@` ends a password that was not encoded, and must not name a database.
        let is_hostless = !has_host && (login.is_empty() || !path.contains('@'));
        let stand_in = if is_hostless { "localhost" } else { "" };
        let url: Url = parse(&format!("postgres://{login}{stand_in}{host}{path}"))?;
        let mut server = Self::of_environment(security);
        if let Some(host) = url.host_str().filter(|_| has_host) {
            match decode(host) {
                Ok(directory) if directory.starts_with('/') => server.set("host", &directory)?,
                _ => server.set("host", host)?,
            }
        }
        server.port = url.port().unwrap_or(server.port);
        let non_empty = |text: &&str| !text.is_empty();
        let database = url.path().trim_start_matches('/');
        for (key, value) in [
            ("user", Some(url.username()).filter(non_empty)),
            ("password", url.password()),
            ("dbname", Some(database).filter(non_empty)),
        ] {
            if let Some(value) = value {
                server.set(key, &decode(value)?)?;
            }
        }
        for (key, value) in parameters {
            server.set(key, value)?;
        }
        // An address takes precedence over the default socket.
        if let Some(address) = server.address.filter(|_| server.host.starts_with('/')) {
            server.host = address.to_string();
        }
        if server.password.is_none() {
            server.password = server.stored_password();
        }
        Ok(server)
    }

    fn stored_password(&self) -> Option<String> {
        let hosts: &[&str] = match self.socket().and_then(Path::to_str) {
            // libpq calls its default directory `localhost`.
            Some(directory) => &[directory, &self.host, "localhost"],
            None => &[&self.host],
        };
        let database = self.database.as_ref().unwrap_or(&self.user);
        pgpass::find(hosts, [&self.port.to_string(), database, &self.user])
    }

    fn of_environment(security: Security) -> Self {
        // The driver also knows the system's user and the usual directories of sockets.
        let defaults = PgConnectOptions::new_without_pgpass();
        Self {
            host: defaults.get_host().to_owned(),
            socket: None,
            address: var("PGHOSTADDR").ok().and_then(|text| text.parse().ok()),
            port: defaults.get_port(),
            user: defaults.get_username().to_owned(),
            password: var("PGPASSWORD").ok(),
            database: defaults.get_database().map(str::to_owned),
            application_name: defaults.get_application_name().map(str::to_owned),
            security,
            options: Vec::new(),
            statement_cache_capacity: None,
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), UrlError> {
        let text = value.to_owned();
        match key {
            "host" if value.starts_with('/') => self.socket = Some(text.into()),
            "host" => self.host = text,
            "hostaddr" => self.address = Some(parse(value)?),
            "port" => self.port = parse(value)?,
            "user" => self.user = text,
            "password" => self.password = Some(text),
            "dbname" => self.database = Some(text),
            "application_name" => self.application_name = Some(text),
            "statement-cache-capacity" => self.statement_cache_capacity = Some(parse(value)?),
            "options" => self.options.push(text),
            _ => {
                let setting = key.strip_prefix("options[");
                if let Some(name) = setting.and_then(|name| name.strip_suffix(']')) {
                    self.add_option(name, value);
                }
            }
        }
        Ok(())
    }

    /// Sets a parameter of the session when it starts.
    pub fn add_option(&mut self, name: &str, value: &str) {
        let assignment = format!("{name}={value}");
        let escaped = assignment.replace('\\', r"\\").replace(' ', r"\ ");
        self.options.push(format!("-c {escaped}"));
    }

    /// The server's command-line options.
    pub fn options(&self) -> Option<String> {
        let all = var("PGOPTIONS").into_iter().chain(self.options.clone());
        all.reduce(|earlier, later| format!("{earlier} {later}"))
    }

    /// The directory of the socket, if the connection uses one.
    pub fn socket(&self) -> Option<&Path> {
        let of_host = self.host.starts_with('/').then(|| Path::new(&self.host));
        self.socket.as_deref().or(of_host)
    }

    pub(super) fn route(&self) -> Route {
        let endpoint = match (self.socket(), self.address) {
            (Some(directory), _) => {
                Endpoint::Unix(directory.join(format!(".s.PGSQL.{}", self.port)))
            }
            (None, Some(address)) => Endpoint::Address((address, self.port).into()),
            (None, None) => Endpoint::Host(self.host.clone(), self.port),
        };
        Route {
            endpoint,
            host: self.host.clone(),
            security: self.security.clone(),
        }
    }
}

fn decode(text: &str) -> Result<String, UrlError> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(UrlError::invalid)?.into_owned())
}

fn parse<T: FromStr<Err: Into<sqlx::error::BoxDynError>>>(text: &str) -> Result<T, UrlError> {
    text.parse().map_err(UrlError::invalid)
}

//! The settings for one PostgreSQL server, from which both the metadata and the jobs connect.

use std::env::var;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, fs};

use percent_encoding::percent_decode_str;
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use url::{Url, form_urlencoded};

use crate::mask::HIDDEN;
use crate::{UrlError, pgpass};

/// The source of a certificate or a key.
#[derive(Clone)]
#[non_exhaustive]
pub enum Pem {
    /// A file.
    File(PathBuf),
    /// The text itself.
    Text(String),
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Pem {
    /// Returns the text. Blocks.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(&self) -> Result<Vec<u8>, String> {
        match self {
            Self::File(path) => {
                fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
            }
            Self::Text(text) => Ok(text.clone().into_bytes()),
        }
    }

    /// A variable can hold either form.
    fn of_variable(name: &str) -> Option<Self> {
        let value = var(name).ok()?;
        let is_text = value.trim().starts_with("-----BEGIN") && value.trim().ends_with("-----");
        Some(if is_text {
            Self::Text(value)
        } else {
            Self::File(value.into())
        })
    }
}

/// The TLS settings of a connection.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Tls {
    /// What is required and verified.
    pub mode: PgSslMode,
    /// The authorities to trust beside the system's.
    pub root: Option<Pem>,
    /// The client's certificate.
    pub certificate: Option<Pem>,
    /// Its key.
    pub key: Option<Pem>,
}

/// How to reach one server and log in, according to the URL, the environment and the password file.
#[derive(Clone)]
#[non_exhaustive]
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
    /// The TLS settings.
    pub tls: Tls,
    /// The server's command-line options that follow those of `PGOPTIONS`.
    options: Vec<String>,
    statement_cache_capacity: Option<usize>,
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
    ) -> Result<Self, UrlError> {
        // libpq accepts a login or a port without a host, which a URL cannot have.
        let has_host = !host.is_empty() && !host.starts_with(':');
        // A further `@` ends a password that was not encoded, and must not name a database.
        let is_hostless = !has_host && (login.is_empty() || !path.contains('@'));
        let stand_in = if is_hostless { "localhost" } else { "" };
        let url: Url = parse(&format!("postgres://{login}{stand_in}{host}{path}"))?;
        let mut server = Self::of_environment();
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

    fn of_environment() -> Self {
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
            tls: Tls {
                mode: defaults.get_ssl_mode(),
                root: Pem::of_variable("PGSSLROOTCERT"),
                certificate: Pem::of_variable("PGSSLCERT"),
                key: Pem::of_variable("PGSSLKEY"),
            },
            options: Vec::new(),
            statement_cache_capacity: None,
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), UrlError> {
        let (text, file) = (value.to_owned(), || Some(Pem::File(value.into())));
        match key {
            "host" if value.starts_with('/') => self.socket = Some(text.into()),
            "host" => self.host = text,
            "hostaddr" => self.address = Some(parse(value)?),
            "port" => self.port = parse(value)?,
            "user" => self.user = text,
            "password" => self.password = Some(text),
            "dbname" => self.database = Some(text),
            "application_name" => self.application_name = Some(text),
            "sslmode" | "ssl-mode" => self.tls.mode = parse(value)?,
            "sslrootcert" | "ssl-root-cert" | "ssl-ca" => self.tls.root = file(),
            "sslcert" | "ssl-cert" => self.tls.certificate = file(),
            "sslkey" | "ssl-key" => self.tls.key = file(),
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
    pub(crate) fn add_option(&mut self, name: &str, value: &str) {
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

    /// The same settings for the metadata's driver.
    pub(crate) fn driver_options(&self) -> Result<PgConnectOptions, sqlx::Error> {
        // Only a URL can give it command-line options. The password keeps it from looking for one.
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("password", self.password.as_deref().unwrap_or_default());
        query.extend_pairs(self.options.iter().map(|option| ("options", option)));
        query.extend_pairs(
            self.address
                .map(|address| ("hostaddr", address.to_string())),
        );
        let options: PgConnectOptions = format!("postgres:///?{}", query.finish()).parse()?;
        let mut options = options
            .host(&self.host)
            .port(self.port)
            .username(&self.user)
            // As in libpq, a socket never uses TLS.
            .ssl_mode(self.socket().map_or(self.tls.mode, |_| PgSslMode::Disable))
            // The driver would log slow statements, and their text contains rows.
            .disable_statement_logging()
            // Poolers may reject this startup parameter, and no query uses floats.
            .extra_float_digits(None);
        if let Some(directory) = &self.socket {
            options = options.socket(directory);
        }
        if let Some(database) = &self.database {
            options = options.database(database);
        }
        if let Some(name) = &self.application_name {
            options = options.application_name(name);
        }
        if let Some(capacity) = self.statement_cache_capacity {
            options = options.statement_cache_capacity(capacity);
        }
        Ok(self.tls.add_certificates(options))
    }
}

impl Tls {
    fn add_certificates(&self, options: PgConnectOptions) -> PgConnectOptions {
        let options = match &self.root {
            Some(Pem::File(path)) => options.ssl_root_cert(path),
            Some(Pem::Text(text)) => options.ssl_root_cert_from_pem(text.clone().into_bytes()),
            None => options,
        };
        let options = match &self.certificate {
            Some(Pem::File(path)) => options.ssl_client_cert(path),
            Some(Pem::Text(text)) => options.ssl_client_cert_from_pem(text),
            None => options,
        };
        match &self.key {
            Some(Pem::File(path)) => options.ssl_client_key(path),
            Some(Pem::Text(text)) => options.ssl_client_key_from_pem(text),
            None => options,
        }
    }
}

fn decode(text: &str) -> Result<String, UrlError> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(invalid)?.into_owned())
}

fn parse<T: FromStr<Err: Into<sqlx::error::BoxDynError>>>(text: &str) -> Result<T, UrlError> {
    text.parse().map_err(invalid)
}

fn invalid(cause: impl Into<sqlx::error::BoxDynError>) -> UrlError {
    sqlx::Error::Configuration(cause.into()).into()
}

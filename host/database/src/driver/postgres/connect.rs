//! Connects and logs in with the options that sqlx has read from the URL and the environment.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use rustls::pki_types::ServerName;
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use super::tls;
use super::wire::{Wire, server_error};
use crate::Error;

/// The way to the very server that has the session.
enum Route {
    Unix(PathBuf),
    Tcp(SocketAddr, String, tls::Settings),
}

/// What is needed to cancel a session's statement.
pub(super) struct Canceller {
    route: Route,
    /// A pooler makes one up.
    pub(super) process_id: i32,
    secret: i32,
}

impl Canceller {
    pub(super) async fn cancel(&self) -> Result<(), Error> {
        let mut wire = match &self.route {
            Route::Unix(path) => Wire::new(Box::new(UnixStream::connect(path).await?)),
            Route::Tcp(address, host, tls) => {
                negotiate(TcpStream::connect(address).await?, host, tls).await?
            }
        };
        frontend::cancel_request(self.process_id, self.secret, &mut wire.output);
        wire.finish().await;
        Ok(())
    }
}

pub(super) async fn connect(options: &PgConnectOptions) -> Result<(Wire, Canceller), Error> {
    // Some options have no getter. The conversion panics on names that a URL cannot hold.
    let url = options.clone().username("user").host("host").to_url_lossy();
    let parameter = |name: &str| {
        let found = url.query_pairs().find(|(key, _)| key == name);
        found.map(|(_, value)| value.into_owned())
    };
    let (host, port) = (
        options.get_host().trim_matches(['[', ']']),
        options.get_port(),
    );
    let socket = options.get_socket().map(PathBuf::as_path);
    let (mut wire, route) = match socket.or(host.starts_with('/').then_some(Path::new(host))) {
        Some(directory) => {
            let path = directory.join(format!(".s.PGSQL.{port}"));
            let socket = UnixStream::connect(&path).await?;
            (Wire::new(Box::new(socket)), Route::Unix(path))
        }
        None => {
            let tls = tls::Settings {
                mode: options.get_ssl_mode(),
                root: parameter("sslrootcert"),
                certificate: parameter("sslcert"),
                key: parameter("sslkey"),
            };
            let address = parameter("hostaddr");
            let socket = TcpStream::connect((address.as_deref().unwrap_or(host), port)).await?;
            let peer = socket.peer_addr()?;
            let wire = negotiate(socket, host, &tls).await?;
            (wire, Route::Tcp(peer, host.to_owned(), tls))
        }
    };
    let password: Vec<u8> = percent_decode_str(url.password().unwrap_or_default()).collect();
    let (process_id, secret) = log_in(&mut wire, options, &password).await?;
    Ok((
        wire,
        Canceller {
            route,
            process_id,
            secret,
        },
    ))
}

async fn negotiate(mut socket: TcpStream, host: &str, tls: &tls::Settings) -> Result<Wire, Error> {
    socket.set_nodelay(true)?;
    if matches!(tls.mode, PgSslMode::Disable | PgSslMode::Allow) {
        return Ok(Wire::new(Box::new(socket)));
    }
    let mut request = bytes::BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await?;
    match (socket.read_u8().await?, tls.mode) {
        (b'S', _) => {}
        (b'N', PgSslMode::Prefer) => return Ok(Wire::new(Box::new(socket))),
        _ => return Err(Error::connection("the server does not support TLS")),
    }
    let tls = tls.clone();
    let config = tokio::task::spawn_blocking(move || tls.load()).await;
    let config = config
        .map_err(Error::connection)?
        .map_err(Error::connection)?;
    let name = ServerName::try_from(host.to_owned()).map_err(Error::connection)?;
    let encrypted = TlsConnector::from(Arc::new(config))
        .connect(name, socket)
        .await?;
    Ok(Wire::new(Box::new(encrypted)))
}

/// Returns the key for cancelling.
async fn log_in(
    wire: &mut Wire,
    options: &PgConnectOptions,
    password: &[u8],
) -> Result<(i32, i32), Error> {
    let user = options.get_username();
    // PgBouncer accepts these, and sets them on each server connection that it assigns.
    let parameters = [
        ("user", Some(user)),
        ("database", options.get_database()),
        (
            "application_name",
            options.get_application_name().or(Some("aedile-job")),
        ),
        ("client_encoding", Some("UTF8")),
        ("DateStyle", Some("ISO")),
        ("options", options.get_options()),
    ];
    let parameters = parameters
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    frontend::startup_message(parameters, &mut wire.output)?;
    let mut key = (0, 0);
    loop {
        match next_step(wire).await? {
            Message::AuthenticationCleartextPassword => {
                frontend::password_message(password, &mut wire.output)?;
            }
            Message::AuthenticationMd5Password(challenge) => {
                let hash = md5_hash(user.as_bytes(), password, challenge.salt());
                frontend::password_message(hash.as_bytes(), &mut wire.output)?;
            }
            Message::AuthenticationSasl(_) => scram(wire, password).await?,
            Message::BackendKeyData(data) => key = (data.process_id(), data.secret_key()),
            Message::ReadyForQuery(_) => return Ok(key),
            Message::AuthenticationOk
            | Message::ParameterStatus(_)
            | Message::NoticeResponse(_) => {}
            _ => return Err(unsupported_login()),
        }
    }
}

async fn scram(wire: &mut Wire, password: &[u8]) -> Result<(), Error> {
    let mut scram = ScramSha256::new(password, ChannelBinding::unsupported());
    frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), &mut wire.output)?;
    let Message::AuthenticationSaslContinue(challenge) = next_step(wire).await? else {
        return Err(unsupported_login());
    };
    scram.update(challenge.data())?;
    frontend::sasl_response(scram.message(), &mut wire.output)?;
    let Message::AuthenticationSaslFinal(proof) = next_step(wire).await? else {
        return Err(unsupported_login());
    };
    Ok(scram.finish(proof.data())?)
}

async fn next_step(wire: &mut Wire) -> Result<Message, Error> {
    wire.flush().await?;
    match wire.receive(None).await? {
        Message::ErrorResponse(body) => Err(server_error(&body)),
        message => Ok(message),
    }
}

fn unsupported_login() -> Error {
    Error::connection("the server's authentication method is not supported")
}

//! Connects and logs in.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aedile_sql::internal::{PostgresServer, Tls};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use sqlx::postgres::PgSslMode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use super::tls;
use super::wire::{Wire, server_error};
use crate::Error;

/// A long statement is silent. Gateways forget such a connection, and a failed server sends nothing.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_mins(1))
    .with_interval(Duration::from_secs(10));

/// The way to the very server that has the session.
enum Route {
    Unix(PathBuf),
    Tcp(SocketAddr, String, Tls),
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

pub(super) async fn connect(server: &PostgresServer) -> Result<(Wire, Canceller), Error> {
    let (host, port) = (server.host.trim_matches(['[', ']']), server.port);
    let (mut wire, route) = match server.socket() {
        Some(directory) => {
            let path = directory.join(format!(".s.PGSQL.{port}"));
            let socket = UnixStream::connect(&path).await?;
            (Wire::new(Box::new(socket)), Route::Unix(path))
        }
        None => {
            let socket = match server.address {
                Some(address) => TcpStream::connect((address, port)).await?,
                None => TcpStream::connect((host, port)).await?,
            };
            SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
            let peer = socket.peer_addr()?;
            let wire = negotiate(socket, host, &server.tls).await?;
            (wire, Route::Tcp(peer, host.to_owned(), server.tls.clone()))
        }
    };
    let (process_id, secret) = log_in(&mut wire, server).await?;
    Ok((
        wire,
        Canceller {
            route,
            process_id,
            secret,
        },
    ))
}

async fn negotiate(mut socket: TcpStream, host: &str, tls: &Tls) -> Result<Wire, Error> {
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
    let config = tokio::task::spawn_blocking(move || tls::load(&tls)).await;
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
async fn log_in(wire: &mut Wire, server: &PostgresServer) -> Result<(i32, i32), Error> {
    let (user, options) = (&*server.user, server.options());
    let password = server.password.as_deref().unwrap_or_default().as_bytes();
    let application = server.application_name.as_deref().unwrap_or("aedile-job");
    // PgBouncer accepts these, and sets them on each server connection that it assigns.
    let parameters = [
        ("user", Some(user)),
        ("database", server.database.as_deref()),
        ("application_name", Some(application)),
        ("client_encoding", Some("UTF8")),
        ("options", options.as_deref()),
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

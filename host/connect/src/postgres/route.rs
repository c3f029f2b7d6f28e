//! Connects to a PostgreSQL server, with TLS or without as `sslmode` says.

use std::io;

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::security::{Mode, Security};
use crate::transport::{Endpoint, Socket};

const NO_AUTHORITY: &str = "this sslmode verifies the server, but no authority is named and \
    ~/.postgresql/root.crt does not exist; set sslrootcert to the authority's file, or use \
    sslrootcert=system with sslmode=verify-full";

/// The way to a server.
#[derive(Clone, Debug)]
pub struct Route {
    pub(super) endpoint: Endpoint,
    /// The name that its certificate must have.
    pub(super) host: String,
    pub(super) security: Security,
}

/// A connection on which nothing has been said yet.
pub(super) struct Channel {
    pub(super) socket: Box<dyn Socket>,
    /// The server's, if the connection is encrypted.
    pub(super) certificate: Option<CertificateDer<'static>>,
}

impl Channel {
    fn plain(socket: Box<dyn Socket>) -> Self {
        Self {
            socket,
            certificate: None,
        }
    }
}

impl Route {
    /// Opens a connection without logging in.
    ///
    /// # Errors
    /// The server cannot be reached, or does not meet the URL's demands.
    pub async fn connect(&self) -> io::Result<Box<dyn Socket>> {
        Ok(self.clone().open().await?.socket)
    }

    /// From now on, the route leads to the server that has answered.
    pub(super) async fn open(&mut self) -> io::Result<Channel> {
        let mut socket;
        (socket, self.endpoint) = self.endpoint.connect().await?;
        let security = &self.security;
        // As in libpq, a Unix socket never uses TLS.
        if security.mode <= Mode::Allow || matches!(self.endpoint, Endpoint::Unix(_)) {
            return Ok(Channel::plain(socket));
        }
        if !security.is_direct && !offers_tls(&mut socket).await? {
            if security.mode == Mode::Prefer {
                return Ok(Channel::plain(socket));
            }
            return Err(io::Error::other("the server does not support TLS"));
        }
        if security.lacks_authority() {
            return Err(io::Error::other(NO_AUTHORITY));
        }
        let stream = security.tls.handshake(socket, &self.host).await?;
        let certificates = stream.get_ref().1.peer_certificates();
        Ok(Channel {
            certificate: certificates.and_then(<[_]>::first).cloned(),
            socket: Box::new(stream),
        })
    }
}

/// Reads one byte only, so that nothing unencrypted can pass for a later message.
async fn offers_tls(socket: &mut Box<dyn Socket>) -> io::Result<bool> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await?;
    match socket.read_u8().await? {
        b'S' => Ok(true),
        b'N' => Ok(false),
        _ => Err(io::Error::other(
            "the server has not answered the request for TLS as PostgreSQL does",
        )),
    }
}

//! Opens sockets to servers.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// A long statement is silent. Gateways forget such a connection, and a failed server sends nothing.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_mins(1))
    .with_interval(Duration::from_secs(10));

/// A connection to a server, encrypted or not.
pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// Where a server listens.
#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    Unix(PathBuf),
    Host(String, u16),
    Address(SocketAddr),
}

impl Endpoint {
    /// Also returns the endpoint that leads to the same server again, which a host name may not.
    pub(crate) async fn connect(&self) -> io::Result<(Box<dyn Socket>, Self)> {
        let socket = match self {
            Self::Unix(path) => {
                return Ok((Box::new(UnixStream::connect(path).await?), self.clone()));
            }
            Self::Host(host, port) => TcpStream::connect((bare_host(host), *port)).await?,
            Self::Address(address) => TcpStream::connect(address).await?,
        };
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        let peer = socket.peer_addr()?;
        Ok((Box::new(socket), Self::Address(peer)))
    }
}

/// A URL's host without the brackets of an IPv6 address.
pub(crate) fn bare_host(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

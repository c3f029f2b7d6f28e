//! Loopback ports that belong to one test, even while nothing listens on them.
//!
//! A port that is released can be given to another test at once. That test's server then receives
//! this one's requests, and this one cannot listen again.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::LazyLock;

use tokio::net::{TcpListener, TcpSocket};

/// A reserved port. It refuses connections until a server with `SO_REUSEADDR` listens on it.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// Bound but not listening, so the system assigns the port to nobody else.
    _reservation: TcpSocket,
}

impl Port {
    /// Reserves a free port until it is dropped.
    ///
    /// # Errors
    /// No port is free.
    pub fn reserve() -> io::Result<Self> {
        // BSD lets two sockets share a port only if their addresses differ.
        let reservation = bound((Ipv4Addr::UNSPECIFIED, 0).into())?;
        Ok(Self {
            number: reservation.local_addr()?.port(),
            _reservation: reservation,
        })
    }

    /// The port's number.
    pub fn number(&self) -> u16 {
        self.number
    }

    /// The port on 127.0.0.1.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.number).into()
    }

    /// Listens on [`Port::address`]. The port stays reserved when the listener is dropped.
    ///
    /// # Errors
    /// Something already listens there.
    pub fn listen(&self) -> io::Result<TcpListener> {
        bound(self.address())?.listen(1024)
    }
}

fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// A port on which nothing listens for as long as this process runs.
pub fn closed_port() -> u16 {
    static CLOSED: LazyLock<Port> = LazyLock::new(|| Port::reserve().expect("a port is free"));
    CLOSED.number()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn port_stays_reserved_after_its_listener_closes() {
        let port = Port::reserve().expect("a port is free");
        assert!(TcpStream::connect(port.address()).await.is_err());
        let listener = port.listen().expect("it listens");
        assert!(TcpStream::connect(port.address()).await.is_ok());
        drop(listener);
        let other = TcpSocket::new_v4().expect("a socket");
        let taken = other.bind(port.address()).expect_err("it is reserved");
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    }
}

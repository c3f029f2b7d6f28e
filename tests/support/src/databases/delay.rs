//! A loopback relay that makes a database server seem distant.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use aedile_clock::{Clock as _, SystemClock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::Database;

/// A running relay. Dropping it closes every connection.
#[derive(Debug)]
pub struct Delay {
    /// The URL of the database through the relay.
    pub url: String,
    _task: AbortOnDropHandle<()>,
}

impl Delay {
    /// Starts a relay that adds half of `round_trip` in each direction.
    ///
    /// # Errors
    /// The database is SQLite, or no port can be bound.
    pub async fn start(database: &Database, round_trip: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = database.url_by("127.0.0.1", listener.local_addr()?.port());
        let (url, server) = url
            .zip(database.address())
            .ok_or_else(|| io::Error::other("SQLite has no server"))?;
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(relay(client, server.clone(), round_trip / 2));
            }
        });
        Ok(Self {
            url,
            _task: AbortOnDropHandle::new(task),
        })
    }
}

async fn relay(mut client: TcpStream, server: (String, u16), delay: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::try_join!(
        forward(from_client, to_server, delay),
        forward(from_server, to_client, delay)
    )
    .map(drop)
}

/// Keeps reading while earlier data waits, so that the delay does not limit the bandwidth.
async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> io::Result<()> {
    let (queue, mut queued) = mpsc::channel(1024);
    let read = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
            let chunk = (SystemClock.boot() + delay, buffer[..bytes].to_vec());
            queue.send(chunk).await.map_err(io::Error::other)?;
        }
        Ok(())
    };
    let write = async {
        while let Some((due, chunk)) = queued.recv().await {
            SystemClock.sleep_until(due).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

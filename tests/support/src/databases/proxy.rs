//! A loopback database proxy that drops messages on demand and counts the injected faults.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// Which part of an append to drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lose {
    /// The server commits the append, but the proxy drops the reply and closes the connection.
    Reply,
    /// The proxy closes the connection before the append reaches the server.
    Request,
}

/// The bytes that identify an append.
const APPEND: &[u8] = b" INTO meta_log";

/// PostgreSQL's `ReadyForQuery` message, which ends a response.
const READY: &[u8] = b"Z\0\0\0\x05";

/// Whether `message` contains the end of a response: PostgreSQL's `ReadyForQuery`, a MariaDB
/// error packet, or a MariaDB OK packet that announces no more results.
fn is_last(message: &[u8]) -> bool {
    let mut rest = message;
    while let [a, b, c, _, packet @ ..] = rest {
        let length = usize::from(*a) | usize::from(*b) << 8 | usize::from(*c) << 16;
        match packet.get(..length) {
            Some([0xff, ..]) => return true,
            Some([0, 0, 0, status, _, _, _]) if status & 8 == 0 => return true,
            Some(_) => rest = &packet[length..],
            None => break,
        }
    }
    message.windows(READY.len()).any(|part| part == READY)
}

#[derive(Debug, Default)]
struct Faults {
    /// The upstream server for new connections.
    server: Mutex<(String, u16)>,
    reply: AtomicUsize,
    request: AtomicUsize,
    lost: AtomicUsize,
    /// Whether to detain the next append.
    detain: AtomicBool,
    /// Releases the detained append.
    release: Notify,
    /// Closes the current connections.
    disconnect: Notify,
    /// Whether to refuse connections after the next dropped message.
    shut_after: AtomicBool,
    /// Whether forwarding is paused. Connections stay open.
    frozen: watch::Sender<bool>,
    /// Whether connections are closed as soon as they are accepted.
    shut: watch::Sender<bool>,
}

/// A running proxy. Dropping it closes every connection.
#[derive(Debug)]
pub struct Proxy {
    port: u16,
    faults: Arc<Faults>,
    _task: AbortOnDropHandle<()>,
}

impl Proxy {
    /// Starts a proxy in front of the server at `host` and `port`.
    ///
    /// # Errors
    /// No port can be bound.
    pub async fn start(host: String, port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let own = listener.local_addr()?.port();
        let faults = Arc::new(Faults {
            server: Mutex::new((host, port)),
            ..Faults::default()
        });
        let task = tokio::spawn(serve(listener, faults.clone()));
        Ok(Self {
            port: own,
            faults,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// The proxy's port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Routes new connections to another server, as a DNS change would.
    pub fn lead_to(&self, host: &str, port: u16) {
        let server = self.faults.server.lock();
        *server.unwrap_or_else(PoisonError::into_inner) = (host.to_owned(), port);
    }

    /// Drops the request or reply of the next `times` appends.
    pub fn lose(&self, what: Lose, times: usize) {
        match what {
            Lose::Reply => &self.faults.reply,
            Lose::Request => &self.faults.request,
        }
        .store(times, Ordering::SeqCst);
    }

    /// Keeps the next append, which must fit one read, from the server until
    /// [`Proxy::release_detained`], even if its client disconnects.
    pub fn detain_next(&self) {
        self.faults.detain.store(true, Ordering::SeqCst);
    }

    /// Delivers the detained append and drops its reply.
    pub fn release_detained(&self) {
        self.faults.release.notify_one();
    }

    /// Closes every connection, but accepts new ones.
    pub fn disconnect(&self) {
        self.faults.disconnect.notify_waiters();
    }

    /// Refuses all connections from the next dropped message until [`Proxy::open`].
    pub fn shut_after_loss(&self) {
        self.faults.shut_after.store(true, Ordering::SeqCst);
    }

    /// Accepts connections again.
    pub fn open(&self) {
        self.faults.shut.send_replace(false);
    }

    /// Whether the proxy is refusing connections.
    pub fn is_shut(&self) -> bool {
        *self.faults.shut.borrow()
    }

    /// Closes every connection and refuses new ones.
    pub fn shut(&self) {
        self.faults.shut.send_replace(true);
    }

    /// Pauses or resumes forwarding, keeping every connection open.
    pub fn freeze(&self, frozen: bool) {
        self.faults.frozen.send_replace(frozen);
    }

    /// The number of appends whose request or reply was dropped.
    pub fn lost(&self) -> usize {
        self.faults.lost.load(Ordering::SeqCst)
    }
}

async fn serve(listener: TcpListener, faults: Arc<Faults>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((client, _)) = listener.accept().await else {
            continue;
        };
        while connections.try_join_next().is_some() {}
        if *faults.shut.borrow() {
            continue;
        }
        let server = faults.server.lock();
        let (host, port) = server.unwrap_or_else(PoisonError::into_inner).clone();
        let faults = faults.clone();
        connections.spawn(async move {
            let Ok(server) = TcpStream::connect((host.as_str(), port)).await else {
                return;
            };
            let _ = client.set_nodelay(true);
            let _ = server.set_nodelay(true);
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            let swallow = Arc::new(AtomicBool::new(false));
            let mut shut = faults.shut.subscribe();
            // When either direction ends, close both.
            tokio::select! {
                () = requests(from_client, to_server, &faults, &swallow) => {}
                () = replies(from_server, to_client, &faults, &swallow) => {}
                () = faults.disconnect.notified() => {}
                _ = shut.wait_for(|shut| *shut) => {}
            }
        });
    }
}

/// Consumes one pending fault. Returns `false` if none is left.
fn take(count: &AtomicUsize) -> bool {
    count
        .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| {
            left.checked_sub(1)
        })
        .is_ok()
}

fn fired(faults: &Faults) {
    faults.lost.fetch_add(1, Ordering::SeqCst);
    if faults.shut_after.swap(false, Ordering::SeqCst) {
        faults.shut.send_replace(true);
    }
}

async fn requests(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    faults: &Faults,
    swallow: &AtomicBool,
) {
    let mut frozen = faults.frozen.subscribe();
    let mut buffer = vec![0; 1 << 20];
    // The append marker may be split across two reads.
    let mut seen = Vec::new();
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        let _ = frozen.wait_for(|frozen| !frozen).await;
        let message = &buffer[..bytes];
        seen.extend_from_slice(message);
        let append = seen.windows(APPEND.len()).any(|part| part == APPEND);
        seen.drain(..seen.len().saturating_sub(APPEND.len() - 1));
        // An append can have several inserts, and counts once.
        if append && !swallow.load(Ordering::SeqCst) {
            if faults.detain.swap(false, Ordering::SeqCst) {
                faults.release.notified().await;
                swallow.store(true, Ordering::SeqCst);
                let _ = to.write_all(message).await;
                // The reply ends the connection.
                return std::future::pending().await;
            }
            if take(&faults.request) {
                fired(faults);
                return;
            }
            if take(&faults.reply) {
                swallow.store(true, Ordering::SeqCst);
            }
        }
        if to.write_all(message).await.is_err() {
            return;
        }
    }
}

async fn replies(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    faults: &Faults,
    swallow: &AtomicBool,
) {
    let mut frozen = faults.frozen.subscribe();
    let mut buffer = vec![0; 1 << 20];
    let mut swallowed = Vec::new();
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        let _ = frozen.wait_for(|frozen| !frozen).await;
        let message = &buffer[..bytes];
        if swallow.load(Ordering::SeqCst) {
            // The commit is certain only once the response is complete, which may take several
            // reads.
            swallowed.extend_from_slice(message);
            if is_last(&swallowed) {
                fired(faults);
                return;
            }
            continue;
        }
        if to.write_all(message).await.is_err() {
            return;
        }
    }
}

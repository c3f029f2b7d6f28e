//! A TCP proxy on loopback that delays, withholds or drops a database's traffic.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, Clock as _, SystemClock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::databases::Database;
use crate::port::Port;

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
/// The bytes that identify the end of a job's transaction, including MariaDB's `XA COMMIT`.
const COMMIT: &[u8] = b"COMMIT";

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
    /// Added in each direction.
    delay: Duration,
    /// The bytes that identify a request to drop or detain.
    marker: &'static [u8],
    reply: AtomicUsize,
    request: AtomicUsize,
    lost: AtomicUsize,
    downloaded: AtomicUsize,
    /// Whether to detain the next append.
    detain: AtomicBool,
    /// Releases the detained append.
    release: Notify,
    /// Closes the current connections.
    disconnect: Notify,
    /// Whether to refuse connections after the next dropped message.
    shut_after: AtomicBool,
    /// Whether connections are closed as soon as they are accepted.
    shut: watch::Sender<bool>,
    /// The number of accepted connections.
    accepted: watch::Sender<u64>,
    /// The lowest connection number whose requests are forwarded.
    requests_from: watch::Sender<u64>,
    /// The lowest connection number whose replies are forwarded.
    replies_from: watch::Sender<u64>,
}

/// A running proxy. Withheld data is delivered when forwarding resumes, as after a stall. Dropping
/// the proxy closes every connection.
#[derive(Debug)]
pub struct Proxy {
    port: Port,
    faults: Arc<Faults>,
    task: Option<AbortOnDropHandle<()>>,
}

impl Proxy {
    /// Starts a proxy in front of the server at `host` and `port`.
    ///
    /// # Errors
    /// No port can be bound.
    pub async fn start(host: impl Into<String>, port: u16) -> io::Result<Self> {
        Self::new((host.into(), port), Duration::ZERO, APPEND).await
    }

    /// Starts a proxy that makes a database seem distant, and returns the URL to use.
    ///
    /// # Errors
    /// The database is SQLite, or no port can be bound.
    pub async fn distant(database: &Database, round_trip: Duration) -> io::Result<(Self, String)> {
        Self::of_database(database, round_trip / 2, APPEND).await
    }

    /// Starts a proxy whose faults strike commits instead of appends, and returns the URL to use.
    ///
    /// # Errors
    /// The database is SQLite, or no port can be bound.
    pub async fn of_commits(database: &Database) -> io::Result<(Self, String)> {
        Self::of_database(database, Duration::ZERO, COMMIT).await
    }

    async fn of_database(
        database: &Database,
        delay: Duration,
        marker: &'static [u8],
    ) -> io::Result<(Self, String)> {
        let no_server = || io::Error::other("SQLite has no server");
        let proxy = Self::new(database.address().ok_or_else(no_server)?, delay, marker).await?;
        let url = database
            .url_by("127.0.0.1", proxy.port())
            .ok_or_else(no_server)?;
        Ok((proxy, url))
    }

    async fn new(
        server: (String, u16),
        delay: Duration,
        marker: &'static [u8],
    ) -> io::Result<Self> {
        let server = Mutex::new(server);
        let faults = Arc::new(Faults {
            server,
            delay,
            marker,
            ..Faults::default()
        });
        let mut proxy = Self {
            port: Port::reserve()?,
            faults,
            task: None,
        };
        proxy.accept().await?;
        Ok(proxy)
    }

    /// Closes every connection and the port.
    pub async fn refuse(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
            let _ = task.await;
        }
    }

    /// Listens again after [`Proxy::refuse`], on the same port.
    ///
    /// # Errors
    /// The proxy is already listening.
    pub async fn accept(&mut self) -> io::Result<()> {
        let listener = self.port.listen()?;
        self.open();
        let task = tokio::spawn(serve(listener, self.faults.clone()));
        self.task = Some(AbortOnDropHandle::new(task));
        Ok(())
    }

    /// Watches the number of accepted connections.
    pub fn connections(&self) -> watch::Receiver<u64> {
        self.faults.accepted.subscribe()
    }

    /// Withholds all traffic, including that of new connections.
    pub fn black_hole(&self) {
        self.forward_from(u64::MAX, u64::MAX);
    }

    /// Withholds traffic on existing connections only.
    pub fn freeze_existing(&self) {
        let next = *self.faults.accepted.borrow();
        self.forward_from(next, next);
    }

    /// Forwards requests but withholds replies.
    pub fn mute(&self) {
        self.forward_from(0, u64::MAX);
    }

    /// Accepts connections and forwards traffic again.
    pub fn open(&self) {
        self.faults.shut.send_replace(false);
        self.forward_from(0, 0);
    }

    fn forward_from(&self, requests: u64, replies: u64) {
        self.faults.requests_from.send_replace(requests);
        self.faults.replies_from.send_replace(replies);
    }

    /// The proxy's port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port.number()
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

    /// Whether the proxy is refusing connections.
    pub fn is_shut(&self) -> bool {
        *self.faults.shut.borrow()
    }

    /// Closes every connection and refuses new ones.
    pub fn shut(&self) {
        self.faults.shut.send_replace(true);
    }

    /// The number of bytes that the server has sent.
    pub fn downloaded(&self) -> usize {
        self.faults.downloaded.load(Ordering::SeqCst)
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
        let (faults, number) = (faults.clone(), *faults.accepted.borrow());
        faults.accepted.send_replace(number + 1);
        connections.spawn(async move {
            let mut shut = faults.shut.subscribe();
            let connection = Connection {
                faults: &faults,
                number,
                swallow: AtomicBool::new(false),
            };
            tokio::select! {
                _ = connection.relay(client) => {}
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

/// Data, and when it is due at the other end.
type Queue = mpsc::Sender<(BootInstant, Vec<u8>)>;

struct Connection<'a> {
    faults: &'a Faults,
    number: u64,
    /// Whether the next reply is dropped.
    swallow: AtomicBool,
}

impl Connection<'_> {
    /// An error in either direction closes both.
    async fn relay(&self, mut client: TcpStream) -> io::Result<()> {
        let server = self
            .faults
            .server
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut server = TcpStream::connect(server).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
        // Reading continues while earlier data waits, so that a delay does not limit the bandwidth.
        let (requests, replies) = (mpsc::channel(1024), mpsc::channel(1024));
        tokio::try_join!(
            self.requests(from_client, requests.0),
            deliver(requests.1, to_server),
            self.replies(from_server, replies.0),
            deliver(replies.1, to_client),
        )
        .map(drop)
    }

    /// Reads the next data once it may pass. The end of the stream is withheld too.
    async fn read(
        &self,
        from: &mut ReadHalf<'_>,
        buffer: &mut [u8],
        first: &watch::Sender<u64>,
    ) -> io::Result<Option<Vec<u8>>> {
        let bytes = from.read(buffer).await?;
        let _ = first
            .subscribe()
            .wait_for(|first| self.number >= *first)
            .await;
        Ok((bytes > 0).then(|| buffer[..bytes].to_vec()))
    }

    async fn send(&self, queue: &Queue, message: Vec<u8>) -> io::Result<()> {
        let due = SystemClock.boot() + self.faults.delay;
        queue.send((due, message)).await.map_err(io::Error::other)
    }

    fn drop_message(&self) -> io::Result<()> {
        self.faults.lost.fetch_add(1, Ordering::SeqCst);
        if self.faults.shut_after.swap(false, Ordering::SeqCst) {
            self.faults.shut.send_replace(true);
        }
        Err(io::ErrorKind::ConnectionReset.into())
    }

    async fn requests(&self, mut from: ReadHalf<'_>, queue: Queue) -> io::Result<()> {
        let (faults, marker) = (self.faults, self.faults.marker);
        let mut buffer = vec![0; 1 << 20];
        // The marker may be split across two reads.
        let mut seen = Vec::new();
        while let Some(message) = self
            .read(&mut from, &mut buffer, &faults.requests_from)
            .await?
        {
            seen.extend_from_slice(&message);
            let is_marked = seen.windows(marker.len()).any(|part| part == marker);
            seen.drain(..seen.len().saturating_sub(marker.len() - 1));
            // An append can have several inserts, and counts once.
            if is_marked && !self.swallow.load(Ordering::SeqCst) {
                if faults.detain.swap(false, Ordering::SeqCst) {
                    faults.release.notified().await;
                    self.swallow.store(true, Ordering::SeqCst);
                    self.send(&queue, message).await?;
                    // The reply ends the connection.
                    return std::future::pending().await;
                }
                if take(&faults.request) {
                    return self.drop_message();
                }
                self.swallow.store(take(&faults.reply), Ordering::SeqCst);
            }
            self.send(&queue, message).await?;
        }
        Ok(())
    }

    async fn replies(&self, mut from: ReadHalf<'_>, queue: Queue) -> io::Result<()> {
        let mut buffer = vec![0; 1 << 20];
        let mut swallowed = Vec::new();
        while let Some(message) = self
            .read(&mut from, &mut buffer, &self.faults.replies_from)
            .await?
        {
            self.faults
                .downloaded
                .fetch_add(message.len(), Ordering::SeqCst);
            if !self.swallow.load(Ordering::SeqCst) {
                self.send(&queue, message).await?;
                continue;
            }
            // The commit is certain only once the response is complete, which may take several
            // reads.
            swallowed.extend(message);
            if is_last(&swallowed) {
                return self.drop_message();
            }
        }
        Ok(())
    }
}

async fn deliver(
    mut queued: mpsc::Receiver<(BootInstant, Vec<u8>)>,
    mut to: WriteHalf<'_>,
) -> io::Result<()> {
    while let Some((due, message)) = queued.recv().await {
        if due > SystemClock.boot() {
            SystemClock.sleep_until(due).await;
        }
        to.write_all(&message).await?;
    }
    to.shutdown().await
}

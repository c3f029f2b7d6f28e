//! The HTTP server: accept loop, connection limits, timeouts and graceful shutdown.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_runtime::Observer;
use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower_service::Service as _;

use crate::connection_limit::{ConnectionLimit, Permit};
use crate::state::AppState;

use crate::options::{AdminError, AdminOptions};
use crate::write_timeout::WriteTimeout;
use crate::{api, metrics, monitor};

/// Maximum number of open connections. One peer can use at most half.
const MAX_CONNECTIONS: usize = 512;
/// Time limit for a client to send its request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a write may stall because the client is not reading.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the request line and headers, in bytes.
const MAX_HEAD_BYTES: usize = 16 << 10;
/// How long connections have to finish during shutdown.
const GRACE: Duration = Duration::from_secs(2);
/// How long shutdown waits for the first request on a new connection.
const FIRST_REQUEST_WAIT: Duration = Duration::from_millis(250);
/// Delay after a failed `accept`.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A bound socket that is not serving requests yet.
#[derive(Debug)]
pub struct Listener {
    listener: Arc<TcpListener>,
    address: SocketAddr,
    pub(crate) options: AdminOptions,
}

impl Listener {
    /// Binds the address. Connections queue until [`Listener::serve`] or
    /// [`Listener::wait`].
    ///
    /// # Errors
    /// The address cannot be bound, or it is not a loopback address and no token is set.
    pub async fn bind(options: AdminOptions) -> Result<Self, AdminError> {
        options.validate()?;
        let address = options.listen;
        let listen = |source| AdminError::Listen { address, source };
        let listener = TcpListener::bind(address).await.map_err(listen)?;
        Ok(Self {
            address: listener.local_addr().map_err(listen)?,
            listener: Arc::new(listener),
            options,
        })
    }

    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts serving the API, metrics and dashboard for the node behind `observer`.
    pub fn serve(self, observer: Observer) -> Admin {
        let clock = observer.clock().clone();
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let router = start(observer, self.options.clone(), &stop, &tasks);
        self.spawn(router, clock, stop, tasks)
    }

    /// Serves `app` without starting the background tasks.
    pub(crate) fn serve_router(&self, router: Router, clock: SharedClock) -> Admin {
        self.spawn(router, clock, CancellationToken::new(), TaskTracker::new())
    }

    fn spawn(
        &self,
        router: Router,
        clock: SharedClock,
        stop: CancellationToken,
        tasks: TaskTracker,
    ) -> Admin {
        let acceptor = Acceptor {
            listener: self.listener.clone(),
            router,
            clock: clock.clone(),
            stop: stop.clone(),
            tasks: tasks.clone(),
        };
        tasks.spawn(acceptor.run());
        tasks.close();
        Admin {
            address: self.address,
            clock,
            stop,
            tasks,
        }
    }
}

/// Starts the tasks that collect the node's data, and returns the routes that serve it.
pub(crate) fn start(
    observer: Observer,
    options: AdminOptions,
    stop: &CancellationToken,
    tasks: &TaskTracker,
) -> Router {
    let app = Arc::new(AppState::new(observer, options, stop.clone()));
    // Sample now so that the first response already has backlog data.
    monitor::sample(&app);
    tasks.spawn(monitor::follow_node(app.clone()));
    tasks.spawn(monitor::follow_database(app.clone()));
    tasks.spawn({
        let app = app.clone();
        async move {
            let probes = app.observer.follow_store();
            app.stop.run_until_cancelled(probes).await;
        }
    });
    tasks.spawn(api::events::follow(app.clone()));
    tasks.spawn(api::run_scans(app.clone()));
    api::router(app)
}

/// A running admin server. Dropping it starts a shutdown without waiting for it.
#[derive(Debug)]
pub struct Admin {
    address: SocketAddr,
    clock: SharedClock,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Admin {
    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Shuts down the server and waits a bounded time for its tasks to finish.
    pub async fn stop(self) {
        self.stop.cancel();
        if self
            .clock
            .timeout(GRACE * 2, self.tasks.wait())
            .await
            .is_err()
        {
            tracing::warn!("timed out waiting for the admin listener's tasks to stop");
        }
    }
}

impl Drop for Admin {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// The accept loop.
struct Acceptor {
    listener: Arc<TcpListener>,
    router: Router,
    clock: SharedClock,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Acceptor {
    async fn run(self) {
        let limit = ConnectionLimit::new(MAX_CONNECTIONS);
        let stop = self.stop.clone();
        let accept = async {
            loop {
                match self.listener.accept().await {
                    Ok((stream, peer)) => {
                        let Some(permit) = limit.try_acquire(peer.ip()) else {
                            metrics::count_rejection("busy");
                            continue;
                        };
                        let router = self.router.clone();
                        let clock = self.clock.clone();
                        let connection =
                            connection(stream, router, clock, self.stop.clone(), permit);
                        self.tasks.spawn(connection);
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the admin listener failed to accept a connection");
                        self.clock.sleep(ACCEPT_BACKOFF).await;
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = accept => {}
        }
    }
}

async fn connection(
    stream: TcpStream,
    router: Router,
    clock: SharedClock,
    stop: CancellationToken,
    _permit: Permit,
) {
    let _ = stream.set_nodelay(true);
    let stream = WriteTimeout::new(stream, clock.clone(), WRITE_TIMEOUT);
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES);
    let requested = CancellationToken::new();
    let service = service_fn({
        let requested = requested.clone();
        move |request: Request<Incoming>| {
            requested.cancel();
            // A router is always ready.
            router.clone().call(request)
        }
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        // Client disconnects are routine and not logged.
        _ = connection.as_mut() => return,
    }
    // A connection that is shut down before its first read closes without a response.
    let first = clock.timeout(FIRST_REQUEST_WAIT, requested.cancelled());
    tokio::select! {
        biased;
        _ = first => {}
        _ = connection.as_mut() => return,
    }
    connection.as_mut().graceful_shutdown();
    let _ = clock.timeout(GRACE, connection).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aedile_clock::{ManualClock, SystemClock, UnixMillis};
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpSocket;

    use super::*;

    /// Sends a request from the loopback address `from`.
    async fn send(from: &str, at: SocketAddr, path: &str) -> TcpStream {
        let socket = TcpSocket::new_v4().expect("a socket");
        let from = SocketAddr::new(from.parse().expect("an address"), 0);
        socket.bind(from).expect("it is this machine's");
        let mut stream = socket.connect(at).await.expect("connected");
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        // The server may already have closed a connection that is over the limit.
        let _ = stream.write_all(request.as_bytes()).await;
        stream
    }

    #[tokio::test]
    async fn a_new_connection_is_served_during_shutdown() {
        // The clock never advances, so no timeout can fire.
        let clock: SharedClock = Arc::new(ManualClock::new(UnixMillis(0)));
        let options = AdminOptions {
            listen: "127.0.0.1:0".parse().expect("an address"),
            ..AdminOptions::default()
        };
        let listener = Listener::bind(options).await.expect("a port");
        let router = Router::new().route("/livez", get(async || "alive"));
        let admin = listener.serve_router(router, clock);
        let mut early = TcpStream::connect(admin.address())
            .await
            .expect("connected");
        // Connections are accepted in order, so a response here means `early` was accepted.
        let mut response = String::new();
        let mut other = send("127.0.0.1", admin.address(), "/livez").await;
        other
            .read_to_string(&mut response)
            .await
            .expect("an answer");
        let stop = tokio::spawn(admin.stop());
        tokio::task::yield_now().await;
        let request = b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n";
        early.write_all(request).await.expect("it still reads");
        response.clear();
        early
            .read_to_string(&mut response)
            .await
            .expect("an answer");
        assert!(response.ends_with("alive"), "{response}");
        stop.await.expect("it has ended");
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs a second loopback address")]
    async fn one_peer_cannot_use_all_connections() {
        let clock: SharedClock = Arc::new(SystemClock);
        let options = AdminOptions {
            listen: "127.0.0.1:0".parse().expect("an address"),
            ..AdminOptions::default()
        };
        let listener = Listener::bind(options).await.expect("a port");
        let router = Router::new()
            .route("/never", get(std::future::pending::<()>))
            .route("/livez", get(async || "alive"));
        let admin = listener.serve_router(router, clock.clone());
        let mut greedy = Vec::new();
        for _ in 0..MAX_CONNECTIONS {
            greedy.push(send("127.0.0.1", admin.address(), "/never").await);
        }
        let mut probe = send("127.0.0.2", admin.address(), "/livez").await;
        let mut response = String::new();
        let read = probe.read_to_string(&mut response);
        let read = clock.timeout(Duration::from_secs(30), read).await;
        read.expect("an answer in time").expect("an answer");
        assert!(response.ends_with("alive"), "{response}");
    }
}

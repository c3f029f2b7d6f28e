//! A loopback S3 server with fault injection, which stores objects in a directory.
//!
//! `s3s` and `s3s-fs` implement the protocol, including signatures. Faults are injected at the
//! HTTP layer (error statuses, latency, lost replies, nonstandard responses) and at the object
//! layer (keys that cannot be deleted). Every injected fault is counted.

mod faults;
mod half;
mod listing;
mod objects;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::port::Port;

pub use faults::{BulkBody, Faults, Kind, Refusal, Requests};

/// The server's only access key.
pub const ACCESS_KEY_ID: &str = "AKIAIOSFODNN7EXAMPLE";
/// The secret for [`ACCESS_KEY_ID`].
pub const SECRET_ACCESS_KEY: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
/// The server's region.
pub const REGION: &str = "us-east-1";

/// A running server with one bucket.
#[derive(Debug)]
pub struct S3Server {
    port: Port,
    bucket: String,
    root: TempDir,
    faults: Arc<Faults>,
    task: AbortOnDropHandle<()>,
}

impl S3Server {
    /// Starts a server with an empty bucket of this name.
    ///
    /// # Errors
    /// The directory cannot be created, or no port can be bound.
    pub async fn start(bucket: &str) -> io::Result<Self> {
        Self::start_in(TempDir::new()?, bucket).await
    }

    /// Like [`S3Server::start`], storing the objects under `root`.
    ///
    /// # Errors
    /// As [`S3Server::start`].
    pub async fn start_in(root: TempDir, bucket: &str) -> io::Result<Self> {
        std::fs::create_dir(root.path().join(bucket))?;
        let files = s3s_fs::FileSystem::new(root.path())
            .map_err(|error| io::Error::other(format!("{error:?}")))?;
        let faults = Arc::new(Faults::default());
        let clock: SharedClock = Arc::new(SystemClock);
        let objects = objects::Objects::new(files, root.path(), Arc::clone(&faults), clock);
        let mut builder = S3ServiceBuilder::new(objects);
        builder.set_auth(SimpleAuth::from_single(ACCESS_KEY_ID, SECRET_ACCESS_KEY));
        let port = Port::reserve()?;
        let listener = port.listen()?;
        let task = tokio::spawn(serve(listener, builder.build(), Arc::clone(&faults)));
        Ok(Self {
            port,
            bucket: bucket.to_owned(),
            root,
            faults,
            task: AbortOnDropHandle::new(task),
        })
    }

    /// The fault controls and request statistics.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// The listening address.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// The bucket as a storage URI.
    pub fn uri(&self) -> String {
        self.uri_of(&self.bucket)
    }

    /// Any bucket of this server as a storage URI.
    pub fn uri_of(&self, bucket: &str) -> String {
        format!(
            "-2@s3://{bucket}?region={REGION}&endpoint=http://{}&pathStyle=true",
            self.address()
        )
    }

    /// Variables that give a child process the credentials.
    pub fn environment(&self) -> [(&'static str, &'static str); 2] {
        [
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
        ]
    }

    /// Writes an object directly to disk, bypassing the server.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(key);
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent)?;
        }
        std::fs::write(path, bytes)
    }

    /// Whether an object exists on disk.
    pub fn holds(&self, key: &str) -> bool {
        self.path(key).is_file()
    }

    /// The directory that holds the bucket's objects.
    pub fn folder(&self) -> PathBuf {
        self.root.path().join(&self.bucket)
    }

    fn path(&self, key: &str) -> PathBuf {
        self.folder().join(key)
    }

    /// Closes all connections and stops accepting new ones.
    pub fn cut(&self) {
        self.task.abort();
    }

    /// Stops the server and closes its connections.
    pub async fn stop(self) {
        self.task.abort();
        // The task was aborted, so its result is irrelevant.
        let _ = self.task.await;
    }
}

async fn serve(listener: TcpListener, service: S3Service, faults: Arc<Faults>) {
    let clock: SharedClock = Arc::new(SystemClock);
    let mut connections = JoinSet::new();
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => stream,
                Err(_) => continue,
            },
            Some(_) = connections.join_next() => continue,
        };
        let service = service.clone();
        let faults = Arc::clone(&faults);
        let clock = Arc::clone(&clock);
        // Send small responses without delay.
        let _ = stream.set_nodelay(true);
        connections.spawn(async move {
            let answer = service_fn(move |request| {
                faults::answer(
                    service.clone(),
                    Arc::clone(&faults),
                    Arc::clone(&clock),
                    request,
                )
            });
            // A client disconnect is not a server error.
            let _ = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(Duration::from_secs(60))
                .serve_connection(TokioIo::new(stream), answer)
                .await;
        });
    }
}

//! Gives sqlx a connection that Aedile has opened.
//!
//! sqlx accepts neither a socket nor a TLS configuration, and its own TLS cannot be limited to one
//! authority or bound to a login. So it connects to a private Unix socket, and a task copies between
//! that and the server.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};

use crate::transport::Socket;

const BUFFER_BYTES: usize = 64 << 10;

/// The socket to which the driver connects. Only this process may use it.
pub(crate) struct Bridge {
    listener: UnixListener,
    path: PathBuf,
    #[cfg(not(target_os = "linux"))]
    _directory: tempfile::TempDir,
}

impl Bridge {
    /// Listens in the abstract namespace, which needs no writable directory.
    #[cfg(target_os = "linux")]
    pub(crate) fn new(name: &str) -> io::Result<Self> {
        let random = getrandom::u64().map_err(io::Error::other)?;
        let path = PathBuf::from(format!("\0aedile-{random:x}/{name}"));
        let listener = UnixListener::bind(&path)?;
        Ok(Self { listener, path })
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn new(name: &str) -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join(name);
        Ok(Self {
            listener: UnixListener::bind(&path)?,
            path,
            _directory: directory,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Runs `driver`, and hands each connection that it opens meanwhile to `serve`.
    pub(crate) async fn run<T, F: Future<Output = io::Result<()>>>(
        &self,
        driver: impl Future<Output = Result<T, sqlx::Error>>,
        serve: impl Fn(UnixStream) -> F,
    ) -> Result<T, sqlx::Error> {
        let mut driver = pin!(driver);
        loop {
            tokio::select! {
                biased;
                connected = &mut driver => return connected,
                served = async { serve(self.accept().await?).await } => served?,
            }
        }
    }

    async fn accept(&self) -> io::Result<UnixStream> {
        loop {
            let (stream, _) = self.listener.accept().await?;
            if stream.peer_cred()?.pid().map(i32::cast_unsigned) == Some(std::process::id()) {
                return Ok(stream);
            }
        }
    }
}

/// Copies in both directions, until the driver closes its end. `admit` sees what the server sends, and
/// can end that direction.
///
/// The task has no handle: it belongs to the driver's connection, and ends with it.
pub(crate) fn relay(
    driver: UnixStream,
    server: Box<dyn Socket>,
    admit: impl FnMut(&[u8]) -> bool + Send + 'static,
) {
    let (mut from_driver, mut to_driver) = driver.into_split();
    let (from_server, to_server) = tokio::io::split(server);
    let answers = async move {
        let _ = copy(from_server, &mut to_driver, admit).await;
        // The driver reads the end of the stream.
        drop(to_driver);
        std::future::pending().await
    };
    let requests = async move {
        if copy(&mut from_driver, to_server, |_| true).await.is_err() {
            // The driver must still get to read why the server has closed the connection.
            let _ = tokio::io::copy(&mut from_driver, &mut tokio::io::sink()).await;
        }
    };
    tokio::spawn(async {
        tokio::select! {
            biased;
            () = requests => {}
            () = answers => {}
        }
    });
}

async fn copy(
    mut source: impl AsyncRead + Unpin,
    mut target: impl AsyncWrite + Unpin,
    mut admit: impl FnMut(&[u8]) -> bool,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while source.read_buf(&mut buffer).await? > 0 && admit(&buffer) {
        target.write_all(&buffer).await?;
        target.flush().await?;
        buffer.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn relayed() -> (UnixStream, UnixStream) {
        let [(driver, near), (far, server)] = [(); 2].map(|()| UnixStream::pair().unwrap());
        relay(near, Box::new(far), |_| true);
        (driver, server)
    }

    async fn rest(mut stream: UnixStream) -> String {
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }

    #[tokio::test]
    async fn the_last_request_arrives_and_the_connection_ends_with_the_driver() {
        let (mut driver, server) = relayed();
        driver.write_all(b"quit").await.unwrap();
        drop(driver);
        assert_eq!(rest(server).await, "quit");
    }

    #[tokio::test]
    async fn the_last_answer_arrives_after_the_server_has_gone() {
        let (mut driver, mut server) = relayed();
        server.write_all(b"killed").await.unwrap();
        drop(server);
        driver.write_all(&vec![0; 4 << 20]).await.unwrap();
        assert_eq!(rest(driver).await, "killed");
    }
}

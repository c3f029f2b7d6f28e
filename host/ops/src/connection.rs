//! Opens the metadata database for one piece of work, and closes it whether or not that succeeds.

use aedile_log::{Log, LogError, Reader};

use crate::{Cluster, Error};

/// Opens a reader, does `work` with it, and closes it whether or not the work succeeds.
///
/// # Errors
/// The reader cannot be opened, or the work fails.
pub async fn with_reader<T, OpenError, E: From<OpenError>>(
    open: impl Future<Output = Result<Reader, OpenError>>,
    work: impl AsyncFnOnce(&Reader) -> Result<T, E>,
) -> Result<T, E> {
    let reader = Box::pin(open).await?;
    let result = Box::pin(work(&reader)).await;
    reader.close().await;
    result
}

/// Opens the cluster's log for writing, does `work` with it, and closes it whether or not the work
/// succeeds.
///
/// # Errors
/// As for [`Cluster::open_log`], or the work fails.
pub async fn with_log<T>(
    cluster: &Cluster,
    work: impl AsyncFnOnce(&Log) -> Result<T, Error>,
) -> Result<T, Error> {
    let log = Box::pin(cluster.open_log()).await?;
    let result = Box::pin(work(&log)).await;
    log.close().await;
    result
}

/// The log of a command that has several steps. It is opened on first use, and must be closed.
#[derive(Debug)]
pub struct Connection<'a> {
    pub(crate) cluster: &'a Cluster,
    log: Option<Log>,
}

impl<'a> Connection<'a> {
    /// Does not connect yet.
    pub fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, log: None }
    }

    pub(crate) async fn log(&mut self) -> Result<&Log, LogError> {
        let log = self.take().await?;
        Ok(self.log.insert(log))
    }

    /// Leaves closing the log to the caller.
    pub(crate) async fn take(&mut self) -> Result<Log, LogError> {
        match self.log.take() {
            Some(log) => Ok(log),
            None => Box::pin(self.cluster.open_log()).await,
        }
    }

    /// Closes the log, at the end or before a wait for a person. A later step opens it again.
    pub async fn close(&mut self) {
        if let Some(log) = self.log.take() {
            log.close().await;
        }
    }
}

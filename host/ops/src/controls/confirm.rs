//! Confirming the store and the database's clock.

use aedile_backup::admission::forget_addresses;
use aedile_guard::{ConfirmStore, StoreConfirmation, accept_clock, confirm_store};

use super::{Access, Controls};
use crate::inspect::listing::Listing;
use crate::{Error, check};

impl Controls<'_> {
    /// Records that the configured store belongs to the database. With `alias`, its known
    /// addresses are kept. Logs a warning if that gives up records in the write-ahead log.
    ///
    /// # Errors
    /// The store contradicts the catalog, or it or the database fails.
    pub async fn confirm_store(&self, alias: bool) -> Result<(StoreConfirmation, Listing), Error> {
        let Access::Database(cluster) = self.access else {
            return Err(Error::NoStorage);
        };
        let store = cluster.store()?;
        let wal = check::wal::open(cluster.wal.as_ref(), &store).await?;
        let request = ConfirmStore {
            who: self.author.who.clone(),
            why: self.author.why.clone(),
            alias,
        };
        let log = self.open().await?;
        let result = confirm_store(&log, &store, request).await;
        let view = log.view();
        let confirmation = self.close(&log, result.map_err(Error::from)).await?;
        check::wal::log_problems(cluster, &view.state, &store, &wal).await;
        Ok((confirmation, Listing::of(&view.state)))
    }

    /// Lets standalone nodes run jobs with effects although they cannot compare the database with
    /// its store. Returns whether that changes anything.
    ///
    /// # Errors
    /// The database fails.
    pub async fn trust_database(&self) -> Result<bool, Error> {
        let log = self.open().await?;
        let result = forget_addresses(&log).await;
        self.close(&log, result.map_err(Error::from)).await
    }

    /// Records that the database's clock is right, and returns its time in Unix milliseconds.
    ///
    /// # Errors
    /// The database fails.
    pub async fn accept_clock(&self) -> Result<i64, Error> {
        let log = self.open().await?;
        let result = accept_clock(&log, self.clock(), self.by()).await;
        self.close_changed(&log, result.map(|now| now.0).map_err(Error::from))
            .await
    }
}

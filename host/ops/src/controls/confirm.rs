//! Confirming the store and the database's clock.

use aedile_runtime::guard::{ConfirmStore, StoreConfirmation, accept_clock, confirm_store};

use super::{Access, Controls};
use crate::Error;

impl Controls<'_> {
    /// Records that the configured store belongs to the database. With `alias`, its known
    /// addresses are kept.
    ///
    /// # Errors
    /// The store contradicts the catalog, or it or the database fails.
    pub async fn confirm_store(&self, alias: bool) -> Result<StoreConfirmation, Error> {
        let store = match self.access {
            Access::Database(cluster) => cluster.store()?,
            Access::Node(_) => return Err(Error::NoStorage),
        };
        let mut request = ConfirmStore::default();
        request.who = self.author.who.clone();
        request.why = self.author.why.clone();
        request.alias = alias;
        let log = self.open().await?;
        let result = confirm_store(&log, &store, request).await;
        self.close(&log, result.map_err(Error::from)).await
    }

    /// Records that the database's clock is right, and returns its time in Unix milliseconds.
    ///
    /// # Errors
    /// The database fails.
    pub async fn accept_clock(&self) -> Result<i64, Error> {
        let log = self.open().await?;
        let result = accept_clock(&log, self.clock(), self.by()).await;
        self.close(&log, result.map(|now| now.0).map_err(Error::from))
            .await
    }
}

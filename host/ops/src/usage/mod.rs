//! Measures what a cluster's store holds, and how much of it can be reclaimed.
//!
//! ```no_run
//! # async fn example(cluster: aedile_ops::Cluster) -> Result<(), aedile_ops::Error> {
//! let (usage, _) = cluster.usage(&aedile_ops::usage::Scan::default()).await?;
//! println!("{} of {} bytes are reclaimable", usage.reclaimable_bytes, usage.total_bytes);
//! # Ok(())
//! # }
//! ```

mod advice;
mod price;

use aedile_control::RuntimeError;
use aedile_picomq::usage::save;
pub use aedile_picomq::usage::{
    BackupUsage, Category, CategoryUsage, LiveUsage, Progress, RangeUsage, Scan, StreamUsage, Usage,
};
pub use price::Price;

use self::advice::Advisor;
use crate::connection::{with_log, with_reader};
use crate::inspect::listing::Listing;
use crate::{Cluster, Error};

impl Cluster {
    /// Lists the store and assigns each byte to a category. Writes nothing, and needs no
    /// running node. Check [`Usage::complete`] before relying on the figures.
    ///
    /// # Errors
    /// The database cannot be read, or the store cannot be listed at all.
    pub async fn usage(&self, scan: &Scan) -> Result<(Usage, Listing), Error> {
        let store = self.store()?;
        store.check().await?;
        with_reader(self.reader(), async |reader| {
            let (mut usage, state) = scan.run(reader, &store, self.orphans, &self.clock).await?;
            Advisor::read(self, reader, &state)
                .await?
                .advise(&mut usage);
            Ok((usage, Listing::of(&state)))
        })
        .await
    }

    /// Stores a breakdown in the metadata, where every node's dashboard finds it.
    ///
    /// # Errors
    /// Its listing stopped early, or the database fails. The previous breakdown then remains.
    pub async fn save_usage(&self, usage: Usage) -> Result<(), Error> {
        if !usage
            .categories
            .get(&Category::Live)
            .is_some_and(|live| live.complete)
        {
            let reason = format!("{}; the breakdown was not saved", usage.problems.join("; "));
            return Err(RuntimeError::Storage(reason).into());
        }
        with_log(self, async |log| {
            // A row in a guessed dialect could stop PicoMQ when it starts.
            match log.view().index {
                0 => Err(Error::Invalid(
                    "the breakdown was not saved, because the log is empty; see `aedile check`"
                        .to_owned(),
                )),
                _ => save(log, usage).await.map_err(Error::from),
            }
        })
        .await
    }
}

//! Assigns every byte of a store to a [`Category`], using the guards' own rules.
//!
//! Objects are classified by the catalog as it was before the listing, so one that is deleted
//! meanwhile does not look orphaned. Those that this catalog does not explain are classified
//! again afterwards, so neither does one that is committed meanwhile.

mod census;
pub(crate) mod classify;
mod leftovers;
mod saved;
mod spared;
mod streams;
mod tally;
#[cfg(test)]
mod tests;
pub(crate) mod trash;

use std::sync::Mutex;

use aedile_clock::SharedClock;
use aedile_control::model::lock;
pub use aedile_control::model::usage::{
    BackupUsage, Category, CategoryUsage, LiveUsage, RangeUsage, StreamUsage, Usage,
};
use aedile_control::{OrphanOptions, RuntimeError};
use aedile_guard::store::{StoreAudit, storage_error};
use aedile_log::Reader;
use aedile_state::State;
use aedile_storage::{Listing, ListingPage, StorageError, Store};
pub use saved::{latest, save};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::census::Census;
use self::classify::Classifier;
use crate::LinkIndex;

/// Keys per listing request.
const PAGE: usize = 1000;
/// Pages that may be listed ahead while a batch is sorted.
const QUEUED_PAGES: usize = 128;
/// The number of streams in a saved breakdown, and by default in any other.
const LARGEST_STREAMS: usize = 10;

/// The options and progress of one measurement.
#[derive(Debug)]
pub struct Scan {
    /// How many of the largest streams to report. Default 10.
    pub streams: usize,
    progress: Mutex<Progress>,
}

/// How far a [`Scan`] has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The objects, versions and uploads listed so far.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// The percentage of the catalog's objects that has been listed, if it has any.
    pub percent: Option<u64>,
}

impl Default for Scan {
    fn default() -> Self {
        Self {
            streams: LARGEST_STREAMS,
            progress: Mutex::default(),
        }
    }
}

impl Scan {
    /// The progress so far. Call it while [`Scan::run`] is pending.
    pub fn progress(&self) -> Progress {
        *lock(&self.progress)
    }

    /// Measures the store without writing to it or to the database. Also returns the state
    /// after the listing. Commands and costs are left unset; `aedile-ops` adds them.
    ///
    /// # Errors
    /// The database fails, or the store cannot be listed at all. Other storage failures are
    /// reported in [`Usage::problems`].
    pub async fn run(
        &self,
        reader: &Reader,
        store: &Store,
        orphans: OrphanOptions,
        clock: &SharedClock,
    ) -> Result<(Usage, State), RuntimeError> {
        *lock(&self.progress) = Progress::default();
        let failed = |error| storage_error(&error);
        let now = reader.database_now().await.map_err(RuntimeError::Log)?.0;
        let mut usage = Usage {
            measured_at: now,
            store: store.identity().await.map_err(failed)?,
            ..Usage::default()
        };
        let view = reader.view().await.map_err(RuntimeError::Log)?;
        let audit = Box::pin(StoreAudit::begin(reader, &view, store)).await;
        let mut census = Census::new(&view.state, audit);
        let links = LinkIndex::of_record(store, &view.state).await;
        let mut rules = Classifier::load(view.state, links, now, store, clock).await;

        let mut listing = Listing::default();
        let first = listing.next(store, PAGE).await.map_err(failed)?;
        self.count(&mut census, &rules, first).await;
        let (listed, ()) = futures_util::join!(
            self.list_rest(listing, &mut census, &rules),
            leftovers::measure(self, &rules, &mut usage),
        );
        census.flush(&rules).await;
        lock(&self.progress).percent = census.percent();

        if reader.tip().await.map_err(RuntimeError::Log)? != view.index {
            // Frees the first catalog before the second is loaded.
            let links = rules.into_links();
            let state = reader.view().await.map_err(RuntimeError::Log)?.state;
            rules = Classifier::load(state, links, now, store, clock).await;
        }
        census.settle(&rules).await;
        let usage = census.report(usage, &rules, listed, orphans, self.streams);
        Ok((usage, rules.state))
    }

    /// Lists several key ranges at once, and stops at the first failure.
    async fn list_rest(
        &self,
        listing: Listing,
        census: &mut Census,
        rules: &Classifier,
    ) -> Result<(), StorageError> {
        let (sender, mut pages) = mpsc::channel(QUEUED_PAGES);
        let mut tasks = JoinSet::new();
        for mut range in listing.split(&rules.store) {
            let store = rules.store.clone();
            let sender = sender.clone();
            tasks.spawn(async move {
                while !range.is_complete() {
                    let page = range.next(&store, PAGE).await;
                    let failed = page.is_err();
                    if sender.send(page).await.is_err() || failed {
                        break;
                    }
                }
            });
        }
        drop(sender);
        while let Some(page) = pages.recv().await {
            if page.is_err() {
                tasks.shutdown().await;
            }
            self.count(census, rules, page?).await;
        }
        tasks.join_all().await;
        Ok(())
    }

    async fn count(&self, census: &mut Census, rules: &Classifier, page: ListingPage) {
        census.add_page(rules, &page).await;
        self.advance(page.objects.iter().map(|stored| stored.size));
        lock(&self.progress).percent = census.percent();
    }

    fn advance(&self, sizes: impl IntoIterator<Item = u64>) {
        let mut progress = lock(&self.progress);
        for size in sizes {
            progress.objects += 1;
            progress.bytes = progress.bytes.saturating_add(size);
        }
    }
}

//! Finds orphans by comparing a full listing with views taken before and after it. An
//! orphan is kept if its index shows records that the catalog lacks. Each of the others is
//! checked once more just before it is deleted.
//!
//! A sweep belongs to one term. It runs in steps to keep calls short, and keeps only the
//! orphans from the listing.

pub mod ages;
mod cohort;
mod delete;
pub(crate) mod describe;
mod found;
pub mod inspection;
#[cfg(test)]
mod tests;
pub(crate) mod trash;

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_clock::{BootInstant, UnixMillis};
use aedile_control::model::lock;
use aedile_control::model::orphan::Orphan;
use aedile_control::{OrphanOptions, Uncommitted};
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Action, READ_CONCURRENCY};
use aedile_log::View;
use aedile_state::{Command, ObjectId};
use aedile_storage::{Composite, Stored};

use self::found::{Found, Stage};
use self::inspection::{Candidate, Inspection};
use crate::{CHUNK, Gc, LinkPin, known};

/// Limits on a sweep's work and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// Keys per listing request.
    pub(crate) page: usize,
    /// Pages per step.
    pub(crate) pages: usize,
    /// Maximum orphans kept. Others are counted and left for the next sweep.
    pub(crate) kept: usize,
    /// Maximum marked objects read per call.
    pub(crate) marks: usize,
    /// Maximum indexes of orphans read per call.
    pub(crate) indexes: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            page: 1000,
            pages: 16,
            kept: 1_250_000,
            marks: 20_000,
            indexes: 1000,
        }
    }
}

/// Idle time after which a sweep is abandoned, as when its plugin is disabled or failing.
/// An open sweep pins a view and prevents pruning of the link index.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// Maximum age records per proposal.
const RECORDS_PER_PROPOSAL: usize = 64;

/// The totals of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SweepTotals {
    /// Keys of any kind.
    pub listed: u64,
    /// Data objects among them.
    pub objects: u64,
    /// Orphans among those.
    pub candidates: u64,
    /// The total size of the orphans.
    pub bytes: u64,
    /// Orphans past the grace period.
    pub past_grace: u64,
    /// Why the circuit breaker blocks all deletes, if it does.
    pub held: Option<String>,
    /// The database's time when it was complete.
    pub at: i64,
}

/// The result of one step of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepStep {
    /// What the sweep has found so far.
    pub found: SweepTotals,
    /// Whether it has listed the whole store.
    pub complete: bool,
    /// Orphans that may be deleted now.
    pub eligible: Vec<ObjectId>,
    /// Whether the step made progress.
    pub advanced: bool,
}

/// A sweep that is under way.
#[derive(Debug)]
struct Listing {
    _pin: LinkPin,
    before: Arc<View>,
    cursor: aedile_storage::Listing,
    found: SweepTotals,
    kept: Vec<Candidate>,
    inspection: Inspection,
    /// Of the objects whose ids `before` has not issued, the highest and the one
    /// written last.
    highest_unissued: Option<ObjectId>,
    newest_unissued: Option<(UnixMillis, ObjectId)>,
}

/// A sweep that is complete.
#[derive(Debug)]
struct Ready {
    _pin: LinkPin,
    found: SweepTotals,
    /// Eligible orphans not yet returned to the plugin.
    waiting: Vec<ObjectId>,
    /// Orphans whose index could not be read, with the reasons.
    unread: BTreeMap<ObjectId, String>,
}

#[derive(Debug, Default)]
enum SweepState {
    #[default]
    Idle,
    /// A call has checked out the state.
    Taken,
    Listing(Box<Listing>),
    Ready(Box<Ready>),
}

/// The orphan sweep of one term.
#[derive(Debug, Default)]
pub struct OrphanSweeper {
    options: OrphanOptions,
    pub(crate) bounds: Bounds,
    state: Mutex<SweepState>,
    /// When a call last checked out the state.
    taken: Mutex<Option<BootInstant>>,
    /// Marked objects known not to be composites.
    plain: Mutex<HashSet<ObjectId>>,
    /// Marked objects found absent. Cached only until all marks have been read.
    absent: Mutex<HashSet<ObjectId>>,
    /// The totals of the last complete sweep.
    totals: Mutex<Option<SweepTotals>>,
    /// Its orphans.
    last: Mutex<Found>,
    /// Those that need not be read again, sorted.
    expendable: Mutex<Arc<Vec<Candidate>>>,
    /// Why the last attempt to sweep was refused, if it was.
    pub refusal: Mutex<Option<String>>,
    /// Those that it kept because of their index, with the reasons. A plan adds the protected ones.
    spared: Mutex<BTreeMap<ObjectId, String>>,
}

/// Exclusive access to the sweep state, which is put back on drop.
struct Checkout<'a> {
    orphans: &'a OrphanSweeper,
    state: SweepState,
}

impl Drop for Checkout<'_> {
    fn drop(&mut self) {
        *lock(&self.orphans.state) = std::mem::take(&mut self.state);
    }
}

impl OrphanSweeper {
    /// A sweeper that has not begun.
    pub fn new(options: OrphanOptions) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }

    fn take(&self, now: BootInstant) -> Result<Checkout<'_>, BackendError> {
        *lock(&self.taken) = Some(now);
        match std::mem::replace(&mut *lock(&self.state), SweepState::Taken) {
            SweepState::Taken => Err(BackendError::Unavailable(
                "another call is running the orphan sweep".to_owned(),
            )),
            state => Ok(Checkout {
                orphans: self,
                state,
            }),
        }
    }

    /// Abandons a sweep that has been idle for too long.
    pub fn abandon_if_idle(&self, now: BootInstant) {
        let is_idle = lock(&self.taken).is_some_and(|taken| now.since(taken) >= IDLE_TIMEOUT);
        let mut state = lock(&self.state);
        if is_idle && !matches!(*state, SweepState::Taken) {
            *state = SweepState::Idle;
        }
    }

    /// How long an object must be an orphan before it can be deleted.
    pub(crate) fn grace(&self) -> Duration {
        self.options.grace
    }

    /// The grace period, or the undelete window if that is longer: an orphan may be a part whose
    /// composite is still within it.
    pub fn delay(&self, gc: &Gc<impl Backend>) -> Duration {
        self.options.grace.max(gc.window.length())
    }

    /// What the last complete sweep of this term found.
    pub fn found(&self) -> Option<SweepTotals> {
        lock(&self.totals).clone()
    }

    /// Why no orphan can be deleted, if the last attempt found a reason.
    pub fn blocked(&self) -> Option<String> {
        lock(&self.refusal).clone().or_else(|| self.found()?.held)
    }

    /// The orphans that the last complete sweep of this term left, by id.
    pub fn left(&self) -> Vec<Orphan> {
        let last = lock(&self.last);
        let left = last.iter().filter(|(stage, _)| *stage != Stage::Gone);
        left.map(|(_, orphan)| *orphan).collect()
    }

    /// Why the last complete sweep kept an orphan regardless of its age, if it did.
    pub fn spared(&self, id: ObjectId) -> Option<String> {
        lock(&self.spared).get(&id).cloned()
    }

    /// Runs the next step of the sweep. The breaker lets an `approved` number of orphans pass.
    pub async fn step(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        approved: u64,
    ) -> Result<SweepStep, BackendError> {
        gc.guards.authority()?;
        let mut work = self.take(gc.guards.boot())?;
        if matches!(work.state, SweepState::Idle) {
            work.state = SweepState::Listing(Box::new(self.begin(gc).await?));
        }
        if let SweepState::Listing(listing) = &mut work.state {
            let listed = listing.cursor.is_complete() || self.list(gc, listing).await?;
            if listed {
                let expendable = lock(&self.expendable).clone();
                listing
                    .inspection
                    .advance(gc, &listing.kept, &expendable, self.bounds.indexes)
                    .await?;
            }
            if !listed || !listing.inspection.is_complete(&listing.kept) {
                return Ok(SweepStep {
                    found: listing.found.clone(),
                    complete: false,
                    eligible: Vec::new(),
                    advanced: true,
                });
            }
            if let (Some(highest), Some((_, newest))) =
                (listing.highest_unissued, listing.newest_unissued)
            {
                gc.guards.trust.set_suspects(vec![highest, newest]);
                if let Err(error) = gc
                    .guards
                    .require(Action::InspectUnmarked, &gc.guards.backend.latest().state)
                    .await
                {
                    // Once these two are gone, only a new listing shows whether there are others.
                    work.state = SweepState::Idle;
                    return Err(error);
                }
            }
            let ready = self.conclude(gc, plugin, listing, approved).await?;
            work.state = SweepState::Ready(Box::new(ready));
        }
        let SweepState::Ready(ready) = &mut work.state else {
            return Err(BackendError::Unavailable(
                "no orphan sweep is in progress".to_owned(),
            ));
        };
        let rest = ready.waiting.len().saturating_sub(CHUNK);
        let eligible = ready.waiting.split_off(rest);
        let portion = SweepStep {
            found: ready.found.clone(),
            complete: true,
            advanced: !eligible.is_empty(),
            eligible,
        };
        if portion.eligible.is_empty() {
            let view = gc.guards.backend.latest();
            let (mut commands, any_gone) = {
                let last = lock(&self.last);
                let gone = |id| Some(last.at(Stage::Gone, id)?.size);
                (
                    ages::forget(&view.state, gone),
                    last.iter().any(|(stage, _)| stage == Stage::Gone),
                )
            };
            if any_gone {
                commands.extend(
                    gc.guards
                        .trust
                        .store_record(&gc.guards.backend, &view.state),
                );
            }
            self.write_ages(gc, plugin, commands).await?;
            work.state = SweepState::Idle;
        }
        Ok(portion)
    }

    /// Verifies the store and takes the sweep's initial view.
    async fn begin(&self, gc: &Gc<impl Backend>) -> Result<Listing, BackendError> {
        let pin = gc.links.pin();
        let before = self.known_composites(gc).await?;
        gc.guards
            .require(Action::InspectUnmarked, &before.state)
            .await?;
        Ok(Listing {
            _pin: pin,
            before,
            cursor: aedile_storage::Listing::default(),
            found: SweepTotals::default(),
            kept: Vec::new(),
            inspection: Inspection::default(),
            highest_unissued: None,
            newest_unissued: None,
        })
    }

    /// Lists one step's pages. Returns whether the listing is complete.
    async fn list(
        &self,
        gc: &Gc<impl Backend>,
        listing: &mut Listing,
    ) -> Result<bool, BackendError> {
        let Bounds {
            page: size, pages, ..
        } = self.bounds;
        for _ in 0..pages {
            gc.guards.authority()?;
            let read = listing.cursor.next(gc.guards.backend.store(), size);
            let page = gc.guards.until_term_ends(read).await?.map_err(|error| {
                BackendError::Unavailable(format!("the store cannot be listed: {error}"))
            })?;
            self.scan_page(gc, listing, &page.objects);
            if listing.cursor.is_complete() {
                listing.kept.sort_unstable();
                listing.kept.dedup_by_key(|(id, _)| *id);
                let mut expendable = lock(&self.expendable);
                if expendable.is_empty() {
                    *expendable = Arc::new(ages::expendable(&listing.before.state, &listing.kept));
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn scan_page(&self, gc: &Gc<impl Backend>, listing: &mut Listing, page: &[Stored]) {
        let links = gc.links.lock();
        for stored in page {
            listing.found.listed += 1;
            // Only exact data keys have an id. WAL, index, probe, module and foreign keys
            // do not.
            let id = stored.id.map(ObjectId);
            let Some(id) = id.filter(|&id| !gc.guards.backend.gone(id)) else {
                continue;
            };
            listing.found.objects += 1;
            if id >= listing.before.state.next_object_id() {
                listing.highest_unissued = listing.highest_unissued.max(Some(id));
                listing.newest_unissued = listing.newest_unissued.max(Some((stored.modified, id)));
            }
            if known(&listing.before.state, &links, id).is_some() {
                continue;
            }
            listing.found.candidates += 1;
            listing.found.bytes += stored.size;
            if listing.kept.len() < self.bounds.kept {
                listing.kept.push((id, stored.size));
            }
        }
    }

    /// Checks the candidates against a view taken after the listing, and against the grace
    /// period.
    async fn conclude(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        listing: &mut Listing,
        approved: u64,
    ) -> Result<Ready, BackendError> {
        let after = self.known_composites(gc).await?;
        let now = gc.guards.backend.now().await?.0;
        let mut found = listing.found.clone();
        let mut orphans = Vec::with_capacity(listing.kept.len());
        // The record explains these, so they do not suggest lost metadata.
        let mut recorded = 0;
        {
            let links = gc.links.lock();
            for &(id, size) in &listing.kept {
                // Links read since the sweep began apply to both views.
                let is_known = known(&listing.before.state, &links, id)
                    .or_else(|| known(&after.state, &links, id))
                    .is_some();
                if is_known {
                    found.candidates -= 1;
                    found.bytes -= size;
                } else {
                    recorded += u64::from(links.origin(id).is_some());
                    orphans.push(Orphan::new(id, size));
                }
            }
        }
        let grace = self.delay(gc);
        let inspection = &mut listing.inspection;
        inspection.retain(|id| orphans.binary_search_by_key(id, |orphan| orphan.id).is_ok());
        let mut aged = ages::age(&after.state, &mut orphans, inspection, now, grace);
        aged.commands
            .extend(Uncommitted::record(&after.state, &inspection.uncommitted));
        if aged.is_gap() {
            tracing::warn!(
                skipped = %humantime::format_duration(aged.skipped),
                "not counting part of the time since the last orphan sweep: the database clock \
                 jumped or no node ran a sweep"
            );
        }
        let is_past_grace = |orphan: &Orphan| {
            orphan.age.counted >= grace && inspection.is_eligible((orphan.id, orphan.size))
        };
        found.past_grace = orphans
            .iter()
            .filter(|orphan| is_past_grace(orphan))
            .count() as u64;
        found.at = now;
        let breaker_count = self.options.breaker_count.max(approved);
        let breaker = OrphanOptions {
            breaker_count,
            ..self.options
        }
        .breaker(found.candidates - recorded, found.objects);
        // Only a dry run sweeps while the dialect is not confirmed.
        found.held = breaker
            .clone()
            .or(Action::DeleteUnmarked.check_dialect(&after.state).err());
        let last = Found::new(orphans, |orphan| {
            found.held.is_none() && is_past_grace(orphan)
        });
        // Batches are taken from the end. Id order spreads them across partitions.
        let eligible = last
            .iter()
            .rev()
            .filter(|(stage, _)| *stage == Stage::Eligible);
        let waiting: Vec<ObjectId> = eligible.map(|(_, orphan)| orphan.id).collect();
        if let Some(reason) = breaker {
            tracing::error!(%reason, "circuit breaker tripped; no orphan is deleted");
        } else if grace.is_zero() && !waiting.is_empty() {
            tracing::warn!(
                count = waiting.len(),
                "orphans have no grace period: an upload that commits late loses its data"
            );
        }
        self.write_ages(gc, plugin, aged.commands).await?;
        *lock(&self.totals) = Some(found.clone());
        *lock(&self.last) = last;
        *lock(&self.expendable) = Arc::new(std::mem::take(&mut inspection.expendable));
        *lock(&self.spared) = inspection.report();
        Ok(Ready {
            _pin: gc.links.pin(),
            found,
            waiting,
            unread: std::mem::take(&mut inspection.unread),
        })
    }

    /// Writes age records. A lost write can only make an orphan appear younger.
    async fn write_ages(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<(), BackendError> {
        for chunk in commands.chunks(RECORDS_PER_PROPOSAL) {
            gc.guards.propose(plugin, chunk.to_vec()).await?;
        }
        Ok(())
    }

    /// Returns a fresh view after reading the record, and the links of all its live and marked
    /// composites.
    pub(crate) async fn known_composites(
        &self,
        gc: &Gc<impl Backend>,
    ) -> Result<Arc<View>, BackendError> {
        let view = gc.synced_view().await?;
        gc.links.load_record(&gc.guards.backend).await?;
        if let Some(problem) = gc.links.lock().doubt(&view.state) {
            return Err(BackendError::Unavailable(problem));
        }
        let mut ids: Vec<u64> = {
            let mut plain = lock(&self.plain);
            plain.retain(|&id| view.state.mark(id).is_some());
            let absent = lock(&self.absent);
            let links = gc.links.lock();
            view.state
                .marks_after(None)
                .map(|(_, id, _)| id)
                .filter(|id| !plain.contains(id) && !absent.contains(id))
                .filter(|id| !links.is_composite(*id))
                .map(|id| id.0)
                .collect()
        };
        let later = ids.len().saturating_sub(self.bounds.marks);
        ids.truncate(self.bounds.marks);
        let read = gc.guards.backend.store().links_many(&ids, READ_CONCURRENCY);
        for (id, found) in gc.guards.until_term_ends(read).await? {
            let id = ObjectId(id);
            match found {
                Ok(found @ Composite::Links(_)) => {
                    gc.links
                        .lock()
                        .record(&view.state, id, found, gc.guards.boot());
                }
                Ok(Composite::Plain) => {
                    lock(&self.plain).insert(id);
                }
                // An absent composite makes no part reachable.
                Ok(Composite::Absent) => {
                    lock(&self.absent).insert(id);
                }
                Ok(Composite::Unreadable(reason)) => return Err(unreadable_links(id, &reason)),
                Err(error) => return Err(unreadable_links(id, &error.to_string())),
            }
        }
        if later > 0 {
            return Err(BackendError::Unavailable(format!(
                "{later} objects of the destroyed queue must still be read before the orphan \
                 sweep can run"
            )));
        }
        // An absent object could be restored, so check again on the next call.
        lock(&self.absent).clear();
        Ok(view)
    }
}

fn unreadable_links(id: ObjectId, reason: &str) -> BackendError {
    BackendError::Unavailable(format!(
        "the links of marked object {id} cannot be read: {reason}"
    ))
}

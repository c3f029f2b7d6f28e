//! A node's copy of the jobs' facts. It outlives terms.
//!
//! A tick changes only memory. One task, in `sync`, reads and writes the table, so neither a slow nor
//! a missing table holds up a job.

mod entry;
mod sync;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_control::model::lock;
use aedile_control::status::job_health::due::last_recorded_run;
use aedile_control::status::job_health::facts::{Event, Facts, Urgency};
use aedile_control::status::job_health::freezes::Freeze;
use aedile_control::{JobHealth, KnownFacts};
use aedile_guard::backend::ClockGuard;
use aedile_lease::Authority;
use aedile_log::Log;
use tokio::sync::Notify;

use self::entry::{CachedFacts, Owner};

/// The longest that a handover or the record of a run waits for the table.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// After this many failed rounds in a row, the node does without the table, but keeps trying it.
const MAX_FAILURES: u32 = 3;

/// The facts of all jobs: current for those that this node leads, and as last read for the others.
#[derive(Debug)]
pub(crate) struct HealthCache {
    log: Log,
    clock: SharedClock,
    clock_guard: Arc<ClockGuard>,
    inner: Mutex<Inner>,
    wake: Notify,
    /// The last round that a caller has waited for, and the last that has ended.
    awaited: watch::Sender<u64>,
    ended: watch::Sender<u64>,
    /// The last answer to `health.jobs` with the time of its tick, which reads it page by page.
    pub(crate) last_answer: Mutex<Option<(i64, Arc<[JobHealth]>)>>,
    /// The recent freezes, as read when the leases had these epochs.
    pub(crate) freezes: Mutex<(Vec<u64>, Vec<Freeze>)>,
}

#[derive(Debug, Default)]
struct Inner {
    entries: BTreeMap<String, CachedFacts>,
    owners: u64,
    /// The rounds of reading and writing that have begun, and the last that read the table.
    rounds: u64,
    last_read: u64,
    wants_read: bool,
    wants_flush: bool,
    failures: u32,
}

impl HealthCache {
    pub(crate) fn new(log: Log, clock: SharedClock, clock_guard: Arc<ClockGuard>) -> Self {
        Self {
            log,
            clock,
            clock_guard,
            inner: Mutex::default(),
            wake: Notify::new(),
            awaited: watch::Sender::new(0),
            ended: watch::Sender::new(0),
            last_answer: Mutex::default(),
            freezes: Mutex::default(),
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    /// The database's time, without a query.
    pub(crate) fn now(&self) -> i64 {
        self.clock_guard.estimate(&self.clock)
    }

    /// Whether other nodes can rely on the table for the jobs that this one leads.
    pub(crate) fn is_stored(&self) -> bool {
        self.inner().failures < MAX_FAILURES
    }

    pub(crate) fn known(&self) -> KnownFacts {
        let inner = self.inner();
        let entries = || inner.entries.iter();
        KnownFacts {
            by_job: entries()
                .map(|(name, entry)| (name.clone(), entry.facts.clone()))
                .collect(),
            own: entries()
                .filter(|(_, entry)| entry.is_led())
                .map(|(name, _)| name.clone())
                .collect(),
            is_complete: inner.last_read > 0,
        }
    }

    /// Reads what other nodes have stored. Returns false after a failure that may soon pass.
    pub(crate) async fn refresh(&self) -> bool {
        let round = self
            .next_round(REFRESH_TIMEOUT, |inner| inner.wants_read = true)
            .await;
        let has_read = self.inner().last_read >= round;
        has_read || !self.is_stored()
    }

    /// Waits briefly until all changes are stored.
    pub(crate) async fn flush(&self) {
        if self.inner().failures == 0 {
            self.next_round(FLUSH_TIMEOUT, |inner| inner.wants_flush = true)
                .await;
        }
    }

    /// Starts a round without delay, waits for its end, and returns its number.
    async fn next_round(&self, timeout: Duration, prepare: impl FnOnce(&mut Inner)) -> u64 {
        let round = {
            let mut inner = self.inner();
            prepare(&mut inner);
            inner.rounds + 1
        };
        self.awaited
            .send_modify(|awaited| *awaited = round.max(*awaited));
        let mut ended = self.ended.subscribe();
        let ending = async { ended.wait_for(|ended| *ended >= round).await.is_ok() };
        // The round goes on, and logs its own failure.
        let _ = self.clock.timeout(timeout, ending).await;
        round
    }

    /// Makes the caller the source of a job's events, for as long as `authority` holds.
    pub(crate) fn lead(self: &Arc<Self>, job: &str, authority: Authority) -> LedJob {
        let mut inner = self.inner();
        inner.owners += 1;
        inner.wants_read = true;
        let (id, round) = (inner.owners, inner.rounds + 1);
        let owner = Owner {
            id,
            authority,
            is_ticking: false,
        };
        inner.entries.entry(job.to_owned()).or_default().lead(
            owner,
            round,
            self.clock.unix(),
            last_recorded_run(&self.log.view().state, job),
        );
        self.wake.notify_one();
        LedJob {
            cache: self.clone(),
            name: job.to_owned(),
            id,
        }
    }

    /// Applies an event to a job that has facts, but no task.
    pub(crate) fn note_inactive(&self, job: &str, event: Event) {
        if let Some(entry) = self.inner().entries.get_mut(job) {
            self.apply(job, entry, event);
        }
    }

    fn apply(&self, job: &str, entry: &mut CachedFacts, event: Event) {
        entry.apply(&self.log.view().state, job, event, self.now());
        if entry.unsaved == Urgency::Immediate {
            self.wake.notify_one();
        }
    }
}

/// The right to change one job's facts.
#[derive(Debug)]
pub(crate) struct LedJob {
    pub(crate) cache: Arc<HealthCache>,
    name: String,
    id: u64,
}

impl LedJob {
    fn with_entry<T>(&self, action: impl FnOnce(&mut CachedFacts) -> T) -> Option<T> {
        let mut inner = self.cache.inner();
        let entry = inner.entries.get_mut(&self.name)?;
        (entry.owner.as_ref()?.id == self.id).then(|| action(entry))
    }

    /// Applies an event, unless the lease is lost.
    pub(crate) fn note(&self, event: Event) {
        self.with_entry(|entry| {
            if entry.is_led() {
                self.cache.apply(&self.name, entry, event);
            }
        });
    }

    /// Keeps the job from becoming late during a tick, however long that is.
    pub(crate) async fn while_ticking<T>(&self, tick: impl Future<Output = T>) -> T {
        let mark = |is_ticking| self.with_entry(|entry| entry.set_ticking(is_ticking));
        mark(true);
        self.note(Event::Active);
        let result = tick.await;
        mark(false);
        result
    }

    /// Stores the job's changes without waiting for the periodic write.
    pub(crate) fn save_soon(&self) {
        self.with_entry(|entry| entry.unsaved = Urgency::Immediate);
        self.cache.wake.notify_one();
    }

    /// Whether the latest attempt that this node knows of has failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.facts().is_some_and(|facts| facts.failure.is_some())
    }

    pub(crate) fn facts(&self) -> Option<Arc<Facts>> {
        self.with_entry(|entry| entry.facts.clone())
    }
}

impl Drop for LedJob {
    fn drop(&mut self) {
        self.with_entry(|entry| entry.owner = None);
        // This also covers a term that has lost its lease, for example to a freeze.
        self.cache.inner().wants_flush = true;
        self.cache.wake.notify_one();
    }
}

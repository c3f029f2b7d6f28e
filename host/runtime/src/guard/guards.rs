//! The safety checks of one term and the state they share.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_clock::{BootInstant, Mutant, mutant};
use aedile_log::Answer;
use aedile_state::{Changes, Command, ObjectId, State};
use aedile_storage::DeleteOutcome;
use tokio_util::task::TaskTracker;

use super::stay::Belongings;
use super::{
    CleanVerdict, DeferredDeletes, LinkIndex, OrphanOptions, Orphans, StoreTrust, WITHOUT_GUARD,
    Window, judge_clean,
};
use crate::backend::services::TrimRoute;
use crate::backend::{Backend, BackendError};
use crate::control::parked::ParkedIndex;
use crate::model::entropy::Entropy;

/// Maximum objects per delete chunk or clean command.
pub(crate) const CHUNK: usize = 1000;
/// The retry reason for an object whose request was never sent.
pub(crate) const NOT_SENT: &str = "not sent: earlier requests used up the remaining lease time";
/// Maximum concurrent reads from the store.
pub(super) const LOOKS: usize = 32;
/// Size above which unmarked objects are pruned from the set of confirmed deletes.
const REMEMBERED: usize = 100_000;

/// The result for one object of a delete call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Deletion {
    /// The outcome of the delete attempt.
    Outcome(DeleteOutcome),
    /// The guards refused, so no request was sent.
    Refused(Refusal),
}

/// Why the guards refused a delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    NotMarked,
    KeepData,
    Conflict(String),
    Parked(String),
    /// A hold or the undelete window protects the object.
    Stays(String),
    StoreSuspect(String),
}

/// The result for one item of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Applied,
    Redundant,
    Rejected(String),
    Unknown,
}

/// Counts of the operations completed in a term.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) deleted: AtomicU64,
    /// How many of `deleted` were parts of a composite.
    pub(crate) parts: AtomicU64,
    pub(crate) cleaned: AtomicU64,
    pub(crate) expired: AtomicU64,
    pub(crate) commands: AtomicU64,
}

/// The safety checks of one term. Every plugin command and delete passes through them.
#[derive(Debug)]
pub(crate) struct Guards<B> {
    pub(crate) backend: B,
    pub(crate) aside: Arc<DeferredDeletes>,
    /// The parked objects of the latest view.
    pub(crate) parked: ParkedIndex,
    pub(crate) trust: StoreTrust,
    pub(crate) entropy: Arc<Entropy>,
    pub(crate) counters: Counters,
    /// Calls in progress. They are joined before the lease is released.
    pub(crate) in_flight: TaskTracker,
    pub(crate) orphans: Orphans,
    pub(crate) window: Window,
    pub(crate) trims: TrimRoute,
    /// What marked objects hold of streams that are held.
    pub(super) belongings: Mutex<Belongings>,
    /// When holds that have an end are looked at again.
    pub(super) release: Mutex<BootInstant>,
    pub(super) links: Mutex<LinkIndex>,
    /// Whether a call is deleting composites with their parts.
    pub(super) deep: AtomicBool,
    /// Objects whose bytes the store confirmed gone in this term.
    pub(super) deleted: Mutex<HashSet<ObjectId>>,
    /// Other refusals that a report lists.
    pub(super) refused: Mutex<HashMap<ObjectId, String>>,
}

/// What a lock guards is whole also after a panic: each holder writes at once.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<B: Backend> Guards<B> {
    pub(crate) fn new(
        backend: B,
        aside: Arc<DeferredDeletes>,
        trust: StoreTrust,
        entropy: Arc<Entropy>,
    ) -> Self {
        if WITHOUT_GUARD {
            tracing::error!(
                "THIS BUILD HAS NO GUARD: it deletes live data and is only for fault-injection tests"
            );
        }
        Self {
            backend,
            aside,
            parked: ParkedIndex::default(),
            trust,
            entropy,
            counters: Counters::default(),
            in_flight: TaskTracker::new(),
            orphans: Orphans::default(),
            window: Window::default(),
            trims: TrimRoute::Log,
            belongings: Mutex::default(),
            release: Mutex::default(),
            links: Mutex::default(),
            deep: AtomicBool::new(false),
            deleted: Mutex::default(),
            refused: Mutex::default(),
        }
    }

    /// Sets the options of the orphan sweep.
    pub(crate) fn with_orphans(mut self, options: OrphanOptions) -> Self {
        self.orphans = Orphans::new(options);
        self
    }

    /// Sets how trims are sent. The default is the log.
    pub(crate) fn with_trims(mut self, trims: TrimRoute) -> Self {
        self.trims = trims;
        self
    }

    /// Sets the undelete window, which is disabled by default.
    pub(crate) fn with_window(mut self, window: Window) -> Self {
        self.window = window;
        self
    }

    pub(super) fn boot(&self) -> BootInstant {
        self.backend.clock().boot()
    }

    /// Refuse when the term is over.
    pub(crate) fn authority(&self) -> Result<(), BackendError> {
        self.backend
            .authority()
            .map(|_| ())
            .ok_or(BackendError::LeaseLost)
    }

    /// What a look at the store finds. It is dropped when the term ends: a store that
    /// hangs keeps no lease from being handed over.
    pub(crate) async fn look_at<T>(
        &self,
        look: impl Future<Output = T>,
    ) -> Result<T, BackendError> {
        tokio::select! {
            biased;
            () = self.backend.over() => Err(BackendError::LeaseLost),
            found = look => Ok(found),
        }
    }

    /// Refusals other than conflicts and parked objects, sorted by id.
    pub(crate) fn refusals(&self) -> Vec<(ObjectId, String)> {
        let mut list: Vec<_> = lock(&self.refused)
            .iter()
            .map(|(&id, text)| (id, text.clone()))
            .collect();
        list.sort_unstable_by_key(|&(id, _)| id);
        list
    }

    /// Describes a store-level problem: failed verification or an unreadable live
    /// composite.
    pub(crate) fn doubt(&self, state: &State) -> Option<String> {
        self.trust
            .doubt()
            .or_else(|| lock(&self.links).doubt(state))
    }

    /// Returns a predicate for the marks to hide from plugins.
    pub(crate) fn left_out<'a>(&'a self, state: &'a State) -> impl Fn(ObjectId) -> bool + 'a {
        let parked = self.parked.of(state);
        let now = self.boot();
        let stays = self.stays(state);
        move |id| {
            parked.get(id).is_some()
                || self.aside.holds(id.0, now)
                || (!stays.keeps_nothing()
                    && self.stay(&stays, state, &lock(&self.links), id).is_some())
        }
    }

    /// Removes marks from the destroyed queue. Results are in input order.
    pub(crate) async fn clean(
        &self,
        plugin: &str,
        ids: &[ObjectId],
    ) -> Result<Vec<Item>, BackendError> {
        let mut answers: HashMap<ObjectId, Item> = HashMap::with_capacity(ids.len());
        let mut allowed = Vec::with_capacity(ids.len());
        let view = self.backend.latest();
        {
            // Prune objects whose marks another leader cleaned.
            let mut deleted = lock(&self.deleted);
            if deleted.len() > REMEMBERED {
                deleted.retain(|&id| view.state.mark(id).is_some());
            }
        }
        // If this is the wrong store, cleaning would leak the objects in the right one.
        if let Some(text) = self.trust.doubt() {
            return Ok(vec![Item::Rejected(text); ids.len()]);
        }
        for id in ids.iter().copied().collect::<BTreeSet<_>>() {
            let deleted = lock(&self.deleted).contains(&id);
            match judge_clean(&view.state, deleted, id) {
                CleanVerdict::Clean(_) => allowed.push(id),
                // Nothing to propose: an idle cluster's log does not grow.
                CleanVerdict::NotMarked => drop(answers.insert(id, Item::Redundant)),
                CleanVerdict::Refused(text) => drop(answers.insert(id, Item::Rejected(text))),
            }
        }
        let clean = |chunk: &[ObjectId]| Command::CleanDestroyedObjects {
            objects: chunk.to_vec(),
        };
        let mut commands: Vec<_> = allowed.chunks(CHUNK).map(clean).collect();
        // Use one log row, to minimise contention with other writers.
        let answers_of = match &commands[..] {
            [] => Vec::new(),
            _ => {
                commands.extend(self.store_record(&view.state));
                self.propose(plugin, commands).await?
            }
        };
        for (number, chunk) in allowed.chunks(CHUNK).enumerate() {
            for (at, &id) in chunk.iter().enumerate() {
                let item = match answers_of.get(number) {
                    Some(Answer::Applied(applied)) => match &applied.changes {
                        Changes::Items(items) if !items.get(at).copied().unwrap_or(false) => {
                            Item::Redundant
                        }
                        Changes::None => Item::Redundant,
                        _ => Item::Applied,
                    },
                    Some(Answer::Redundant(_)) => Item::Redundant,
                    Some(Answer::Rejected(rejection)) => Item::Rejected(rejection.to_string()),
                    Some(Answer::FencedOut(reason)) => Item::Rejected(reason.clone()),
                    _ => Item::Unknown,
                };
                if item == Item::Applied {
                    self.counters.cleaned.fetch_add(1, Ordering::Relaxed);
                }
                if matches!(item, Item::Applied | Item::Redundant) {
                    lock(&self.deleted).remove(&id);
                    self.aside.forget(id.0);
                }
                answers.insert(id, item);
            }
        }
        Ok(ids
            .iter()
            .map(|id| answers.get(id).cloned().unwrap_or(Item::Unknown))
            .collect())
    }

    /// Proposes commands if the lease is still held.
    pub(crate) async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        self.authority()?;
        self.backend.propose(plugin, commands).await
    }

    /// Proposes commands other than cleans and expiries, counting those that change the
    /// state.
    pub(crate) async fn propose_other(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        let answers = self.propose(plugin, commands).await?;
        let applied = answers
            .iter()
            .filter(|answer| item(answer) == Item::Applied)
            .count();
        self.counters
            .commands
            .fetch_add(applied as u64, Ordering::Relaxed);
        Ok(answers)
    }

    /// Expires reservations that are overdue by the database clock. Proposes nothing if
    /// there are none.
    pub(crate) async fn expire(&self, plugin: &str) -> Result<Item, BackendError> {
        self.authority()?;
        let now = self.backend.now().await?;
        let lapsed = self.backend.latest().state.lapsed(now.0).next().is_some();
        if !lapsed && !mutant(Mutant::WritesWhenIdle) {
            return Ok(Item::Redundant);
        }
        let command = Command::ExpirePreparedObjects { now_ms: now.0 };
        let answer = self.propose(plugin, vec![command]).await?.pop();
        if let Some(Answer::Applied(applied)) = &answer
            && let aedile_state::Value::Count(count) = applied.value
        {
            self.counters.expired.fetch_add(count, Ordering::Relaxed);
        }
        Ok(answer.map_or(Item::Unknown, |answer| item(&answer)))
    }
}

/// Converts the log's answer to a whole command.
pub(crate) fn item(answer: &Answer) -> Item {
    match answer {
        Answer::Applied(applied) if applied.changes == Changes::None => Item::Redundant,
        Answer::Applied(_) => Item::Applied,
        Answer::Redundant(_) => Item::Redundant,
        Answer::Rejected(rejection) => Item::Rejected(rejection.to_string()),
        Answer::FencedOut(reason) => Item::Rejected(reason.clone()),
        Answer::Unknown => Item::Unknown,
    }
}

//! The safety checks of one term and the state they share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aedile_clock::{BootInstant, Mutant, mutant};
use aedile_log::{Answer, View};
use aedile_state::{Changes, Command, ObjectId, Operation, State};
use tokio_util::task::TaskTracker;

use super::append_budget::AppendBudgets;
use super::picomq::composites::Delays;
use super::picomq::delete::DeleteState;
use super::picomq::holds::{HoldFilter, RetentionRules, unread_held_objects};
use super::picomq::ledger::Ledger;
use super::picomq::link_loader::LinkLoader;
use super::{DeferredDeletes, StoreTrust, WITHOUT_GUARD, Window, term};
use crate::backend::services::{Assumptions, Services};
use crate::backend::{Backend, BackendError};
use crate::control::confirmed_write::is_confirmed;
use crate::control::picomq::hold::Holds;
use crate::control::picomq::parked::ParkedIndex;
use crate::model::entropy::Entropy;
use crate::model::options::{GcOptions, Quotas};

/// Maximum attempts to catch up with newly created composites and holds.
const ROUNDS: usize = 5;
/// The attempts after which the newest composites of a busy cluster are left unread.
const EXACT_ROUNDS: usize = 2;

/// The result for one item of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Applied,
    Redundant,
    Rejected(String),
    Unknown,
}

impl Item {
    pub(crate) const APPLIED: &'static str = "applied";
    pub(crate) const REDUNDANT: &'static str = "redundant";
    pub(crate) const REJECTED: &'static str = "rejected";
    pub(crate) const UNKNOWN: &'static str = "unknown";

    /// The result's name in metrics and the run history.
    pub(crate) fn label(&self) -> &'static str {
        match self {
            Self::Applied => Self::APPLIED,
            Self::Redundant => Self::REDUNDANT,
            Self::Rejected(_) => Self::REJECTED,
            Self::Unknown => Self::UNKNOWN,
        }
    }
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
    pub(crate) deferred: Arc<DeferredDeletes>,
    /// The parked objects of the latest view.
    pub(crate) parked: ParkedIndex,
    pub(crate) trust: StoreTrust,
    pub(crate) entropy: Arc<Entropy>,
    pub(crate) counters: Counters,
    pub(crate) ledger: Ledger,
    /// Calls in progress. They are joined before the lease is released.
    pub(crate) in_flight: TaskTracker,
    pub(crate) window: Window,
    pub(crate) services: Services,
    pub(crate) assumptions: Assumptions,
    pub(crate) gc: GcOptions,
    pub(crate) quotas: Quotas,
    pub(crate) append_budgets: AppendBudgets,
    pub(super) holds: HoldFilter,
    pub(crate) links: LinkLoader,
    pub(super) deletes: DeleteState,
}

impl<B: Backend> Guards<B> {
    pub(crate) fn new(
        backend: B,
        deferred: Arc<DeferredDeletes>,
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
            deferred,
            parked: ParkedIndex::default(),
            trust,
            entropy,
            counters: Counters::default(),
            ledger: Ledger::default(),
            in_flight: TaskTracker::new(),
            window: Window::default(),
            services: Services::default(),
            assumptions: Assumptions::default(),
            gc: GcOptions::default(),
            quotas: Quotas::default(),
            append_budgets: AppendBudgets::new(None),
            holds: HoldFilter::default(),
            links: LinkLoader::default(),
            deletes: DeleteState::default(),
        }
    }

    /// Sets the outside services. The default has none.
    pub(crate) fn with_services(mut self, services: Services) -> Self {
        self.services = services;
        self
    }

    pub(crate) fn with_options(mut self, gc: GcOptions, quotas: Quotas) -> Self {
        self.append_budgets = AppendBudgets::new(quotas.append_bytes);
        (self.gc, self.quotas) = (gc, quotas);
        self
    }

    pub(crate) fn assuming(mut self, assumptions: Assumptions) -> Self {
        self.assumptions = assumptions;
        self
    }

    /// Sets the undelete window, which is disabled by default.
    pub(crate) fn with_window(mut self, window: Window) -> Self {
        self.window = window;
        self
    }

    pub(crate) fn boot(&self) -> BootInstant {
        self.backend.clock().boot()
    }

    /// Fails if the term has ended.
    pub(crate) fn authority(&self) -> Result<(), BackendError> {
        term::check_lease(&self.backend)
    }

    /// Awaits a store read, cancelling it if the term ends.
    pub(crate) async fn until_term_ends<T>(
        &self,
        read: impl Future<Output = T>,
    ) -> Result<T, BackendError> {
        term::until_end(&self.backend, read).await
    }

    /// Returns a view that is no older than this call, after reading, or trying to read, every
    /// live or held composite in it. The last check of a delete needs [`Self::final_views`].
    pub(crate) async fn synced_view(&self) -> Result<Arc<View>, BackendError> {
        let (linked, newest) = self.final_views().await?;
        Ok(linked.unwrap_or(newest))
    }

    /// Returns a view that has caught up with the log's tail. If composites appear faster than
    /// they can be read, it is preceded by the last view whose composites have all been read.
    ///
    /// An object must then pass the checks in both. That is enough: a new composite links only
    /// objects that were live, reserved, unallocated or linked by a live composite just before.
    pub(crate) async fn final_views(&self) -> Result<(Option<Arc<View>>, Arc<View>), BackendError> {
        self.links.preload(&self.backend).await;
        let mut linked: Option<Arc<View>> = None;
        for round in 0..ROUNDS {
            self.authority()?;
            let view = self.backend.fresh().await?;
            let holds = self.holds.of(&view.state);
            let missing = {
                let mut links = self.links.lock();
                if !self.links.is_pinned() {
                    links.prune(&view.state);
                }
                let mut missing = links.missing(&view.state, self.boot());
                let held = unread_held_objects(&holds, &view.state, &links, self.boot());
                if held.is_empty() && missing.is_empty() {
                    return Ok((None, view));
                }
                let is_covered = |linked: &Arc<View>| links.covers(&linked.state);
                if held.is_empty()
                    && round >= EXACT_ROUNDS
                    && linked.as_ref().is_some_and(is_covered)
                {
                    return Ok((linked, view));
                }
                missing.extend(held);
                missing
            };
            self.links
                .load(&self.backend, &view.state, &missing)
                .await?;
            linked = Some(view);
        }
        Err(BackendError::Unavailable(
            "held objects appear faster than their links can be read".to_owned(),
        ))
    }

    /// Rereads unreadable live composites and unblocks the objects that waited for them,
    /// even if nothing else is being deleted. Also reinspects a refused store. Cancel-safe.
    pub(crate) async fn recheck_blockers(&self) -> Result<(), BackendError> {
        let view = self.backend.latest();
        let due = self.links.lock().due(&view.state, self.boot());
        self.links.load(&self.backend, &view.state, &due).await?;
        {
            let links = self.links.lock();
            self.deferred
                .release(|id| links.is_unreadable(&view.state, id));
        }
        self.trust.review_refusal(&self.backend).await
    }

    /// Verifies the store at the start of a pass. Returns `true` if it is refused.
    pub(crate) async fn is_store_refused(&self) -> Result<bool, BackendError> {
        self.trust.is_refused(&self.backend).await
    }

    /// The holds in `state`.
    pub(crate) fn holds(&self, state: &State) -> Arc<Holds> {
        self.holds.of(state)
    }

    /// Notes a fork that this term has found in the database, so that it stays reported.
    pub(crate) async fn record_fork(&self) -> Result<(), BackendError> {
        let view = self.backend.latest();
        if let Some(command) = self.trust.continuity().fork_record(&view.state) {
            self.propose("aedile", vec![command]).await?;
        }
        Ok(())
    }

    /// How long this node keeps bytes that nothing refers to.
    pub(crate) fn delays(&self) -> Delays {
        Delays::new(self.window.length(), self.gc.trash)
    }

    /// The holds in `state` and the current cutoff of the undelete window.
    pub(super) fn retention_rules(&self, state: &State) -> RetentionRules {
        RetentionRules::new(self.holds.of(state), self.window.cutoff())
    }

    /// Advances the undelete window and releases expired holds. `turn` is the number of other
    /// leases whose holders release them first.
    pub(crate) async fn refresh_retention(&self, turn: u16) -> Result<(), BackendError> {
        self.window.refresh(&self.backend).await?;
        self.holds.release_expired(&self.backend, turn).await
    }

    /// Determines which marked objects contain data from held streams.
    pub(crate) async fn load_held_streams(&self, state: &State) -> Result<(), BackendError> {
        self.holds.load_held_streams(&self.backend, state).await
    }

    /// The marks known to be held, with the reasons.
    pub(crate) fn held(&self, state: &State) -> Vec<(ObjectId, Operation, String)> {
        self.holds
            .held(&self.retention_rules(state), state, &self.links.lock())
    }

    /// Describes a store-level problem: failed verification or an unreadable live
    /// composite.
    pub(crate) fn store_problem(&self, state: &State) -> Option<String> {
        self.trust
            .known_refusal(state)
            .or_else(|| self.links.lock().doubt(state))
    }

    /// Returns a predicate for the marks to hide from plugins.
    pub(crate) fn hidden_marks<'a>(&'a self, state: &'a State) -> impl Fn(ObjectId) -> bool + 'a {
        let parked = self.parked.of(state);
        let now = self.boot();
        let retention = self.retention_rules(state);
        move |id| {
            parked.get(id).is_some()
                || self.deferred.is_deferred(id.0, now)
                || (!retention.is_empty()
                    && self
                        .holds
                        .retain_reason(&retention, state, &self.links.lock(), id)
                        .is_some())
        }
    }

    /// Proposes commands if the lease is still held.
    pub(crate) async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        term::propose(&self.backend, plugin, commands).await
    }

    /// Writes the host's own keys. Fails unless every write is known to be in the log.
    pub(crate) async fn write_own_keys(&self, commands: Vec<Command>) -> Result<(), BackendError> {
        if commands.is_empty() {
            return Ok(());
        }
        let answers = self.propose("aedile", commands).await?;
        match answers.iter().find(|answer| !is_confirmed(answer)) {
            None => Ok(()),
            Some(Answer::FencedOut(_)) => Err(BackendError::LeaseLost),
            Some(_) => Err(BackendError::Unavailable(
                "the log did not confirm a write".to_owned(),
            )),
        }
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

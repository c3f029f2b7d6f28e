//! The state of PicoMQ's garbage collection during one term.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aedile_clock::{Mutant, mutant};
use aedile_control::GcOptions;
use aedile_control::hold::Holds;
use aedile_control::parked::ParkedIndex;
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Guards, Item, item};
use aedile_log::{Answer, View};
use aedile_state::{Command, ObjectId, Operation, State};

use super::composites::Delays;
use super::delete::DeleteState;
use super::holds::{HoldFilter, RetentionRules, unread_held_objects};
use super::ledger::Ledger;
use super::link_loader::LinkLoader;
use crate::{DeferredDeletes, RetryPolicy, WITHOUT_GUARD, Window};

/// Maximum attempts to catch up with newly created composites and holds.
const ROUNDS: usize = 5;
/// The attempts after which the newest composites of a busy cluster are left unread.
const EXACT_ROUNDS: usize = 2;

/// Counts of the operations completed in a term.
#[derive(Debug, Default)]
pub struct Counters {
    pub deleted: AtomicU64,
    /// How many of `deleted` were parts of a composite.
    pub parts: AtomicU64,
    pub cleaned: AtomicU64,
    pub expired: AtomicU64,
}

/// The checks on deletes of PicoMQ's objects during one term, and the state that they share.
#[derive(Debug)]
pub struct Gc<B> {
    /// The checks that apply to every job.
    pub guards: Arc<Guards<B>>,
    /// The grace periods.
    pub options: GcOptions,
    /// The objects whose deletion is put off.
    pub deferred: Arc<DeferredDeletes>,
    /// The parked objects of the latest view.
    pub parked: ParkedIndex,
    /// What the term has done.
    pub counters: Counters,
    /// The storage that it has reclaimed.
    pub ledger: Ledger,
    /// The undelete window.
    pub window: Window,
    pub(super) holds: HoldFilter,
    pub(crate) links: LinkLoader,
    pub(super) deletes: DeleteState,
}

impl<B: Backend> Gc<B> {
    /// Without an undelete window, and with one try for each object.
    pub fn new(guards: Guards<B>, options: GcOptions) -> Self {
        if WITHOUT_GUARD {
            tracing::error!(
                "THIS BUILD HAS NO GUARD: it deletes live data and is only for fault-injection tests"
            );
        }
        Self {
            guards: Arc::new(guards),
            options,
            deferred: Arc::new(DeferredDeletes::new(RetryPolicy::Once)),
            parked: ParkedIndex::default(),
            counters: Counters::default(),
            ledger: Ledger::default(),
            window: Window::default(),
            holds: HoldFilter::default(),
            links: LinkLoader::default(),
            deletes: DeleteState::default(),
        }
    }

    /// Sets the undelete window.
    #[must_use]
    pub fn with_window(self, window: Window) -> Self {
        Self { window, ..self }
    }

    /// Shares the deferred objects with the node's other terms.
    #[must_use]
    pub fn with_deferred(self, deferred: Arc<DeferredDeletes>) -> Self {
        Self { deferred, ..self }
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
        self.links.preload(&self.guards.backend).await;
        let mut linked: Option<Arc<View>> = None;
        for round in 0..ROUNDS {
            self.guards.authority()?;
            let view = self.guards.backend.fresh().await?;
            let holds = self.holds.of(&view.state);
            let missing = {
                let mut links = self.links.lock();
                if !self.links.is_pinned() {
                    links.prune(&view.state);
                }
                let mut missing = links.missing(&view.state, self.guards.boot());
                let held = unread_held_objects(&holds, &view.state, &links, self.guards.boot());
                if held.is_empty() && missing.is_empty() {
                    return Ok((None, view));
                }

                if held.is_empty()
                    && round >= EXACT_ROUNDS
                    && linked
                        .as_ref()
                        .is_some_and(|linked| links.covers(&linked.state))
                {
                    return Ok((linked, view));
                }
                missing.extend(held);
                missing
            };
            self.links
                .load(&self.guards.backend, &view.state, &missing)
                .await?;
            linked = Some(view);
        }
        Err(BackendError::Unavailable(
            "held objects appear faster than their links can be read".to_owned(),
        ))
    }

    /// Rereads unreadable live composites and unblocks the objects that waited for them,
    /// even if nothing else is being deleted. Also reinspects a refused store. Cancel-safe.
    pub async fn recheck_blockers(&self) -> Result<(), BackendError> {
        let view = self.guards.backend.latest();
        let due = self.links.lock().due(&view.state, self.guards.boot());
        self.links
            .load(&self.guards.backend, &view.state, &due)
            .await?;
        {
            let links = self.links.lock();
            self.deferred
                .release(|id| links.is_unreadable(&view.state, id));
        }
        self.guards.trust.review_refusal(&self.guards.backend).await
    }

    /// The holds in `state`.
    pub(crate) fn holds(&self, state: &State) -> Arc<Holds> {
        self.holds.of(state)
    }

    /// How long this node keeps bytes that nothing refers to.
    pub(crate) fn delays(&self) -> Delays {
        Delays::new(self.window.length(), self.options.trash)
    }

    /// The holds in `state` and the current cutoff of the undelete window.
    pub(super) fn retention_rules(&self, state: &State) -> RetentionRules {
        RetentionRules::new(self.holds.of(state), self.window.cutoff())
    }

    /// Advances the undelete window and releases expired holds. `turn` is the number of other
    /// leases whose holders release them first.
    pub async fn refresh_retention(&self, turn: u16) -> Result<(), BackendError> {
        self.window.refresh(&self.guards.backend).await?;
        self.holds.release_expired(&self.guards.backend, turn).await
    }

    /// Determines which marked objects contain data from held streams.
    pub async fn load_held_streams(&self, state: &State) -> Result<(), BackendError> {
        self.holds
            .load_held_streams(&self.guards.backend, state)
            .await
    }

    /// The marks known to be held, with the reasons.
    pub fn held(&self, state: &State) -> Vec<(ObjectId, Operation, String)> {
        self.holds
            .held(&self.retention_rules(state), state, &self.links.lock())
    }

    /// Describes a store-level problem: failed verification or an unreadable live
    /// composite.
    pub fn store_problem(&self, state: &State) -> Option<String> {
        self.guards
            .trust
            .known_refusal(state)
            .or_else(|| self.links.lock().doubt(state))
    }

    /// Returns a predicate for the marks to hide from plugins.
    pub fn hidden_marks<'a>(&'a self, state: &'a State) -> impl Fn(ObjectId) -> bool + 'a {
        let parked = self.parked.of(state);
        let now = self.guards.boot();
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

    /// Expires reservations that are overdue by the database clock. Proposes nothing if
    /// there are none.
    pub async fn expire(&self, plugin: &str) -> Result<Item, BackendError> {
        self.guards.authority()?;
        let now = self.guards.backend.now().await?;
        let lapsed = self
            .guards
            .backend
            .latest()
            .state
            .lapsed(now.0)
            .next()
            .is_some();
        if !lapsed && !mutant(Mutant::WritesWhenIdle) {
            return Ok(Item::Redundant);
        }
        let command = Command::ExpirePreparedObjects { now_ms: now.0 };
        let answer = self.guards.propose(plugin, vec![command]).await?.pop();
        if let Some(Answer::Applied(applied)) = &answer
            && let aedile_state::Value::Count(count) = applied.value
        {
            self.counters.expired.fetch_add(count, Ordering::Relaxed);
        }
        Ok(answer.map_or(Item::Unknown, |answer| item(&answer)))
    }
}

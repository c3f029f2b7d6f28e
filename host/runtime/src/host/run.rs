//! Implements `run.current`, which stores a run's id before it first returns it, `run.attempt` and `run.totals`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_control::model::lock;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::totals::Totals;
use aedile_control::runs::run_mark::RunMark;
use aedile_control::{Declared, RetriedRun, RunTrigger};
use aedile_engine::{Reply, wit};
use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};
use aedile_state::Command;

use super::PluginHost;

/// Whether a tick has read its run's id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum IdUse {
    #[default]
    Unread,
    /// It asked in vain, but the id may have been stored.
    Attempted,
    /// The id is stored, and the run must keep it.
    Read,
}

/// The run that a tick belongs to.
#[derive(Debug)]
pub(crate) struct CurrentRun {
    pub(crate) identity: RunIdentity,
    trigger: RunTrigger,
    pub(super) retry: RetryGuard,
    /// What its earlier ticks have done.
    totals: Totals,
    has_read_totals: AtomicBool,
    /// What must be in the log before the id is returned.
    writes: Vec<Command>,
    id_use: Mutex<IdUse>,
}

/// What keeps a retry or a further attempt from applying its run twice.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryGuard {
    /// How old the run was when the retry was requested.
    pub(crate) age: Option<Duration>,
    /// Whether a write without a key is denied if the run has committed one.
    pub(crate) may_repeat_keys: bool,
    /// As in [`wit::AttemptInfo`].
    pub(crate) has_earlier_effects: bool,
    /// The operator's retry that the tick serves, with the id of its request.
    pub(crate) retried: Option<(String, RetriedRun)>,
    /// As in [`RetriedRun::may_exceed`].
    pub(crate) may_exceed_mark: bool,
}

impl CurrentRun {
    pub(crate) fn new(
        identity: RunIdentity,
        trigger: RunTrigger,
        retry: RetryGuard,
        totals: Totals,
        writes: Vec<Command>,
    ) -> Arc<Self> {
        // Nothing is left to write if an earlier tick has read the id.
        let id_use = if writes.is_empty() {
            IdUse::Read
        } else {
            IdUse::Unread
        };
        Arc::new(Self {
            identity,
            trigger,
            retry,
            totals,
            has_read_totals: AtomicBool::new(false),
            writes,
            id_use: Mutex::new(id_use),
        })
    }

    /// What a dry run sees.
    pub(crate) fn dry(trigger: RunTrigger, scheduled_at: Option<i64>) -> Arc<Self> {
        let id = "dry-run".to_owned();
        Self::new(
            RunIdentity { id, scheduled_at },
            trigger,
            RetryGuard::default(),
            Totals::default(),
            Vec::new(),
        )
    }

    pub(crate) fn id_use(&self) -> IdUse {
        *lock(&self.id_use)
    }

    /// Whether the tick's summary describes the whole run.
    pub(crate) fn has_read_totals(&self) -> bool {
        self.has_read_totals.load(Ordering::Relaxed)
    }

    async fn store<B: Backend>(&self, guards: &Guards<B>) -> Result<(), BackendError> {
        if guards.backend.latest().index == 0 {
            let reason = "a run's id cannot be stored in an empty database; start PicoMQ, or start \
                          a node with --standalone";
            return Err(BackendError::Unavailable(reason.to_owned()));
        }
        guards.write_own_keys(self.writes.clone()).await
    }

    fn info(&self) -> wit::RunInfo {
        wit::RunInfo {
            id: self.identity.id.clone(),
            trigger: match self.trigger {
                RunTrigger::Schedule | RunTrigger::Canary => wit::RunTrigger::Schedule,
                RunTrigger::Request => wit::RunTrigger::Request,
                RunTrigger::Pass => wit::RunTrigger::Pass,
            },
            scheduled_at: self.identity.scheduled_at,
        }
    }
}

impl<B: Backend> PluginHost<B> {
    fn run_or_dry(&self) -> Arc<CurrentRun> {
        match (&self.run, &self.input) {
            (Some(run), _) => run.clone(),
            (None, Some(_)) => CurrentRun::dry(RunTrigger::Request, None),
            (None, None) => CurrentRun::dry(RunTrigger::Schedule, Some(self.now)),
        }
    }

    pub(super) fn trigger(&self) -> wit::RunTrigger {
        self.run_or_dry().info().trigger
    }

    pub(super) fn attempt(&self) -> wit::AttemptInfo {
        let guard = &self.run_or_dry().retry;
        let retry = guard.retried.as_ref().map(|(id, run)| wit::OperatorRetry {
            id: id.clone(),
            declared: run.declared.map(|declared| match declared {
                Declared::Done => wit::Declaration::Done,
                Declared::NotDone => wit::Declaration::NotDone,
            }),
            is_lost: guard.may_exceed_mark,
        });
        wit::AttemptInfo {
            is_idempotent: self.is_idempotent,
            retry,
            has_earlier_effects: guard.has_earlier_effects,
            has_sent: self.notes.delivery.may_be_carried_out(),
            is_stopping: self.stop.is_cancelled(),
        }
    }

    pub(super) fn read_totals(&self) -> wit::RunTotals {
        let run = self.run_or_dry();
        run.has_read_totals.store(true, Ordering::Relaxed);
        wit::RunTotals {
            done: run.totals.done,
            failed: run.totals.failed,
            changed_rows: run.totals.changed_rows,
            at_least: run.totals.at_least,
        }
    }

    /// Whether ending the tick now would lose nothing. A job that marks its run expects that.
    pub(super) fn can_start_again(&self) -> bool {
        let state = &self.guards.backend.latest().state;
        let is_marked =
            |run: &Arc<CurrentRun>| RunMark::find(state, &self.plugin, &run.identity.id).is_some();
        self.notes.has_only_read()
            || (!self.notes.has_acted_outside() && self.run.as_ref().is_some_and(is_marked))
    }

    pub(super) async fn read_run(&self) -> Reply<wit::RunInfo> {
        let run = self.run_or_dry();
        if run.id_use() != IdUse::Read {
            *lock(&run.id_use) = IdUse::Attempted;
            let (stored, guards) = (run.clone(), self.guards.clone());
            if let Err(error) = self
                .tracked(async move { stored.store(&guards).await })
                .await?
            {
                return Ok(Err(error.into()));
            }
            *lock(&run.id_use) = IdUse::Read;
        }
        Ok(Ok(run.info()))
    }
}

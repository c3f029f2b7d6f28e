//! What a tick's calls to outside services leave behind: counts, a refusal, and things to close.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aedile_app_db::Session;
use aedile_clock::BootInstant;
use aedile_control::model::lock;
use aedile_control::model::tick::{TickOutcome, describe};
use aedile_control::model::wait::Wait;
use aedile_engine::{LimitName, TickEnd};
use aedile_guard::Guards;
use aedile_guard::backend::Backend;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::waits::Waits;
use crate::host::notes::{CallRecord, Impact, TickRecorder};

/// Looking up a metric costs too much to do it for every call that is not work in itself.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// The counts that the metrics lack, by command and answer.
#[derive(Debug, Default)]
struct Unpublished {
    counts: BTreeMap<(&'static str, &'static str), u64>,
    due: BootInstant,
}

/// The account of one tick. It outlives the tick's host.
#[derive(Debug)]
pub(crate) struct Account<B> {
    guards: Arc<Guards<B>>,
    plugin: Arc<str>,
    notes: Arc<TickRecorder>,
    unpublished: Mutex<Unpublished>,
    /// Why a write was refused, if the state of the metadata was the cause.
    pub(super) refusal: OnceLock<String>,
    pub(crate) waits: Waits,
    closing: TaskTracker,
}

impl<B: Backend> Account<B> {
    pub(crate) fn new(guards: Arc<Guards<B>>, plugin: Arc<str>, notes: Arc<TickRecorder>) -> Self {
        Self {
            guards,
            plugin,
            notes,
            unpublished: Mutex::default(),
            refusal: OnceLock::new(),
            waits: Waits::default(),
            closing: TaskTracker::new(),
        }
    }

    /// Counts calls in the run history and the metrics.
    pub(crate) fn add(&self, entries: impl Iterator<Item = CallRecord>) {
        let mut unpublished = lock(&self.unpublished);
        let mut is_due = self.guards.boot() >= unpublished.due;
        for entry in entries {
            is_due |= matches!(entry.impact, Impact::Attempt | Impact::Change);
            self.notes.call(entry);
            *unpublished
                .counts
                .entry((entry.command, entry.answer))
                .or_default() += 1;
        }
        if is_due {
            self.publish(&mut unpublished);
        }
    }

    fn publish(&self, unpublished: &mut Unpublished) {
        unpublished.due = self.guards.boot() + PUBLISH_INTERVAL;
        for (result, count) in std::mem::take(&mut unpublished.counts) {
            self.guards.backend.count_many(&self.plugin, result, count);
        }
    }

    /// Adds a warning to the run's log.
    pub(crate) fn warn(&self, text: &str) {
        let backend = &self.guards.backend;
        if !backend.is_dry_run() {
            tracing::warn!(plugin = &*self.plugin, "{text}");
        }
        self.notes.line(backend.clock().unix().0, "warn", text);
    }

    pub(crate) fn add_sql_warnings(&self, count: u64) {
        self.notes.add_sql_warnings(count);
    }

    /// Closes or resets a session, in a task that both the tick and the term join. A connection that
    /// is kept for the next tick ends with the term at the latest.
    pub(crate) fn end_session(&self, runtime: &Handle, session: Session) {
        let (guards, is_paused) = (self.guards.clone(), self.waits.paused().is_some());
        let keeper = self.closing.track_future(async move {
            if is_paused || guards.backend.is_dry_run() || guards.authority().is_err() {
                session.close().await;
                return None;
            }
            session.release().await
        });
        let guards = self.guards.clone();
        let end = async move {
            if let Some(keeper) = keeper.await {
                keeper.run(guards.backend.over()).await;
            }
        };
        self.guards.in_flight.spawn_on(end, runtime);
    }

    /// Waits until everything is closed, and returns how the tick has really ended. Its host must
    /// have been dropped.
    pub(crate) async fn settle(&self, end: &TickEnd) -> TickOutcome {
        self.publish(&mut lock(&self.unpublished));
        self.closing.close();
        self.closing.wait().await;
        let refusal = (self.refusal.get()).map(|reason| format!("a write was refused: {reason}"));
        // Each repetition would send or commit again, so only the attempts can limit them.
        let may_wait = !self.notes.has_acted_outside();
        match (refusal, self.waits.take()) {
            _ if matches!(end, TickEnd::LeaseLost) => describe(end),
            // Whatever the plugin made of the error, its work is not done and it is not at fault.
            (Some(reason), _) if may_wait => TickOutcome::waiting(Wait::store(reason)),
            (Some(reason), _) => describe(&TickEnd::Retry {
                after: Duration::ZERO,
                reason,
            }),
            (None, Some(wait)) if may_wait && can_follow_wait(end) => TickOutcome::waiting(wait),
            (None, _) => self.as_reported(end),
        }
    }

    /// The outcome that the plugin has asked for.
    fn as_reported(&self, end: &TickEnd) -> TickOutcome {
        let has_report = matches!(end, TickEnd::Done(_) | TickEnd::More(_));
        match self.waits.paused().filter(|_| has_report) {
            Some(pause) if self.guards.backend.is_dry_run() => TickOutcome::would_wait(pause),
            Some(pause) => TickOutcome::waiting(pause.clone()),
            None => describe(end).with_sql_warnings(self.notes.sql_warnings()),
        }
    }
}

/// Whether a wait alone can end a tick like this: by its error, by its length, or through the host.
fn can_follow_wait(end: &TickEnd) -> bool {
    matches!(
        end,
        TickEnd::Retry { .. }
            | TickEnd::HostError(_)
            | TickEnd::Limit {
                which: LimitName::Wall,
                ..
            }
    )
}

//! Ends a backoff early once an operator has repaired the plugin's stored state, or another leader
//! has ended its run.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use aedile_clock::{BootInstant, UnixMillis};
use aedile_control::RunTrigger;
use aedile_control::revisions::state_version;
use aedile_guard::backend::Backend as _;
use aedile_guard::keys::PLUGINS;

use super::status::TickStatus;
use super::{TermContext, TickResult, cron, last_run};

/// The delay after a failed scheduled tick. It carries over to this node's next term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Backoff {
    pub(super) until: BootInstant,
    /// A hash of the stored state as the plugin left it, if the failure may need an operator.
    pub(super) stored_state: Option<u64>,
    /// The last run that had ended before the failure.
    pub(super) follows: Option<UnixMillis>,
}

/// Follows one plugin's backoff.
#[derive(Debug)]
pub(super) struct BackoffWatch {
    term: Arc<TermContext>,
    plugin: String,
}

impl BackoffWatch {
    pub(super) fn new(term: Arc<TermContext>, plugin: String) -> Self {
        let watch = Self { term, plugin };
        let (stats, plugin) = (&watch.term.stats, &watch.plugin);
        if (stats.backoff(plugin)).is_some_and(|backoff| backoff.follows != watch.last_ended_run())
        {
            stats.run_ended(plugin);
        }
        watch
    }

    /// The end of the backoff, if there is one.
    pub(super) fn end(&self) -> Option<BootInstant> {
        self.check();
        Some(self.term.stats.backoff(&self.plugin)?.until)
    }

    /// Ends the backoff if the stored state has changed.
    pub(super) fn check(&self) {
        let backoff = self.term.stats.backoff(&self.plugin);
        if let Some(before) = backoff.and_then(|backoff| backoff.stored_state)
            && before != self.stored_state()
        {
            self.term.stats.end_backoff(&self.plugin);
        }
    }

    /// Notes the state that a tick has left, because the plugin's own writes are no repair. Returns
    /// the end of the backoff.
    pub(super) fn ticked(&self, ticked: &TickResult) -> Option<BootInstant> {
        let stats = &self.term.stats;
        let backoff = stats.backoff(&self.plugin)?;
        let follows = self.last_ended_run();
        stats.change_backoff(&self.plugin, |backoff| backoff.follows = follows);
        let needs_operator = ticked.context.trigger == Some(RunTrigger::Schedule)
            && ticked.status() == TickStatus::Failed;
        if needs_operator || backoff.stored_state.is_some() {
            let stored_state = Some(self.stored_state());
            stats.change_backoff(&self.plugin, |backoff| backoff.stored_state = stored_state);
        }
        Some(backoff.until)
    }

    fn last_ended_run(&self) -> Option<UnixMillis> {
        let state = &self.term.backend().latest().state;
        let on_interval = last_run::read_any(state, &self.plugin).map(|(time, _)| time);
        on_interval.max(cron::noted(state, &self.plugin, UnixMillis(i64::MAX)))
    }

    fn stored_state(&self) -> u64 {
        let state = &self.term.backend().latest().state;
        let mut hasher = DefaultHasher::new();
        state_version::read(state, &self.plugin).hash(&mut hasher);
        for entry in state.kv_scan(&format!("{PLUGINS}{}/", self.plugin), None) {
            entry.hash(&mut hasher);
        }
        hasher.finish()
    }
}

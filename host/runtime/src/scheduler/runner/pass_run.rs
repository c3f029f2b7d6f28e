//! Ends the [run](PassRun) that a single pass has started for a named job.

use aedile_clock::UnixMillis;
use aedile_control::revisions::read::was_granted_writes;
use aedile_control::runs::pass_run::PassRun;
use aedile_control::runs::run_mark::may_have_acted;
use aedile_control::{Repetition, RunDetail, RunOutcome, RunTrigger, retry_advice};
use aedile_guard::backend::Backend as _;
use aedile_log::View;
use aedile_state::State;

use super::Runner;
use crate::scheduler::TickResult;
use crate::scheduler::catch_up::CatchUp;
use crate::scheduler::recorded_schedule::database_time;
use crate::scheduler::status::Settlement;
use crate::source::LoadedJob;

const PASS_HAS_GONE: &str = "the single pass that had started the run stopped before its end";

/// Whether the plugin's run gets a record. An empty database takes none, and has no deployed job.
pub(super) fn is_recorded(loaded: &LoadedJob, view: &View) -> bool {
    !loaded.is_idempotent() && view.index > 0
}

/// Whether a run whose pass has stopped may have taken effect. The log decides where it can, because
/// this node may have an older version than that pass had.
fn is_left_in_doubt(run: &PassRun, loaded: &LoadedJob, state: &State, now: UnixMillis) -> bool {
    let plugin = loaded.name();
    if Repetition::of_live(state, plugin).map_or(loaded.is_idempotent(), Repetition::is_promised) {
        return false;
    }
    let can_commit = loaded.can_commit() || was_granted_writes(state, plugin);
    may_have_acted(state, plugin, Some(&run.identity.id), can_commit)
        || CatchUp::of(loaded, state, now).may_have_committed(UnixMillis(run.began))
}

impl Runner {
    /// Applies a tick to this pass's run. Returns the report if that has left it in doubt.
    pub(in crate::scheduler) async fn settle_pass_run(
        &mut self,
        loaded: &LoadedJob,
        ticked: &TickResult,
    ) -> Option<String> {
        let view = self.leader.tasks.guards.backend.latest();
        let run = self.pass.as_mut()?;
        if ticked.context.run.as_ref() != Some(&run.identity) || !is_recorded(loaded, &view) {
            return None;
        }
        run.may_have_committed |= ticked.noted.may_have_committed();
        let is_in_doubt = match ticked.status().settlement() {
            _ if ticked.end.is_pause() => return None,
            Settlement::Continue | Settlement::Postpone => return None,
            Settlement::Complete => ticked.items().all_failed() && ticked.noted.has_unknown_commit,
            _ => run.may_have_committed,
        };
        self.end_pass_run(loaded, ticked, is_in_doubt).await
    }

    /// Ends this pass's run, which stays paused. Returns the report if that leaves it in doubt.
    pub(in crate::scheduler) async fn leave_pass_run(
        &self,
        loaded: &LoadedJob,
        ticked: &TickResult,
    ) -> Option<String> {
        let is_in_doubt = self.pass.as_ref()?.may_have_committed;
        self.end_pass_run(loaded, ticked, is_in_doubt).await
    }

    async fn end_pass_run(
        &self,
        loaded: &LoadedJob,
        last: &TickResult,
        is_in_doubt: bool,
    ) -> Option<String> {
        if is_in_doubt {
            let run = self.pass.clone()?;
            return self.fail_pass_run(loaded, run, &last.end.text).await;
        }
        let view = self.leader.tasks.guards.backend.latest();
        let forget = PassRun::forget(&view.state, &self.plugin)?;
        let owner = self.leader.queue_owner();
        owner.persist(&self.plugin, vec![forget]).await;
        None
    }

    /// Ends the run that an earlier pass has left, if there is one. Returns the report if it is in doubt.
    pub(in crate::scheduler) async fn end_earlier_pass_run(
        &self,
        loaded: &LoadedJob,
    ) -> Option<String> {
        let backend = &self.leader.tasks.guards.backend;
        let state = &backend.latest().state;
        let mut run = PassRun::read(state, &self.plugin).filter(|_| self.pass.is_none())?;
        let is_in_doubt = is_left_in_doubt(&run, loaded, state, backend.clock.unix());
        run.may_have_committed = is_in_doubt;
        let report = self.fail_pass_run(loaded, run, PASS_HAS_GONE).await;
        report.filter(|_| is_in_doubt)
    }

    /// Records the run as failed, and returns the report. Failing that, the next leader does.
    async fn fail_pass_run(&self, loaded: &LoadedJob, run: PassRun, cause: &str) -> Option<String> {
        let (plugin, guards) = (loaded.name(), &self.leader.tasks.guards);
        let now = database_time(guards).await.map_or(run.began, |now| now.0);
        let commands = run.end(&guards.backend.latest().state, plugin, now);
        if !self.leader.queue_owner().persist(plugin, commands).await {
            return None;
        }
        let (run_id, outcome) = (run.identity.id.as_str(), RunOutcome::Failed);
        let report = if run.may_have_committed {
            format!("{cause}; {}", retry_advice(run_id))
        } else {
            cause.to_owned()
        };
        self.health
            .given_up(loaded, Some(run_id), outcome, report.clone())
            .await;
        let detail = RunDetail {
            totals: self.totals_of(&run.identity),
            ..RunDetail::of_end(run.identity, RunTrigger::Pass, run.may_have_committed)
        };
        self.runs
            .given_up(loaded, outcome, report.clone(), detail)
            .await;
        Some(report)
    }
}

//! Follows the run that a single pass starts for a named job that is not idempotent.
//!
//! Neither the schedule nor a request records it, and no later leader continues it. So the key
//! `aedile/plugin-pass-run/NAME` holds it from the first read of its id until it ends.

use aedile_log::View;
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::TickResult;
use super::recorded_schedule::database_time;
use super::runner::Runner;
use super::status::Settlement;
use crate::backend::Backend as _;
use crate::control::job_health::due::advance_last_run;
use crate::control::run_mark::may_have_acted;
use crate::control::unsettled::{Doubt, UnsettledRun, retry_advice};
use crate::model::outcome::RunOutcome;
use crate::model::run_detail::RunDetail;
use crate::model::run_id::RunIdentity;
use crate::model::trigger::RunTrigger;
use crate::source::LoadedPlugin;

const PASS_HAS_GONE: &str = "the single pass that had started the run stopped before its end";

fn key(plugin: &str) -> String {
    format!("aedile/plugin-pass-run/{plugin}")
}

/// A run that a pass has begun.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PassRun {
    #[serde(flatten)]
    identity: RunIdentity,
    /// In Unix milliseconds by the database clock.
    began: i64,
    /// Whether a tick that has ended may have taken effect.
    #[serde(skip)]
    may_have_committed: bool,
}

impl PassRun {
    pub(super) fn new(identity: RunIdentity, began: i64) -> Self {
        Self {
            identity,
            began,
            may_have_committed: false,
        }
    }

    /// Whether the plugin's run gets a record. An empty database takes none, and has no deployed job.
    pub(super) fn is_needed(loaded: &LoadedPlugin, view: &View) -> bool {
        !loaded.is_idempotent() && view.index > 0
    }

    /// The command that stores it, unless an earlier tick has done so.
    pub(super) fn announce(&self, state: &State, plugin: &str) -> Option<Command> {
        let key = key(plugin);
        state.kv_get(&key).is_none().then(|| Command::PutKv {
            key,
            value: serde_json::json!(self).to_string().into(),
        })
    }

    /// Applies a tick. Returns the report if that has left the run in doubt.
    pub(super) async fn ticked(
        &mut self,
        runner: &Runner,
        loaded: &LoadedPlugin,
        ticked: &TickResult,
    ) -> Option<String> {
        self.may_have_committed |= ticked.noted.may_have_committed();
        let is_in_doubt = match ticked.status().settlement() {
            Settlement::Continue => return None,
            Settlement::Complete => ticked.items().all_failed() && ticked.noted.has_unknown_commit,
            _ => self.may_have_committed,
        };
        if is_in_doubt {
            return self.fail(runner, loaded, &ticked.end.text).await;
        }
        let state = &runner.leader.tasks.guards.backend.latest().state;
        if let Some(forget) = forget(state, loaded.name()) {
            let owner = runner.leader.queue_owner();
            owner.persist(loaded.name(), vec![forget]).await;
        }
        None
    }

    /// Ends the run that an earlier pass has left, if there is one. Returns the report if it is in doubt.
    pub(super) async fn inherit(runner: &Runner, loaded: &LoadedPlugin) -> Option<String> {
        let view = runner.leader.tasks.guards.backend.latest();
        let (state, plugin) = (&view.state, loaded.name());
        let mut run: Self = serde_json::from_slice(state.kv_get(&key(plugin))?).ok()?;
        run.may_have_committed = !loaded.is_idempotent()
            && may_have_acted(state, plugin, Some(&run.identity.id), loaded.can_commit());
        let report = run.fail(runner, loaded, PASS_HAS_GONE).await;
        report.filter(|_| run.may_have_committed)
    }

    /// Records the run as failed, and returns the report. Failing that, the next leader does.
    async fn fail(&self, runner: &Runner, loaded: &LoadedPlugin, cause: &str) -> Option<String> {
        let (plugin, guards) = (loaded.name(), &runner.leader.tasks.guards);
        let run_id = self.identity.id.as_str();
        let now = database_time(guards).await.map_or(self.began, |now| now.0);
        let commands = self.ending(&guards.backend.latest().state, plugin, now);
        if !runner.leader.queue_owner().persist(plugin, commands).await {
            return None;
        }
        let report = if self.may_have_committed {
            format!("{}: {cause}", retry_advice(run_id))
        } else {
            cause.to_owned()
        };
        let detail = RunDetail {
            run_id: Some(run_id.to_owned()),
            may_have_committed: self.may_have_committed,
            revision: loaded.revision,
            trigger: Some(RunTrigger::Pass),
            ..RunDetail::default()
        };
        let (health, history, outcome) = (&runner.health, runner.history(), RunOutcome::Failed);
        health
            .given_up(loaded, Some(run_id), outcome, report.clone())
            .await;
        history
            .write_event(loaded, outcome, report.clone(), &detail)
            .await;
        Some(report)
    }

    /// The commands that end it as failed. An interval counts from a run that may have taken effect.
    fn ending(&self, state: &State, plugin: &str, now: i64) -> Vec<Command> {
        let mut commands = Vec::new();
        if self.may_have_committed {
            let identity = self.identity.clone();
            let mut run = UnsettledRun::new(state, plugin, identity, Doubt::MayHaveCommitted, now);
            run.began = self.began;
            commands.extend(run.store(state));
            commands.extend(advance_last_run(state, plugin, self.began));
        }
        commands.extend(forget(state, plugin));
        commands
    }
}

fn forget(state: &State, plugin: &str) -> Option<Command> {
    let key = key(plugin);
    state.kv_get(&key).map(|_| Command::DeleteKv { key })
}

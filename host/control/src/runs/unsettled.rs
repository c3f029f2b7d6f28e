//! The runs that have ended, and that may be applied or must yet be. A retry under the same id
//! settles each, because a keyed transaction commits once, and a marked run skips what it has done.
//!
//! The key `aedile/plugin-unsettled/NAME/RUN` holds an [`UnsettledRun`] until that run succeeds.

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::resumable::{RunOrigin, RunStage, UnfinishedRun};
use crate::model::run_id::RunIdentity;
use crate::revisions::repetition::is_idempotent;
use crate::status::job_health::due::{
    advance_last_run, last_recorded_run, last_runner, unfinished_run_time,
};
use crate::{RequestedRun, latest, latest_number};

const PREFIX: &str = "aedile/plugin-unsettled/";
/// The records that are kept for each plugin.
const KEPT: usize = 100;

/// Why a run is unsettled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// It has failed, but may have committed.
    MayHaveCommitted,
    /// It has succeeded, but the database has since lost commits, which may include its own.
    LostSuccess,
    /// It has failed without effect, or was missed, and no later run works on its period.
    Omitted,
}

/// A run that may or may not be applied. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsettledRun {
    /// The plugin's name.
    pub plugin: String,
    /// The id that its ticks can read.
    pub run_id: String,
    /// Its scheduled time.
    pub scheduled_at: Option<i64>,
    /// The id of its request.
    pub request: Option<String>,
    /// That request's input.
    pub input: Option<String>,
    /// Why it is unsettled.
    pub doubt: Doubt,
    /// It has no key from before this time.
    pub began: i64,
    /// When it became unsettled.
    pub since: i64,
    /// The plugin's latest revision then, or when its scheduled run became due.
    pub revision: u64,
}

/// The advice for a run that may have committed, which follows the cause. The `notify` job searches for
/// the command in it.
pub fn retry_advice(run_id: &str) -> String {
    format!("a run may have taken effect, so settle it with `aedile runs retry {run_id}`")
}

fn key(plugin: &str, run_id: &str) -> String {
    format!("{PREFIX}{plugin}/{run_id}")
}

fn is_removed(state: &State, plugin: &str) -> bool {
    matches!(latest(state, plugin), Some(Ok(last)) if last.record.removed)
}

fn stored(state: &State, prefix: &str) -> Vec<UnsettledRun> {
    let values = state.kv_scan(prefix, None).map(|(_, value)| value);
    let mut runs: Vec<UnsettledRun> = values.flat_map(serde_json::from_slice).collect();
    runs.sort_by_key(|run| run.since);
    runs
}

/// The command that removes a run's record, if it has one.
pub fn settle(state: &State, plugin: &str, run_id: &str) -> Option<Command> {
    let key = key(plugin, run_id);
    state.kv_get(&key).map(|_| Command::DeleteKv { key })
}

impl UnsettledRun {
    /// A run that is found to be in doubt at database time `now`.
    pub fn new(state: &State, plugin: &str, run: RunIdentity, doubt: Doubt, now: i64) -> Self {
        Self {
            plugin: plugin.to_owned(),
            run_id: run.id,
            scheduled_at: run.scheduled_at,
            request: None,
            input: None,
            doubt,
            began: run.scheduled_at.unwrap_or(now),
            since: now,
            revision: latest_number(state, plugin),
        }
    }

    /// `None` if an earlier release has ended the request.
    pub fn of_request(
        state: &State,
        request: &RequestedRun,
        doubt: Doubt,
        now: i64,
    ) -> Option<Self> {
        let run = Self::new(state, &request.plugin, request.identity()?, doubt, now);
        Some(Self {
            request: Some(request.id.clone()),
            input: request.input.clone(),
            began: run.began.min(request.at),
            ..run
        })
    }

    /// Those of all plugins that are not removed, oldest first.
    pub fn all(state: &State) -> Vec<Self> {
        let mut runs = stored(state, PREFIX);
        runs.retain(|run| !is_removed(state, &run.plugin));
        runs
    }

    /// Whether an operator must see to it. A later run of an idempotent job does no harm, and makes up
    /// for anything but an omitted period.
    pub fn needs_operator(&self, state: &State) -> bool {
        self.doubt == Doubt::Omitted || !is_idempotent(state, &self.plugin)
    }

    /// The plugin's latest run that has failed, but may have committed.
    pub fn latest_failure(state: &State, plugin: &str) -> Option<Self> {
        let mut runs = stored(state, &key(plugin, "")).into_iter();
        runs.rfind(|run| run.doubt == Doubt::MayHaveCommitted)
            .filter(|run| run.needs_operator(state))
    }

    /// The same, unless the schedule has since moved on. A new run would repeat its work. Until a
    /// renamed job has run, that of its former name counts too.
    pub fn at_risk_of_repeat(state: &State, plugin: &str) -> Option<Self> {
        Self::failure_since_last_run(state, plugin).or_else(|| {
            let former = last_runner(state, plugin)?;
            Self::left_by_removal(state, former)
                .or_else(|| Self::failure_since_last_run(state, former))
        })
    }

    fn failure_since_last_run(state: &State, plugin: &str) -> Option<Self> {
        let latest = Self::latest_failure(state, plugin);
        latest.filter(|latest| last_recorded_run(state, plugin) <= Some(latest.since))
    }

    /// The run of the schedule or of a pass that a removal has cut short, if it may have committed. No
    /// leader ends it until the job returns.
    pub fn left_by_removal(state: &State, plugin: &str) -> Option<Self> {
        if !is_removed(state, plugin) {
            return None;
        }
        let run = UnfinishedRun::possibly_committed(state, plugin, RunStage::InAttempt)
            .find(|run| matches!(run.origin, RunOrigin::Schedule | RunOrigin::Pass))?;
        let identity = RunIdentity {
            id: run.id,
            scheduled_at: None,
        };
        let began = unfinished_run_time(state, plugin)?;
        Some(Self::new(
            state,
            plugin,
            identity,
            Doubt::MayHaveCommitted,
            began,
        ))
    }

    /// The commands that store it, and drop the plugin's oldest.
    pub fn store(&mut self, state: &State) -> Vec<Command> {
        let mut others = stored(state, &key(&self.plugin, ""));
        for earlier in others.extract_if(.., |other| other.run_id == self.run_id) {
            self.began = self.began.min(earlier.began);
        }
        others.sort_by_key(|other| other.doubt != Doubt::Omitted);
        others.truncate(others.len().saturating_sub(KEPT - 1));
        let deletes = others.iter().map(|oldest| Command::DeleteKv {
            key: key(&oldest.plugin, &oldest.run_id),
        });
        let put = Command::PutKv {
            key: key(&self.plugin, &self.run_id),
            value: serde_json::json!(self).to_string().into_bytes(),
        };
        deletes.chain([put]).collect()
    }

    /// The same for the failed run of a request or a pass. Without an input, an interval counts from it
    /// as from a scheduled run.
    pub(crate) fn store_unscheduled(mut self, state: &State) -> Vec<Command> {
        let mut commands = self.store(state);
        if self.input.is_none() {
            commands.extend(advance_last_run(state, &self.plugin, self.began));
        }
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_keeps_its_latest_records_and_a_run_its_first_time() {
        let mut state = State::new();
        let times = (0..=KEPT as i64).map(|number| (number, number));
        for (number, now) in times.chain([(1, 500)]) {
            let run = RunIdentity {
                id: number.to_string(),
                scheduled_at: None,
            };
            let mut run = UnsettledRun::new(&state, "job", run, Doubt::MayHaveCommitted, now);
            for command in run.store(&state) {
                state.apply(&command).unwrap();
            }
        }
        let all = UnsettledRun::all(&state);
        assert_eq!((all.len(), all[0].run_id.as_str()), (KEPT, "2"));
        let latest = UnsettledRun::latest_failure(&state, "job").unwrap();
        assert_eq!((latest.began, latest.since), (1, 500));
    }
}

//! Keeps a request from repeating a failed run that may have taken effect.
//!
//! The key `aedile/plugin-forced/NAME` lists the runs that an operator has decided to risk repeating.

use aedile_state::{Command, State};

use super::resumable::{RunOrigin, RunStage, UnfinishedRun};
use super::unsettled::UnsettledRun;

fn key(plugin: &str) -> String {
    format!("aedile/plugin-forced/{plugin}")
}

/// The failed run that a new one could repeat, until the next scheduled run starts.
pub fn run_in_doubt(state: &State, plugin: &str) -> Option<UnsettledRun> {
    let failed = UnsettledRun::at_risk_of_repeat(state, plugin)?;
    let scheduled = UnfinishedRun::all(state, plugin).next();
    let has_moved_on =
        scheduled.is_some_and(|run| run.origin == RunOrigin::Schedule && run.id != failed.run_id);
    let mut forced = state
        .kv_get(&key(plugin))
        .unwrap_or_default()
        .split(|byte| *byte == b' ');
    let is_forced = forced.any(|id| id == failed.run_id.as_bytes());
    (!has_moved_on && !is_forced).then_some(failed)
}

/// The command that lets new runs start although that run, or an unfinished one, is in doubt.
/// `None` if there is no need.
pub fn force_new_run(state: &State, plugin: &str) -> Option<Command> {
    let failed = UnsettledRun::at_risk_of_repeat(state, plugin).map(|run| run.run_id);
    let unfinished = UnfinishedRun::possibly_committed(state, plugin, RunStage::InAttempt);
    let ids: Vec<_> = failed
        .into_iter()
        .chain(unfinished.map(|run| run.id))
        .collect();
    let (key, value) = (key(plugin), ids.join(" ").into_bytes());
    (!ids.is_empty() && state.kv_get(&key) != Some(&value)).then_some(Command::PutKv { key, value })
}

impl UnsettledRun {
    /// Why a new run of `plugin` is refused while this one is [in doubt](run_in_doubt). `force` is the
    /// way to insist.
    pub fn refusal(&self, plugin: &str, force: &str) -> String {
        let (id, own) = (&self.run_id, &self.plugin);
        let first = if own == plugin {
            ""
        } else {
            "give the job its former name again, and "
        };
        format!(
            "run {id} of {own} has failed but may have taken effect, and a new run could do the same \
             work again; {first}settle it with `aedile runs retry {id}`, or request a new run with {force}"
        )
    }
}

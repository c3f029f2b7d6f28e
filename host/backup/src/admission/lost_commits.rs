//! Decides what follows from the loss of rows in a standalone database. It has no clock or I/O.
//!
//! It compares the state that a node last knew with the current one, which may already have other
//! nodes' waits and an operator's answers. So any number of nodes can act on it, at any time.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use aedile_control as control;
use aedile_control::failover::lost_commits::{EDITS, EDITS_KEPT, current_wait, is_wait};
use aedile_control::model::run_id::RunIdentity;
use aedile_control::revisions::rollback::AUTOMATIC_AUTHOR;
use aedile_control::runs::requested::queue;
use aedile_control::runs::requested::queue::{CANCEL, OUTCOME};
use aedile_control::runs::resumable::{OPEN_RUNS, OpenRunSummary, open_run_key};
use aedile_control::{Action, Doubt, Record, RequestedRun, RunState, UnsettledRun, revision_key};
use aedile_state::{Command, State};

use crate::archive::file::generation;

/// What a node knew before the loss.
#[derive(Debug)]
pub struct Former<'a> {
    state: &'a State,
    /// The keys that ended requests, with their values. The state keeps them only briefly.
    endings: BTreeMap<String, Vec<u8>>,
    /// The keys of requests that lost rows have written.
    lost_keys: BTreeSet<String>,
}

impl<'a> Former<'a> {
    /// `earlier` and `lost` are the last commands that led to `state`.
    pub fn new(
        state: &'a State,
        earlier: impl IntoIterator<Item = Command>,
        lost: impl IntoIterator<Item = Command>,
    ) -> Self {
        let lost: Vec<_> = lost.into_iter().filter_map(request_write).collect();
        let lost_keys = lost.iter().map(|(key, _)| key.clone()).collect();
        let mut endings = BTreeMap::new();
        for (key, value) in earlier.into_iter().filter_map(request_write).chain(lost) {
            if key.starts_with(CANCEL) || key.starts_with(OUTCOME) {
                endings.entry(key).or_insert(value);
            }
        }
        Self {
            state,
            endings,
            lost_keys,
        }
    }

    /// The command that writes a request's key below `prefix` again, if the node knew of one.
    fn ending(&self, prefix: &str, id: &str) -> Option<Command> {
        let key = format!("{prefix}{id}");
        let stored = self.state.kv_get(&key).map(<[u8]>::to_vec);
        let value = stored.or_else(|| self.endings.get(&key).cloned())?;
        Some(Command::PutKvIfAbsent { key, value })
    }
}

/// The key and the value, if the command queues or ends a request.
fn request_write(command: Command) -> Option<(String, Vec<u8>)> {
    match command {
        Command::PutKvIfAbsent { key, value } if queue::job_of_key(&key).is_some() => {
            Some((key, value))
        }
        _ => None,
    }
}

/// An operator's decision about a plugin.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// A change to a job.
    Revision(Box<Record>),
    /// An edit of a job's keys.
    KeyEdit,
    /// Of the request with this id.
    Cancellation(String),
}

impl std::fmt::Display for Decision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Revision(record) if is_wait(record) => {
                f.write_str("the wait after an earlier loss")
            }
            Self::Revision(record) => write!(f, "{} by {}", record.action, record.who),
            Self::KeyEdit => f.write_str("an edit of its keys"),
            Self::Cancellation(id) => write!(f, "the cancellation of run {id}"),
        }
    }
}

/// What the current state lacks, and what to do about it.
#[derive(Debug, Default, PartialEq)]
pub struct Consequences {
    /// The lost decisions, by plugin.
    pub decisions: BTreeMap<String, Vec<Decision>>,
    /// The plugins among those that have yet to be made to wait.
    pub waits: Vec<String>,
    /// The commands that keep ended requests from running again.
    pub repairs: Vec<Command>,
    /// The ids of the requests that were lost before they had ended.
    pub lost_requests: Vec<String>,
}

impl Consequences {
    fn add(&mut self, plugin: &str, decision: Decision) {
        let decisions = self.decisions.entry(plugin.to_owned()).or_default();
        decisions.push(decision);
    }
}

/// Compares what a node knew with the `current` state.
pub fn consequences(former: &Former<'_>, current: &State) -> Consequences {
    let mut found = Consequences::default();
    for plugin in control::names(former.state) {
        for record in revisions_only_in(former.state, current, &plugin) {
            found.add(&plugin, Decision::Revision(Box::new(record)));
        }
    }
    for plugin in jobs_with_lost_edits(former.state, current) {
        found.add(plugin, Decision::KeyEdit);
    }
    for request in requests(current) {
        if request.cancellation(current).is_none()
            && let Some(cancel) = former.ending(CANCEL, &request.id)
        {
            found.add(&request.plugin, Decision::Cancellation(request.id.clone()));
            found.repairs.push(cancel);
        }
        if let Some(outcome) = former.ending(OUTCOME, &request.id) {
            let dequeue = Command::DeleteKv { key: request.key };
            found.repairs.extend([outcome, dequeue]);
        }
    }
    found.lost_requests = requests(former.state)
        .filter(|request| former.lost_keys.contains(&request.key))
        .filter(|request| current.kv_get(&request.key).is_none())
        .map(|request| request.id)
        .collect();
    found.waits = (found.decisions.iter())
        .filter(|(plugin, lost)| must_wait(former.state, current, plugin, lost))
        .map(|(plugin, _)| plugin.clone())
        .collect();
    found
}

/// The runs whose success the `lost` commands had recorded. Their own transactions may be lost too,
/// because the application's tables may be on the same server.
pub fn lost_successes(
    lost: impl IntoIterator<Item = Command>,
    current: &State,
    now: i64,
) -> Vec<UnsettledRun> {
    let mut open_runs = BTreeMap::new();
    let mut found: Vec<UnsettledRun> = Vec::new();
    for command in lost {
        match command {
            Command::PutKvIfAbsent { key, value } if key.starts_with(OUTCOME) => {
                let request = serde_json::from_slice::<RequestedRun>(&value).ok();
                let success = request.filter(|request| request.state == RunState::Succeeded);
                let run = success.and_then(|request| {
                    UnsettledRun::of_request(current, &request, Doubt::LostSuccess, now)
                });
                // A request can have stood in for a scheduled run.
                found.retain(|earlier| {
                    earlier.request.is_some()
                        || run.as_ref().is_none_or(|run| run.run_id != earlier.run_id)
                });
                found.extend(run);
            }
            Command::PutKv { key, value } if key.starts_with(OPEN_RUNS) => {
                open_runs.insert(key, value);
            }
            Command::DeleteKv { key } if key.starts_with(OPEN_RUNS) => {
                let plugin = &key[OPEN_RUNS.len()..];
                let last = open_runs.insert(key.clone(), Vec::new());
                let last = last.as_deref().or(current.kv_get(&open_run_key(plugin)));
                let run = last.and_then(|record| completed_run(current, plugin, record));
                let lost = |run| UnsettledRun::new(current, plugin, run, Doubt::LostSuccess, now);
                found.extend(run.map(lost));
            }
            _ => {}
        }
    }
    found
}

/// The run in the last record before its end, if a tick has ended it.
fn completed_run(state: &State, plugin: &str, record: &[u8]) -> Option<RunIdentity> {
    let run = OpenRunSummary::parse(record)?;
    let latest = control::latest(state, plugin).and_then(Result::ok);
    let has_limits = latest.is_some_and(|latest| latest.record.spec.run_limits.can_end_run());
    // With limits, a run that ends between attempts has been given up.
    if has_limits && run.attempt.is_none() {
        return None;
    }
    Some(run.identity)
}

/// Whether a snapshot lacks a decision that the `former` state had. A restore chooses its own.
pub fn lacks_decisions(former: &State, snapshot: &State) -> bool {
    let is_restore = generation(snapshot) > generation(former);
    let found = consequences(&Former::new(former, [], []), snapshot);
    !is_restore && !found.decisions.is_empty()
}

fn requests(state: &State) -> impl Iterator<Item = queue::Pending> {
    let plugins = queue::plugins(state).into_iter();
    plugins.flat_map(|plugin| queue::pending(state, plugin))
}

/// The decisions in a plugin's history that `other` neither has nor has pruned.
fn revisions_only_in(state: &State, other: &State, plugin: &str) -> Vec<Record> {
    let first = control::first_number(state, plugin).max(control::first_number(other, plugin));
    let mut records = Vec::new();
    for revision in control::history(state, plugin).into_iter().flatten() {
        let key = revision_key(plugin, revision.number);
        let differs = state.kv_get(&key) != other.kv_get(&key);
        if revision.number >= first && differs && !is_automatic(&revision.record) {
            records.push(revision.record);
        }
    }
    records
}

/// Whether a leader wrote it, and so would write it again. The author alone does not show that,
/// because an operator can be logged in as `aedile`.
fn is_automatic(record: &Record) -> bool {
    matches!(record.action, Action::Rollback | Action::Promote)
        && record.who.starts_with(AUTOMATIC_AUTHOR)
        && !record.why.is_empty()
}

fn jobs_with_lost_edits<'a>(former: &'a State, current: &State) -> BTreeSet<&'a str> {
    let mut jobs = BTreeSet::new();
    for (key, _) in former.kv_scan(EDITS, None) {
        let Some((plugin, _)) = key[EDITS.len()..].split_once('/') else {
            continue;
        };
        let later = current
            .kv_scan(&format!("{EDITS}{plugin}/"), Some(key))
            .count();
        // The marker that displaces another can sort before it, if the clock was set back.
        let is_displaced = later >= EDITS_KEPT - 1;
        if current.kv_get(key).is_none() && !is_displaced {
            jobs.insert(plugin);
        }
    }
    jobs
}

/// Whether a plugin needs a wait for these decisions, given what has been decided since.
fn must_wait(former: &State, current: &State, plugin: &str, lost: &[Decision]) -> bool {
    let since = revisions_only_in(current, former, plugin);
    let has_since = |action| since.iter().any(|record| record.action == action);
    let is_answered = [Action::Enable, Action::Disable, Action::Remove]
        .into_iter()
        .any(has_since);
    if is_answered || current_wait(current, plugin).is_some() {
        return false;
    }
    let is_repeated = match (
        control::latest(former, plugin),
        control::latest(current, plugin),
    ) {
        (Some(Ok(wanted)), Some(Ok(latest))) => {
            !since.is_empty() && wanted.record.same_setting(&latest.record)
        }
        _ => false,
    };
    lost.iter().any(|decision| match decision {
        Decision::Revision(record) => {
            let is_replaced = record.action == Action::Deploy && has_since(Action::Deploy);
            !is_repeated && !is_replaced
        }
        Decision::KeyEdit | Decision::Cancellation(_) => true,
    })
}

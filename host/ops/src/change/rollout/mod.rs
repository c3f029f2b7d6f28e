//! Tracks a revision's progress on the live nodes.
//!
//! A node of another version that does not report a readable state counts as still waiting.

mod stop;
mod wait;

use std::time::Duration;

use aedile_control as control;
use aedile_control::model::status::is_gone;
use aedile_control::{
    Action, Attempt, Heartbeat, JobReport, JobState, KnownFacts, NO_STAND_IN, Record, Revision,
    Role, RunOutcome, Versions, WantedState, awaited_promotion, awaits_approval, may_roll_back,
    withheld_rollback,
};
use aedile_log::{Log, NodeRecord};
use aedile_runtime::plan::NotExercised;
use aedile_state::State;
use serde::Serialize;
use serde_json::Value;

pub(crate) use self::stop::await_stops;
pub use self::stop::{await_stop, await_stop_on};
pub use self::wait::wait;
pub(crate) use self::wait::wait_for_all;
use crate::change::nodes::LiveNode;
use crate::{Outcome, Report, VersionRole};

/// How long after a run has failed for good the leader may yet write its rollback.
const ROLLBACK_DELAY_MS: i64 = 5_000;
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// A revision's state on a node, with an explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", content = "detail", rename_all = "kebab-case")]
pub enum Progress {
    /// The node has applied the revision or a later one.
    Done(String),
    /// The node may still apply the revision.
    Waiting(String),
    /// The node will not apply the revision until an operator acts.
    Refused(String),
}

/// One node's progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeProgress {
    /// The node's name.
    pub node: String,
    /// The revision's state on that node.
    #[serde(flatten)]
    pub progress: Progress,
}

/// What a revision's first ticks have shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", content = "detail", rename_all = "kebab-case")]
pub enum Verdict {
    /// The revision has had a successful tick, or it disables or removes the plugin.
    Accepted,
    /// It has neither succeeded nor failed yet.
    Undecided,
    /// Its ticks fail with this error, but it has not been rolled back.
    Failing(String),
    /// It was rolled back for this reason.
    RolledBack(String),
    /// Another change replaced it before it was decided.
    Superseded,
    /// It is a canary that only an operator may promote, for this reason.
    AwaitsPromotion(String),
}

/// The result of waiting for a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[must_use = "the change may have been refused or rolled back"]
pub struct Rollout {
    /// The last state of each live node. After a rollback, each is [`Progress::Refused`].
    pub nodes: Vec<NodeProgress>,
    /// What the revision's first ticks have shown.
    pub verdict: Verdict,
    /// What its canary could not exercise before it was promoted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_exercised: Vec<NotExercised>,
}

impl Rollout {
    /// Whether all live nodes applied the change, and it is neither failing nor rolled back.
    pub fn succeeded(&self) -> bool {
        let done = |node: &NodeProgress| matches!(node.progress, Progress::Done(_));
        self.nodes.iter().all(done)
            && !matches!(self.verdict, Verdict::Failing(_) | Verdict::RolledBack(_))
    }
}

/// Finds a plugin in a node's status, as the node wrote it.
pub fn plugin<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    let mut plugins = status["plugins"].as_array()?.iter();
    plugins.find(|plugin| plugin["name"] == name)
}

/// A plugin's status on a node that has a version of it loaded.
pub(crate) fn loaded(node: &NodeRecord, name: &str) -> Option<JobReport> {
    Heartbeat::of(node)
        .plugin(name)
        .filter(|plugin| plugin.state != JobState::Absent)
        .cloned()
}

/// The nodes that are running at `now`, according to their heartbeats.
pub fn live(nodes: &[NodeRecord], now: i64) -> impl Iterator<Item = &NodeRecord> {
    nodes.iter().filter(move |record| {
        !is_gone(record, now) && Heartbeat::of(record).status.role != Role::Stopped
    })
}

/// Whether a live node has failed to load a plugin's latest revision. It may not try again soon.
pub(crate) async fn awaits_module(log: &Log, name: &str) -> bool {
    let nodes = crate::change::local::live_nodes(log)
        .await
        .unwrap_or_default();
    nodes.iter().map(Heartbeat::of).any(|heartbeat| {
        let wanted = heartbeat
            .plugin(name)
            .and_then(|plugin| plugin.wanted.as_ref());
        wanted.is_some_and(|wanted| {
            matches!(
                wanted.state,
                WantedState::Refused { .. } | WantedState::Retrying { .. }
            )
        })
    })
}

/// What must be true on a node for a change to be in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// It has loaded the latest revision.
    Loads,
    /// Whatever becomes of the candidate, no version before this revision ticks.
    ReplacesLive(u64),
    /// No earlier revision ticks with its old rights. The plugin need not run.
    Restricts,
    /// Some version runs, even if a candidate waits for a grant.
    Starts,
    /// The live version runs, whatever becomes of its candidate.
    StartsLive,
    /// The deployment is gone since this time.
    Removes(i64),
}

impl Goal {
    fn of(report: &Report) -> Self {
        let record = &report.record;
        match report.live_revision {
            _ if record.removed => Self::Removes(record.at_ms),
            Some(live) => Self::ReplacesLive(live),
            None if matches!(record.action, Action::Revoke | Action::Disable) => Self::Restricts,
            None if record.action == Action::Enable => match Subject::of(report) {
                Subject::Live(_) => Self::StartsLive,
                Subject::Latest => Self::Starts,
            },
            None => match Subject::of(report) {
                Subject::Live(live) if record.action == Action::Set => Self::ReplacesLive(live),
                _ => Self::Loads,
            },
        }
    }
}

/// The version whose ticks give the verdict on a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// The latest revision, even if that is a candidate.
    Latest,
    /// This revision, which is live beside a candidate that the change is not about.
    Live(u64),
}

impl Subject {
    fn of(report: &Report) -> Self {
        let refused_by = report.refused_by.as_ref().map(|refusal| refusal.version);
        let is_about_candidate = match report.record.action {
            Action::Enable | Action::Disable | Action::Revoke => false,
            Action::Set | Action::Grant => {
                report.outcome == Outcome::Written || refused_by == Some(VersionRole::Live)
            }
            _ => true,
        };
        let unchanged_live = report.live_beside_candidate.filter(|_| !is_about_candidate);
        report
            .live_revision
            .or(unchanged_live)
            .map_or(Self::Latest, Self::Live)
    }
}

/// The progress of revision `number` on a node that last reported at `seen`.
fn progress(plugin: Option<&JobReport>, seen: i64, number: u64, goal: Goal) -> Progress {
    let done = |text: &str| Progress::Done(text.to_owned());
    let Some((plugin, wanted)) = plugin.and_then(|plugin| Some((plugin, plugin.wanted.as_ref()?)))
    else {
        return match (goal, plugin) {
            (Goal::Removes(_), Some(plugin)) if plugin.revision.is_some() => {
                Progress::Waiting("still has the job".to_owned())
            }
            // An earlier heartbeat may precede the deploy too.
            (Goal::Removes(at), _) if seen >= at => done("gone"),
            _ => Progress::Waiting("has not reported the revision yet".to_owned()),
        };
    };
    let latest = wanted.number;
    let pending = || Progress::Waiting(wanted.state.as_str().to_owned());
    let is_stopped = matches!(plugin.state, JobState::Absent | JobState::Disabled);
    let runs_before = |number| !is_stopped && plugin.revision < Some(number);
    if latest < number {
        return Progress::Waiting(format!("at revision {latest}"));
    }
    if let Goal::ReplacesLive(live) = goal {
        if runs_before(live) {
            return Progress::Waiting("still runs the live version's earlier settings".to_owned());
        }
        return done("has applied it to the live version");
    }
    if latest > number {
        let is_switching = matches!(
            wanted.state,
            WantedState::Fetching | WantedState::Compiling | WantedState::Swapping
        );
        if is_switching && runs_before(number) {
            return pending();
        }
        return Progress::Done(format!("already at revision {latest}"));
    }
    match &wanted.state {
        WantedState::Running if plugin.state == JobState::Disabled => done("disabled"),
        WantedState::Running => done("runs it"),
        WantedState::Canary { .. } => done("runs it as a canary"),
        state if goal == Goal::Restricts && cannot_load(state) => {
            done("runs nothing that the change forbids")
        }
        WantedState::NeedsApproval { .. } if goal == Goal::Starts && !is_stopped => {
            done("runs the live version")
        }
        state if goal == Goal::StartsLive && cannot_load(state) && !is_stopped => {
            done("runs the live version")
        }
        WantedState::NeedsApproval { command, .. } => {
            Progress::Refused(format!("needs approval: {command}"))
        }
        WantedState::Refused { reason } => Progress::Refused(reason.clone()),
        WantedState::Retrying { reason, .. } => Progress::Waiting(reason.clone()),
        _ => pending(),
    }
}

fn cannot_load(state: &WantedState) -> bool {
    matches!(
        state,
        WantedState::NeedsApproval { .. }
            | WantedState::Refused { .. }
            | WantedState::Retrying { .. }
    )
}

/// What later revisions have made of a change.
#[derive(Clone, Debug)]
struct Course {
    verdict: Verdict,
    /// The revision that carries it: its own, or its promotion.
    carrier: u64,
    /// Whether it deployed a module that no version has any longer, so that no node will load it.
    is_obsolete: bool,
    /// How to roll it back, if the leader will not.
    manual_rollback: Option<String>,
    /// How to try the job again, if the command has changed nothing and so started no tick.
    remedy: Option<String>,
    /// Whether the job holds a run, so that no further tick and no rollback will end its failure.
    is_held: bool,
}

impl Course {
    /// The revision whose ticks give the verdict.
    fn subject(&self, report: &Report) -> u64 {
        match Subject::of(report) {
            Subject::Live(live) => live,
            Subject::Latest => self.carrier,
        }
    }
}

/// Follows a change, which ended in revision `written`, through the later revisions.
fn follow(state: &State, report: &Report, written: u64) -> Course {
    let name = &report.plugin;
    let first = match Subject::of(report) {
        Subject::Live(live) => live,
        Subject::Latest => written,
    };
    let is_held = awaits_approval(state, name);
    let mut course = Course {
        verdict: Verdict::Undecided,
        carrier: written,
        is_obsolete: false,
        manual_rollback: None,
        remedy: if report.outcome == Outcome::Written || is_held {
            None
        } else {
            Some(crate::change::repeats::remedy(state, name))
        },
        is_held,
    };
    let mut superseded = false;
    let start = control::first_number(state, name).max(written + 1);
    let later = (start..).map_while(|number| control::revision(state, name, number));
    for Revision { number, record } in later.flatten() {
        match record.action {
            Action::Promote if number == course.carrier + 1 => course.carrier = number,
            Action::Rollback if record.of < Some(first) && undoes(&record, &report.record) => {
                let separator = if record.why.is_empty() { "" } else { ": " };
                let Record { who, why, .. } = record;
                let reason = format!("revision {first} was rolled back by {who}{separator}{why}");
                course.verdict = Verdict::RolledBack(reason);
                return course;
            }
            _ => superseded = true,
        }
    }
    let ticks = report.record.spec.enabled && !report.record.removed && !report.stops_plugin;
    // A built-in module without a revision has no probation.
    let is_healthy = |number| number == 0 || control::is_healthy(state, name, number);
    if !ticks || is_healthy(first) || is_healthy(course.carrier) {
        course.verdict = Verdict::Accepted;
    } else if superseded {
        course.verdict = Verdict::Superseded;
        let Versions {
            live, candidate, ..
        } = Versions::of(state, name, None);
        let digest = report.record.module.digest();
        let mut versions = live.iter().chain(&candidate);
        course.is_obsolete = matches!(report.record.action, Action::Deploy | Action::Import)
            && versions.all(|version| version.record.module.digest() != digest);
    } else {
        course.manual_rollback = withheld_rollback(state, name);
    }
    course
}

/// Whether a rollback to an earlier revision undoes a change. Some changes outlast it.
fn undoes(rollback: &Record, change: &Record) -> bool {
    match change.action {
        Action::Revoke => false,
        Action::Disable | Action::Enable => rollback.spec.enabled != change.spec.enabled,
        _ => true,
    }
}

/// The error of the changed version in a node's plugin status.
fn failure(plugin: &JobReport, subject: Subject) -> Option<&str> {
    let error = plugin.error.as_deref()?;
    let is_canary_error = plugin.canary_error.as_deref() == Some(error);
    let concerns_change = match (&plugin.wanted.as_ref()?.state, subject) {
        (_, Subject::Live(_)) => !is_canary_error,
        (WantedState::Running, _) => true,
        (WantedState::Canary { .. }, _) => is_canary_error,
        _ => false,
    };
    if concerns_change { Some(error) } else { None }
}

/// The text of a `failing` verdict, with what the operator can do.
fn explain_failure(report: &Report, course: &Course, node: &str, error: &str) -> String {
    let number = course.subject(report);
    let mut text = format!("revision {number} fails on {node}: {error}");
    // The node adds this advice itself once the failures reach its limit.
    if let Some(advice) = &course.manual_rollback
        && !error.contains(advice)
    {
        text = format!("{text}; {advice}");
    }
    match &course.remedy {
        Some(remedy) => {
            format!("{text}. This command changed nothing and started no tick; {remedy}")
        }
        None => text,
    }
}

/// Why a node runs no version, if that is because it cannot load the live one.
fn why_stopped<'a>(node: &'a Heartbeat, name: &str) -> Option<&'a str> {
    let problems = node.status.problems.iter();
    problems
        .filter(|problem| problem.plugin.as_deref() == Some(name))
        .map(|problem| problem.text.as_str())
        .find(|text| text.ends_with(NO_STAND_IN))
}

/// Adds why a node runs no job. With the wrong store, that is also why it lacks a module.
fn with_refusal(progress: Progress, node: &Heartbeat) -> Progress {
    let Some(refusal) = &node.refusal else {
        return progress;
    };
    match progress {
        Progress::Done(_) => Progress::Done(format!("has it, but runs no job: {refusal}")),
        Progress::Waiting(text) => Progress::Waiting(format!("{text}; {refusal}")),
        Progress::Refused(text) => Progress::Refused(format!("{text}; {refusal}")),
    }
}

/// Whether a node will tick the subject of a change before `deadline`, in Unix milliseconds.
fn ticks_before(plugin: &JobReport, report: &Report, deadline: i64) -> bool {
    let wanted = plugin.wanted.as_ref().map(|wanted| &wanted.state);
    let becomes_due = plugin.schedule.starts_with("every") && report.rests_since.is_none();
    let starts_at_once = match (wanted, Subject::of(report)) {
        (_, Subject::Live(_)) if plugin.state == JobState::Absent => return false,
        (_, Subject::Live(_)) => becomes_due && !report.live_changes.is_empty(),
        (
            Some(WantedState::Canary {
                done,
                awaits_promotion,
                ..
            }),
            _,
        ) => *done == 0 && awaits_promotion.is_none(),
        (Some(state), _) if cannot_load(state) => return false,
        _ => becomes_due,
    };
    match plugin.state {
        JobState::Running | JobState::Backoff | JobState::Quarantined | JobState::Absent => true,
        JobState::Waiting => starts_at_once || plugin.next.is_some_and(|next| next <= deadline),
        _ => false,
    }
}

/// What one poll has read. Times are Unix milliseconds.
struct Poll<'a> {
    state: &'a State,
    nodes: Vec<LiveNode>,
    facts: KnownFacts,
    now: i64,
    /// When the wait ends.
    deadline: i64,
}

impl Poll<'_> {
    /// Whether a rollback can follow a run that has failed for good, before the wait ends.
    fn awaits_rollback(&self, last: &Attempt, plugin: &JobReport) -> bool {
        let is_recent = self.now < last.result.started.saturating_add(ROLLBACK_DELAY_MS);
        let is_due = plugin.next.is_some_and(|next| next <= self.deadline);
        (is_recent || is_due) && may_roll_back(self.state, &plugin.name)
    }
}

/// Why the canary of revision `number` waits for an operator, and whether it has made all its runs.
fn unproven_canary(report: &Report, number: u64, poll: &Poll<'_>) -> Option<(String, bool)> {
    let plugins = (poll.nodes.iter()).filter_map(|node| node.plugin(&report.plugin));
    let reports = plugins.filter_map(|plugin| {
        let wanted = plugin.wanted.as_ref()?;
        match &wanted.state {
            WantedState::Canary {
                done,
                of,
                awaits_promotion: Some(reason),
                ..
            } if wanted.number == number => {
                Some((awaited_promotion(&report.plugin, reason), done >= of))
            }
            _ => None,
        }
    });
    reports.max_by_key(|(_, is_complete)| *is_complete)
}

/// The state of a rollout, and whether waiting any longer could change it.
fn assess(course: &Course, report: &Report, poll: &Poll<'_>) -> (Rollout, bool) {
    let (facts, deadline) = (&poll.facts, poll.deadline);
    let (mut verdict, number, goal) = (course.verdict.clone(), course.carrier, Goal::of(report));
    let mut nodes = Vec::new();
    let mut pending = false;
    let needs_live_version = report.record.spec.enabled && report.record.action != Action::Revoke;
    // No heartbeat has failed items, or the error of a former leader.
    let stored_failure = facts.failure(&report.plugin).filter(|(attempt, _)| {
        attempt.revision == Some(course.subject(report)) && !report.only_withdraws()
    });
    let given_up = stored_failure.map(|(attempt, _)| attempt);
    let given_up =
        given_up.filter(|last| RunOutcome::parse(&last.result.outcome) == RunOutcome::Failed);
    for live_node in &poll.nodes {
        let (record, heartbeat) = (&live_node.record, &live_node.heartbeat);
        let node = &heartbeat.status.node;
        let plugin = live_node.plugin(&report.plugin);
        let progress = match &verdict {
            Verdict::RolledBack(reason) => Progress::Refused(reason.clone()),
            _ if course.is_obsolete => Progress::Done("need not load it".to_owned()),
            _ => match (
                progress(plugin, record.seen.0, number, goal),
                why_stopped(heartbeat, &report.plugin),
            ) {
                (Progress::Done(_), Some(reason)) if needs_live_version => {
                    Progress::Waiting(reason.to_owned())
                }
                (progress, _) => progress,
            },
        };
        let progress = with_refusal(progress, heartbeat);
        match (&progress, &verdict, plugin) {
            (Progress::Waiting(_), ..) => pending = true,
            (Progress::Done(_), Verdict::Undecided, Some(plugin)) if !report.only_withdraws() => {
                let error = failure(plugin, Subject::of(report));
                if let Some(error) = error {
                    verdict = Verdict::Failing(explain_failure(report, course, node, error));
                }
                let is_held = course.is_held && (error.is_some() || stored_failure.is_some());
                pending |= if is_held || plugin.is_paused() {
                    false
                } else if let Some(last) = given_up {
                    poll.awaits_rollback(last, plugin)
                } else if error.is_some() {
                    // A new revision may yet be rolled back. An old failure lasts until the next tick.
                    report.outcome == Outcome::Written
                        || plugin.next.is_none_or(|next| next <= deadline)
                } else if stored_failure.is_some() {
                    plugin.next.is_some_and(|next| next <= deadline)
                } else {
                    ticks_before(plugin, report, deadline)
                };
            }
            _ => {}
        }
        let node = node.clone();
        nodes.push(NodeProgress { node, progress });
    }
    if verdict == Verdict::Undecided
        && Subject::of(report) == Subject::Latest
        && let Some((awaited, is_complete)) = unproven_canary(report, number, poll)
    {
        verdict = Verdict::AwaitsPromotion(format!("the canary waits for {awaited}"));
        let is_loading = |node: &NodeProgress| matches!(node.progress, Progress::Waiting(_));
        pending &= !is_complete || nodes.iter().any(is_loading);
    }
    if let Some((attempt, error)) = stored_failure.filter(|_| verdict == Verdict::Undecided) {
        verdict = Verdict::Failing(explain_failure(report, course, &attempt.node, error));
    }
    (
        Rollout {
            nodes,
            verdict,
            not_exercised: Vec::new(),
        },
        pending,
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(mut wanted: Value) -> JobReport {
        wanted["digest"] = "".into();
        wanted["version"] = "".into();
        JobReport {
            revision: Some(2),
            wanted: serde_json::from_value(wanted).ok(),
            ..JobReport::default()
        }
    }

    #[test]
    fn a_revision_is_done_only_once_the_node_reports_it() {
        let of = |wanted: Value| progress(Some(&status(wanted)), 0, 3, Goal::Loads);
        assert!(matches!(of(Value::Null), Progress::Waiting(_)));
        assert!(matches!(
            of(json!({"number": 2, "state": "running"})),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            of(json!({"number": 3, "state": "fetching"})),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            of(json!({"number": 3, "state": "later-word"})),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            of(json!({"number": 3, "state": "running"})),
            Progress::Done(_)
        ));
        assert!(matches!(
            of(json!({"number": 4, "state": "refused", "reason": ""})),
            Progress::Done(_)
        ));
        let lacking = json!({"number": 3, "state": "needs-approval", "missing": [], "command": "aedile plugin grant"});
        assert_eq!(
            of(lacking),
            Progress::Refused("needs approval: aedile plugin grant".to_owned())
        );
        let refused = json!({"number": 3, "state": "refused", "reason": "a flipped byte"});
        assert_eq!(of(refused), Progress::Refused("a flipped byte".to_owned()));
        assert!(matches!(
            progress(None, 0, 3, Goal::Loads),
            Progress::Waiting(_)
        ));
    }

    #[test]
    fn a_removal_is_done_once_the_node_drops_the_plugin() {
        assert!(matches!(
            progress(Some(&status(Value::Null)), 9, 3, Goal::Removes(5)),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            progress(None, 9, 3, Goal::Removes(5)),
            Progress::Done(_)
        ));
        assert!(matches!(
            progress(None, 4, 3, Goal::Removes(5)),
            Progress::Waiting(_)
        ));
    }
}

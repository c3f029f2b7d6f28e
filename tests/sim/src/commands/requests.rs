//! Checks that each accepted request ends in one outcome, which is true and is the one reported.

use std::time::Duration;

use aedile_log::RunRecord;
use serde_json::Value;

use super::model::FILE_DELAY;
use super::probe::{LONG_TICKS, RETRY_TICKS};
use super::revisions::Wanted;
use super::{Job, Model, Plugin};
use crate::plan::Fault;
use crate::world::{Nanos, nanos};

/// The documented number of attempts.
pub(super) const ATTEMPTS: u64 = 7;
/// How long heartbeats may take to show that a plugin is enabled.
const REPORT_DELAY: Duration = Duration::from_secs(8);

/// How a request ended, according to the product.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    state: String,
    attempts: u64,
    /// The outcome of the last tick.
    tick: String,
    summary: String,
    /// The items of the whole run.
    done: u64,
}

/// What the last tick has said in a summary, without the run's totals.
pub(super) fn last_words(summary: &str) -> &str {
    let words = summary.rsplit("; latest: ").next().unwrap_or(summary);
    words.split("; the run has ").next().unwrap_or(words)
}

impl Outcome {
    /// What a command prints; `None` if the request has not ended.
    pub(super) fn of(
        request: &aedile_ops::runs::RequestedRun,
        run: Option<&RunRecord>,
    ) -> Option<Self> {
        let mut outcome = Self::parse(&serde_json::json!(request));
        if let Some(run) = run {
            outcome.tick.clone_from(&run.outcome);
            outcome.summary.clone_from(&run.summary);
        }
        request.state.is_final().then_some(outcome)
    }

    fn parse(request: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Self {
            state: text(&request["state"]),
            attempts: request["attempts"].as_u64().unwrap_or_default(),
            tick: text(&request["last_run"]["outcome"]),
            summary: text(&request["last_run"]["summary"]),
            done: (request["last_run"]["totals"]["done"].as_u64()).unwrap_or_default(),
        }
    }
}

/// What the model knows of a request.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) plugin: Plugin,
    pub(super) job: Job,
    issued: Nanos,
    /// When it reached the log.
    pub(super) accepted: Option<Nanos>,
    /// The live ticks with its input.
    ticks: u64,
    /// The changes to its plugin that may have interrupted a tick.
    changes: u64,
    /// Whether the operator has tried to cancel it, or has removed its plugin.
    may_be_cancelled: bool,
    /// When the operator first issued `runs cancel` for it.
    pub(super) cancel_tried: Option<Nanos>,
    /// When it was certainly cancelled.
    withdrawn: Option<Nanos>,
    outcome: Option<Outcome>,
    /// When the history got its outcome, and that outcome.
    pub(super) recorded: Option<(Nanos, Value)>,
}

impl Request {
    fn can_end_in(&self, label: &str, outcome: &Outcome) -> bool {
        let is_observed = self.plugin.is_probe() && self.job != Job::Plain;
        let needed = match self.job {
            Job::Plain | Job::Succeeds => 1,
            Job::Retries => RETRY_TICKS.into(),
            Job::Long => LONG_TICKS.into(),
            _ => u64::MAX,
        };
        match (&*outcome.state, &*outcome.tick) {
            ("cancelled", _) => self.may_be_cancelled && (outcome.attempts > 0 || self.ticks == 0),
            // `timed` compares these with the ticks.
            ("succeeded" | "failed", _) if self.plugin == Plugin::Timed => true,
            ("succeeded", _) if is_observed => {
                let is_counted = self.job != Job::Long
                    || (outcome.done <= self.ticks
                        && (outcome.attempts > 1 || outcome.done >= needed));
                last_words(&outcome.summary) == label && self.ticks >= needed && is_counted
            }
            ("succeeded", _) => outcome.attempts > 0,
            ("failed", "reject") if self.plugin.is_probe() => {
                self.job == Job::Rejects && last_words(&outcome.summary) == label
            }
            ("failed", "reject" | "trap" | "limit") => true,
            ("failed", _) => outcome.attempts >= ATTEMPTS,
            _ => false,
        }
    }
}

/// A request is known by its input or, without one, by its author.
fn label(request: &Value) -> &str {
    request["input"]
        .as_str()
        .or(request["who"].as_str())
        .unwrap_or_default()
}

impl Model {
    fn request(&mut self, label: &str) -> &mut Request {
        self.requests
            .get_mut(label)
            .expect("only the operator makes requests")
    }

    fn requests_of(&mut self, plugin: Plugin) -> impl Iterator<Item = &mut Request> {
        self.requests
            .values_mut()
            .filter(move |request| request.plugin == plugin)
    }

    pub(super) fn requested(&mut self, label: &str, plugin: Plugin, job: Job) {
        let history = &self.plugins[&plugin];
        let request = Request {
            plugin,
            job,
            issued: self.now,
            accepted: None,
            ticks: 0,
            changes: u64::from(self.now < history.changed + nanos(FILE_DELAY)),
            // The nodes may not have noticed yet that a file was removed.
            may_be_cancelled: plugin == Plugin::File
                && (history.wanted.is_none() || self.now < history.changed + nanos(FILE_DELAY)),
            cancel_tried: None,
            withdrawn: None,
            outcome: None,
            recorded: None,
        };
        self.requests.insert(label.to_owned(), request);
    }

    pub(super) fn accepted(&mut self, stored: &Value) {
        let label = label(stored);
        let now = self.now;
        if self.request(label).accepted.replace(now).is_some() {
            self.violations
                .push(format!("request {label} was stored twice"));
        }
    }

    /// Checks that a refusal has a reason and changed nothing.
    pub(super) fn refused(&mut self, label: &str, error: &str) {
        let request = &self.requests[label];
        let history = &self.plugins[&request.plugin];
        let is_known_to_run = history.running().is_some()
            && history.changed + nanos(REPORT_DELAY) < request.issued
            && !self.is_during(|fault| Some(interruption(fault)? + REPORT_DELAY * 2));
        if is_known_to_run || request.accepted.is_some() {
            self.violations
                .push(format!("the valid request {label} was refused: {error}"));
        }
    }

    pub(super) fn changed(&mut self, plugin: Plugin) {
        for request in self.requests_of(plugin) {
            request.changes += 1;
        }
    }

    pub(super) fn removed(&mut self, plugin: Plugin) {
        let now = self.now;
        for request in self.requests_of(plugin) {
            request.may_be_cancelled = true;
            if request.accepted.is_some() {
                request.withdrawn.get_or_insert(now);
            }
        }
    }

    pub(super) fn file_removed(&mut self) {
        for request in self.requests_of(Plugin::File) {
            request.may_be_cancelled = true;
        }
    }

    /// A file counts as removed if the nodes were running, and had time to miss it.
    pub(super) fn file_returned(&mut self, removed: Nanos) {
        let was_missed = |&(at, fault): &(Duration, Fault)| {
            interruption(fault).is_some_and(|length| nanos(at + length + REPORT_DELAY) > removed)
        };
        if self.now < removed + nanos(FILE_DELAY) || self.faults.iter().any(was_missed) {
            return;
        }
        for request in self.requests_of(Plugin::File) {
            if request
                .accepted
                .is_some_and(|at| at + nanos(Duration::from_secs(1)) < removed)
            {
                request.withdrawn.get_or_insert(removed);
            }
        }
    }

    pub(super) fn cancelling(&mut self, label: &str) {
        let now = self.now;
        let request = self.request(label);
        request.may_be_cancelled = true;
        request.cancel_tried.get_or_insert(now);
    }

    pub(super) fn cancelled(&mut self, label: &str, outcome: Option<Outcome>) {
        let now = self.now;
        self.request(label).withdrawn.get_or_insert(now);
        self.events.push(match outcome {
            Some(_) => "a waiting request was cancelled",
            None => "a running request was cancelled",
        });
        self.reported_outcome(label, outcome);
    }

    pub(super) fn request_ticked(&mut self, machine: usize, input: &str) {
        if input.is_empty() {
            return;
        }
        self.request(input).ticks += 1;
        let request = &self.requests[input];
        let reason = if request
            .withdrawn
            .is_some_and(|at| !self.may_lag(machine, request.plugin, at))
        {
            "it was cancelled or its plugin was removed"
        } else if request.outcome.is_some() {
            "it had ended"
        } else if self.has_too_many_ticks(request) {
            return self
                .violations
                .push(format!("T7: request {input} ran after its last attempt"));
        } else {
            return;
        };
        self.violations
            .push(format!("request {input} ran after {reason}"));
    }

    /// Whether a request that always retries has had more ticks than its attempts and the
    /// interruptions, which use none, allow.
    fn has_too_many_ticks(&self, request: &Request) -> bool {
        let lifetime = request.issued..self.now;
        let interruptions = request.changes + self.trace.terms_in(lifetime.clone()) as u64;
        matches!(request.job, Job::NeverSucceeds | Job::Stalls)
            && request.ticks > ATTEMPTS + interruptions
            && self.is_faultless(lifetime)
    }

    /// Checks an outcome against the ticks, and against all earlier reports.
    pub(super) fn reported_outcome(&mut self, label: &str, outcome: Option<Outcome>) {
        let request = self.request(label);
        let violation = match outcome {
            _ if request.accepted.is_none() => format!("request {label} was never stored"),
            Some(outcome) if !request.can_end_in(label, &outcome) => {
                format!("request {label} is reported as {outcome:?}, but is {request:?}")
            }
            Some(outcome) if *request.outcome.get_or_insert_with(|| outcome.clone()) != outcome => {
                format!(
                    "request {label} has two outcomes: {:?} and {outcome:?}",
                    request.outcome
                )
            }
            _ => return,
        };
        self.violations.push(violation);
    }

    /// Observes a row of the history.
    pub(crate) fn recorded(&mut self, row: &RunRecord) {
        if row.plugin == Plugin::Timed.name() {
            self.trace.row_added(row);
        }
        if !row.plugin.starts_with("request:") {
            return;
        }
        let label = label(&row.detail);
        let outcome = Outcome::parse(&row.detail);
        let reason = row.detail["reason"].as_str().unwrap_or_default();
        self.events.push(match (&*outcome.state, outcome.attempts) {
            ("succeeded", 1) => "a request succeeded",
            ("succeeded", _) => "a request succeeded in a later attempt",
            ("failed", ATTEMPTS..) => "a request used all its attempts",
            ("failed", _) => "a request failed",
            _ if reason.contains("removed") => "a removal cancelled a request",
            _ => "a request was cancelled",
        });
        let recorded = (self.now, row.detail.clone());
        self.request(label).recorded.get_or_insert(recorded);
        self.reported_outcome(label, Some(outcome));
    }

    fn unfinished(&self) -> impl Iterator<Item = (&String, &Request)> {
        self.requests
            .iter()
            .filter(|(_, request)| request.accepted.is_some() && request.recorded.is_none())
    }

    pub(super) fn unfinished_request(&self) -> Option<String> {
        let (label, request) = self.unfinished().next()?;
        Some(format!(
            "request {label} has no recorded outcome: {request:?}"
        ))
    }

    /// The plugins that have unfinished requests, and are disabled or may remain a mere canary.
    pub(super) fn stopped_with_requests(&self) -> Vec<Plugin> {
        let mut plugins = Plugin::ALL.to_vec();
        plugins.retain(|plugin| {
            self.plugins[plugin].wanted.is_some_and(|wanted| {
                let has_only_canary = wanted.live_beside == Some(Wanted::INITIAL.newest);
                !wanted.enabled
                    || !wanted.live().can_run()
                    || (*plugin == Plugin::Timed && has_only_canary)
            }) && self
                .unfinished()
                .any(|(_, request)| request.plugin == *plugin)
        });
        plugins
    }
}

/// For how long a fault can keep a node from reading files or writing heartbeats.
fn interruption(fault: Fault) -> Option<Duration> {
    match fault {
        Fault::Crash(_, length)
        | Fault::Stop(_, length)
        | Fault::Freeze(_, length)
        | Fault::Cut(_, _, length)
        | Fault::Lossy(_, _, length)
        | Fault::Slow(_, _, length)
        | Fault::ReadOnly(length) => Some(length),
        _ => None,
    }
}

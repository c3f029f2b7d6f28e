//! What is stored about a job, and how each event changes it. There is no clock or I/O here.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ALERT_DELAY, GRACE, HealthState, LONG_PAUSE, LONGEST_PAUSE};
use crate::model::elapsed;
use crate::model::outcome::{RunOutcome, Signal};
use crate::model::trigger::Items;

/// The number of recent runs that a job's facts keep.
pub const RECENT_RUNS: usize = 20;
/// The longest stored text, in bytes. The run history has the rest.
const MAX_TEXT: usize = 1000;
/// A job that is due again within this time is stored periodically instead of after each run.
const FREQUENT: Duration = Duration::from_secs(50);
/// Estimates of the same time differ by up to this much.
const TOLERANCE_MS: u64 = 1000;
/// How long a run must make progress to end a [`Setback`] without ending itself. Some runs never end.
const CONVINCING_PROGRESS: Duration = Duration::from_hours(1);
const ITEMS_FAILED: &str = "items-failed";

/// How a run, or its latest attempt, ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RunResult {
    /// When it started, in Unix milliseconds by the database clock.
    pub started: i64,
    /// The duration of its ticks, in milliseconds.
    pub took_ms: u64,
    /// The last tick's outcome, or `items-failed`, `failed` or `missed`.
    pub outcome: String,
    /// Whether it succeeded. With `items-failed`, other items were done.
    pub succeeded: bool,
    /// The id of its entries in the run history, of which an idle run has none. Absent in
    /// `last_attempt`, and if an older version ran it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub run_id: Option<String>,
}

/// A job's latest attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Attempt {
    /// How it ended.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub result: RunResult,
    /// The job's summary, or the error.
    pub summary: String,
    /// The node that made it.
    pub node: String,
    /// The revision that ran; null for a plugin without revisions.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub revision: Option<u64>,
}

/// The attempts that have failed since the last success.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub(super) since: i64,
    pub(super) reason: String,
    pub(super) is_permanent: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) setback: Option<Setback>,
}

/// A run was rejected after it had done work. The next may get as far, so its work proves little.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Setback {
    revision: Option<u64>,
    /// Since when ticks have succeeded again.
    progress_since: Option<i64>,
}

impl Setback {
    fn of(revision: Option<u64>) -> Self {
        Self {
            revision,
            progress_since: None,
        }
    }
}

impl Failure {
    pub(super) fn is_alerting(&self, now: i64) -> bool {
        self.is_permanent || elapsed(self.since, now) >= ALERT_DELAY
    }
}

/// A period of alerting that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// Whether the job was failing or late.
    pub state: HealthState,
    /// When that began.
    pub since: i64,
    /// When it ended.
    pub until: i64,
    /// Why the job was in that state.
    pub reason: String,
}

/// The wait of a due run, which is no attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Waiting {
    since: i64,
    /// The words that follow "waits for".
    pub(super) text: String,
}

impl Waiting {
    /// Begins or continues a wait, or ends it if there is no `text`.
    fn update(wait: &mut Option<Self>, text: Option<String>, now: i64) -> Urgency {
        let earlier = wait.take();
        let since = earlier
            .as_ref()
            .map_or(now, |waiting| waiting.since.min(now));
        *wait = text.map(|mut text| {
            shorten(&mut text);
            Self { since, text }
        });
        match (&earlier, &*wait) {
            (earlier, current) if earlier == current => Urgency::None,
            // The job is not late before the next periodic write.
            (_, Some(_)) => Urgency::Periodic,
            (_, None) => Urgency::Immediate,
        }
    }
}

/// What follows a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterTick {
    /// Its run continues.
    SameRun,
    /// Its run has ended, and the next is due within [`ALERT_DELAY`].
    AnotherRunSoon,
    /// Its run has ended, and nothing will make up for a failure in time.
    Nothing,
}

/// A tick that has ended, or the end of a run that is given up.
#[derive(Clone, Debug)]
pub struct Tick {
    /// It has succeeded if it ended normally, whatever became of its items.
    pub attempt: Attempt,
    /// The id of its run.
    pub run: Option<String>,
    /// The items of its run so far.
    pub items: Items,
    /// What follows it.
    pub after_tick: AfterTick,
    /// Whether it is a rejection, in a run that has done work.
    pub is_setback: bool,
}

/// Something that the leader of a job has seen.
#[derive(Clone, Debug)]
pub enum Event {
    /// The next scheduled attempt is due at this time, or there is none.
    Planned(Option<i64>),
    /// The job is loaded from this file, or from none.
    Loaded(Option<String>),
    /// A tick is in progress.
    Active,
    /// A due run waits for this, or for nothing any more.
    Waiting(Option<String>),
    /// A tick has paused its run for this, or has ended without a pause.
    Paused(Option<String>),
    /// No run is due.
    Idle,
    /// A tick has ended.
    Ticked(Tick),
    /// The job no longer exists.
    Removed,
}

/// When a change must be stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Nothing has changed.
    #[default]
    None,
    /// With the next periodic write.
    Periodic,
    /// At once.
    Immediate,
}

/// The document in a job's row of `aedile_health`. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// The latest revision that they reflect, or 0 if there was none. `None` until a leader reports.
    pub revision: Option<u64>,
    pub(crate) due: Option<i64>,
    /// Its file in a plugin directory, which identifies it if that no longer loads.
    pub(super) file: Option<String>,
    /// When a tick was last known to be in progress.
    pub(super) active_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) waiting: Option<Waiting>,
    /// The pause that every tick since its start has asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) paused: Option<Waiting>,
    pub(super) last_attempt: Option<Attempt>,
    pub(super) last_success: Option<i64>,
    /// Why the job is failing, if it is.
    pub failure: Option<Failure>,
    pub(super) resolved: Option<Incident>,
    pub(super) recent: Vec<RunResult>,
    /// The id and the items of the last of `recent`.
    run: Option<String>,
    items: Items,
}

impl Facts {
    /// Reads a stored document. A damaged one counts as missing.
    pub fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }

    /// When the next attempt is due. A run that was due before the last tick has waited only since then.
    pub(super) fn next_run(&self) -> Option<i64> {
        self.due.and(self.due.max(self.active_at))
    }

    /// Since when a run has been waiting to start, if that is longer than the grace period.
    pub(super) fn late_since(&self, now: i64) -> Option<i64> {
        let waiting_since = self.waiting.as_ref().map(|waiting| waiting.since);
        let since = waiting_since.or(self.next_run());
        since.filter(|since| elapsed(*since, now) > GRACE)
    }

    /// Since when every tick has paused, if that is too long.
    pub(super) fn long_pause_since(&self) -> Option<i64> {
        let since = self.paused.as_ref()?.since;
        if elapsed(since, self.active_at?) < LONGEST_PAUSE {
            return None;
        }
        Some(since)
    }

    /// Why the latest attempt has failed, if it belongs to this run.
    pub fn error_of(&self, run: &str) -> Option<&str> {
        if self.run.as_deref() != Some(run) {
            return None;
        }
        Some(&self.failure.as_ref()?.reason)
    }

    /// Applies an event that happened at `now`.
    pub fn apply(&mut self, event: Event, now: i64) -> Urgency {
        // The clock may have been set back.
        self.active_at = self.active_at.min(Some(now));
        match event {
            Event::Planned(due) => self.plan(due, now),
            Event::Loaded(file) if file == self.file => Urgency::None,
            Event::Loaded(file) => {
                self.file = file;
                Urgency::Immediate
            }
            Event::Active => self.activate(now),
            Event::Waiting(text) => Waiting::update(&mut self.waiting, text, now),
            Event::Paused(text) => self.pause(text, now),
            Event::Idle => Waiting::update(&mut self.waiting, None, now).max(self.pause(None, now)),
            Event::Ticked(tick) => self.pause(None, now).max(self.ticked(tick, now)),
            Event::Removed => {
                *self = Self::default();
                Urgency::Immediate
            }
        }
    }

    fn plan(&mut self, due: Option<i64>, now: i64) -> Urgency {
        let urgency = match (self.due, due) {
            (None, None) => return Urgency::None,
            (Some(old), Some(new)) => {
                // A new leader finds an overdue run due at once, which must not restart its wait.
                let is_still_due = old <= new && new <= now.saturating_add_unsigned(TOLERANCE_MS);
                if old.abs_diff(new) <= TOLERANCE_MS || is_still_due {
                    return Urgency::None;
                }
                if elapsed(now, old.max(new)) <= FREQUENT && self.late_since(now).is_none() {
                    Urgency::Periodic
                } else {
                    Urgency::Immediate
                }
            }
            _ => Urgency::Immediate,
        };
        self.due = due;
        urgency
    }

    fn pause(&mut self, text: Option<String>, now: i64) -> Urgency {
        if text.is_none()
            && self.failure.is_none()
            && let Some(since) = self.long_pause_since()
        {
            self.resolve_lateness(since, LONG_PAUSE, now);
        }
        Waiting::update(&mut self.paused, text, now)
    }

    fn resolve_lateness(&mut self, since: i64, reason: &str, now: i64) {
        self.resolved = Some(Incident {
            state: HealthState::Late,
            since,
            until: now,
            reason: reason.to_owned(),
        });
    }

    fn activate(&mut self, now: i64) -> Urgency {
        let late_since = self.late_since(now).filter(|_| self.failure.is_none());
        // Others would find the job late before the next periodic write.
        let is_delayed =
            (self.due.max(self.active_at)).is_none_or(|since| elapsed(since, now) > FREQUENT);
        (self.active_at, self.waiting) = (Some(now), None);
        if let Some(since) = late_since {
            self.resolve_lateness(since, "a due run started late", now);
        }
        if is_delayed {
            Urgency::Immediate
        } else {
            Urgency::Periodic
        }
    }

    fn ticked(&mut self, tick: Tick, now: i64) -> Urgency {
        let before = self.verdict();
        let (after_tick, is_setback) = (tick.after_tick, tick.is_setback);
        let (attempt, failure) = self.extend_run(tick);
        let revision = attempt.revision;
        if let Some(reason) = failure {
            let is_setback = is_setback || self.setback(revision).is_some();
            let setback = if is_setback {
                Some(Setback::of(revision))
            } else {
                None
            };
            self.fail(reason, after_tick, setback, now);
        } else if after_tick != AfterTick::SameRun || !self.outlasts_progress(revision, now) {
            self.succeed(now);
        }
        self.last_attempt = Some(attempt);
        (self.active_at, self.waiting) = (Some(now), None);
        if self.verdict() != before || after_tick == AfterTick::Nothing {
            Urgency::Immediate
        } else {
            Urgency::Periodic
        }
    }

    /// The setback of this revision, if its failure is one.
    fn setback(&mut self, revision: Option<u64>) -> Option<&mut Setback> {
        let setback = self.failure.as_mut()?.setback.as_mut();
        setback.filter(|setback| setback.revision == revision)
    }

    /// Notes a successful tick that continues its run, and returns whether the job stays failing.
    fn outlasts_progress(&mut self, revision: Option<u64>, now: i64) -> bool {
        let Some(setback) = self.setback(revision) else {
            return false;
        };
        elapsed(*setback.progress_since.get_or_insert(now), now) < CONVINCING_PROGRESS
    }

    /// Which revision made the last attempt, and whether a failure is permanent.
    fn verdict(&self) -> Option<(Option<u64>, Option<bool>)> {
        let is_permanent = self.failure.as_ref().map(|failure| failure.is_permanent);
        Some((self.last_attempt.as_ref()?.revision, is_permanent))
    }

    /// Adds a tick to its run. Returns the attempt that results, and why it has failed.
    fn extend_run(&mut self, tick: Tick) -> (Attempt, Option<String>) {
        let Tick {
            mut attempt,
            run,
            items,
            after_tick,
            ..
        } = tick;
        let earlier = self.recent.pop_if(|_| run.is_some() && run == self.run);
        if earlier.is_none() {
            (self.run, self.items) = (run, Items::default());
        }
        self.items.add(items);
        shorten(&mut attempt.summary);
        // A backlog may never end, so its early items cannot vouch for the later ones.
        let counted = if after_tick == AfterTick::SameRun {
            items
        } else {
            self.items
        };
        let failure = attempt.failure(counted);
        if attempt.result.succeeded && self.items.failed > 0 {
            ITEMS_FAILED.clone_into(&mut attempt.result.outcome);
        }
        attempt.result.succeeded = failure.is_none();
        let mut whole = RunResult {
            run_id: self.run.clone(),
            ..attempt.result.clone()
        };
        if let Some(earlier) = earlier {
            whole.started = earlier.started;
            whole.took_ms = whole.took_ms.saturating_add(earlier.took_ms);
        }
        self.recent.push(whole);
        self.recent
            .drain(..self.recent.len().saturating_sub(RECENT_RUNS));
        (attempt, failure)
    }

    fn fail(&mut self, reason: String, after_tick: AfterTick, setback: Option<Setback>, now: i64) {
        let earlier = self.failure.take();
        self.failure = Some(Failure {
            since: earlier
                .as_ref()
                .map_or(now, |failure| failure.since.min(now)),
            is_permanent: after_tick == AfterTick::Nothing
                || earlier.is_some_and(|failure| failure.is_permanent),
            reason,
            setback,
        });
    }

    fn succeed(&mut self, now: i64) {
        self.last_success = Some(now);
        if let Some(Failure { since, reason, .. }) = self
            .failure
            .take()
            .filter(|failure| failure.is_alerting(now))
        {
            self.resolved = Some(Incident {
                state: HealthState::Failing,
                since,
                until: now,
                reason,
            });
        }
    }
}

impl RunResult {
    /// The result of a live tick or run with this outcome; `None` for one that shows nothing.
    pub fn of_outcome(outcome: &str, started: i64, took_ms: u64) -> Option<Self> {
        let succeeded = match RunOutcome::parse(outcome).meaning().signal {
            Signal::Success => true,
            Signal::Failure => false,
            Signal::CandidateFailure | Signal::Nothing => return None,
        };
        Some(Self {
            started,
            took_ms,
            outcome: outcome.to_owned(),
            succeeded,
            run_id: None,
        })
    }
}

impl Attempt {
    /// Why it has not succeeded, given its items.
    fn failure(&self, items: Items) -> Option<String> {
        match (self.result.succeeded, self.summary.as_str()) {
            (true, "") => items.failure(),
            (true, summary) => Some(format!("{}: {summary}", items.failure()?)),
            (false, "") => Some(format!("its tick ended in `{}`", self.result.outcome)),
            (false, error) => Some(error.to_owned()),
        }
    }
}

/// Keeps the last clause if that is advice with a command.
fn shorten(text: &mut String) {
    if text.len() <= MAX_TEXT {
        return;
    }
    let is_advice =
        |start: &usize| text[*start..].contains("`aedile ") && text.len() - start <= MAX_TEXT / 2;
    let advice = text.rfind("; ").filter(is_advice).unwrap_or(text.len());
    let end = text.floor_char_boundary(MAX_TEXT - (text.len() - advice));
    text.replace_range(end..advice, "…");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setback_ends_with_an_hour_of_progress_or_another_revision() {
        let mut facts = Facts::default();
        let setback = Some(Setback::of(Some(1)));
        facts.fail(String::new(), AfterTick::Nothing, setback, 0);
        for (revision, minute, stays_failing) in
            [(1, 0, true), (1, 59, true), (2, 59, false), (1, 60, false)]
        {
            let now = (1000 + minute) * 60_000;
            assert_eq!(facts.outlasts_progress(Some(revision), now), stays_failing);
        }
    }

    #[test]
    fn a_long_reason_keeps_its_start_and_its_advice() {
        let advice = "; settle it with `aedile runs retry 1`";
        let mut reason = "é".repeat(MAX_TEXT) + advice;
        shorten(&mut reason);
        assert!(reason.starts_with('é') && reason.ends_with(advice));
        assert!(reason.len() <= MAX_TEXT + '…'.len_utf8());
    }
}

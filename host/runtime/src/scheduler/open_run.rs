//! The record of a scheduled run that has not ended.
//!
//! It is stored only if the next leader needs it: the plugin has limits, is not idempotent, has read
//! the run's id, or has asked for a delay.

use std::time::Duration;

use aedile_clock::{Mutant, UnixMillis, mutant};
use aedile_control as control;
use aedile_control::model::elapsed;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::timetable::Timetable;
use aedile_control::revisions::read::is_removed_since;
pub(super) use aedile_control::runs::resumable::open_run_key as key;
use aedile_control::runs::run_mark::may_have_acted;
use aedile_control::{Doubt, UnsettledRun};
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::last_run;
use super::policy::attempts::{Attempts, Event};
use super::unsaved::Unsaved;
use crate::source::LoadedJob;

/// Key prefix of the last attempt that ended with its term, but not in a crash.
const INTERRUPTED_PREFIX: &str = "aedile/plugin-interrupted/";

/// A scheduled run that is due or has begun. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenRun {
    #[serde(flatten)]
    pub(super) identity: RunIdentity,
    /// Its cron schedule; `None` on an interval.
    cron: Option<String>,
    /// The plugin's latest revision when it became due.
    pub(super) revision: u64,
    /// Whether a tick has read its id.
    pub(super) is_read: bool,
    pub(super) attempts: Attempts,
    /// A random number for the attempt in progress. It is stored first, because a crash leaves no
    /// other trace.
    pub(super) attempt: Option<u64>,
    pub(super) last_tick: Option<LastTick>,
    pub(super) delay: Option<Delay>,
    /// Whether any of its ticks may have committed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) may_have_committed: bool,
    /// Whether every attempt had a leader that knows the marks of runs. An earlier release drops it.
    #[serde(default)]
    knows_marks: bool,
}

/// The latest tick of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastTick {
    pub(super) started: i64,
    /// As in [`last_run::version`].
    pub(super) version: String,
}

impl LastTick {
    /// The command that records it as the end of the plugin's last run.
    pub(super) fn record(&self, plugin: &str) -> Command {
        last_run::record(plugin, &self.version, UnixMillis(self.started))
    }
}

/// The time between a failure and the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delay {
    from: i64,
    until: i64,
}

impl Delay {
    /// Setting the clock back does not lengthen it.
    pub(super) fn left(self, now: UnixMillis) -> Duration {
        elapsed(now.0.max(self.from), self.until)
    }
}

/// The time that is `span` after `time`.
pub(super) fn later(time: UnixMillis, span: Duration) -> UnixMillis {
    UnixMillis(
        time.0
            .saturating_add(span.as_millis().try_into().unwrap_or(i64::MAX)),
    )
}

fn interruption_key(plugin: &str) -> String {
    format!("{INTERRUPTED_PREFIX}{plugin}")
}

/// The commands that remove a plugin's records.
pub(super) fn forget(plugin: &str) -> [Command; 2] {
    [key(plugin), interruption_key(plugin)].map(|key| Command::DeleteKv { key })
}

/// The command that says that an attempt did not end in a crash. It needs no fence, because it
/// concerns only that attempt.
pub(super) fn report_interruption(plugin: &str, attempt: u64) -> Command {
    Command::PutKv {
        key: interruption_key(plugin),
        value: attempt.to_string().into(),
    }
}

fn cron_of(loaded: &LoadedJob) -> Option<String> {
    matches!(loaded.timetable, Timetable::Cron(_)).then(|| loaded.timetable.text())
}

impl OpenRun {
    pub(super) fn new(identity: RunIdentity, state: &State, loaded: &LoadedJob) -> Self {
        Self {
            identity,
            cron: cron_of(loaded),
            revision: (loaded.revision)
                .unwrap_or_else(|| control::latest_number(state, loaded.name())),
            is_read: false,
            attempts: Attempts::default(),
            attempt: None,
            last_tick: None,
            delay: None,
            may_have_committed: false,
            knows_marks: true,
        }
    }

    /// The run that an earlier term or task has left.
    pub(super) fn inherit(state: &State, loaded: &LoadedJob) -> Option<Self> {
        let (plugin, key) = (loaded.name(), key(loaded.name()));
        let value = state
            .kv_get(&key)
            .filter(|_| !mutant(Mutant::ForgetsOpenRun))?;
        let Ok(mut run) = serde_json::from_slice::<Self>(value) else {
            tracing::warn!(plugin, key, "ignoring a damaged schedule record");
            return None;
        };
        if let Some((attempt, started)) = run.attempt.zip(run.last_started()) {
            let reported = state.kv_get(&interruption_key(plugin));
            let event = if reported == Some(attempt.to_string().as_bytes()) {
                Event::Interrupted
            } else {
                Event::Failed(Duration::ZERO)
            };
            run.apply(event, loaded, started);
            run.may_have_committed |= !loaded.is_idempotent()
                && may_have_acted(state, plugin, Some(&run.identity.id), loaded.can_commit());
        }
        Some(run)
    }

    pub(super) fn write(&self, plugin: &str) -> Command {
        Command::PutKv {
            key: key(plugin),
            // Strings and numbers always serialize.
            value: serde_json::to_vec(self).unwrap_or_default(),
        }
    }

    /// The commands that record it as unsettled, if it ends now and may have committed, or has a period of
    /// its own.
    pub(super) fn unsettle(
        &self,
        state: &State,
        plugin: &str,
        is_per_period: bool,
        now: UnixMillis,
    ) -> Vec<Command> {
        let doubt = if self.may_have_committed {
            Doubt::MayHaveCommitted
        } else if is_per_period {
            Doubt::Omitted
        } else {
            return Vec::new();
        };
        let mut run = UnsettledRun::new(state, plugin, self.identity.clone(), doubt, now.0);
        run.revision = self.revision;
        run.store(state)
    }

    pub(super) fn cron_time(&self) -> Option<UnixMillis> {
        self.cron
            .as_ref()
            .and(self.identity.scheduled_at)
            .map(UnixMillis)
    }

    pub(super) fn last_started(&self) -> Option<UnixMillis> {
        self.last_tick.as_ref().map(|tick| UnixMillis(tick.started))
    }

    /// Whether the plugin still has scheduled runs, and has not been removed since. An idempotent
    /// one must also have the same schedule, because the first run of a new one does the same work.
    pub(super) fn belongs_to(&self, state: &State, loaded: &LoadedJob) -> bool {
        (self.cron == cron_of(loaded) || !loaded.is_idempotent())
            && !matches!(loaded.timetable, Timetable::OnDemand)
            && !is_removed_since(state, loaded.name(), self.revision)
    }

    /// Whether a later cron time must not take its place.
    pub(super) fn has_begun(&self) -> bool {
        self.is_read || self.attempts.has_begun()
    }

    /// Whether the run must be seen to its end under its own id, even after a disable.
    pub(super) fn is_tracked(&self, loaded: &LoadedJob) -> bool {
        let matters = loaded.settings.run_limits.can_end_run() || !loaded.is_idempotent();
        self.is_read || (self.attempts.has_begun() && matters)
    }

    /// Whether the next leader would act differently on the two.
    pub(super) fn differs_from(&self, other: &Self) -> bool {
        let essence = |run: &Self| (run.is_read, run.attempts, run.attempt, run.delay);
        self.identity != other.identity
            || self.may_have_committed != other.may_have_committed
            || essence(self) != essence(other)
    }

    /// Applies the end of a tick, at `ended`.
    pub(super) fn apply(&mut self, event: Event, loaded: &LoadedJob, ended: UnixMillis) {
        let started = self.last_started().unwrap_or(ended);
        let next = match &loaded.timetable {
            Timetable::Cron(cron) => cron.after(started.max(self.cron_time().unwrap_or(started))),
            other => other.interval().map(|interval| later(started, interval)),
        };
        let until_next = next.map_or(Duration::MAX, |next| elapsed(ended.0, next.0));
        self.attempt = None;
        self.attempts = self.attempts.after(event, loaded.settings.run_limits);
        let delay = self.attempts.delay(event, until_next);
        self.delay = (!delay.is_zero()).then(|| Delay {
            from: ended.0,
            until: later(ended, delay).0,
        });
    }
}

/// A scheduled run that the next tick may belong to.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) run: OpenRun,
    /// It may include the end of the previous run, which must not be stored any later.
    pub(super) unsaved: Unsaved,
    /// Its age, if it may have committed before the metadata lost records.
    pub(super) replay_age: Option<Duration>,
}

impl Offer {
    pub(super) fn identity(&self) -> &RunIdentity {
        &self.run.identity
    }

    /// The earliest revision that the run can have had, if a tick has read its id.
    pub(super) fn begun_with(&self) -> Option<u64> {
        self.run.is_read.then_some(self.run.revision)
    }

    /// Whether the run may have taken effect without a mark. The job may have changed since it began.
    pub(super) fn has_unmarked_effects(&self, has_changed: bool) -> bool {
        let run = &self.run;
        run.is_read && (!run.knows_marks || (has_changed && run.may_have_committed))
    }

    /// The identity for a tick that starts at `now`, and the writes after which the run keeps it.
    pub(super) fn accept(mut self, plugin: &str, now: i64) -> (RunIdentity, Vec<Command>) {
        if self.run.is_read {
            return (self.run.identity, Vec::new());
        }
        self.run.is_read = true;
        self.run.identity.scheduled_at.get_or_insert(now);
        self.unsaved.extend([self.run.write(plugin)]);
        (self.run.identity, self.unsaved.commands())
    }
}

//! What the checks may know.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use aedile_log::RunRecord;
use aedile_ops::rollout::Verdict;
use aedile_state::State;
use serde_json::Value;

use super::probe::End;
use super::{Disturbances, Harm, Job, Time, secs};
use crate::clock::EPOCH_MS;
use crate::commands::MARK;
use crate::script::OPERATOR;
use crate::ticks::Line;
use crate::world::LOST;

/// How long an undisturbed node may take to act on a revision or a due run.
pub(super) const LAG: Duration = secs(1);
/// How long it may take to store the result of a tick.
const STORING: Duration = Duration::from_millis(100);

/// How long an entry may take to reach the history.
pub(super) const RECORDING: Duration = secs(6);

pub(crate) fn time_of(unix_ms: i64) -> Time {
    Duration::from_millis((unix_ms - EPOCH_MS).try_into().expect("a simulated time"))
}

/// A module with a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) module: u8,
    /// The number of the command that set the configuration.
    pub(crate) config: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Schedule,
    Request,
    Pass,
}

/// What `run.current` returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) id: String,
    pub(super) trigger: Trigger,
    pub(super) scheduled: Option<Time>,
}

#[derive(Debug)]
pub(crate) struct Tick {
    job: String,
    pub(crate) machine: usize,
    pub(super) began: Time,
    /// The time of its last line.
    pub(crate) ended: Time,
    /// `None` if it was interrupted, or is still running.
    pub(super) end: Option<End>,
    /// The delay that it asked for.
    pub(super) delay: Duration,
    pub(crate) version: Version,
    pub(super) input: Option<String>,
    pub(super) run: Option<Run>,
    /// The value of the counter, if the host acknowledged its write.
    pub(super) count: Option<u64>,
    /// Whether its node crashed while it ran.
    pub(super) was_killed: bool,
    is_dry: bool,
}

impl Tick {
    pub(super) fn has_succeeded(&self) -> bool {
        matches!(
            self.end,
            Some(End::Done | End::More | End::Idle | End::SomeItemsFailed)
        )
    }
}

impl fmt::Display for Tick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            began,
            machine,
            end,
            ..
        } = self;
        write!(f, "the tick at {began:.3?} (machine {machine}, {end:?})")
    }
}

/// The ticks of all jobs, in the order in which they began.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    ticks: Vec<Tick>,
}

impl Journal {
    /// Observes a line of the probe.
    pub(crate) fn logged(&mut self, now: Time, machine: usize, line: &Line) {
        let number = |text: &str| text.parse::<u64>().expect("a number");
        let fields: Vec<_> = line.text.trim_start_matches(MARK).split('|').collect();
        let [fields @ .., job, module, stage] = &fields[..] else {
            panic!("the probe cannot have logged {line:?}")
        };
        let module = number(module) as u8;
        if let ("b", [config, input @ ..]) = (*stage, fields) {
            let config: Value = serde_json::from_str(config).expect("a configuration");
            self.ticks.push(Tick {
                job: job.to_string(),
                machine,
                began: now,
                ended: now,
                end: None,
                delay: Duration::ZERO,
                version: Version {
                    module,
                    config: config["command"].as_u64(),
                },
                input: input.first().map(ToString::to_string),
                run: None,
                count: None,
                was_killed: false,
                is_dry: line.is_dry,
            });
        }
        let tick = self.ticks.iter_mut().rfind(|tick| {
            tick.job == *job
                && (tick.machine, tick.version.module, tick.is_dry)
                    == (machine, module, line.is_dry)
        });
        let tick = tick.expect("a tick that has begun");
        tick.ended = now;
        match (*stage, fields) {
            ("b", _) => {}
            ("r", [id, trigger, scheduled @ ..]) => {
                let triggers = [Trigger::Schedule, Trigger::Request, Trigger::Pass];
                tick.run = Some(Run {
                    id: id.to_string(),
                    trigger: triggers[number(trigger) as usize],
                    scheduled: scheduled.first().map(|time| time_of(number(time) as i64)),
                });
            }
            ("c", [count]) => tick.count = Some(number(count)),
            ("e", [end, delay]) => {
                tick.end = Some(End::ALL[number(end) as usize]);
                tick.delay = secs(number(delay));
            }
            _ => panic!("the probe cannot have logged {line:?}"),
        }
    }

    /// Observes that a machine is about to crash.
    pub(crate) fn kill(&mut self, machine: usize) {
        for job in crate::ticks::running(machine) {
            if let Some(tick) = self
                .ticks
                .iter_mut()
                .rfind(|tick| tick.job == job && tick.machine == machine)
            {
                tick.was_killed = tick.end.is_none();
            }
        }
    }

    /// A job's latest live tick, if that began at `since` or later.
    pub(crate) fn latest(&self, job: &str, since: Time) -> Option<&Tick> {
        let mut recent = self
            .ticks
            .iter()
            .rev()
            .take_while(|tick| tick.began >= since);
        recent.find(|tick| tick.job == job && !tick.is_dry)
    }

    /// Takes a job's dry runs and its live ticks. No tick may be running.
    pub(crate) fn take(&mut self, job: &str) -> (Vec<Tick>, Vec<Tick>) {
        let ticks = self.ticks.extract_if(.., |tick| tick.job == job);
        ticks.partition(|tick| tick.is_dry)
    }
}

/// A job from one of its revisions on, as `plugin history` shows it.
#[derive(Clone, Debug)]
pub(crate) struct Revision {
    pub(super) number: u64,
    pub(super) at: Time,
    pub(super) action: String,
    pub(super) is_automatic: bool,
    pub(crate) live: Version,
    pub(super) candidate: Option<Version>,
    pub(crate) lease: Option<String>,
    pub(super) enabled: bool,
}

impl Revision {
    pub(crate) fn all(state: &State, job: &str) -> Vec<Self> {
        let prefix = format!("aedile/plugin/{job}/rev/");
        let mut revisions: Vec<Self> = Vec::new();
        for (key, value) in state.kv_scan(&prefix, None) {
            let record: Value = serde_json::from_slice(value).expect("a revision");
            let text = |field: &str| record[field].as_str().unwrap_or_default();
            let version = Version {
                module: text("version")[..1].parse().expect("a probe's version"),
                config: record["config"]["command"].as_u64(),
            };
            let beside = revisions.last().filter(|_| record["canary"] != 0);
            revisions.push(Self {
                number: key[prefix.len()..].parse().expect("a number"),
                at: time_of(record["at_ms"].as_i64().expect("a time")),
                action: text("action").to_owned(),
                is_automatic: text("who") != OPERATOR,
                live: beside.map_or(version, |earlier| earlier.live),
                candidate: beside.map(|_| version),
                lease: record["lease"].as_str().map(str::to_owned),
                enabled: record["enabled"] == true,
            });
        }
        revisions
    }

    /// Whether the live version has another module or other settings than in an earlier revision.
    pub(super) fn differs_from(&self, earlier: &Self) -> bool {
        (self.live, &self.lease, self.enabled) != (earlier.live, &earlier.lease, earlier.enabled)
    }

    pub(super) fn is_automatic_rollback(&self) -> bool {
        self.is_automatic && self.action == "rollback"
    }
}

/// What `--wait` reported.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) revision: u64,
    pub(crate) ended: Time,
    pub(crate) verdict: Verdict,
}

/// A job from its first deploy or a restore, until the next restore or the end of the seed.
#[derive(Debug)]
pub(crate) struct Era {
    pub(crate) job: Job,
    pub(crate) period: Range<Time>,
    pub(crate) ticks: Vec<Tick>,
    pub(crate) dry_runs: Vec<Tick>,
    /// Includes those of earlier eras.
    pub(crate) revisions: Vec<Revision>,
    pub(crate) history: Vec<RunRecord>,
    pub(crate) waits: Vec<Wait>,
    pub(crate) disturbances: Disturbances,
}

impl Era {
    /// The ids that its ticks have read.
    pub(crate) fn run_ids(&self) -> impl Iterator<Item = String> {
        self.ticks
            .iter()
            .filter_map(|tick| Some(tick.run.as_ref()?.id.clone()))
    }

    /// Each revision but the first, after its predecessor.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&Revision, &Revision)> {
        self.revisions.iter().zip(&self.revisions[1..])
    }

    pub(super) fn revision_at(&self, time: Time) -> &Revision {
        let latest = self.revisions.iter().rfind(|revision| revision.at <= time);
        latest.unwrap_or(&self.revisions[0])
    }

    /// When every node must know of a revision.
    pub(super) fn known(&self, revision: &Revision) -> Time {
        self.disturbances.after_calm(revision.at, LAG)
    }

    /// The changes that can have reached a node in a period.
    pub(super) fn changes_in(
        &self,
        period: Range<Time>,
    ) -> impl Iterator<Item = (&Revision, &Revision)> {
        self.changes()
            .filter(move |(_, new)| new.at <= period.end && period.start <= self.known(new))
    }

    pub(super) fn moves_in(&self, period: Range<Time>) -> bool {
        self.changes_in(period)
            .any(|(old, new)| old.lease != new.lease)
    }

    /// The earliest time at which the host can have started a tick. It may first store the attempt.
    pub(super) fn start_of(&self, tick: &Tick) -> Time {
        match self.disturbances.worst(tick.began..tick.began) {
            Some(Harm::Loss) if self.job.attempts.is_some() => tick.began.saturating_sub(LOST),
            _ => tick.began,
        }
    }

    /// The latest time at which a tick can have ended.
    pub(super) fn end_of(&self, tick: &Tick) -> Time {
        if tick.end.is_some() {
            return tick.ended;
        }
        let longest = tick.ended + secs(super::probe::SLOWEST.into());
        let next = self.ticks.iter().find(|next| next.began > tick.began);
        next.map_or(longest, |next| next.began.min(longest))
    }

    /// The worst that can have happened to a tick before its result was stored.
    pub(super) fn harm_to(&self, tick: &Tick) -> Option<Harm> {
        self.disturbances
            .worst(tick.began..self.end_of(tick) + STORING)
    }

    /// `None` if the tick could not read its run.
    pub(super) fn trigger_of(&self, tick: &Tick) -> Option<Trigger> {
        match &tick.run {
            Some(run) => Some(run.trigger),
            None if tick.input.is_some() => Some(Trigger::Request),
            None => (!self.job.kind.reads_run).then_some(Trigger::Schedule),
        }
    }

    /// The scheduled ticks in a row, up to this one, that have ended alike while nothing else happened.
    pub(super) fn streak(&self, tick: &Tick) -> u32 {
        let earlier = self
            .ticks
            .iter()
            .rev()
            .skip_while(|other| other.began >= tick.began);
        let alike = earlier.take_while(|other| {
            let period = other.began..tick.ended;
            (other.end, other.machine) == (tick.end, tick.machine)
                && self.trigger_of(other) == Some(Trigger::Schedule)
                && self.changes_in(period.clone()).next().is_none()
                && self.disturbances.worst(period).is_none()
        });
        1 + alike.count() as u32
    }

    pub(super) fn may_be_on_probation(&self, tick: &Tick) -> bool {
        !self.ticks.iter().any(|other| {
            other.began < tick.began
                && other.has_succeeded()
                && self.is_stored(other)
                && !self
                    .changes_in(other.began..tick.ended)
                    .any(|(old, new)| new.differs_from(old))
        })
    }

    /// Whether the history has no such entry for a period, although none can have been lost.
    pub(super) fn lacks_entry(&self, outcome: &str, period: Range<Time>) -> bool {
        let period = period.start..period.end + RECORDING;
        let is_match = |entry: &RunRecord| {
            entry.outcome == outcome && period.contains(&(time_of(entry.ended.0) + LAG))
        };
        !self.history.iter().any(is_match) && self.disturbances.worst(period) != Some(Harm::Loss)
    }

    /// Whether every later leader must know how a tick ended.
    pub(super) fn is_stored(&self, tick: &Tick) -> bool {
        tick.end.is_some() && self.harm_to(tick) < Some(Harm::Fence)
    }
}

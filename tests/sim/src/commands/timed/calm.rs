//! Decides when a fault, a new leader or a revision excuses a late or repeated tick.

use std::ops::Range;
use std::time::Duration;

use super::Schedule;
use super::trace::{Term, Tick};
use crate::commands::Model;
use crate::commands::model::LOG_DELAY;
use crate::commands::revisions::Variant;
use crate::plan::Fault;
use crate::world::{LOST, Nanos, Server, nanos};

/// How long a leader may take to act on a new term or revision.
const LEAD: Nanos = nanos(Duration::from_secs(1));
/// How long a stopped machine stays down, beyond the length of its fault.
const STOPPED: Duration = Duration::from_secs(3);
/// The error in a node's idea of the database's time, and of when its tick began.
const CLOCK_ERROR: Nanos = nanos(Duration::from_millis(150));
/// The same on a machine whose clock drifts.
const DRIFTING_CLOCK_ERROR: Nanos = nanos(Duration::from_secs(1));

/// A period in which one undisturbed leader has the wanted variant loaded, without a canary.
#[derive(Debug)]
pub(super) struct Calm {
    pub(super) period: Range<Nanos>,
    pub(super) machine: usize,
    /// When the leader's term began.
    pub(super) elected: Nanos,
    pub(super) variant: Variant,
    pub(super) schedule: Schedule,
}

fn overlap(one: &Range<Nanos>, other: &Range<Nanos>) -> bool {
    one.start <= other.end && other.start <= one.end
}

impl Model {
    /// The faults that can affect a node, each with its machine, or `None` for all, and the period
    /// of its effect.
    fn disturbances(&self) -> impl Iterator<Item = (Fault, Option<usize>, Range<Nanos>)> {
        self.faults.iter().filter_map(|&(at, fault)| {
            let until_healed = |length: Duration| match self.fault_period.checked_sub(at) {
                Some(left) => length.min(left) + LOST,
                None => length + LOST,
            };
            let (machine, length) = match fault {
                Fault::Crash(on, length) => (Some(on), length),
                Fault::Stop(on, length) => (Some(on), length + STOPPED),
                Fault::Step(on, _) => (Some(on), LOST),
                Fault::Freeze(on, length)
                | Fault::Cut(on, _, length)
                | Fault::Lossy(on, _, length)
                | Fault::Slow(on, _, length) => (Some(on), until_healed(length)),
                Fault::ReadOnly(length) | Fault::Throttle(length) | Fault::Down(length) => {
                    (None, until_healed(length))
                }
                _ => return None,
            };
            let is_node = machine.is_none_or(|machine| machine < self.nodes);
            is_node.then(|| (fault, machine, nanos(at)..nanos(at + length)))
        })
    }

    fn disturbances_of(&self, machine: usize) -> impl Iterator<Item = Range<Nanos>> {
        self.disturbances()
            .filter(move |(_, on, _)| on.is_none_or(|on| on == machine))
            .map(|(_, _, effect)| effect)
    }

    /// Whether every term that ended in a period was handed over, and no fault other than a clean
    /// stop affected any node.
    pub(in crate::commands) fn is_faultless(&self, period: Range<Nanos>) -> bool {
        let is_faulty = self.disturbances().any(|(fault, _, effect)| {
            !matches!(fault, Fault::Stop(..)) && overlap(&effect, &period)
        });
        let lost_a_term = self.trace.terms.windows(2).any(|pair| {
            !pair[0].was_handed_over && overlap(&(pair[0].renewed..pair[1].began), &period)
        });
        !is_faulty && !lost_a_term
    }

    /// Whether the host must have acted on what a tick returned: nothing disturbed its machine,
    /// and its term was renewed afterwards.
    pub(super) fn is_certain(&self, tick: &Tick) -> bool {
        let margin = nanos(LOG_DELAY);
        let around = tick.began.saturating_sub(margin)..tick.ended + margin;
        let mut terms = self.trace.terms.iter();
        tick.is_live
            && tick.end.is_some()
            && !self
                .disturbances_of(tick.machine)
                .any(|period| overlap(&period, &around))
            && terms.any(|term| {
                term.machine == tick.machine
                    && term.began <= tick.began
                    && around.end <= self.active_until(term)
            })
    }

    /// Until when a term certainly started ticks.
    fn active_until(&self, term: &Term) -> Nanos {
        let step_downs = self.trace.step_downs.iter();
        let step_downs = step_downs.filter(|command| command.end >= term.began);
        step_downs.fold(term.renewed, |end, command| end.min(command.start))
    }

    /// Whether the leader may have loaded a revision after `tick` began and before `until`.
    pub(super) fn is_revised_since(&self, tick: &Tick, until: Nanos) -> bool {
        let revisions = &self.trace.revisions;
        // The tick proves that the first revision with its variant was loaded.
        let first = revisions
            .iter()
            .position(|revision| revision.newest == Some(tick.variant));
        let mut later = revisions.iter().skip(first.map_or(0, |first| first + 1));
        later.any(|revision| revision.at + nanos(LOG_DELAY) > tick.began && revision.at <= until)
    }

    pub(super) fn clock_error(&self, machine: usize) -> Nanos {
        let mut faults = self.faults.iter();
        if faults.any(|(_, fault)| matches!(fault, Fault::Drift(on, _) if *on == machine)) {
            DRIFTING_CLOCK_ERROR
        } else {
            CLOCK_ERROR
        }
    }

    /// Converts a time in the history, unless the node's wall clock steps in this seed.
    pub(super) fn simulated_time(&self, node: &str, unix_ms: i64) -> Option<Nanos> {
        let steps = self.faults.iter().any(
            |(_, fault)| matches!(fault, Fault::Step(on, _) if crate::node::name(*on) == node),
        );
        let passed = u64::try_from(unix_ms - crate::clock::EPOCH_MS).ok()?;
        (!steps).then(|| nanos(Duration::from_millis(passed)))
    }

    /// The periods in which ticks must be on time.
    pub(super) fn calm_periods(&self) -> Vec<Calm> {
        let revisions = &self.trace.revisions;
        let mut calms = Vec::new();
        for term in self
            .trace
            .terms
            .iter()
            .filter(|term| term.machine < self.nodes)
        {
            for (position, revision) in revisions.iter().enumerate() {
                let Some(variant) = revision.running.filter(|_| !revision.has_canary) else {
                    continue;
                };
                let replaced = revisions
                    .get(position + 1)
                    .map_or(Nanos::MAX, |next| next.at);
                let start = term.began.max(revision.at) + LEAD;
                let start = start.max(self.loaded_by(term, variant));
                let period = start..self.active_until(term).min(replaced);
                calms.extend(
                    self.undisturbed(term.machine, period)
                        .into_iter()
                        .map(|period| Calm {
                            period,
                            machine: term.machine,
                            elected: term.began,
                            variant,
                            schedule: self.timing(variant).schedule,
                        }),
                );
            }
        }
        calms
    }

    /// When a leader that may have failed to fetch a module has it: after its backoff, which
    /// outlasts the fault, or once the variant ticks.
    fn loaded_by(&self, term: &Term, variant: Variant) -> Nanos {
        let backoffs = self.faults.iter().filter_map(|&(at, fault)| match fault {
            Fault::Freeze(on, length)
            | Fault::Cut(on, Server::Bucket, length)
            | Fault::Lossy(on, Server::Bucket, length)
            | Fault::Slow(on, Server::Bucket, length) => {
                (on == term.machine).then_some((at, length))
            }
            Fault::Throttle(length) | Fault::Down(length) => Some((at, length)),
            _ => None,
        });
        let fetched = backoffs
            .map(|(at, length)| nanos(at + length * 3 + LOST))
            .max();
        let ticked = self.trace.ticks.iter().find(|tick| {
            tick.began >= term.began
                && (tick.machine, tick.variant.version) == (term.machine, variant.version)
        });
        fetched
            .unwrap_or_default()
            .min(ticked.map_or(Nanos::MAX, |tick| tick.began))
    }

    /// The parts of a period in which no fault affects a machine.
    fn undisturbed(&self, machine: usize, period: Range<Nanos>) -> Vec<Range<Nanos>> {
        let mut effects: Vec<_> = self.disturbances_of(machine).collect();
        effects.sort_by_key(|effect| effect.start);
        let mut parts = Vec::new();
        let mut start = period.start;
        for effect in effects {
            parts.push(start..effect.start.min(period.end));
            start = start.max(effect.end);
        }
        parts.push(start..period.end);
        parts.retain(|part| !part.is_empty());
        parts
    }
}

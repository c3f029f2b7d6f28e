//! Records what the checks may know: ticks, terms, revisions and rows of the history.

use std::collections::BTreeSet;
use std::ops::Range;

use aedile_log::RunRecord;
use serde_json::Value;

use super::probe::End;
use super::{MARK, Timing, seconds};
use crate::commands::revisions::Variant;
use crate::commands::rights::Rights;
use crate::commands::{Command, Model, Plugin};
use crate::world::Nanos;

/// A tick of the timed probe on a node.
#[derive(Debug)]
pub(super) struct Tick {
    pub(super) machine: usize,
    pub(super) began: Nanos,
    /// Equals `began` if the tick did not return.
    pub(super) ended: Nanos,
    /// `None` if it was interrupted, or is still running.
    pub(super) end: Option<End>,
    pub(super) variant: Variant,
    pub(super) timing: Timing,
    pub(super) input: Option<String>,
    /// False if it may be a canary's dry run: one could be running, and it wrote nothing.
    pub(super) is_live: bool,
}

impl Tick {
    pub(super) fn ends_in(&self, test: impl FnOnce(End) -> bool) -> bool {
        self.end.is_some_and(test)
    }

    pub(super) fn describe(&self) -> String {
        let input = self.input.as_deref().unwrap_or("none");
        let (began, machine, end) = (seconds(self.began), self.machine, self.end);
        format!("the tick at {began} (machine {machine}, input {input}, {end:?})")
    }
}

/// The time for which a machine held the leader's lease.
#[derive(Debug)]
pub(super) struct Term {
    pub(super) machine: usize,
    pub(super) began: Nanos,
    /// Its last renewal.
    pub(super) renewed: Nanos,
    /// Whether a release or a freeze has ended it.
    pub(super) was_handed_over: bool,
}

/// What the operator wanted of the probe from a revision on.
#[derive(Debug)]
pub(super) struct Revision {
    pub(super) at: Nanos,
    pub(super) newest: Option<Variant>,
    /// `None` while the probe is stopped.
    pub(super) running: Option<Variant>,
    pub(super) has_canary: bool,
}

#[derive(Debug, Default)]
pub(in crate::commands) struct Trace {
    /// In the order in which they began.
    pub(super) ticks: Vec<Tick>,
    pub(super) terms: Vec<Term>,
    pub(super) revisions: Vec<Revision>,
    /// When each `lease step-down` was issued, and when it returned.
    pub(super) step_downs: Vec<Range<Nanos>>,
    /// When each machine was first seen with a verified dialect, again after each restart.
    pub(super) verifications: Vec<(usize, Nanos)>,
    verified: BTreeSet<usize>,
    /// The probe's rows in the history.
    pub(super) rows: Vec<RunRecord>,
}

impl Trace {
    /// The latest tick on a machine with this variant and input.
    fn latest(
        &mut self,
        machine: usize,
        variant: Variant,
        input: &str,
    ) -> impl Iterator<Item = &mut Tick> {
        self.ticks.iter_mut().rev().filter(move |tick| {
            (tick.machine, tick.variant) == (machine, variant)
                && tick.input.as_deref().unwrap_or_default() == input
        })
    }

    /// Observes the key that a tick writes, which proves it to be live.
    pub(in crate::commands) fn tick_wrote(
        &mut self,
        machine: usize,
        variant: Variant,
        input: &str,
    ) {
        // A dry run does not wait for the database, so it has already ended.
        if let Some(tick) = self
            .latest(machine, variant, input)
            .find(|tick| tick.end.is_none())
        {
            tick.is_live = true;
        }
    }

    pub(in crate::commands) fn row_added(&mut self, row: &RunRecord) {
        self.rows.push(row.clone());
    }

    /// The number of terms that began in a period.
    pub(in crate::commands) fn terms_in(&self, period: Range<Nanos>) -> usize {
        self.terms
            .iter()
            .filter(|term| period.contains(&term.began))
            .count()
    }
}

impl Model {
    pub(super) fn timing(&self, variant: Variant) -> Timing {
        match variant
            .config
            .map(|number| self.commands[&(number as usize)])
        {
            Some((_, _, Command::Reschedule(timing) | Command::DeployWith(_, timing))) => timing,
            _ => Timing::MANIFEST,
        }
    }

    /// Observes a line that the probe logged on a node.
    pub(crate) fn probe_logged(&mut self, machine: usize, line: &str) {
        let fields: Vec<_> = line.trim_start_matches(MARK).splitn(3, '|').collect();
        let [head, input, config] = fields[..] else {
            return self
                .violations
                .push(format!("the probe cannot have logged {line}"));
        };
        let mut head = head.chars();
        let config: Value = serde_json::from_str(config).unwrap_or_default();
        let variant = Variant {
            version: head
                .next()
                .and_then(|digit| digit.to_digit(10))
                .unwrap_or_default() as u8,
            config: config["command"].as_u64(),
            rights: Rights::INITIAL,
        };
        let now = self.now;
        if let Some(end) = head.next().and_then(End::of_digit) {
            let running =
                (self.trace.latest(machine, variant, input)).find(|tick| tick.end.is_none());
            let was_live = running.is_some_and(|tick| {
                (tick.ended, tick.end) = (now, Some(end));
                tick.is_live
            });
            if was_live {
                self.check_confirmed(machine, Plugin::Timed, variant);
            }
            return;
        }
        let tick = Tick {
            machine,
            began: now,
            ended: now,
            end: None,
            variant,
            timing: self.timing(variant),
            input: (!input.is_empty()).then(|| input.to_owned()),
            is_live: !self.may_run_canary(machine),
        };
        self.trace.ticks.push(tick);
    }

    fn may_run_canary(&self, machine: usize) -> bool {
        let revisions = &self.trace.revisions;
        let Some(last) = revisions.iter().rposition(|revision| revision.has_canary) else {
            return false;
        };
        revisions.get(last + 1).is_none_or(|decision| {
            self.may_lag(machine, Plugin::Timed, decision.at) || self.may_lack_module(machine)
        })
    }

    /// Observes a revision of the probe, after the model has applied it.
    pub(in crate::commands) fn probe_revised(&mut self) {
        let history = &self.plugins[&Plugin::Timed];
        self.trace.revisions.push(Revision {
            at: self.now,
            newest: history.wanted.map(|wanted| wanted.newest),
            running: history.running(),
            has_canary: history.wanted.is_some_and(|wanted| wanted.is_canary),
        });
    }

    pub(crate) fn term_began(&mut self, machine: usize) {
        self.trace.terms.push(Term {
            machine,
            began: self.now,
            renewed: self.now,
            was_handed_over: false,
        });
    }

    pub(crate) fn term_renewed(&mut self) {
        if let Some(term) = self.trace.terms.last_mut() {
            term.renewed = self.now;
        }
    }

    /// Observes a release or a freeze of the leader's lease.
    pub(crate) fn term_handed_over(&mut self) {
        if let Some(term) = self.trace.terms.last_mut() {
            term.was_handed_over = true;
        }
    }

    /// Observes the return of a `lease step-down`.
    pub(in crate::commands) fn step_down_returned(&mut self, issued: Nanos) {
        self.trace.step_downs.push(issued..self.now);
    }

    /// Observes, once a second, whether a machine's node has a verified dialect.
    pub(crate) fn dialect_seen(&mut self, machine: usize, is_verified: bool) {
        if !is_verified {
            self.trace.verified.remove(&machine);
        } else if self.trace.verified.insert(machine) {
            self.trace.verifications.push((machine, self.now));
        }
    }
}

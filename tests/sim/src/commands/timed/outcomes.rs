//! Checks that outcomes and the history agree with the ticks: T1, T6, T7 and T8.

use std::time::Duration;

use serde_json::Value;

use super::probe::End;
use super::reasons::{Cause, lifetime};
use super::trace::Tick;
use super::{Findings, text};
use crate::commands::requests::last_words;
use crate::commands::requests::{ATTEMPTS, Request};
use crate::commands::{Job, Model, Plugin};
use crate::world::{Nanos, nanos};

/// The error in the times of a row in the history.
const ROW_ERROR: Nanos = nanos(Duration::from_millis(500));

/// A request that has a recorded outcome.
struct Ended<'a> {
    model: &'a Model,
    label: &'a str,
    outcome: &'a Value,
    /// The ticks that may be its own. With an input, all the live ones are.
    ticks: Vec<&'a Tick>,
    has_input: bool,
    /// Whether no fault can have hidden a tick from the leader, or an attempt from the trace.
    is_faultless: bool,
}

/// The items that ticks reported as done and as failed.
fn items<'a>(ticks: impl Iterator<Item = &'a Tick>) -> (u64, u64) {
    let items = ticks.filter_map(|tick| tick.end).map(End::items);
    items.fold((0, 0), |sum, (done, failed)| (sum.0 + done, sum.1 + failed))
}

impl<'a> Ended<'a> {
    fn new(model: &'a Model, label: &'a str, request: &'a Request) -> Option<Self> {
        let ((recorded, outcome), lifetime) =
            (request.recorded.as_ref()?, lifetime(model, request)?);
        let has_input = request.job != Job::Plain;
        let is_own = |tick: &&Tick| match &tick.input {
            Some(input) => input == label,
            None => !has_input && lifetime.contains(&tick.began),
        };
        Some(Self {
            model,
            label,
            outcome,
            ticks: model.trace.ticks.iter().filter(is_own).collect(),
            has_input,
            is_faultless: model.is_faultless(*lifetime.start()..*recorded),
        })
    }

    fn state(&self) -> &str {
        text(&self.outcome["state"])
    }

    fn has(&self, test: impl Fn(End) -> bool) -> bool {
        self.ticks.iter().any(|tick| tick.ends_in(&test))
    }

    /// The items that the outcome must count, and those that it may.
    fn item_bounds(&self) -> ((u64, u64), (u64, u64)) {
        let ticks = || self.ticks.iter().copied();
        let counts = self.has_input && self.is_faultless && self.state() != "cancelled";
        let least = items(ticks().filter(|tick| counts && self.model.is_certain(tick)));
        (least, items(ticks()))
    }

    /// A tick that certainly ended the request is its last.
    fn check_last_tick(&self) -> Result<(), String> {
        let is_final = |tick: &&&Tick| {
            tick.ends_in(|end| !matches!(end, End::More | End::Retry))
                && self.model.is_certain(tick)
        };
        let mut ticks = self
            .ticks
            .iter()
            .filter(|tick| self.has_input && tick.is_live);
        match (ticks.find(is_final), ticks.next()) {
            (Some(last), Some(next)) => Err(format!(
                "T6: a request that had ended caused a tick: {} followed {}",
                next.describe(),
                last.describe()
            )),
            _ => Ok(()),
        }
    }

    fn check_success(&self) -> Result<(), String> {
        let (_, (done, failed)) = self.item_bounds();
        if !self.has(|end| end.completes() || end == End::Idle) {
            return Err(if self.has(|end| end == End::More) {
                "T1: a requested run succeeded before a tick with its input had finished it"
            } else {
                "T8: a request succeeded, but none of its ticks did"
            }
            .to_owned());
        }
        let reported = ["done_items", "failed_items"].map(|name| self.outcome[name].as_u64());
        let all_failed = done == 0 && failed > 0 && !self.has(|end| end == End::Idle);
        if all_failed || matches!(reported, [Some(0), Some(1..)]) {
            return Err("T8: a request succeeded, although all its items failed".to_owned());
        }
        Ok(())
    }

    fn check_failure(&self) -> Result<Option<&'static str>, String> {
        let has_reason = !text(&self.outcome["reason"]).is_empty();
        let last = text(&self.outcome["last_run"]["outcome"]);
        let ((done, _), (_, failed)) = self.item_bounds();
        match last {
            "reject" if self.has(|end| end == End::Reject) => return Ok(None),
            "trap" if self.has(|end| end == End::Trap) => return Ok(None),
            // A pause of the machine can exhaust the wall time.
            "limit" if !self.is_faultless => return Ok(None),
            "reject" | "trap" | "limit" => {
                return Err(format!(
                    "T8: a request failed with `{last}`, but none of its ticks did"
                ));
            }
            _ if !has_reason => return Err("T8: a request failed without a reason".to_owned()),
            "done" | "more" if failed > 0 && done == 0 => {
                return Ok(Some("a request failed all its items"));
            }
            _ => {}
        }
        let attempts = self.outcome["attempts"].as_u64().unwrap_or_default();
        if attempts < ATTEMPTS {
            return Err(
                "T8: a request failed, although its ticks did not and it had attempts left"
                    .to_owned(),
            );
        }
        // With an input, any tick that succeeded started the count again.
        let in_a_row = self.ticks.iter().rev().take_while(|tick| {
            !(self.has_input && tick.ends_in(|end| end == End::More) && self.model.is_certain(tick))
        });
        let retries = in_a_row.filter(|tick| tick.end == Some(End::Retry)).count() as u64;
        if self.is_faultless && retries < ATTEMPTS {
            return Err(format!(
                "T7: a request was given up after {retries} retries in a row and no crash"
            ));
        }
        let outlasted = self.is_faultless && self.ticks.iter().any(|tick| tick.end.is_none());
        Ok(outlasted.then_some("an interrupted request kept all its attempts"))
    }

    fn check_items(&self) -> Result<(), String> {
        let (least, most) = self.item_bounds();
        for (name, range) in [
            ("done_items", least.0..=most.0),
            ("failed_items", least.1..=most.1),
        ] {
            if !range.contains(&self.outcome[name].as_u64().unwrap_or_default()) {
                return Err(format!(
                    "T8: a request's `{name}` is not in {range:?}, as its ticks reported"
                ));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<Option<&'static str>, String> {
        self.check_last_tick()?;
        let event = match self.state() {
            "succeeded" => {
                self.check_success()?;
                let failed_items = self.has_input && self.item_bounds().1.1 > 0;
                failed_items.then_some("a request succeeded with failed items")
            }
            "failed" => self.check_failure()?,
            _ => None,
        };
        self.check_items()?;
        Ok(event)
    }
}

/// Checks that each row of the history names a trigger that one of its ticks may have had.
fn check_triggers(model: &Model, causes: &[Cause], findings: &mut Findings) {
    for row in &model.trace.rows {
        let time = |unix_ms| model.simulated_time(&row.node, unix_ms);
        let (Some(began), Some(ended)) = (time(row.started.0), time(row.ended.0)) else {
            continue;
        };
        let period = began.saturating_sub(ROW_ERROR)..ended + ROW_ERROR;
        let ticks = model.trace.ticks.iter().zip(causes);
        let ticks: Vec<_> = ticks
            .filter(|(tick, _)| period.contains(&tick.began))
            .collect();
        // A row can also stand for a dry run, or for a tick that could not start.
        if ticks.is_empty()
            || ticks.iter().any(|(tick, _)| !tick.is_live)
            || !model.is_faultless(period)
        {
            continue;
        }
        let trigger = &row.detail["trigger"];
        let has_input = model.requests.contains_key(last_words(&row.summary));
        let is_true = match text(trigger) {
            "schedule" => !has_input && ticks.iter().any(|(_, cause)| cause.schedule),
            "request" => ticks.iter().any(|(_, cause)| cause.request),
            _ => false,
        };
        let has_ended_itself =
            matches!(&*row.outcome, "done" | "more" | "retry" | "reject" | "trap");
        let is_explained = ticks
            .iter()
            .all(|(_, cause)| cause.schedule || cause.request);
        if !is_true && has_ended_itself && is_explained {
            let message = format!(
                "T1: the history gives the trigger {trigger} for {}",
                ticks[0].0.describe()
            );
            findings.violation(ended + ROW_ERROR, message);
        }
    }
}

pub(super) fn check(model: &Model, causes: &[Cause], findings: &mut Findings) {
    let requests = model
        .requests
        .iter()
        .filter(|(_, timed)| timed.plugin == Plugin::Timed);
    for (label, request) in requests {
        let (Some(ended), Some((at, _))) = (Ended::new(model, label, request), &request.recorded)
        else {
            continue;
        };
        match ended.check() {
            Ok(event) => findings.events.extend(event),
            Err(rule) => {
                let ends: Vec<_> = ended.ticks.iter().map(|tick| tick.end).collect();
                let Ended { label, outcome, .. } = ended;
                findings.violation(
                    *at,
                    format!("{rule}: {label} had the ticks {ends:?}, and is {outcome}"),
                );
            }
        }
    }
    check_triggers(model, causes, findings);
}

//! What the jobs that report other jobs' health share: which events there are, and how they reach
//! a [`Receiver`] at least once.

mod decide;
mod delivery;
mod message;
mod record;
mod store;
#[cfg(test)]
mod tests;
mod text;
mod watch;
mod webhook;

use aedile_endpoint::DRY_RUN;
use aedile_plugin::{Failure, Host, Report, RunTrigger};

pub use crate::decide::Medium;
use crate::decide::{Context, Decision, decide};
pub use crate::delivery::{Cause, Receiver, Undelivered};
use crate::delivery::{Outcome, deliver};
pub use crate::message::{Entry, Message};
pub use crate::record::{Event, Kind};
use crate::store::Setup;
pub use crate::text::inert;
pub use crate::watch::{Watch, deserialize_wait};
pub use crate::webhook::Webhook;

/// Notes what has changed in the watched jobs' health, and sends the events that are due.
///
/// # Errors
/// A host call has failed, or the receiver has not accepted an event.
pub fn tick<R: Receiver>(
    host: &mut impl Host,
    watch: Watch<'_>,
    receiver: &R,
) -> Result<Report, Failure> {
    let (now, trigger) = (host.now(), host.current_trigger());
    let stored_setup = Setup::load(host);
    let mut setup = Setup::new(stored_setup.as_ref(), watch, receiver, now);
    let has_changed = stored_setup.as_ref() != Some(&setup);
    if has_changed {
        // Reading the id appends to the log, so an idle tick must not.
        let run = host.current_run()?.id;
        let is_dry_run = run == DRY_RUN;
        setup.first_run.get_or_insert(run);
        setup.save(host)?;
        if is_dry_run {
            return rehearse(host, watch, receiver);
        }
    }
    let jobs = watch.jobs(host)?;
    if has_changed || trigger == RunTrigger::Request {
        watch.warn_of_unmatched_patterns(host, &jobs);
    }

    let stored = store::load(host);
    let context = Context {
        now,
        watching_since: setup.watching_since,
        wait: watch.wait,
        medium: R::MEDIUM,
        trigger,
    };
    let Decision { mut records, due } = decide(stored.clone(), &jobs, context);
    let template = Message {
        title: watch.title(),
        notifier: &host.plugin(),
        source: setup.first_run.as_deref().unwrap_or_default(),
        now,
        is_test: trigger == RunTrigger::Request,
        ..Message::default()
    };
    let is_gathering = due.is_empty();
    let outcome = deliver(host, receiver, template, &mut records, due, setup.size);
    let has_test_failed = trigger == RunTrigger::Request && outcome.accepted.is_empty();
    if has_test_failed && R::MEDIUM == Medium::Incidents {
        // It may have opened its incident, which has the notifier's own name.
        let own = records.entry(host.plugin()).or_default();
        if own.pending.is_empty() {
            own.push(Kind::Recovered, now, "");
        }
    }
    store::save(host, &stored, &records)?;
    if outcome.size != setup.size {
        setup.size = outcome.size;
        setup.save(host)?;
    }

    let has_pending = records.values().any(|record| !record.pending.is_empty());
    let more = has_pending && trigger != RunTrigger::Request;
    match outcome.failure {
        None if more && is_gathering => Ok(Report {
            summary: "gathering changes for one message".to_owned(),
            more,
            ..Report::idle()
        }),
        None => Ok(Report {
            more,
            ..report(receiver, &outcome)
        }),
        // This fails a test at once, and does not count towards a rollback as `reject` would.
        Some(failure) if trigger == RunTrigger::Request => Ok(Report {
            summary: failure.reason,
            failed: 1,
            ..Report::idle()
        }),
        // After `reject`, the jobs would go unwatched for ten minutes.
        Some(failure) => Err(Failure::retry(failure.pause, failure.reason)),
    }
}

fn report(receiver: &impl Receiver, outcome: &Outcome) -> Report {
    let origin = receiver.origin();
    let summary = match outcome.accepted.as_slice() {
        [] => String::new(),
        [only] => format!("posted to {origin}: {only}"),
        several => format!("posted {} messages to {origin}", several.len()),
    };
    Report {
        summary,
        done: outcome.accepted.len() as u64,
        ..Report::idle()
    }
}

/// Lets the host check a new origin or secret in a dry run.
fn rehearse(
    host: &mut impl Host,
    watch: Watch<'_>,
    receiver: &impl Receiver,
) -> Result<Report, Failure> {
    if let Some(warning) = receiver.warning() {
        host.warn(warning);
    }
    let test = Message {
        title: watch.title(),
        notifier: &host.plugin(),
        now: host.now(),
        is_test: true,
        ..Message::default()
    };
    receiver
        .send(host, &test)
        .map_err(|error| Failure::Reject(error.reason))?;
    Ok(Report {
        summary: format!("would post to {}", receiver.origin()),
        ..Report::idle()
    })
}

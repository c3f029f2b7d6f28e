//! Lease metrics.

use std::future::Future;

use aedile_clock::{BootInstant, SharedClock};

use crate::LeaseName;
use crate::protocol::{Action, Event, Reply, Request};

/// Records a request's duration on drop, so that cancelled requests count too.
struct Attempt {
    clock: SharedClock,
    began: BootInstant,
    request: &'static str,
    outcome: &'static str,
}

impl Attempt {
    fn answered(&mut self, reply: &Reply) {
        self.outcome = outcome(reply);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let took = self.clock.boot().since(self.began);
        let labels = [("request", self.request), ("outcome", self.outcome)];
        metrics::histogram!("aedile_lease_attempt_duration_seconds", &labels).record(took);
        if self.request == "renew" && self.outcome != "done" {
            metrics::counter!("aedile_lease_missed_renewals_total").increment(1);
        }
    }
}

/// Wraps a request to record its duration and outcome.
pub(crate) fn timed<T, W: Future<Output = (T, Reply)>>(
    clock: SharedClock,
    request: &Request,
    work: W,
) -> impl Future<Output = (T, Reply)> + use<T, W> {
    let mut attempt = Attempt {
        began: clock.boot(),
        clock,
        request: match request {
            Request::Read => "read",
            Request::Acquire { .. } => "acquire",
            Request::Renew { .. } => "renew",
            Request::Release { .. } => "release",
            Request::Seed { .. } => "seed",
        },
        outcome: "given-up",
    };
    async move {
        let answer = work.await;
        attempt.answered(&answer.1);
        let took_us = attempt.clock.boot().since(attempt.began).as_micros() as u64;
        tracing::debug!(
            request = attempt.request,
            took_us,
            "lease request completed"
        );
        answer
    }
}

fn outcome(reply: &Reply) -> &'static str {
    match reply {
        Reply::Row(_) => "done",
        Reply::Refused => "refused",
        Reply::Missing => "missing",
        Reply::Busy(_) => "busy",
        Reply::WrongRole(_) => "wrong-role",
        Reply::Failed(_) => "failed",
    }
}

/// The `cause` label for transitions triggered by this event.
pub(crate) fn cause(event: &Event) -> &'static str {
    match event {
        Event::Timer | Event::Along | Event::Ended { .. } => "expired",
        Event::Announced | Event::Disconnected => "connection",
        Event::Reply { reply, .. } => outcome(reply),
        Event::Eligible(_) => "unfit",
        Event::OwnerDone { .. } => "given-up",
        Event::Stop => "stopped",
    }
}

/// Counts the terms that these actions open or close.
pub(crate) fn transitions(lease: &LeaseName, cause: &'static str, actions: &[Action]) {
    for action in actions {
        let (to, cause) = match action {
            Action::Open { .. } => ("holder", "acquired"),
            Action::Close { .. } => ("follower", cause),
            _ => continue,
        };
        let lease = lease.label().to_owned();
        metrics::counter!(
            "aedile_lease_transitions_total",
            "lease" => lease, "to" => to, "cause" => cause
        )
        .increment(1);
    }
}

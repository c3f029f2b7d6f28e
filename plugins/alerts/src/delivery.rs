//! Sends the events that are due, in messages that the receiver accepts.
//!
//! A refused message is halved until one event is left. That event's job is marked, and goes last
//! from then on. An event leaves its record only when it has been accepted, so the same search
//! loses nothing if the real cause is a wrong token.

use std::collections::VecDeque;
use std::time::Duration;

use aedile_plugin::{CallError, Host};
use serde::{Deserialize, Serialize};

use crate::decide::Medium;
use crate::message::{Entry, Message};
use crate::record::Records;
use crate::webhook::TIMEOUT;

/// Keeps a message within the default `host-call-bytes`.
const MAX_EVENTS: usize = 1000;
/// A tick ends once this many jobs have been refused alone, to spare a receiver that refuses all.
const MAX_REFUSED_JOBS: usize = 15;
/// A tick ends after this many accepted messages, so that few are repeated if its leader fails.
const MAX_MESSAGES: usize = 100;
/// A tick needs this much time for one more request, and to store the results.
const TIME_FOR_MESSAGE: Duration = TIMEOUT.saturating_add(Duration::from_secs(5));
const OMITTED_REASON: &str = "the receiver has refused its error, which `aedile runs` shows";

/// Where messages go.
pub trait Receiver {
    /// What it makes of events.
    const MEDIUM: Medium;

    /// The scheme, host and port.
    fn origin(&self) -> &str;

    /// The name of the secret that it needs.
    fn secret(&self) -> Option<&str> {
        None
    }

    /// What a dry run says about the configuration.
    fn warning(&self) -> Option<&str> {
        None
    }

    /// How many of these jobs, from the first, fit in one message.
    fn capacity(&self, jobs: &[Entry]) -> usize {
        jobs.len()
    }

    /// Sends a message.
    ///
    /// # Errors
    /// It may not have been accepted.
    fn send(&self, host: &mut impl Host, message: &Message<'_>) -> Result<(), Undelivered>;
}

/// Why a message may not have been accepted.
#[derive(Debug)]
pub struct Undelivered {
    /// The notifier's error.
    pub reason: String,
    /// The pause that the receiver has asked for.
    pub pause: Duration,
    /// Whether another message could fare better.
    pub cause: Cause,
}

/// What has kept a message from being accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its size or its text, or else the receiver.
    PossiblyContent,
    /// The receiver's address, credentials, load or failure.
    Receiver,
}

impl From<CallError> for Undelivered {
    fn from(error: CallError) -> Self {
        Self {
            reason: error.message,
            pause: Duration::ZERO,
            cause: Cause::Receiver,
        }
    }
}

/// The limit on the next message. It is stored, or a rate limit could restart the search for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Size {
    #[default]
    Any,
    Events(usize),
    /// One event, without its reason.
    Bare,
}

impl Size {
    fn events(self) -> usize {
        match self {
            Self::Any => usize::MAX,
            Self::Events(count) => count.max(1),
            Self::Bare => 1,
        }
    }

    /// The next size to try after `jobs` were refused, unless there is none. A reason is left out
    /// only if an earlier tick was refused too, so that a passing fault does not cost it.
    fn after_refusal(self, jobs: &[Entry], was_refused: bool) -> Option<Self> {
        let events: Vec<_> = jobs.iter().flat_map(|entry| &entry.events).collect();
        match events[..] {
            [_, _, ..] => Some(Self::Events(events.len() / 2)),
            [event] if was_refused && self != Self::Bare && !event.reason.is_empty() => {
                Some(Self::Bare)
            }
            _ => None,
        }
    }

    /// The next size after a message was accepted.
    fn grown(self) -> Self {
        match self {
            Self::Any => Self::Any,
            Self::Events(count) => Self::Events(count.saturating_mul(2)),
            Self::Bare => Self::Events(1),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Outcome {
    /// The summary of each accepted message.
    pub(crate) accepted: Vec<String>,
    pub(crate) failure: Option<Undelivered>,
    /// Where the next tick continues.
    pub(crate) size: Size,
}

/// Sends the events of the jobs in `queue`, and a test if `message` is one.
pub(crate) fn deliver<R: Receiver>(
    host: &mut impl Host,
    receiver: &R,
    mut message: Message<'_>,
    records: &mut Records,
    mut queue: VecDeque<String>,
    mut size: Size,
) -> Outcome {
    let (mut accepted, mut refused, mut failure) = (Vec::new(), Vec::new(), None);
    // The answer to the latest message, while a smaller one is being tried.
    let mut open_refusal = None;
    while message.is_test || !queue.is_empty() {
        let mut jobs = next_jobs(records, &queue, size, R::MEDIUM);
        jobs.truncate(receiver.capacity(&jobs).max(1));
        jobs.sort_by(|one, other| one.job.cmp(&other.job));
        message.remaining = queue.len() - jobs.len();
        message.jobs = jobs;
        match receiver.send(host, &message) {
            Ok(()) => {
                accepted.push(message.summary());
                message.is_test = false;
                for entry in &message.jobs {
                    let record = records.entry(entry.job.clone()).or_default();
                    record.mark_delivered(entry.events.len());
                }
                queue.retain(|job| !records[job].pending.is_empty());
                // The size that has just been refused is not tried again at once.
                if open_refusal.take().is_none() || size == Size::Bare {
                    size = size.grown();
                }
            }
            Err(error) if error.cause == Cause::PossiblyContent && !queue.is_empty() => {
                let was_refused = records[&queue[0]].is_refused;
                if let Some(smaller) = size.after_refusal(&message.jobs, was_refused) {
                    (size, open_refusal) = (smaller, Some(error));
                } else {
                    refused.extend(queue.pop_front());
                    (size, failure) = (Size::Events(1), Some(error));
                }
            }
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
        let is_enough = accepted.len() >= MAX_MESSAGES || refused.len() >= MAX_REFUSED_JOBS;
        if is_enough || host.should_stop() || host.wall_left() < TIME_FOR_MESSAGE {
            break;
        }
    }
    let mut failure = failure.or(open_refusal);
    if let Some(failure) = &mut failure {
        failure.reason += &kept_events(&refused);
    } else if let Some(job) = queue.iter().find(|job| records[*job].is_refused) {
        // The tick has ended before their turn, and a success would report a recovery.
        failure = Some(Undelivered {
            reason: format!("an event of {job} was refused, and waits to be sent again"),
            pause: Duration::ZERO,
            cause: Cause::Receiver,
        });
    }
    for job in refused {
        records.entry(job).or_default().is_refused = true;
    }
    Outcome {
        accepted,
        failure,
        size: if queue.is_empty() { Size::Any } else { size },
    }
}

/// The first events in the queue. Jobs that have been refused share no message with the others.
fn next_jobs(
    records: &Records,
    queue: &VecDeque<String>,
    size: Size,
    medium: Medium,
) -> Vec<Entry> {
    let is_refused = queue.front().is_some_and(|job| records[job].is_refused);
    let mut room = match medium {
        Medium::Messages => size.events().min(MAX_EVENTS),
        Medium::Incidents => 1,
    };
    let mut jobs = Vec::new();
    for job in queue {
        let record = &records[job];
        if room == 0 || record.is_refused != is_refused {
            break;
        }
        let mut events: Vec<_> = record.pending.iter().take(room).cloned().collect();
        room -= events.len();
        if size == Size::Bare && is_refused && !events[0].reason.is_empty() {
            OMITTED_REASON.clone_into(&mut events[0].reason);
        }
        jobs.push(Entry {
            job: job.clone(),
            events,
            dropped: record.dropped,
        });
    }
    jobs
}

fn kept_events(refused: &[String]) -> String {
    match refused {
        [] => String::new(),
        [job] => format!("; an event of {job} was refused even alone, and is kept"),
        [job, ..] => format!("; events of {job} and others were refused even alone, and are kept"),
    }
}

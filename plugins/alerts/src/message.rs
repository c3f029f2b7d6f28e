//! A message, in no particular format.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_plugin::{TimestampMs, duration};

use crate::decide::between;
use crate::record::{Event, Kind};
use crate::text::inert;

/// What one request reports.
#[derive(Clone, Debug, Default)]
pub struct Message<'a> {
    /// Names the cluster.
    pub title: &'a str,
    /// The job that sends it.
    pub notifier: &'a str,
    /// Stays the same for this notifier, and differs from that of any other, in any cluster.
    pub source: &'a str,
    /// When it is sent.
    pub now: TimestampMs,
    /// Whether an operator has asked for it.
    pub is_test: bool,
    /// By name.
    pub jobs: Vec<Entry>,
    /// The number of jobs that are left for further messages.
    pub remaining: usize,
}

/// A job's part of a message.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The job's name.
    pub job: String,
    /// Oldest first, and never empty.
    pub events: Vec<Event>,
    /// The number of earlier events that were not kept.
    pub dropped: u64,
}

impl Message<'_> {
    /// Counts the jobs with each kind of event, as in `2 jobs failing, 1 job recovered`.
    pub fn summary(&self) -> String {
        let mut jobs = BTreeMap::<Kind, Vec<&str>>::new();
        for (job, event) in self.events() {
            jobs.entry(event.kind).or_default().push(job);
        }
        let counts = jobs.into_iter().map(|(kind, mut jobs)| {
            jobs.dedup();
            let noun = if jobs.len() == 1 { "job" } else { "jobs" };
            format!("{} {noun} {}", jobs.len(), kind.label())
        });
        let test = self.is_test.then(|| format!("a test of {}", self.notifier));
        let parts: Vec<_> = test.into_iter().chain(counts).collect();
        parts.join(", ")
    }

    /// All events, each with its job's name.
    pub fn events(&self) -> impl Iterator<Item = (&str, &Event)> {
        self.jobs.iter().flat_map(|entry| {
            let events = entry.events.iter();
            events.map(|event| (entry.job.as_str(), event))
        })
    }

    /// The number of earlier events that were not kept.
    pub fn dropped(&self) -> u64 {
        self.jobs.iter().map(|entry| entry.dropped).sum()
    }

    /// An event in one line, as in `backup started failing 5m ago: REASON`. The reason is [`inert`].
    pub fn describe(&self, job: &str, event: &Event) -> String {
        let seconds = between(event.since, self.now).as_secs();
        let age = duration::format(Duration::from_secs(seconds));
        let what = match event.kind {
            Kind::Failing => format!("started failing {age} ago"),
            Kind::Late => format!("became late {age} ago"),
            Kind::RolledBack => format!("was rolled back {age} ago"),
            Kind::Recovered => "has recovered".to_owned(),
            Kind::Off => "was turned off".to_owned(),
        };
        let colon = if event.reason.is_empty() { "" } else { ": " };
        // The job's name stays whole, so that a command in the reason can be copied.
        let words: Vec<_> = (event.reason.split(' '))
            .map(|word| {
                if word.trim_end_matches(['`', ')', ',', ';', ':']) == job {
                    word.to_owned()
                } else {
                    inert(word)
                }
            })
            .collect();
        format!("{job} {what}{colon}{}", words.join(" "))
    }
}

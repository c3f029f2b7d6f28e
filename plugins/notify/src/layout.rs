//! Writes a message as lines of text that name each of its jobs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use aedile_alerts::{Entry, Kind, Message, inert};

/// Reasons that agree this far count as one cause, because their ends often name the job.
const CAUSE_BYTES: usize = 40;

/// The room in a message, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// For the headline and every event with its reason.
    pub(crate) details: usize,
    /// If those do not fit, for the headline and some of them.
    pub(crate) examples: usize,
    /// For the names of the other jobs.
    pub(crate) names: usize,
}

impl Layout {
    /// How many of the jobs a message can name.
    pub(crate) fn capacity(self, jobs: &[Entry]) -> usize {
        let (mut groups, mut bytes) = (BTreeSet::new(), 0);
        let fitting = jobs.iter().take_while(|entry| {
            let kinds = kinds(entry);
            if !groups.contains(&kinds) {
                bytes += heading(&kinds).len();
                groups.insert(kinds);
            }
            bytes += entry.job.len() + ", ".len();
            bytes <= self.names
        });
        fitting.count()
    }

    /// Every event with its reason, or else some examples and the names of the other jobs.
    pub(crate) fn sections(self, message: &Message<'_>, escape: fn(&str) -> String) -> Vec<String> {
        let mut first = escape(&headline(message));
        let mut jobs: Vec<_> = message.jobs.iter().collect();
        jobs.sort_by_key(|entry| entry.events.last().map(|event| event.kind));
        let lines_of = |entry: &Entry| escape(&details(message, entry));
        let all: String = jobs.iter().copied().map(lines_of).collect();
        if first.len() + all.len() <= self.details {
            return vec![first + &all];
        }
        let mut others = Vec::new();
        for entry in by_cause(jobs) {
            let lines = lines_of(entry);
            if first.len() + lines.len() < self.examples {
                first += &lines;
            } else {
                others.push(entry);
            }
        }
        others.sort_by_key(|entry| &entry.job);
        vec![first, names(&others)]
    }
}

/// Among the jobs in the same state, one for each cause comes first, beginning with the most common.
fn by_cause(jobs: Vec<&Entry>) -> Vec<&Entry> {
    let mut causes = BTreeMap::<(Option<Kind>, &str), Vec<&Entry>>::new();
    for entry in jobs {
        let latest = entry.events.last();
        let reason = latest.map_or("", |event| &event.reason);
        let start = &reason[..reason.floor_char_boundary(CAUSE_BYTES)];
        let cause = (latest.map(|event| event.kind), start);
        causes.entry(cause).or_default().push(entry);
    }
    let mut ranked = Vec::new();
    for ((kind, _), alike) in &causes {
        let rank = |position| (kind, position, Reverse(alike.len()));
        ranked.extend((0_usize..).map(rank).zip(alike));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, entry)| *entry).collect()
}

fn headline(message: &Message<'_>) -> String {
    let mut text = format!("{}: {}", inert(message.title), message.summary());
    if let remaining @ 1.. = message.remaining {
        text += &format!(" ({remaining} more to follow)");
    }
    if let dropped @ 1.. = message.dropped() {
        text += &format!("\nEarlier events that were dropped: {dropped}");
    }
    text
}

fn details(message: &Message<'_>, entry: &Entry) -> String {
    let events = entry.events.iter();
    events
        .map(|event| format!("\n• {}", message.describe(&entry.job, event)))
        .collect()
}

/// With the latest first, current problems sort before those that have ended.
fn kinds(entry: &Entry) -> Vec<Kind> {
    entry.events.iter().rev().map(|event| event.kind).collect()
}

fn heading(kinds: &[Kind]) -> String {
    let labels: Vec<_> = kinds.iter().rev().map(|kind| kind.label()).collect();
    format!("• {}: ", labels.join(", then "))
}

/// Lists together the jobs to which the same has happened.
fn names(jobs: &[&Entry]) -> String {
    let mut groups = BTreeMap::<Vec<Kind>, Vec<&str>>::new();
    for entry in jobs {
        groups.entry(kinds(entry)).or_default().push(&entry.job);
    }
    let lines: Vec<_> = (groups.iter())
        .map(|(kinds, jobs)| heading(kinds) + &jobs.join(", "))
        .collect();
    lines.join("\n")
}

//! A message, and its plain JSON form.

use std::collections::BTreeMap;

use aedile_plugin::TimestampMs;
use serde_json::{Value, json};

use crate::record::{Kind, Record};

#[derive(Debug)]
pub(crate) struct Message<'a> {
    pub(crate) title: &'a str,
    pub(crate) notifier: &'a str,
    pub(crate) now: TimestampMs,
    pub(crate) is_test: bool,
    /// The jobs whose pending events it reports.
    pub(crate) jobs: Vec<(&'a str, &'a Record)>,
}

impl Message<'_> {
    /// Counts the jobs with each kind of event, as in `2 jobs failing, 1 job recovered`.
    pub(crate) fn summary(&self) -> String {
        let mut jobs = BTreeMap::<Kind, Vec<&str>>::new();
        for (job, record) in &self.jobs {
            for event in &record.pending {
                jobs.entry(event.kind).or_default().push(job);
            }
        }
        let counts = jobs.into_iter().map(|(kind, mut jobs)| {
            jobs.dedup();
            let noun = if jobs.len() == 1 { "job" } else { "jobs" };
            format!("{} {noun} {}", jobs.len(), label(kind))
        });
        let test = self.is_test.then(|| format!("a test of {}", self.notifier));
        Vec::from_iter(test.into_iter().chain(counts)).join(", ")
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.jobs.iter().map(|(_, record)| record.dropped).sum()
    }

    pub(crate) fn to_json(&self) -> Value {
        let events = self.jobs.iter().flat_map(|(job, record)| {
            record.pending.iter().map(move |event| {
                let kind = label(event.kind).replace(' ', "-");
                json!({
                    "id": format!("{job}/{kind}/{}/{}", event.since, event.number),
                    "job": job,
                    "event": event.kind,
                    "since": event.since,
                    "reason": event.reason,
                })
            })
        });
        json!({
            "title": self.title,
            "notifier": self.notifier,
            "sent": self.now,
            "test": self.is_test,
            "summary": self.summary(),
            "events": Value::from_iter(events),
            "dropped": self.dropped(),
        })
    }
}

pub(crate) fn label(kind: Kind) -> &'static str {
    match kind {
        Kind::Failing => "failing",
        Kind::Late => "late",
        Kind::RolledBack => "rolled back",
        Kind::Recovered => "recovered",
        Kind::Off => "turned off",
    }
}

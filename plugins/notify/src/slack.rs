//! Formats a message for Slack's incoming webhooks.
//!
//! Slack shows the blocks, whose `plain_text` has no markup. Its push notifications, and receivers
//! that know no blocks, show `text`.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_plugin::duration;
use serde_json::{Value, json};

use crate::decide::between;
use crate::message::{Message, label};
use crate::record::{Kind, Record};

/// Slack refuses a longer section.
const SECTION_BYTES: usize = 3000;
/// Slack may split a longer text into several messages.
const TEXT_BYTES: usize = 4000;
/// The room for the headline and for reasons, if not all of those fit.
const EXAMPLES_BYTES: usize = 1000;
/// Enough for the line that counts the jobs without room.
const REST_BYTES: usize = 60;

pub(crate) fn body(message: &Message<'_>) -> Value {
    let sections = sections(message);
    let block = |text| json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
    json!({
        "text": sections.join("\n"),
        "blocks": Value::from_iter(sections.iter().map(block)),
        "mrkdwn": false,
        "parse": "none",
        "unfurl_links": false,
        "unfurl_media": false,
    })
}

/// Every event with its reason, or else some examples and the names of the other jobs.
fn sections(message: &Message<'_>) -> Vec<String> {
    let mut first = format!("{}: {}", inert(message.title), message.summary());
    if let dropped @ 1.. = message.dropped() {
        first += &format!("\nEarlier events that were dropped: {dropped}");
    }
    let mut jobs = message.jobs.clone();
    jobs.sort_by_key(|(_, record)| record.pending.last().map(|event| event.kind));
    let details = Vec::from_iter(
        jobs.iter()
            .map(|(job, record)| details(message, job, record)),
    );
    if first.len() + details.iter().map(String::len).sum::<usize>() <= SECTION_BYTES {
        return vec![first + &details.concat()];
    }
    let mut others = Vec::new();
    for (job, lines) in jobs.into_iter().zip(details) {
        if first.len() + lines.len() < EXAMPLES_BYTES {
            first += &lines;
        } else {
            others.push(job);
        }
    }
    let room = SECTION_BYTES.min(TEXT_BYTES - first.len() - 1);
    vec![first, names(&others, room)]
}

fn details(message: &Message<'_>, job: &str, record: &Record) -> String {
    let lines = record.pending.iter().map(|event| {
        let age = duration::format(Duration::from_secs(
            between(event.since, message.now).as_secs(),
        ));
        let what = match event.kind {
            Kind::Failing => format!("started failing {age} ago"),
            Kind::Late => format!("became late {age} ago"),
            Kind::RolledBack => format!("was rolled back {age} ago"),
            Kind::Recovered => "has recovered".to_owned(),
            Kind::Off => "was turned off".to_owned(),
        };
        let colon = if event.reason.is_empty() { "" } else { ": " };
        format!("\n• {job} {what}{colon}{}", inert(&event.reason))
    });
    lines.collect()
}

/// Lists together the jobs to which the same has happened.
fn names(jobs: &[(&str, &Record)], room: usize) -> String {
    let mut groups = BTreeMap::<Vec<Kind>, Vec<&str>>::new();
    for (job, record) in jobs {
        // With the latest first, current problems sort before those that have ended.
        let kinds = record.pending.iter().rev().map(|event| event.kind);
        groups.entry(kinds.collect()).or_default().push(job);
    }
    let entries = groups.iter().flat_map(|(kinds, jobs)| {
        let heading = Vec::from_iter(kinds.iter().rev().copied().map(label)).join(", then ");
        jobs.iter()
            .enumerate()
            .map(move |(position, job)| match position {
                0 => format!("\n• {heading}: {job}"),
                _ => format!(", {job}"),
            })
    });
    let mut text = String::new();
    for (named, entry) in entries.enumerate() {
        if text.len() + entry.len() + REST_BYTES > room {
            text += &format!(
                "\n• and {} more; see aedile plugin list",
                jobs.len() - named
            );
            break;
        }
        text += &entry;
    }
    text.trim_start().to_owned()
}

/// Escapes Slack's control characters. A zero-width space breaks up the mentions and links that
/// other receivers of this format find in bare text.
fn inert(text: &str) -> String {
    const REPLACEMENTS: [(&str, &str); 7] = [
        ("&", "&amp;"),
        ("<", "&lt;"),
        (">", "&gt;"),
        ("@", "@\u{200b}"),
        ("://", ":\u{200b}//"),
        ("www.", "www\u{200b}."),
        ("](", "]\u{200b}("),
    ];
    REPLACEMENTS
        .iter()
        .fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

//! Metrics for plugin commands and deletes.

use std::collections::BTreeMap;

use aedile_log::Answer;
use aedile_state::{Command, ObjectId};
use aedile_storage::DeleteOutcome;
use metrics::Label;

/// The labels that identify a plugin, followed by `more`.
pub fn labels(plugin: &str, version: &str, more: &[(&'static str, &'static str)]) -> Vec<Label> {
    let mut labels = vec![
        Label::new("plugin", plugin.to_owned()),
        Label::new("version", version.to_owned()),
    ];
    labels.extend(more.iter().map(Label::from));
    labels
}

/// The commands' names, for use as label values.
pub(crate) fn names(commands: &[Command]) -> Vec<&'static str> {
    commands.iter().map(Command::name).collect()
}

/// Counts commands by name and result.
pub(crate) fn answers(plugin: &str, version: &str, names: &[&'static str], answers: &[Answer]) {
    let mut counts: BTreeMap<(&'static str, &'static str), u64> = BTreeMap::new();
    for (name, answer) in names.iter().zip(answers) {
        let answer = match answer {
            Answer::Applied(_) => "applied",
            Answer::Redundant(_) => "redundant",
            Answer::Rejected(_) => "rejected",
            Answer::Unknown => "unknown",
            Answer::FencedOut(_) => "fenced-out",
        };
        *counts.entry((name, answer)).or_default() += 1;
    }
    for (result, count) in counts {
        commands(plugin, version, result, count);
    }
}

/// Counts commands that have the same name and result.
pub(crate) fn commands(
    plugin: &str,
    version: &str,
    (name, answer): (&'static str, &'static str),
    count: u64,
) {
    let labels = labels(plugin, version, &[("command", name), ("answer", answer)]);
    metrics::counter!("aedile_plugin_commands_total", labels).increment(count);
}

/// Counts deletes by outcome.
pub(crate) fn deletions(plugin: &str, version: &str, outcomes: &[(ObjectId, DeleteOutcome)]) {
    let mut counts: BTreeMap<&'static str, u64> = BTreeMap::new();
    for run in outcomes.chunk_by(|a, b| a.1 == b.1) {
        *counts.entry(word(&run[0].1)).or_default() += run.len() as u64;
    }
    for (outcome, count) in counts {
        let labels = labels(plugin, version, &[("outcome", outcome)]);
        metrics::counter!("aedile_plugin_deletions_total", labels).increment(count);
    }
}

/// The label value for an outcome.
pub fn word(outcome: &DeleteOutcome) -> &'static str {
    match outcome {
        DeleteOutcome::Deleted => "deleted",
        DeleteOutcome::Absent => "absent",
        DeleteOutcome::Throttled => "throttled",
        DeleteOutcome::Retry(_) => "retry",
        DeleteOutcome::Denied(_) => "denied",
        DeleteOutcome::NotSent => "not-sent",
    }
}

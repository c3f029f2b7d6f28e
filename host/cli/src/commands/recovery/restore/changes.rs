//! Shows how a restore changes the current state.

use aedile_ops::recovery::{
    Changes, NameChange, PluginChange, PluginChangeKind, ProducerReset, StreamRecords,
};

use crate::commands::control::changes::print_lines;
use crate::output::{self, format};

/// Prints a line for each kind of change. Each names up to `limit` items, but no plugin is left out.
pub(super) fn print(changes: &Changes, limit: Option<usize>) {
    let list = |items: Vec<String>| {
        let (shown, more) = output::cut(&items, limit);
        shown
            .iter()
            .cloned()
            .chain(more)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let records = |streams: &[StreamRecords], what: &str| {
        let total = streams.iter().map(|stream| stream.records).sum();
        let each = streams.iter().map(|stream| {
            format!(
                "{} of {}",
                format::grouped(stream.records),
                label(stream.stream, stream.name.as_deref())
            )
        });
        (total > 0).then(|| {
            format!(
                "{}{what}: {}",
                format::count(total, "record"),
                list(each.collect())
            )
        })
    };
    let items = |items: Vec<String>, before: &str, after: &str| {
        (!items.is_empty()).then(|| format!("{before}{}{after}", list(items)))
    };
    let plugins = changes.plugin_keys.iter();
    let keys = plugins
        .map(|(plugin, &keys)| format!("{} of {}", format::grouped(keys), plugin.escape_debug()));
    let others = (changes.other_keys > 0).then(|| {
        format!(
            "{} under other prefixes",
            format::grouped(changes.other_keys)
        )
    });
    let lines = [
        ("dropped", records(&changes.dropped, "")),
        (
            "dropped",
            records(&changes.dropped_from_fork, " of the fork"),
        ),
        ("filled", records(&changes.filled, " that the store lacks")),
        ("returned", records(&changes.returned, "")),
        (
            "names",
            items(changes.names.iter().map(name).collect(), "", ""),
        ),
        (
            "keys",
            items(keys.chain(others).collect(), "jobs' keys are changed: ", ""),
        ),
        (
            "producers",
            items(
                changes.producers.iter().map(producers).collect(),
                "idempotent HTTP producers must start a new epoch on ",
                "",
            ),
        ),
        (
            "reverted",
            items(
                changes.reverted_plugins.clone(),
                "the fork's changes to these jobs: ",
                "; repeat them before you start Aedile",
            ),
        ),
        (
            "released",
            items(
                changes.released_holds.clone(),
                "the fork's holds on ",
                "; add them again before you start Aedile",
            ),
        ),
        (
            "suspended",
            items(
                changes.suspended_runs.clone(),
                "requested runs that may have ended: ",
                "; `aedile runs resume` or `cancel` each",
            ),
        ),
        (
            "plugins",
            items(
                changes.may_repeat.clone(),
                "these stay enabled, and could trim or delete again: ",
                "; correct or disable them before you start Aedile",
            ),
        ),
    ];
    if lines.iter().any(|(_, text)| text.is_some()) || !changes.plugins.is_empty() {
        output::heading("changes");
    }
    for (kind, text) in lines {
        text.inspect(|text| output::line(&format!("  {kind:<10} {text}")));
    }
    changes.plugins.iter().for_each(plugin);
}

fn plugin(change: &PluginChange) {
    let label = format!("  {:<10} {}", "plugin", change.plugin.escape_debug());
    match change.kind {
        PluginChangeKind::Removed => return output::line(&format!("{label} loses its deployment")),
        PluginChangeKind::Added => output::line(&format!("{label} is deployed")),
        PluginChangeKind::Changed => {}
    }
    print_lines(&format!("{label}: "), &change.live);
    print_lines(&format!("{label}, candidate: "), &change.candidate);
}

fn label(stream: u64, name: Option<&str>) -> String {
    name.map_or_else(
        || format!("stream {stream}"),
        |name| name.escape_debug().to_string(),
    )
}

fn name(change: &NameChange) -> String {
    let before = label(change.stream, change.before.as_deref());
    match &change.after {
        Some(after) => format!("{before} becomes {}", after.escape_debug()),
        None => format!("{before} is removed"),
    }
}

fn producers(reset: &ProducerReset) -> String {
    let stream = label(reset.stream, reset.name.as_deref());
    match &reset.producers[..] {
        [] => stream,
        known => format!("{stream} (such as {})", known.join(", ").escape_debug()),
    }
}

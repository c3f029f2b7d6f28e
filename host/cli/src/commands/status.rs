//! `aedile status`: the leader, the backlog, each node's plugins and recent runs.

use aedile_log::{DivergenceRecord, LogError, NodeRecord, Reader, RunRecord};
use aedile_ops::in_force::Nodes;
use aedile_ops::review;
use aedile_runtime::compat::DialectStatus;
use aedile_runtime::status::is_gone;
use aedile_runtime::{
    Counted, LeaseStatus, PluginState, PluginStatus, Reclaimed, ReclaimedTotals, Role, Status,
    Wanted, WantedState,
};
use serde_json::{Value, json};

use crate::commands::lease;
use crate::commands::{self, LISTED, SHARED_LEASE, in_force, watch};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::wrap::wrap;
use crate::output::{self, format, progress};
use crate::settings;

/// Maximum width of the report, in columns. Longer text is wrapped, never truncated.
const WIDTH: usize = 100;
/// Width of the labels in the summary.
const LABEL_WIDTH: usize = 9;
/// Indentation of a section's contents.
const INDENT: usize = 2;
/// Maximum number of runs listed by `--all`.
const MAX_RUNS: u32 = 1000;

/// The cluster's status, as read from the database.
pub(super) struct Report {
    pub(super) now: i64,
    pub(super) leases: Vec<LeaseStatus>,
    counted: Counted,
    reclaimed: ReclaimedTotals,
    dialect: DialectStatus,
    pub(super) nodes: Vec<(NodeRecord, Option<Status>)>,
    pub(super) runs: Vec<RunRecord>,
    pub(super) divergences: Vec<DivergenceRecord>,
    /// Problems of the cluster as a whole.
    warnings: Vec<String>,
}

impl Report {
    /// The statuses of running nodes. A dead node's row is stale and may still claim
    /// leadership.
    fn running(&self) -> impl Iterator<Item = &Status> {
        let running = self
            .nodes
            .iter()
            .filter(|(record, _)| !is_gone(record, self.now));
        running.filter_map(|(_, status)| status.as_ref())
    }

    /// A short description of the backlog.
    pub(super) fn waits(&self) -> String {
        let (marks, reservations) = self.counted.waits();
        format!(
            "{}, {}",
            format::count(marks, "mark"),
            format::count(reservations, "reservation")
        )
    }
}

/// Show the status.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let limit = if config.switch(settings::EVERY)? {
        MAX_RUNS
    } else {
        LISTED as u32
    };
    if config.switch(settings::WATCH)? {
        return watch::run(config, limit, json).await;
    }
    let clock = commands::clock();
    let reading = async {
        let reader = commands::reader(config, &clock).await?;
        let found = read(&reader, limit, config).await;
        reader.close().await;
        anyhow::Ok(found?)
    };
    let found = progress::during(&clock, "reading the database", reading, || None).await?;
    if json {
        output::json(&as_json(&found))?;
    } else {
        print(&found);
    }
    Ok(Exit::Ok)
}

/// Reads the status, with at most `limit` recent runs.
pub(super) async fn read(reader: &Reader, limit: u32, config: &Config) -> Result<Report, LogError> {
    let now = reader.database_now().await?.0;
    let leases = reader.lease_rows().await?;
    let (view, verification) = reader.verified_view().await?;
    let nodes = reader.nodes().await?;
    let runs = reader.runs(limit).await?;
    let divergences = reader.divergences().await?;
    let (running, own) = (Nodes::new(&nodes, now), in_force::own_plugins(config));
    Ok(Report {
        now,
        warnings: review::cluster(&view.state, &running, &own),
        leases: leases
            .into_iter()
            .map(|row| LeaseStatus::new(row, now))
            .collect(),
        dialect: DialectStatus::new(&view, verification),
        counted: Counted::new(&view, now),
        reclaimed: ReclaimedTotals::new(&view.state),
        nodes: nodes
            .into_iter()
            .map(|record| {
                let status = commands::node_status(&record);
                (record, status)
            })
            .collect(),
        runs,
        divergences,
    })
}

pub(super) fn as_json(found: &Report) -> Value {
    let nodes: Vec<Value> = found
        .nodes
        .iter()
        .map(|(record, status)| {
            json!({
                "node": record.node,
                "version": record.version,
                "started": record.started.0,
                "seen": record.seen.0,
                "gone": is_gone(record, found.now),
                "applied_index": record.applied_index,
                "status": status,
            })
        })
        .collect();
    let runs: Vec<Value> = found
        .runs
        .iter()
        .map(|run| {
            json!({
                "id": run.id,
                "plugin": run.plugin,
                "version": run.version,
                "digest": run.digest,
                "node": run.node,
                "epoch": run.epoch,
                "started": run.started.0,
                "ended": run.ended.0,
                "outcome": run.outcome,
                "summary": run.summary,
                "reclaimed": Reclaimed::of_run(run),
            })
        })
        .collect();
    let divergences: Vec<Value> = found
        .divergences
        .iter()
        .map(|record| {
            json!({
                "node": record.node,
                "index": record.index,
                "section": record.section,
                "found": record.found.0,
            })
        })
        .collect();
    json!({
        "divergences": divergences,
        "now": found.now,
        "leases": found.leases,
        "dialect": found.dialect,
        "state": found.counted,
        "reclaimed": found.reclaimed,
        "nodes": nodes,
        "runs": runs,
        "warnings": found.warnings,
    })
}

/// Wraps `text` with a hanging indent, and puts `label` in the first line's margin.
fn hanging(label: &str, indent: usize, text: &str) -> String {
    let separator = format!("\n{:indent$}", "");
    format!(
        "{label:indent$}{}",
        wrap(text, WIDTH - indent).join(&separator)
    )
}

fn field(label: &str, text: &str) {
    output::line(&hanging(label, LABEL_WIDTH, text));
}

fn alert(label: &str, text: &str) {
    for line in hanging(label, LABEL_WIDTH, text).lines() {
        output::line(&Style::stdout().bad(line));
    }
}

pub(super) fn print(found: &Report) {
    let style = Style::stdout();
    match found.leases.iter().find(|row| row.name == SHARED_LEASE) {
        Some(row) if row.frozen.is_some() => alert("lease", &lease::line(row, found.now)),
        Some(row) => field("lease", &lease::line(row, found.now)),
        None => field("lease", "not created yet"),
    }
    for row in found.leases.iter().filter(|row| row.name != SHARED_LEASE) {
        field(
            "lease",
            &format!("{}: {}", row.name, lease::line(row, found.now)),
        );
    }
    let counts = &found.counted;
    field("log", &format!("index {}", format::grouped(counts.index)));
    field("dialect", &format::dialect(&found.dialect, found.now));
    if found.dialect.restriction.is_some() {
        field(
            "",
            "orphan deletion and destructive commands are paused; see `aedile check`",
        );
    }
    let backlog = format!(
        "{} in the destroyed queue, {} ({} expired)",
        format::count(counts.destroyed as u64, "mark"),
        format::count(counts.reservations as u64, "reservation"),
        format::grouped(counts.lapsed_reservations as u64),
    );
    field("backlog", &backlog);
    let totals = &found.reclaimed;
    let (known, unknown) = (totals.pending_bytes, totals.pending_unknown_size_objects);
    if known > 0 || unknown > 0 {
        let pending = format::bytes_at_least(known, unknown);
        field("", &format!("{pending} is marked for deletion"));
    }
    retained(found);
    let reclaimed = format::reclaimed(&totals.total);
    field("storage", &format!("reclaimed {reclaimed}"));
    for record in &found.divergences {
        let ago = format::ago(record.found.0, found.now);
        alert(
            "diverged",
            &format!("{}, detected {ago}: {}", record.node, record.reason),
        );
    }
    nodes(found, style);
    warning_list("warnings", &found.warnings, style);
    for status in found.running() {
        warnings(status, style);
    }
    // Show the latest sweep, even if its node has since stopped.
    let statuses = found.nodes.iter().filter_map(|(_, status)| status.as_ref());
    let sweeps = statuses.filter_map(|status| Some((status, status.orphans.as_ref()?)));
    if let Some((status, sweep)) = sweeps.max_by_key(|(_, sweep)| sweep.at) {
        output::line("");
        let totals = format!(
            "{} ({}) of {}, {} past the grace period",
            format::grouped(sweep.orphans),
            format::bytes(sweep.bytes),
            format::count(sweep.objects, "object"),
            format::grouped(sweep.ripe),
        );
        field("orphans", &totals);
        let ago = format::ago(sweep.at, found.now);
        field("", &format!("swept {ago} by {}", status.node));
    }
    runs(found, style);
}

/// Prints the marks that the leader retains because of holds or the undelete window.
fn retained(found: &Report) {
    let Some(leader) = found.running().find(|status| status.role == Role::Holder) else {
        return;
    };
    let backlog = leader.backlog;
    if backlog.held > 0 {
        let held = format::count(backlog.held, "mark");
        field("held", &format!("{held}; see `aedile hold list`"));
    }
    if let Some(window) = leader.undelete_window {
        let age = std::time::Duration::from_millis(window.min_age_ms);
        let (marks, age) = (format::count(backlog.waiting, "mark"), format::span(age));
        field(
            "window",
            &format!("{marks} within the undelete window of {age}"),
        );
    }
}

fn nodes(found: &Report, style: Style) {
    output::heading(&style.bold("nodes"));
    if found.nodes.is_empty() {
        output::line("  no node has reported yet; start one with `aedile run`");
        return;
    }
    let mut table = Table::new(&[
        ("node", Align::Left),
        ("role", Align::Left),
        ("seen", Align::Left),
        ("version", Align::Left),
        ("index", Align::Right),
        ("plugins", Align::Left),
    ])
    .max_width(WIDTH - INDENT);
    for (record, status) in &found.nodes {
        let role = status.as_ref().map_or("?".to_owned(), role);
        let gone = is_gone(record, found.now) && role != "stopped";
        let mut plugins = status.iter().flat_map(|status| &status.plugins).map(plugin);
        table.row([
            record.node.clone(),
            if gone { "gone".to_owned() } else { role },
            format::ago(record.seen.0, found.now),
            record.version.clone(),
            record.applied_index.to_string(),
            plugins.next().unwrap_or_default(),
        ]);
        for plugin in plugins {
            table.row(["", "", "", "", "", &plugin].map(str::to_owned));
        }
    }
    table.print(INDENT);
}

/// The node's role, spelled as in JSON.
pub(crate) fn role(status: &Status) -> String {
    word(&status.role)
}

/// The serialized name of a unit variant.
pub(crate) fn word(value: &impl serde::Serialize) -> String {
    serde_json::to_value(value)
        .ok()
        .and_then(|value| value.as_str().map(str::to_owned))
        .unwrap_or_default()
}

fn plugin(plugin: &PluginStatus) -> String {
    let mut notes = Vec::new();
    if plugin.state != PluginState::Absent {
        notes.push(format::short(&plugin.digest).to_owned());
    }
    if let Some(revision) = plugin.revision {
        notes.push(format!("revision {revision}"));
    }
    if matches!(
        plugin.state,
        PluginState::Disabled | PluginState::Stopped | PluginState::Absent
    ) {
        notes.push(word(&plugin.state));
    }
    if let Some(wanted) = &plugin.wanted
        && wanted.state != WantedState::Running
    {
        let state = wanted.state.as_str();
        notes.push(match &wanted.state {
            WantedState::Canary { done, of, .. } => {
                format!("revision {} {state} {done} of {of}", wanted.number)
            }
            _ => format!("revision {} {state}", wanted.number),
        });
    }
    let version = match plugin.version.as_str() {
        "" => String::new(),
        version => format!(" {version}"),
    };
    format!("{}{version} ({})", plugin.name, notes.join(", "))
}

/// Describes rollbacks, canaries and the stop file.
fn deployed(status: &Status, lines: &mut Vec<String>) {
    for plugin in &status.plugins {
        if let Some(back) = &plugin.rolled_back_from {
            lines.push(format!(
                "plugin {}: revision {} ({}) was rolled back by {}: {}",
                plugin.name, back.number, back.version, back.by, back.why
            ));
        }
        if let Some(Wanted {
            number,
            state:
                WantedState::Canary {
                    done,
                    of,
                    differing,
                    last,
                },
            ..
        }) = &plugin.wanted
        {
            let last = last.as_deref().unwrap_or("no differences");
            lines.push(format!(
                "plugin {}: revision {number} is a canary, {done} of {of} ticks, {differing} \
                 differ: {last}",
                plugin.name
            ));
        }
    }
    if let Some(stop) = &status.stop_file {
        lines.push(match &stop.problem {
            Some(problem) => problem.clone(),
            None => format!(
                "the stop file {} stops {}",
                stop.path,
                stop.plugins.join(", ")
            ),
        });
    }
}

/// Prints the problems that a node reports.
fn warnings(status: &Status, style: Style) {
    let mut lines = Vec::new();
    if let Some(log) = &status.log {
        lines.push(format!("log: {log}"));
    }
    if let Some(reason) = &status.store_suspect {
        lines.push(format!("storage: {reason}"));
    }
    for note in &status.store_notes {
        lines.push(format!("storage: {note}"));
    }
    if !status.detail.is_empty()
        && !matches!(
            word(&status.role).as_str(),
            "holder" | "follower" | "stopped"
        )
    {
        lines.push(format!("{}: {}", word(&status.role), status.detail));
    }
    for problem in &status.parked_problems {
        lines.push(format!(
            "parked: the key `{}`: {}",
            problem.key, problem.text
        ));
    }
    for problem in &status.problems {
        let what = match &problem.plugin {
            Some(plugin) if problem.origin.starts_with("revision ") => {
                format!("plugin {plugin}, {}", problem.origin)
            }
            _ => format!("plugin file {}", problem.origin),
        };
        lines.push(format!("{what}: {}", problem.text));
    }
    deployed(status, &mut lines);
    for plugin in status.plugins.iter().filter(|plugin| plugin.failures > 0) {
        let error = plugin.error.as_deref().unwrap_or("no reason given");
        lines.push(format!(
            "plugin {} ({}): {error}",
            plugin.name,
            word(&plugin.state)
        ));
    }
    if let Some(held) = status
        .orphans
        .as_ref()
        .and_then(|found| found.held.as_ref())
    {
        lines.push(format!("orphan deletion is blocked: {held}"));
    }
    for (what, objects) in [
        ("conflict", &status.conflicts),
        ("parked", &status.parked),
        ("not deleted", &status.failing),
    ] {
        let (shown, more) = output::cut(objects, Some(5));
        lines.extend(
            shown
                .iter()
                .map(|object| format!("{what}: object {}: {}", object.id, object.reason)),
        );
        if more.is_some() {
            lines.push(format!(
                "{what}: {} more; `aedile {} --all` lists them",
                objects.len() - shown.len(),
                if what == "parked" {
                    "parked list"
                } else {
                    "plan"
                }
            ));
        }
    }
    warning_list(&format!("warnings from {}", status.node), &lines, style);
}

fn warning_list(heading: &str, lines: &[String], style: Style) {
    if lines.is_empty() {
        return;
    }
    output::heading(&style.warn(&hanging("", 0, heading)));
    for line in lines {
        output::line(&hanging("  -", INDENT + 2, line));
    }
}

fn runs(found: &Report, style: Style) {
    output::heading(&style.bold("recent runs (idle ticks are not recorded)"));
    if found.runs.is_empty() {
        output::line("  none");
        return;
    }
    let mut table = Table::new(&[
        ("when", Align::Left),
        ("plugin", Align::Left),
        ("node", Align::Left),
        ("epoch", Align::Right),
        ("outcome", Align::Left),
        ("reclaimed", Align::Right),
        ("summary", Align::Left),
    ])
    .max_width(WIDTH - INDENT);
    for run in &found.runs {
        table.row([
            format::ago(run.started.0, found.now),
            format!("{} {}", run.plugin, run.version),
            run.node.clone(),
            run.epoch.to_string(),
            run.outcome.clone(),
            format::reclaimed_cell(Reclaimed::of_run(run)),
            run.summary.clone(),
        ]);
    }
    table.print(INDENT);
}

//! `aedile status`: the leader, the backlog, the jobs' health, the nodes and recent runs.

use std::cmp::Reverse;

use aedile_control::{HealthState, JobReport, JobState, Origin, Role, Status, Wanted, WantedState};
use aedile_ops::status::{ClusterStatus, NodeReport, NodeRole};
use aedile_ops::{Subject, describe_counts};
use aedile_storage::Store;

use crate::commands::{self, LISTED, SHARED_LEASE, health, in_force, lease, watch};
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

/// How long the store may delay the report.
const STORE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// The most entries in each section of a summary.
const SHOWN_JOBS: usize = 10;
const SHOWN_WARNINGS: usize = 8;
const SHOWN_ROWS: usize = 5;
/// An error often takes several lines.
const SHOWN_ERRORS: usize = 3;
/// A summary lists the plugins on each node only if that takes at most this many lines.
const SHOWN_NODE_PLUGINS: usize = 12;

/// How much of the status is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// A summary of about one screen.
    Screen,
    All,
}

impl Extent {
    pub(super) fn runs_read(self) -> u32 {
        match self {
            Self::Screen => LISTED as u32,
            Self::All => MAX_RUNS,
        }
    }

    /// The items to show, and a line about the others.
    fn cut<T>(self, items: &[T], on_screen: usize) -> (&[T], Option<String>) {
        output::cut(items, (self == Self::Screen).then_some(on_screen))
    }
}

/// Show the status.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let extent = if config.switch(settings::EVERY)? {
        Extent::All
    } else {
        Extent::Screen
    };
    if config.switch(settings::WATCH)? {
        return watch::run(config, extent, json).await;
    }
    let clock = commands::clock();
    let reading = commands::with_following_reader(config, async |reader| {
        let (own, cluster) = (in_force::own_plugins(config), commands::database(config)?);
        let runs = extent.runs_read();
        Ok(ClusterStatus::read(reader, runs, &own, Some(&cluster)).await?)
    });
    let mut found = progress::during(&clock, "reading the database", reading, || None).await?;
    if let Ok(uri) = config.storage() {
        let advising = found.advise(|| Store::open(&uri, config.store(), clock.clone()));
        // Without the store, the warning refers to `check`, which reports its failure.
        let _ = clock.timeout(STORE_TIMEOUT, advising).await;
    }
    if json {
        output::json(&found)?;
    } else {
        print(&found, extent);
    }
    Ok(Exit::Ok)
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

pub(super) fn alert(label: &str, text: &str) {
    for line in hanging(label, LABEL_WIDTH, text).lines() {
        output::line(&Style::stdout().bad(line));
    }
}

pub(super) fn print(found: &ClusterStatus, extent: Extent) {
    let style = Style::stdout();
    commands::print_refusal(found.refusal.as_ref());
    match found.leases.iter().find(|row| row.name == SHARED_LEASE) {
        Some(row) if row.frozen.is_some() => alert("lease", &lease::line(row, found.now)),
        Some(row) => field("lease", &lease::line(row, found.now)),
        None => field("lease", "not created yet"),
    }
    let named: Vec<_> = found
        .leases
        .iter()
        .filter(|row| row.name != SHARED_LEASE)
        .collect();
    let (named, more) = extent.cut(&named, SHOWN_ROWS);
    for row in named {
        field(
            "lease",
            &format!("{}: {}", row.name, lease::line(row, found.now)),
        );
    }
    more.iter().for_each(|more| field("lease", more));
    let counts = &found.state;
    field("log", &format!("index {}", format::grouped(counts.index)));
    if found.standalone {
        field("mode", "standalone");
    } else {
        maintenance(found);
    }
    if found.refusal.is_none() {
        backup(found);
    }
    for record in &found.divergences {
        let ago = format::ago(record.found, found.now);
        alert(
            "diverged",
            &format!("{}, detected {ago}: {}", record.node, record.reason),
        );
    }
    jobs(found, extent, style);
    held_runs(found, extent, style);
    nodes(found, extent, style);
    let is_new = |line: &String| {
        found
            .refusal
            .as_ref()
            .is_none_or(|refusal| !line.contains(&refusal.reason))
    };
    let general: Vec<_> = found
        .warnings
        .iter()
        .filter(|line| is_new(line))
        .cloned()
        .collect();
    warning_list("warnings", &general, extent, style);
    // Nodes that run the same revisions mostly have the same warnings.
    let mut groups: Vec<(Vec<String>, Vec<&str>)> = Vec::new();
    for status in found.running() {
        let mut lines = warnings(status);
        lines.retain(is_new);
        // A stopped node's verdict on the store can predate a restore or a confirmation.
        if found.standalone
            && status.role == Role::Stopped
            && let Some(verdict) = &status.store_suspect
        {
            lines.retain(|line| !line.contains(verdict));
        }
        match groups.iter_mut().find(|(known, _)| *known == lines) {
            Some((_, names)) => names.push(&status.node),
            None => groups.push((lines, vec![&status.node])),
        }
    }
    for (lines, names) in groups {
        warning_list(
            &format!("warnings from {}", names.join(", ")),
            &lines,
            extent,
            style,
        );
    }
    // Show the latest sweep, even if its node has since stopped.
    let statuses = found.nodes.iter().filter_map(|node| node.status.as_ref());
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
    runs(found, extent, style);
}

/// Prints the state of the work for PicoMQ.
fn maintenance(found: &ClusterStatus) {
    let counts = &found.state;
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
    let known = totals.pending_bytes;
    let unknown = totals.pending_unknown_size_objects;
    if known > 0 || unknown > 0 {
        let pending = format::bytes_at_least(known, unknown);
        field("", &format!("{pending} is marked for deletion"));
    }
    retained(found);
    let reclaimed = format::reclaimed(&totals.total);
    field("storage", &format!("reclaimed {reclaimed}"));
}

fn backup(found: &ClusterStatus) {
    let Some(backup) = found.backup else {
        return field("backup", "no node has reported one");
    };
    let text = backup
        .current_at
        .map_or("none known of this database".to_owned(), |at| {
            format!(
                "current as of {}, {}",
                format::ago(at, found.now),
                format::bytes(backup.bytes)
            )
        });
    if backup.off {
        field("backup", "off");
    } else if backup.failing {
        alert("backup", &format!("{text}; failing, see `aedile check`"));
    } else if backup.stale {
        alert("backup", &format!("{text}; stale, see `aedile check`"));
    } else if backup.current_at.is_some() && backup.age_ms.is_none() {
        field(
            "backup",
            &format!("{text}; `aedile check` looks for later changes"),
        );
    } else {
        field("backup", &text);
    }
}

/// Prints the marks that the leader retains because of holds or the undelete window.
fn retained(found: &ClusterStatus) {
    let leaders = (found.nodes.iter())
        .filter(|node| matches!(node.role, NodeRole::Holder | NodeRole::FormerHolder))
        .filter_map(|node| node.status.as_ref());
    let Some(leader) = leaders.max_by_key(|status| status.epoch) else {
        return;
    };
    let backlog = leader.backlog;
    if backlog.held > 0 {
        let held = format::count(backlog.held, "mark");
        field("held", &format!("{held}; see `aedile hold list`"));
    }
    if let Some(window) = leader.undelete_window {
        let age = std::time::Duration::from_millis(window.min_age_ms);
        let marks = format::count(backlog.waiting, "mark");
        let age = format::span(age);
        field(
            "window",
            &format!("{marks} within the undelete window of {age}"),
        );
    }
}

fn jobs(found: &ClusterStatus, extent: Extent, style: Style) {
    if found.jobs.is_empty() {
        return;
    }
    let heading = format!("jobs ({})", describe_counts(&found.jobs));
    output::heading(&if found.jobs.iter().any(|job| job.state.is_unhealthy()) {
        style.bad(&heading)
    } else {
        style.bold(&heading)
    });
    // Jobs that are off give way to those that run.
    let mut jobs = found.jobs.clone();
    jobs.sort_by_key(|job| job.state == HealthState::Off);
    let (shown, more) = extent.cut(&jobs, SHOWN_JOBS);
    health::table(shown, found.now)
        .max_width(WIDTH - INDENT)
        .print(INDENT);
    print_more(more);
    bullets(extent.cut(&health::reasons(shown), SHOWN_ERRORS));
}

fn held_runs(found: &ClusterStatus, extent: Extent, style: Style) {
    if found.held.is_empty() {
        return;
    }
    output::heading(&style.bad("held runs"));
    let (shown, more) = extent.cut(&found.held, SHOWN_ROWS);
    health::held_table(shown, found.now).print(INDENT);
    print_more(more);
}

fn print_more(more: Option<String>) {
    more.iter()
        .for_each(|more| output::line(&hanging("", INDENT, more)));
}

fn bullets((lines, more): (&[String], Option<String>)) {
    for line in lines {
        output::line(&hanging("  -", INDENT + 2, line));
    }
    print_more(more);
}

fn nodes(found: &ClusterStatus, extent: Extent, style: Style) {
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
    let mut nodes: Vec<_> = found
        .nodes
        .iter()
        .map(|node| {
            let is_listed =
                |plugin: &&JobReport| found.listing.shows(Subject::Plugin(&plugin.name));
            let plugins = node.status.iter().flat_map(|status| &status.plugins);
            (node, plugins.filter(is_listed).collect::<Vec<_>>())
        })
        .collect();
    let has_left = |node: &NodeReport| node.gone || node.role == NodeRole::Stopped;
    nodes.sort_by_key(|(node, _)| has_left(node).then_some(Reverse(node.seen)));
    let running = found.nodes.iter().filter(|node| !has_left(node)).count();
    let (nodes, more) = extent.cut(&nodes, running.max(SHOWN_ROWS));
    let lines: usize = nodes.iter().map(|(_, plugins)| plugins.len()).sum();
    for (record, plugins) in nodes {
        let role = match record.role {
            NodeRole::FormerHolder => "former holder".to_owned(),
            NodeRole::Unknown => "?".to_owned(),
            role => word(&role),
        };
        let plugins = if extent == Extent::All || lines <= SHOWN_NODE_PLUGINS {
            plugins.iter().copied().map(plugin).collect()
        } else {
            vec![format::grouped(plugins.len() as u64)]
        };
        let mut plugins = plugins.into_iter();
        table.row([
            record.node.clone(),
            role,
            format::ago(record.seen, found.now),
            record.version.clone(),
            record.applied_index.to_string(),
            plugins.next().unwrap_or_default(),
        ]);
        for plugin in plugins {
            table.row(["", "", "", "", "", &plugin].map(str::to_owned));
        }
    }
    table.print(INDENT);
    print_more(more);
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

fn plugin(plugin: &JobReport) -> String {
    let mut notes = Vec::new();
    if plugin.state != JobState::Absent {
        notes.push(format::short(&plugin.digest).to_owned());
    }
    if let Some(revision) = plugin.revision {
        notes.push(format!("revision {revision}"));
    }
    if matches!(
        plugin.state,
        JobState::Disabled | JobState::Stopped | JobState::Absent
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
                "job {}: revision {} ({}) was rolled back by {}: {}",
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
                    awaits_promotion,
                },
            ..
        }) = &plugin.wanted
        {
            let last = last.as_deref().unwrap_or("no differences");
            lines.push(format!(
                "job {}: revision {number} is a canary, {done} of {of} runs, {differing} \
                 differ: {last}",
                plugin.name
            ));
            if let Some(reason) = awaits_promotion {
                let awaited = aedile_control::awaited_promotion(&plugin.name, reason);
                lines.push(format!(
                    "job {}: the canary waits for {awaited}",
                    plugin.name
                ));
            }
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

/// The problems that a node reports.
fn warnings(status: &Status) -> Vec<String> {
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
        && status.store_suspect.as_ref() != Some(&status.detail)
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
            Some(plugin) if matches!(problem.origin, Origin::Revision(_)) => {
                format!("job {plugin}, {}", problem.origin)
            }
            _ => format!("plugin file {}", problem.origin),
        };
        lines.push(format!("{what}: {}", problem.text));
    }
    deployed(status, &mut lines);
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
    lines
}

fn warning_list(heading: &str, lines: &[String], extent: Extent, style: Style) {
    if lines.is_empty() {
        return;
    }
    output::heading(&style.warn(&hanging("", 0, heading)));
    bullets(extent.cut(lines, SHOWN_WARNINGS));
}

fn runs(found: &ClusterStatus, extent: Extent, style: Style) {
    output::heading(&style.bold("recent runs (idle ticks are not recorded)"));
    if found.runs.is_empty() {
        output::line("  none");
        return;
    }
    let amounts = found.runs.iter().map(|run| run.reclaimed);
    let shows_reclaimed = commands::runs::shows_reclaimed(&found.listing, amounts);
    let mut columns = vec![
        ("when", Align::Left),
        ("plugin", Align::Left),
        ("node", Align::Left),
        ("epoch", Align::Right),
        ("outcome", Align::Left),
    ];
    columns.extend(shows_reclaimed.then_some(("reclaimed", Align::Right)));
    columns.push(("summary", Align::Left));
    let mut table = Table::new(&columns).max_width(WIDTH - INDENT);
    let has_errors = found
        .jobs
        .iter()
        .any(|job| job.state == HealthState::Failing);
    let on_screen = if has_errors { SHOWN_ERRORS } else { SHOWN_ROWS };
    for run in extent.cut(&found.runs, on_screen).0 {
        let mut row = vec![
            format::ago(run.started, found.now),
            format!("{} {}", run.plugin, run.version),
            run.node.clone(),
            run.epoch.to_string(),
            run.outcome.clone(),
        ];
        row.extend(shows_reclaimed.then(|| format::reclaimed_cell(run.reclaimed)));
        row.push(run.summary.clone());
        table.row(row);
    }
    table.print(INDENT);
}

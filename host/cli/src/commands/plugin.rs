//! `aedile plugin list` and `aedile plugin inspect`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_control::{ClusterReport, JobHealth, JobReport};
use aedile_engine::{Engine, EngineOptions, Grant, Inspection, Kind};
use aedile_ops::overview::Overview;
use aedile_ops::{Subject, format, listed_jobs};
use anyhow::Context;
use serde::Serialize;
use serde_json::json;

use crate::commands::status::word;
use crate::commands::{self, health, node_status, supply};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::{builtins, output, settings};

/// A plugin on a node.
#[derive(Clone, Debug, Serialize)]
struct NodeJob {
    node: String,
    seen: i64,
    #[serde(flatten)]
    plugin: JobReport,
}

/// List the plugins of every node, and those of this binary.
pub(crate) async fn list(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let clock = commands::clock();
    let overview = commands::read_overview(config).await?;
    let (records, now) = (&overview.nodes, overview.now);
    let jobs = listed_jobs(&overview.view.state, &overview.jobs);
    let cluster = commands::control::cluster(config, None)?;
    let listing = overview.listing();
    let (deployed, deployed_json) = commands::control::deployed(&overview, &cluster, &listing);
    let mut on_nodes: Vec<NodeJob> = records
        .iter()
        .filter_map(|record| Some((record, node_status(record)?)))
        .flat_map(|(record, status)| {
            status.plugins.into_iter().map(|plugin| NodeJob {
                node: record.node.clone(),
                seen: record.seen.0,
                plugin,
            })
        })
        .collect();
    let engine = Engine::new(EngineOptions::default(), clock)?;
    let built_in: Vec<Inspection> = builtins::modules()
        .map(|(name, bytes)| {
            engine
                .inspect(bytes)
                .with_context(|| format!("the built-in plugin {name}"))
        })
        .collect::<Result<_, _>>()?;
    if json {
        let built_in: Vec<_> = built_in.iter().map(as_json).collect();
        output::json(&json!({
            "now": now,
            "deployed": deployed_json,
            "cluster": Vec::from_iter(overview.jobs.reports()),
            "jobs": jobs,
            "refusal": overview.refusal,
            "nodes": on_nodes,
            "built_in": built_in,
        }))?;
        return Ok(Exit::Ok);
    }
    commands::print_refusal(overview.refusal.as_ref());
    if let Some(deployed) = deployed {
        output::line(&Style::stdout().bold("deployed"));
        print_indented(&deployed);
        output::line("");
    }
    print_jobs(&overview, &jobs);
    on_nodes.retain(|plugin| listing.shows(Subject::Plugin(&plugin.plugin.name)));
    print_nodes(&on_nodes, now);
    output::line("");
    output::line(&Style::stdout().bold("built into this binary"));
    let mut table = Table::new(&[
        ("plugin", Align::Left),
        ("version", Align::Left),
        ("digest", Align::Left),
        ("by default", Align::Left),
        ("description", Align::Left),
    ]);
    for found in built_in {
        let manifest = found.manifest;
        if !listing.shows(Subject::Plugin(&manifest.name)) {
            continue;
        }
        let default = if builtins::is_job(&manifest.name) {
            "off; see `aedile apply`"
        } else if builtins::on_by_default(&manifest.name) {
            "on"
        } else {
            "off"
        };
        table.row([
            manifest.name,
            manifest.version,
            format::short(&found.digest).to_owned(),
            default.to_owned(),
            manifest.description,
        ]);
    }
    print_indented(&table);
    Ok(Exit::Ok)
}

/// When a plugin runs next, or what it waits for.
pub(super) fn next_run(plugin: &ClusterReport, now: i64) -> String {
    let time = plugin.status.next.filter(|_| plugin.leads).map(|at| {
        match u64::try_from(at.saturating_sub(now)) {
            Ok(left @ 1000..) => {
                let left = format::span(Duration::from_millis(left));
                // The leader's estimate of a cron time can be a few milliseconds early.
                format!("in {left}, at {}", format::time(at.saturating_add(500)))
            }
            // The heartbeat may be older than the interval.
            _ => "soon".to_owned(),
        }
    });
    match (time, &plugin.waits_for) {
        (Some(time), Some(reason)) => format!("{time}; waits for {}", reason.text),
        (Some(time), None) => time,
        (None, Some(reason)) => format!("waits for {}", reason.text),
        (None, None) => "not reported yet".to_owned(),
    }
}

fn print_jobs(overview: &Overview, jobs: &[JobHealth]) {
    if jobs.is_empty() {
        return;
    }
    output::line(&Style::stdout().bold("health and next runs"));
    let columns = ["plugin", "health", "last success", "schedule", "next run"];
    let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
    for job in jobs {
        let (plugin, now) = (overview.jobs.get(&job.plugin).report.as_ref(), overview.now);
        let schedule = match plugin.map(|plugin| overview.run_limits(plugin)) {
            Some(limits) if !limits.is_empty() => format!("{}, {limits}", job.schedule),
            _ => job.schedule.clone(),
        };
        let next = plugin.map_or("no running node has it".to_owned(), |plugin| {
            next_run(plugin, now)
        });
        table.row([
            job.plugin.clone(),
            health::state(job, now),
            health::last_success(job, now),
            schedule,
            next,
        ]);
    }
    print_indented(&table);
    output::line("");
}

fn print_nodes(on_nodes: &[NodeJob], now: i64) {
    output::line(&Style::stdout().bold("on the nodes"));
    if on_nodes.is_empty() {
        output::line("  no node has reported yet; start one with `aedile run`");
        return;
    }
    let mut table = Table::new(&[
        ("node", Align::Left),
        ("seen", Align::Left),
        ("plugin", Align::Left),
        ("version", Align::Left),
        ("digest", Align::Left),
        ("state", Align::Left),
        ("ticks", Align::Right),
        ("failed", Align::Right),
        ("source", Align::Left),
    ]);
    for NodeJob { node, seen, plugin } in on_nodes {
        table.row([
            node.clone(),
            format::ago(*seen, now),
            plugin.name.clone(),
            plugin.version.clone(),
            format::short(&plugin.digest).to_owned(),
            word(&plugin.state),
            format::grouped(plugin.ticks),
            format::grouped(plugin.failed),
            plugin.origin.to_string(),
        ]);
    }
    print_indented(&table);
}

pub(super) fn print_indented(table: &Table) {
    for line in table.lines() {
        output::line(&format!("  {line}"));
    }
}

/// Print a module's manifest and requirements.
pub(crate) async fn inspect(config: &Config, file: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let bytes = bytes(file)?;
    let found =
        supply::inspect(&bytes).with_context(|| format!("{} is refused", file.display()))?;
    let state_version = found.manifest.state_version;
    if json {
        let mut document = as_json(&found);
        document["state_version"] = state_version.into();
        output::json(&document)?;
    } else {
        print(&found, state_version);
    }
    Ok(Exit::Ok)
}

/// Read a module file, falling back to the built-in plugin of that name.
pub(crate) fn bytes(file: &Path) -> anyhow::Result<Arc<[u8]>> {
    supply::read(file).map(Arc::from).or_else(|error| {
        let builtin = builtins::modules().find(|(name, _)| Some(*name) == file.to_str());
        builtin.map(|(_, bytes)| bytes.into()).ok_or(error)
    })
}

fn as_json(found: &Inspection) -> serde_json::Value {
    let manifest = &found.manifest;
    let text = |grants: &[Grant]| grants.iter().map(ToString::to_string).collect::<Vec<_>>();
    json!({
        "name": manifest.name,
        "version": manifest.version,
        "description": manifest.description,
        "digest": found.digest,
        "form": form(found.kind),
        "bytes": found.size,
        "world": found.world,
        "grants": text(&found.imports),
        "destructive": text(&destructive(found)),
        "functions": found.functions,
        "minimum_memory": found.minimum_memory,
        "interval_ms": u64::try_from(manifest.schedule.interval.as_millis()).unwrap_or(u64::MAX),
        "jitter_ms": u64::try_from(manifest.schedule.jitter.as_millis()).unwrap_or(u64::MAX),
        "config_schema": manifest.config_schema,
    })
}

fn form(kind: Kind) -> &'static str {
    match kind {
        Kind::Component => "component",
        Kind::Core => "core module, wrapped on load",
    }
}

fn destructive(found: &Inspection) -> Vec<Grant> {
    let imports = found.imports.iter().copied();
    imports.filter(Grant::destructive).collect()
}

fn print(found: &Inspection, state_version: u32) {
    let style = Style::stdout();
    let manifest = &found.manifest;
    output::line(&style.bold(&format!("{} {}", manifest.name, manifest.version)));
    if !manifest.description.is_empty() {
        output::line(&manifest.description);
    }
    output::line("");
    output::line(&format!("digest    {}", found.digest));
    output::line(&format!(
        "form      {}, {}",
        form(found.kind),
        format::bytes(found.size as u64)
    ));
    output::line(&format!("world     aedile:maintenance@{}", found.world));
    output::line(&format!(
        "memory    {} initially",
        format::bytes(found.minimum_memory)
    ));
    if state_version > 0 {
        output::line(&format!("state     version {state_version}"));
    }
    let schedule = &manifest.schedule;
    output::line(&format!(
        "schedule  every {}, with up to {} of jitter",
        humantime::format_duration(schedule.interval),
        humantime::format_duration(schedule.jitter)
    ));
    output::line(&format!("calls     {}", found.functions.join(", ")));
    output::line("");
    output::line("Required grants, for the module's .toml settings file:");
    let grants: Vec<String> = found
        .imports
        .iter()
        .map(|grant| format!("\"{grant}\""))
        .collect();
    output::line(&format!("  grants = [{}]", grants.join(", ")));
    for grant in destructive(found) {
        output::line(&style.warn(&format!(
            "  {grant} is destructive: it can change or remove live data or the means to restore it"
        )));
    }
}

//! `aedile runs`: lists plugin runs and shows their details.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_control::model::activity::{LogLine, Running};
use aedile_control::model::runs::{Choice, Run};
use aedile_control::model::{activity, runs};
use aedile_control::{Items, Reclaimed, RunDetail, RunTrigger, nearest};
use aedile_log::{LogError, Reader, RunHistory, RunRecord};
use aedile_ops::runs::{RunSearch, known_jobs};
use aedile_ops::{Listing, Subject};
use serde_json::{Value, json};

use crate::commands::{self, LISTED};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::{builtins, settings};

/// A run as JSON, including its record id.
pub(super) fn as_json(run: &RunRecord) -> Value {
    let mut value = json!(Run::new(run));
    value["id"] = run.id.into();
    value["run_id"] = RunDetail::of(run).run_id.into();
    value["reclaimed"] = json!(Reclaimed::of_run(run));
    value["trigger"] = json!(RunTrigger::of(run));
    value["failed_items"] = Items::of(run).failed.into();
    value
}

/// A run's outcome, with its failed items if it has any.
fn outcome(run: &RunRecord) -> String {
    match Items::of(run).describe_failed() {
        Some(failed) => format!("{} ({failed})", run.outcome),
        None => run.outcome.clone(),
    }
}

/// [`outcome`] in the colour of a success or a failure.
pub(super) fn styled_outcome(run: &RunRecord, style: Style) -> String {
    if runs::failed(run) {
        style.bad(&outcome(run))
    } else {
        style.good(&outcome(run))
    }
}

fn trigger(run: &RunRecord) -> &'static str {
    RunTrigger::of(run).map_or("-", RunTrigger::as_str)
}

/// List the runs.
pub(crate) async fn list(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let limit = commands::list_limit(config)?;
    let mut choice = Choice {
        plugin: config.text(settings::OF_PLUGIN).map(str::to_owned),
        failed: config.switch(settings::FAILED)?,
        since: None,
    };
    // Validate the flag before connecting.
    config.since(settings::SINCE, 0)?;
    let (mut found, nodes, now) = commands::with_reader(config, async |reader| {
        let now = reader.database_now().await?.0;
        choice.since = config.since(settings::SINCE, now)?;
        let history = RunHistory::Reader(reader);
        // Read one extra run to detect truncation.
        let wanted = limit.map_or(usize::MAX, |limit| limit + 1);
        let found = RunSearch::Chosen(choice.clone())
            .read(history, None, wanted)
            .await?;
        let nodes = reader.nodes().await?;
        if let Some(plugin) = choice.plugin.as_deref()
            && found.is_empty()
        {
            check_name(plugin, &known_jobs(history, &nodes, plugin).await?)?;
        }
        Ok((found, nodes, now))
    })
    .await?;
    let mut running = activity::running(&nodes, now);
    running
        .retain(|run| !choice.failed && choice.plugin.as_ref().is_none_or(|of| *of == run.plugin));
    let more = limit.is_some_and(|limit| found.len() > limit);
    found.truncate(limit.unwrap_or(usize::MAX));
    if json {
        let runs: Vec<Value> = found.iter().map(as_json).collect();
        output::json(&json!({ "now": now, "runs": runs, "running": running, "more": more }))?;
    } else {
        print(&running, &found, now, more, &Listing::of_heartbeats(&nodes));
    }
    Ok(Exit::Ok)
}

/// Rejects a likely misspelling. Any other name may be a plugin that has not run yet.
fn check_name(plugin: &str, names: &BTreeSet<String>) -> Result<(), aedile_ops::Error> {
    let mut known: Vec<&str> = builtins::names().collect();
    known.extend(names.iter().map(String::as_str));
    if known.contains(&plugin) {
        return Ok(());
    }
    match nearest(plugin, known) {
        Some(meant) => Err(aedile_ops::Error::Invalid(format!(
            "no job `{}` has run; did you mean `{meant}`?",
            plugin.escape_debug()
        ))),
        None => Ok(()),
    }
}

/// The figures of a run in progress.
pub(super) fn progress(run: &Running) -> String {
    format!(
        "{}, {} done, {}",
        format::count(run.ticks, "tick"),
        format::grouped(run.done),
        format::count(run.changes, "change")
    )
}

/// Whether a report about runs shows these amounts.
pub(super) fn shows_reclaimed(
    listing: &Listing,
    amounts: impl IntoIterator<Item = Option<Reclaimed>>,
) -> bool {
    let reclaiming = amounts
        .into_iter()
        .flatten()
        .filter(|amount| !amount.is_empty());
    listing.shows(Subject::PicomqFigures(&[reclaiming.count() as u64]))
}

fn print(running: &[Running], runs: &[RunRecord], now: i64, more: bool, listing: &Listing) {
    if runs.is_empty() && running.is_empty() {
        output::line("no matching runs; idle ticks are not recorded");
        return;
    }
    let style = Style::stdout();
    let shows_reclaimed = shows_reclaimed(listing, runs.iter().map(Reclaimed::of_run));
    let mut columns = vec![
        ("run", Align::Right),
        ("when", Align::Left),
        ("took", Align::Right),
        ("plugin", Align::Left),
        ("node", Align::Left),
        ("epoch", Align::Right),
        ("trigger", Align::Left),
        ("outcome", Align::Left),
    ];
    columns.extend(shows_reclaimed.then_some(("reclaimed", Align::Right)));
    columns.push(("summary", Align::Left));
    let mut table = Table::new(&columns);
    for run in running {
        let separator = if run.latest.is_empty() { "" } else { ": " };
        let mut row = vec![
            "-".to_owned(),
            format::ago(run.started, now),
            format::span(Duration::from_millis(run.elapsed_ms)),
            format!("{} {}", run.plugin, run.version),
            run.node.clone(),
            "-".to_owned(),
            run.trigger.clone().unwrap_or_else(|| "-".to_owned()),
            "running".to_owned(),
        ];
        row.extend(shows_reclaimed.then(|| "-".to_owned()));
        row.push(format!("{}{separator}{}", progress(run), run.latest));
        table.row(row);
    }
    for run in runs {
        let mut row = vec![
            run.id.to_string(),
            format::ago(run.started.0, now),
            took(run),
            format!("{} {}", run.plugin, run.version),
            run.node.clone(),
            run.epoch.to_string(),
            trigger(run).to_owned(),
            outcome(run),
        ];
        row.extend(shows_reclaimed.then(|| format::reclaimed_cell(Reclaimed::of_run(run))));
        row.push(run.summary.clone());
        table.row(row);
    }
    let mut lines = table.lines().into_iter();
    output::line(&style.bold(&lines.next().unwrap_or_default()));
    lines
        .by_ref()
        .take(running.len())
        .for_each(|line| output::line(&line));
    for (run, line) in runs.iter().zip(lines) {
        let failed = runs::failed(run);
        output::line(&if failed { style.bad(&line) } else { line });
    }
    if more {
        output::line("… more runs exist; --all lists them");
    }
}

fn took(run: &RunRecord) -> String {
    let millis = run.ended.0.saturating_sub(run.started.0);
    format::span(Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
}

/// Show one run.
pub(crate) async fn show(config: &Config, wanted: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let (found, now, nodes) = commands::with_reader(config, async |reader| {
        let found = find(reader, wanted).await?;
        let now = reader.database_now().await;
        // Showing a run needs no privilege on the heartbeats.
        let nodes = reader.nodes().await.unwrap_or_default();
        Ok((found, now, nodes))
    })
    .await?;
    let Some(run) = found else {
        return Err(aedile_ops::Error::Invalid(format!(
            "there is no run `{}`; `aedile runs` lists the last 1000 runs of each job",
            wanted.escape_debug()
        ))
        .into());
    };
    if json {
        let mut value = as_json(&run);
        value["detail"] = run.detail.clone();
        output::json(&value)?;
    } else {
        print_one(&run, now?.0, &Listing::of_heartbeats(&nodes));
    }
    Ok(Exit::Ok)
}

/// Finds a run by number or name, or its latest entry by its id.
async fn find(reader: &Reader, wanted: &str) -> Result<Option<RunRecord>, LogError> {
    Ok(RunSearch::of(wanted)
        .read(RunHistory::Reader(reader), None, 1)
        .await?
        .pop())
}

fn print_one(run: &RunRecord, now: i64, listing: &Listing) {
    let style = Style::stdout();
    let detail = &RunDetail::of(run);
    output::line(&style.bold(&format!(
        "run {}: {} {} on {}, epoch {}",
        run.id, run.plugin, run.version, run.node, run.epoch
    )));
    let outcome = styled_outcome(run, style);
    output::line(&format!("outcome   {outcome}: {}", run.summary));
    output::line(&format!("trigger   {}", trigger(run)));
    if let Some(id) = &detail.run_id {
        output::line(&format!("run id    {id}"));
    }
    if let Some(time) = detail.scheduled_at {
        output::line(&format!("scheduled {}", format::time(time)));
    }
    output::line(&format!(
        "time      {}, {}; took {}{}",
        format::time(run.started.0),
        format::ago(run.started.0, now),
        took(run),
        match detail.ticks {
            0 => String::new(),
            ticks => format!(" in {}", format::count(ticks, "tick")),
        }
    ));
    if let Some(reclaimed) = Reclaimed::of_run(run)
        && shows_reclaimed(listing, [Some(reclaimed)])
    {
        output::line(&format!("reclaimed {}", format::reclaimed(&reclaimed)));
    }
    if let Some(totals) = detail.totals.filter(|totals| totals.has_work()) {
        output::line(&format!("whole run {}", totals.describe()));
    }
    if detail.changed_rows > 0 {
        output::line(&format!(
            "changed   {}",
            format::count(detail.changed_rows, "row")
        ));
    }
    if detail.sql_warnings > 0 {
        output::line(&format!("warnings  {} from SQL", detail.sql_warnings));
    }
    let revision = detail
        .revision
        .map_or(String::new(), |number| format!(", revision {number}"));
    output::line(&format!(
        "module    {}{revision}",
        format::short(&run.digest)
    ));
    if detail.ticks > 0 {
        let cpu = format::span(Duration::from_millis(detail.cpu_ms));
        output::line(&format!(
            "used      {cpu} of CPU, {}",
            format::bytes(detail.peak_memory)
        ));
    }
    for who in &detail.asked_by {
        output::line(&format!("asked by  {who}"));
    }
    for id in detail.requests.iter().flatten() {
        output::line(&format!("request   {id}"));
    }
    print_commands(detail, style);
    print_storage(detail, style);
    print_log(detail, style);
}

fn print_commands(detail: &RunDetail, style: Style) {
    const ANSWERS: [&str; 4] = ["applied", "redundant", "rejected", "unknown"];
    output::heading(&style.bold("command results"));
    if detail.commands.is_empty() {
        output::line("  none");
        return;
    }
    let mut columns = vec![("command", Align::Left)];
    columns.extend(ANSWERS.map(|answer| (answer, Align::Right)));
    let mut table = Table::new(&columns);
    for (command, answers) in &detail.commands {
        let counts = ANSWERS.map(|answer| match answers.get(answer) {
            Some(&count) => format::grouped(count),
            None => "-".to_owned(),
        });
        table.row([command.clone()].into_iter().chain(counts));
    }
    table.print(2);
}

fn print_storage(detail: &RunDetail, style: Style) {
    output::heading(&style.bold("storage results"));
    for (outcome, &count) in &detail.deletions {
        let ranges = detail.objects.get(outcome).into_iter().flatten();
        let ranges: Vec<String> = ranges.map(ToString::to_string).collect();
        let (shown, more) = output::cut(&ranges, Some(LISTED));
        let rest = if more.is_some() { " …" } else { "" };
        output::line(&format!(
            "  {outcome}  {}: {}{rest}",
            format::count(count, "object"),
            shown.join(" ")
        ));
    }
    output::line(&format!(
        "  {} in total",
        format::count(detail.storage_requests, "operation")
    ));
}

fn print_log(detail: &RunDetail, style: Style) {
    output::heading(&style.bold("last log lines"));
    let lines = log_lines(detail, style);
    if lines.is_empty() {
        output::line("  none");
    }
    for line in lines {
        output::line(&format!("  {line}"));
    }
}

/// The log lines in a run's details, with their times and levels.
pub(super) fn log_lines(detail: &RunDetail, style: Style) -> Vec<String> {
    let mut lines = Vec::new();
    if detail.log_left_out > 0 {
        lines.push(omitted(detail.log_left_out));
    }
    lines.extend(detail.log.iter().map(|line| log_line(line, style)));
    lines
}

pub(super) fn omitted(lines: u64) -> String {
    format!("… {} omitted", format::count(lines, "line"))
}

pub(super) fn log_line(line: &LogLine, style: Style) -> String {
    let level = match line.level.as_str() {
        "error" => style.bad("error"),
        "warn" => style.warn("warn "),
        level => format!("{level:<5}"),
    };
    format!("{} {level} {}", format::time(line.at), line.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_plugin_name_is_rejected() {
        let names = BTreeSet::from(["kv-census".to_owned()]);
        for known in ["cleaner", "kv-census", "something-else"] {
            check_name(known, &names).expect(known);
        }
        let error = check_name("claener", &names)
            .expect_err("a slip")
            .to_string();
        assert!(error.contains("did you mean `cleaner`?"), "{error}");
    }
}

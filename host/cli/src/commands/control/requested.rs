//! `aedile plugin run`, and the `aedile runs` commands for requested runs.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use aedile_control::{Items, join_clauses};
use aedile_engine::credentials::masked_text;
use aedile_ops::runs::{
    self, Declared, Requested, RequestedRun, RunState, RunTarget, WaitKind, WaitReason,
    follow_request,
};
use aedile_ops::{Cluster, check_name, format};
use serde_json::{Value, json};

use super::{activity, cluster, flags};
use crate::commands;
use crate::config::{Config, Source};
use crate::exit::Exit;
use crate::output::table::{Align, Table};
use crate::output::{self, progress, stderr};
use crate::settings;

const WAITING: &str = "waiting for the run";
/// The characters of an input that a list shows.
const INPUT_WIDTH: usize = 40;

/// Scripts set `AEDILE_WAIT` for rollouts, so only the flag makes these commands wait.
pub(super) fn timeout(config: &Config) -> anyhow::Result<Duration> {
    Ok(match config.source(settings::WAIT) {
        Some(Source::Flag) => flags::wait(config)?,
        _ => Duration::ZERO,
    })
}

/// `aedile plugin run`.
pub(crate) async fn run(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let target = RunTarget::New {
        plugin: check_name(name)?,
        input: config.text(settings::INPUT),
        author: &flags::author(config)?,
        force: config.switch(settings::FORCE)?,
    };
    report(config, &cluster(config, None)?, target).await
}

/// `aedile runs repeat`.
pub(crate) async fn repeat(config: &Config, id: &str) -> anyhow::Result<Exit> {
    let target = RunTarget::Repeat {
        id,
        author: &flags::author(config)?,
        force: config.switch(settings::FORCE)?,
    };
    report(config, &cluster(config, None)?, target).await
}

/// `aedile runs retry`.
pub(crate) async fn retry(config: &Config, run: &str) -> anyhow::Result<Exit> {
    let done = config.switch(settings::DONE)?.then_some(Declared::Done);
    let declared = done.or(config
        .switch(settings::NOT_DONE)?
        .then_some(Declared::NotDone));
    let target = RunTarget::Retry(run, &flags::author(config)?, declared);
    report(config, &cluster(config, None)?, target).await
}

/// `aedile runs resume`.
pub(crate) async fn resume(config: &Config, id: &str) -> anyhow::Result<Exit> {
    report(config, &commands::database(config)?, RunTarget::Resume(id)).await
}

/// What a run waits for, unless that ends by itself in the normal course of events.
fn obstacle(request: &RequestedRun) -> Option<&WaitReason> {
    let reason = request.waits_for.as_ref()?;
    (!matches!(reason.kind, WaitKind::Queue | WaitKind::Retry)).then_some(reason)
}

fn failed_items(request: &RequestedRun) -> Option<String> {
    let items = Items {
        done: request.done_items,
        failed: request.failed_items,
    };
    items.describe_failed()
}

/// Awaits a run. Each new kind of obstacle is reported on standard error.
pub(super) async fn follow(
    cluster: &Cluster,
    target: RunTarget<'_>,
    timeout: Duration,
) -> Result<Requested, aedile_ops::Error> {
    let reported = Mutex::new(None);
    let report_obstacle = |request: &RequestedRun| {
        let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(reason) = obstacle(request)
            && reported.replace(reason.kind) != Some(reason.kind)
        {
            stderr::line(&format!("run {} waits for {}", request.id, reason.text));
        }
    };
    let request = follow_request(cluster, target, timeout, &report_obstacle);
    progress::during(&commands::clock(), WAITING, request, || None).await
}

/// Awaits a run, and prints its result or that it is queued.
async fn report(config: &Config, cluster: &Cluster, target: RunTarget<'_>) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let timeout = timeout(config)?;
    let result = follow(cluster, target, timeout).await?;
    if json {
        let mut document = as_json(&result, timeout);
        if matches!(target, RunTarget::Retry(..)) {
            document["notes"] = json!(result.notes);
        }
        output::json(&document)?;
    } else {
        let verb = match target {
            RunTarget::Resume(_) => "resumed",
            _ => "requested",
        };
        print(&result, verb, timeout);
    }
    Ok(verdict(&result.request, timeout).1)
}

/// The outcome and the exit code for a run after a wait of up to `timeout`.
pub(super) fn verdict(request: &RequestedRun, timeout: Duration) -> (&'static str, Exit) {
    let state = request.state.as_str();
    match request.state {
        RunState::Succeeded => (state, Exit::Ok),
        RunState::Failed | RunState::Cancelled => (state, Exit::Plugin),
        _ if timeout.is_zero() => ("asked", Exit::Ok),
        _ => ("timed-out", Exit::Plugin),
    }
}

pub(super) fn as_json(result: &Requested, timeout: Duration) -> Value {
    let request = &result.request;
    let mut document = json!({
        "outcome": verdict(request, timeout).0,
        "plugin": request.plugin,
        "who": request.who,
        "at": result.at,
        "request": request,
    });
    if let Some(run) = &result.run {
        document["run"] = activity::as_json(run);
    }
    document
}

/// Prints a run's result, or that it is queued. `verb` says what the command has done to it.
pub(super) fn print(result: &Requested, verb: &str, timeout: Duration) {
    let Requested { run, request, .. } = result;
    let (id, plugin, state) = (&request.id, &request.plugin, request.state.as_str());
    if let Some(run) = run {
        output::line(&activity::as_text(run));
    }
    match (request.state, &request.reason) {
        (RunState::Succeeded, _) => {
            if let Some(failed) = failed_items(request) {
                output::line(&format!("run {id} succeeded, but {failed}"));
            }
        }
        (RunState::Failed | RunState::Cancelled, Some(reason)) => {
            output::line(&format!("run {id} {state} ({reason})"));
            if let Some(last) = request.last_run.as_ref().filter(|_| run.is_none()) {
                output::line(&format!("until then: {}", last.summary));
            }
        }
        (RunState::Failed, None) if result.is_held => {}
        (RunState::Failed, None) if request.retry => {
            output::line(&format!("to try again: aedile runs retry {id}"));
        }
        (RunState::Failed, None) => output::line(&format!("to try again: aedile runs repeat {id}")),
        _ if timeout.is_zero() => {
            output::line(&format!(
                "{verb} run {id}; for its result: aedile runs show {id} --wait"
            ));
            if let Some(reason) = obstacle(request) {
                output::line(&format!("it waits for {}", reason.text));
            }
        }
        _ => {
            output::line(&format!(
                "timed out after {}; run {id} is {state} and is not withdrawn",
                format::span(timeout)
            ));
            output::line(&match &request.waits_for {
                Some(reason) => format!("it waits for {}", reason.text),
                None => format!("for its progress: aedile plugin logs {plugin} --follow"),
            });
            if let Some(last) = &request.last_run {
                output::line(&format!("so far: {}: {}", last.outcome, last.summary));
            }
        }
    }
}

/// `aedile runs show` with the id of a requested run.
pub(crate) async fn show(config: &Config, id: &str) -> anyhow::Result<Exit> {
    let cluster = commands::database(config)?;
    let timeout = timeout(config)?;
    if !timeout.is_zero() {
        return report(config, &cluster, RunTarget::Existing(id)).await;
    }
    let request = runs::find(&cluster, id).await?;
    if config.switch(settings::JSON)? {
        output::json(&json!({"request": request}))?;
        return Ok(Exit::Ok);
    }
    output::line(&format!("run {id}: {}", request.state.as_str()));
    let last = request.last_run.as_ref();
    let items = failed_items(&request);
    for (label, value) in [
        (
            "requested",
            Some(format!("{} by {}", format::time(request.at), request.who)),
        ),
        ("input", request.input.as_deref().map(masked_text)),
        (
            if request.retry { "retry of" } else { "run id" },
            request.run_id,
        ),
        ("attempts", Some(request.attempts.to_string())),
        ("waits for", request.waits_for.map(|reason| reason.text)),
        ("retry at", request.retry_at.map(format::time)),
        ("ended", request.ended.map(format::time)),
        (
            "items",
            items.filter(|items| Some(items) != request.reason.as_ref()),
        ),
        ("reason", request.reason),
        (
            "result",
            last.map(|run| format!("{}: {}", run.outcome, run.summary)),
        ),
        (
            "details",
            last.map(|run| format!("aedile runs show {}", run.run)),
        ),
    ] {
        if let Some(value) = value {
            output::line(&format!("{label:<10}{value}"));
        }
    }
    Ok(Exit::Ok)
}

/// `aedile runs cancel`.
pub(crate) async fn cancel(config: &Config, id: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let request = runs::cancel(&commands::database(config)?, id, &flags::author(config)?).await?;
    if json {
        output::json(&json!({"request": request}))?;
    } else if request.state == RunState::Cancelled {
        output::line(&format!(
            "cancelled run {id} after {}",
            format::count(u64::from(request.attempts), "attempt")
        ));
    } else {
        output::line(&format!(
            "cancelling run {id}: its current tick ends first, and may complete it. For the \
             outcome: aedile runs show {id} --wait"
        ));
    }
    Ok(Exit::Ok)
}

/// `aedile runs requested`.
pub(crate) async fn list(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let limit = commands::list_limit(config)?.unwrap_or(usize::MAX);
    let plugin = config.text(settings::OF_PLUGIN);
    let mut requests = runs::list(
        &commands::database(config)?,
        plugin,
        limit.saturating_add(1),
    )
    .await?;
    let more = requests.len() > limit;
    requests.truncate(limit);
    if json {
        output::json(&json!({"requests": requests, "more": more}))?;
        return Ok(Exit::Ok);
    }
    if requests.is_empty() {
        output::line("no requested runs; `aedile plugin run NAME` requests one");
        return Ok(Exit::Ok);
    }
    let columns = [
        "id",
        "state",
        "attempts",
        "requested",
        "by",
        "input",
        "result",
    ];
    let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
    for request in requests {
        let result = result(&request);
        table.row([
            request.id,
            request.state.as_str().to_owned(),
            request.attempts.to_string(),
            format::time(request.at),
            request.who,
            abbreviate(&masked_text(request.input.as_deref().unwrap_or("-"))),
            result,
        ]);
    }
    table.print(0);
    if more {
        output::line("… more requested runs exist; --all lists them");
    }
    Ok(Exit::Ok)
}

/// What has become of a run, or what it waits for.
fn result(request: &RequestedRun) -> String {
    if let Some(reason) = obstacle(request) {
        return format!("waits for {}", reason.text);
    }
    let summary = request.last_run.as_ref().map_or("", |run| &run.summary);
    let ending = request.reason.clone().or_else(|| failed_items(request));
    join_clauses(summary, &ending.unwrap_or_default())
}

/// The beginning of an input, on one line.
fn abbreviate(input: &str) -> String {
    let line = input.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(INPUT_WIDTH) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

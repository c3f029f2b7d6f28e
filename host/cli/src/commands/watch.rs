//! `aedile status --watch`: follows the status until a signal arrives.
//!
//! A terminal is redrawn in place; otherwise each change prints one line. While the
//! database is unreachable, the display says so and gives the age of the data.

use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_log::{LogError, LogErrorKind, Reader, following};
use aedile_ops::Cluster;
use aedile_ops::status::ClusterStatus;
use serde_json::{Value, json};

use crate::commands::{self, SHARED_LEASE, in_force, status};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::screen::Screen;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::signals;

/// Minimum interval between polls.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// A poll reads all metadata, so the pause after it is this many times its duration.
const PAUSE_FACTOR: u32 = 10;
/// Timeout after which the database counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Polls the database, reconnecting after a failure.
struct Watch<'a> {
    config: &'a Config,
    clock: SharedClock,
    limit: u32,
    reader: Option<Reader>,
    cluster: Cluster,
}

impl Watch<'_> {
    async fn read(&mut self) -> anyhow::Result<ClusterStatus> {
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => following(commands::reader(self.config, &self.clock).await?),
        };
        let own = in_force::own_plugins(self.config);
        let report = ClusterStatus::read(&reader, self.limit, &own, Some(&self.cluster)).await?;
        self.reader = Some(reader);
        Ok(report)
    }

    /// Returns the status, or the reason why the database is unreachable.
    ///
    /// # Errors
    /// Any failure that a retry cannot fix.
    async fn poll(&mut self) -> anyhow::Result<Result<ClusterStatus, String>> {
        let clock = self.clock.clone();
        match clock.timeout(TIMEOUT, self.read()).await {
            Ok(Ok(report)) => Ok(Ok(report)),
            Ok(Err(error)) => match error.downcast_ref::<LogError>() {
                Some(log) if log.kind() == LogErrorKind::Unavailable => Ok(Err(log.to_string())),
                _ => Err(error),
            },
            Err(_) => Ok(Err(format!("no response within {} s", TIMEOUT.as_secs()))),
        }
    }
}

/// Shows the status until a signal arrives. The exit code reflects the last poll.
pub(super) async fn run(
    config: &Config,
    extent: status::Extent,
    json: bool,
) -> anyhow::Result<Exit> {
    // Report configuration errors before taking over the screen.
    let cluster = commands::database(config)?;
    let stop = signals::stop_token()?;
    let clock = commands::clock();
    let mut watch = Watch {
        config,
        clock: clock.clone(),
        limit: extent.runs_read(),
        reader: None,
        cluster,
    };
    let mut view = View {
        screen: if json { None } else { Screen::take() },
        json,
        extent,
        last: None,
        last_summary: String::new(),
    };
    let mut reachable = true;
    loop {
        let began = clock.boot();
        let result = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            result = watch.poll() => result?,
        };
        reachable = result.is_ok();
        if !view.show(result, clock.boot(), clock.unix().0) {
            break;
        }
        let pause = (clock.boot().since(began) * PAUSE_FACTOR).max(MIN_INTERVAL);
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = clock.sleep(pause) => {}
        }
    }
    if let Some(reader) = watch.reader {
        let _ = clock.timeout(MIN_INTERVAL, reader.close()).await;
    }
    // Leave the last status on the normal screen.
    if let Some(screen) = view.screen.take() {
        drop(screen);
        view.last
            .iter()
            .for_each(|(report, _)| status::print(report, extent));
    }
    Ok(if reachable { Exit::Ok } else { Exit::Database })
}

/// The state of the display.
struct View {
    screen: Option<Screen>,
    json: bool,
    extent: status::Extent,
    /// The last status read, and when.
    last: Option<(ClusterStatus, BootInstant)>,
    /// The last summary printed.
    last_summary: String,
}

impl View {
    /// Shows a poll's result. Returns `false` once the output is closed.
    fn show(&mut self, result: Result<ClusterStatus, String>, now: BootInstant, unix: i64) -> bool {
        let error = match result {
            Ok(report) => {
                self.last = Some((report, now));
                None
            }
            Err(error) => Some(error),
        };
        if let Some(screen) = &self.screen {
            screen.draw(&self.frame(error.as_deref(), now));
            return true;
        }
        let line = match (&error, &self.last) {
            (Some(error), _) => format!("the database is unreachable: {error}"),
            (None, Some((report, _))) => summary(report),
            (None, None) => return true,
        };
        if line == self.last_summary {
            return true;
        }
        self.last_summary = line;
        if !self.json {
            return output::follow(&format!("{}  {}", format::time(unix), self.last_summary));
        }
        let value: Value = match (&error, &self.last) {
            (None, Some((report, _))) => json!(report),
            _ => json!({ "at": unix, "unreachable": error }),
        };
        output::follow(&value.to_string())
    }

    fn frame(&self, error: Option<&str>, now: BootInstant) -> Vec<String> {
        let style = Style::stdout();
        let mut lines = Vec::new();
        if let Some(error) = error {
            lines.push(style.bad(&format!("the database is unreachable: {error}")));
            lines.push(match &self.last {
                Some((_, at)) => style.bad(&format!(
                    "the status below is {} old and may have changed",
                    format::span(now.since(*at))
                )),
                None => "no status is available yet; retrying".to_owned(),
            });
            lines.push(String::new());
        }
        if let Some((report, _)) = &self.last {
            lines.extend(output::lines(|| status::print(report, self.extent)));
        }
        lines
    }
}

/// A one-line summary, printed whenever it changes.
fn summary(report: &ClusterStatus) -> String {
    let lease = report.leases.iter().find(|row| row.name == SHARED_LEASE);
    let lease = match lease.and_then(|row| Some((row.holder.as_ref()?, row.epoch))) {
        Some((holder, epoch)) => format!("{holder} leads, epoch {epoch}"),
        None => "no leader".to_owned(),
    };
    let (marks, reservations) = report.state.waits();
    let backlog = [
        format::count(marks, "mark"),
        format::count(reservations, "reservation"),
    ];
    let mut parts = vec![lease, backlog.join(", ")];
    let nodes = report.nodes.iter().map(|record| {
        let role = record.status.as_ref().map_or("?".to_owned(), status::role);
        let gone = record.gone && role != "stopped";
        format!("{} {}", record.node, if gone { "gone" } else { &role })
    });
    let nodes: Vec<String> = nodes.collect();
    if !nodes.is_empty() {
        parts.push(nodes.join(", "));
    }
    parts.extend(report.refusal.iter().map(ToString::to_string));
    for record in &report.divergences {
        parts.push(format!("{} has diverged", record.node));
    }
    if let Some(run) = report.runs.first() {
        parts.push(format!(
            "run {}: {} {}: {}",
            run.id, run.plugin, run.outcome, run.summary
        ));
    }
    parts.join("; ").replace(['\n', '\r'], " ")
}

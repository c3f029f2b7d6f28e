//! `aedile plugin logs`.

use std::time::Duration;

use aedile_control::RunDetail;
use aedile_control::model::activity::LogExcerpt;
use aedile_control::model::runs::is_interim;
use aedile_log::RunRecord;
use aedile_ops::follow::{Event, Follower};
use aedile_ops::runs::{POLL_INTERVAL, RunFeed};
use aedile_ops::{check_name, format};
use serde_json::{Value, json};

use super::{cluster, refused};
use crate::commands::{self, LISTED};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::{output, settings, signals};

/// `aedile plugin logs`.
pub(crate) async fn logs(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let mut feed = RunFeed::open(&cluster(config, None)?, name).await?;
    let result = print_logs(config, name, &mut feed).await;
    feed.close().await;
    result.map(|()| Exit::Ok)
}

async fn print_logs(config: &Config, name: &str, feed: &mut RunFeed) -> anyhow::Result<()> {
    let json = config.switch(settings::JSON)?;
    let clock = commands::clock();
    let since = config.since(settings::SINCE, clock.unix().0)?;
    let all = config.switch(settings::EVERY)? || since.is_some();
    let mut runs = feed.poll(if all { usize::MAX } else { LISTED }).await?;
    if runs.is_empty() && !feed.job_exists().await? {
        return Err(refused(format!(
            "there is no job `{name}`; `aedile plugin list` shows the available jobs"
        )));
    }
    runs.retain(|run| since.is_none_or(|since| run.ended.0 >= since));
    let follows = config.switch(settings::FOLLOW)?;
    if runs.is_empty() && !json && !follows {
        output::line(&format!(
            "no runs of {name}. Idle ticks log only on their node; to see the output of one, use \
             `aedile plugin run {name} --wait`"
        ));
    }
    if !follows {
        if json {
            let runs: Vec<_> = runs.iter().map(as_json).collect();
            return output::json(&json!({"plugin": name, "runs": runs}));
        }
        runs.iter().for_each(|run| output::line(&as_text(run)));
        return Ok(());
    }
    let mut follower = Follower::new(if json {
        Vec::new()
    } else {
        std::mem::take(&mut runs)
    });
    // Programs expect every line of JSON to be a finished run.
    let mut poll = async || -> Result<Vec<String>, aedile_ops::Error> {
        if json {
            runs.extend(feed.poll(usize::MAX).await?);
            return Ok(runs
                .drain(..)
                .filter(|run| !is_interim(run))
                .map(|run| as_json(&run).to_string())
                .collect());
        }
        Ok(follower.poll(feed).await?.iter().map(describe).collect())
    };
    let follow = async {
        let mut reachable = true;
        loop {
            match poll().await {
                Ok(lines) if lines.iter().all(|line| output::follow(line)) => reachable = true,
                Ok(_) => return,
                Err(error) if std::mem::take(&mut reachable) => {
                    tracing::warn!(%error, "cannot read the run history; retrying");
                }
                Err(_) => {}
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    };
    signals::stop_token()?.run_until_cancelled(follow).await;
    Ok(())
}

pub(super) fn as_json(run: &RunRecord) -> Value {
    let mut value = commands::runs::as_json(run);
    let detail = RunDetail::of(run);
    value["log"] = json!(detail.log);
    value["log_left_out"] = detail.log_left_out.into();
    value
}

fn describe(event: &Event) -> String {
    match event {
        Event::Line(line) => commands::runs::log_line(line, Style::stdout()),
        Event::Omitted(lines) => commands::runs::omitted(*lines),
        Event::Running(run) => format!(
            "{} {} {} on {}: running for {}: {}",
            format::time(run.started.saturating_add_unsigned(run.elapsed_ms)),
            run.plugin,
            run.version,
            run.node,
            format::span(Duration::from_millis(run.elapsed_ms)),
            commands::runs::progress(run)
        ),
        Event::Ended(run) if LogExcerpt::of_run(run).is_some() => result(run),
        Event::Ended(run) => as_text(run),
    }
}

/// A run's log lines, followed by its result.
pub(super) fn as_text(run: &RunRecord) -> String {
    let mut lines = commands::runs::log_lines(&RunDetail::of(run), Style::stdout());
    lines.push(result(run));
    lines.join("\n")
}

fn result(run: &RunRecord) -> String {
    let outcome = commands::runs::styled_outcome(run, Style::stdout());
    let separator = if run.summary.is_empty() { "" } else { ": " };
    format!(
        "{} run {} of {} {} on {}: {outcome}{separator}{}",
        format::time(run.ended.0),
        run.id,
        run.plugin,
        run.version,
        run.node,
        run.summary
    )
}

//! `aedile explain`: an object's current state and history.

use aedile_ops::explain::ObjectReport;
use aedile_ops::task::Timeline;
use aedile_state::{Registry, StreamId};
use aedile_storage::object_key;

use crate::commands;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format, progress};
use crate::settings;

/// Explain an object.
pub(crate) async fn run(config: &Config, wanted: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let mut cluster = commands::database(config)?;
    if config.text(settings::STORAGE).is_some() {
        let storage = config.storage();
        let storage =
            storage.inspect_err(|error| tracing::warn!("the store was not consulted: {error}"));
        cluster.storage = storage.ok();
    }
    match config
        .orphans()
        .and_then(|orphans| Ok((orphans, config.min_age()?)))
    {
        Ok(settings) => (cluster.orphans, cluster.min_age) = settings,
        Err(error) => tracing::warn!("{error}; assuming the default delays"),
    }
    let reading = cluster.explain(wanted);
    let report = progress::during(&cluster.clock, "reading the log", reading, || None).await?;
    if json {
        output::json(&report.explanation)?;
    } else {
        print(&report);
    }
    Ok(Exit::Ok)
}

fn print(report: &ObjectReport) {
    let found = &report.explanation.state;
    let now = report.now;
    let Timeline { since, steps } = &report.explanation.history;
    let registry = Registry::of(&report.state);
    let style = Style::stdout();
    output::line(&style.bold(&format!(
        "object {}  {}",
        found.object,
        object_key(found.object)
    )));
    output::line(&found.answer);
    if let Some(live) = &found.live {
        let label = |&id: &u64| match registry.name(StreamId(id)) {
            Some(name) => format!("{id} ({})", name.escape_debug()),
            None => id.to_string(),
        };
        let streams: Vec<String> = live.streams.iter().map(label).collect();
        output::line(&format!(
            "  {} of {}, committed {}, of stream {}",
            if live.composite {
                "a composite"
            } else {
                "an object"
            },
            format::bytes(live.size),
            format::ago(live.committed, now),
            streams.join(", ")
        ));
    }
    if let Some(held) = found
        .held
        .as_ref()
        .filter(|held| !found.answer.contains(*held))
    {
        output::line(&format!("  {held}"));
    }
    if let Some(until) = found.reserved_until {
        output::line(&format!("  reserved; expiry {}", format::ago(until, now)));
    }
    if let Some(mark) = &found.mark {
        output::line(&format!(
            "  marked {}, at position {} in the destroyed queue",
            mark.operation, mark.place
        ));
    }
    output::heading(&style.bold(&match since {
        0 => "history from the log".to_owned(),
        since => format!("history from the log (available after row {since})"),
    }));
    if steps.is_empty() {
        output::line("  no command in the log affects this object");
    }
    for step in steps {
        let time = match step.time.map(format::time) {
            Some(time) if step.exact => time,
            Some(time) => format!("after {time}"),
            None => "at an unknown time".to_owned(),
        };
        output::line(&format!("  row {}, {time}: {}", step.index, step.what));
    }
    output::heading(&style.bold("delete results from the run history"));
    if found.deletions.is_empty() {
        output::line("  no retained run lists a delete of this object");
    }
    for deletion in &found.deletions {
        let run = &deletion.run;
        output::line(&format!(
            "  {}, {} to {}: {} {} on {}, epoch {}",
            deletion.outcome,
            format::time(run.started),
            format::time(run.ended),
            run.plugin,
            run.version,
            run.node,
            run.epoch
        ));
    }
}

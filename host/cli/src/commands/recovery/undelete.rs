//! `aedile undelete`.

use aedile_ops::recovery::{DeletedStream, Undelete, UndeleteOutcome, UndeleteReport};

use super::{cluster, print_warnings, ranges, reporting};
use crate::commands::list_limit;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::Align::{Left, Right};
use crate::output::table::Table;
use crate::output::{self, format};
use crate::settings;

/// Lists the deleted streams.
pub(crate) async fn list(config: &Config) -> anyhow::Result<Exit> {
    if config.text(settings::AS).is_some() {
        let reason = "name the stream to restore, as in `aedile undelete /orders --as /copy`";
        return Err(config.invalid(settings::AS, reason.to_owned()).into());
    }
    let json = config.switch(settings::JSON)?;
    let cluster = cluster(config)?;
    let limit = list_limit(config)?.unwrap_or(usize::MAX);
    let deleted =
        reporting(async |progress| cluster.deleted_streams(limit, progress).await).await?;
    if json {
        output::json(&deleted)?;
        return Ok(Exit::Ok);
    }
    let mut table = Table::new(&[
        ("name", Left),
        ("id", Left),
        ("deleted after", Left),
        ("records", Right),
        ("recoverable", Right),
        ("size", Right),
        ("", Left),
    ]);
    for stream in &deleted.streams {
        let id = stream
            .partitions
            .first()
            .map(|partition| format!("stream:{}", partition.stream));
        table.row([
            stream.name.escape_debug().to_string(),
            id.unwrap_or_default(),
            stream
                .deleted_after
                .map_or("unknown".to_owned(), format::time),
            format::grouped(stream.records),
            format::grouped(stream.recoverable),
            format::bytes(stream.bytes),
            note(stream),
        ]);
    }
    if deleted.streams.is_empty() {
        output::line("neither the backups nor the log have a deleted stream");
    } else {
        table.print(0);
    }
    if deleted.more > 0 {
        output::line(&format!("… {} more; --all lists them", deleted.more));
    }
    print_warnings(&deleted.warnings);
    Ok(Exit::Ok)
}

fn note(stream: &DeletedStream) -> String {
    match &stream.restored_as {
        Some(name) => format!("restored as {}", name.escape_debug()),
        None if stream.complete => "complete".to_owned(),
        None if stream.recoverable < stream.records => "records are missing".to_owned(),
        None => "may have had later records".to_owned(),
    }
}

/// Restores one stream, or previews that.
pub(crate) async fn run(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let mut request = Undelete::new(name);
    request.new_name = config.text(settings::AS).map(str::to_owned);
    request.accept_loss = config.switch(settings::ACCEPT_LOSS)?;
    request.trim_gaps = config.switch(settings::TRIM_GAPS)?;
    request.write = config.switch(settings::YES)?;
    let json = config.switch(settings::JSON)?;
    let cluster = cluster(config)?;
    let report = reporting(async |progress| cluster.undelete(&request, progress).await).await?;
    if json {
        output::json(&report)?;
    } else {
        print(&report);
    }
    Ok(Exit::Ok)
}

fn print(report: &UndeleteReport) {
    let deleted = &report.deleted;
    let name = report.name.escape_debug();
    let mut table = Table::new(&[
        ("partition", Right),
        ("was stream", Right),
        ("offsets", Left),
        ("gaps", Left),
    ]);
    for partition in &deleted.partitions {
        table.row([
            partition.partition.to_string(),
            partition.stream.to_string(),
            partition.offsets.to_string(),
            ranges(&partition.gaps),
        ]);
    }
    table.print(0);
    output::line("");
    print_warnings(&report.warnings);
    let records = format!(
        "{} of {} ({})",
        format::grouped(deleted.recoverable),
        format::count(deleted.records, "record"),
        format::bytes(deleted.bytes)
    );
    output::line(&match report.outcome {
        UndeleteOutcome::Restored => {
            Style::stdout().good(&format!("restored {name} with {records}"))
        }
        UndeleteOutcome::Unchanged => format!("{name} has already been restored"),
        _ if deleted.complete => {
            format!("nothing was written; pass --yes to restore {name} with {records}")
        }
        UndeleteOutcome::Preview => format!(
            "{}; nothing was written. Pass --yes --accept-loss to restore {name} with {records}",
            note(deleted)
        ),
    });
}

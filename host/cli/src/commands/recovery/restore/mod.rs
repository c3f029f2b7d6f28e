//! `aedile restore`.

mod changes;
mod next;

use aedile_ops::recovery::{
    Base, Diagnosed, Diagnosis, RESTORE_HOLDER, Restore, RestoreOutcome, RestoreReport,
    restore_or_diagnose,
};
use serde::Serialize;

use super::{cluster, print_warnings, ranges, reporting};
use crate::commands::list_limit;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::Align::{Left, Right};
use crate::output::table::Table;
use crate::output::{self, format};
use crate::{builtins, settings};

const NEXT_STEPS: &str = "start PicoMQ with the same node ids, then run `aedile backup now`, \
    rename any /recovered streams and start Aedile";

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    report: &'a RestoreReport,
    next_command: Option<String>,
}

/// Restores the database, or previews that.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let limit = list_limit(config)?;
    let mut cluster = cluster(config)?;
    cluster.wal = config.wal()?;
    cluster.builtins = builtins::configured_leniently(config);
    let request = request(config, cluster.clock.unix().0)?;
    let Diagnosed {
        request,
        report,
        refusal,
        ..
    } = reporting(async |progress| restore_or_diagnose(&cluster, request, progress).await).await?;
    let next_command = next::command(config, &request, &report);
    if json {
        output::json(&Document {
            report: &report,
            next_command,
        })?;
    } else {
        summary(config, &request, &report);
        if !report.standalone {
            catalog(&report);
            streams(&report, limit);
        }
        changes::print(&report.changes, limit);
        left_out(&report, limit);
        output::line("");
        print_warnings(&report.warnings);
        conclusion(&request, &report, next_command.as_deref());
    }
    refusal.map_or(Ok(Exit::Ok), |error| Err(error.into()))
}

fn request(config: &Config, now: i64) -> anyhow::Result<Restore> {
    Ok(Restore {
        write: config.switch(settings::YES)?,
        accept_loss: config.switch(settings::ACCEPT_LOSS)?,
        copy_records: config.switch(settings::COPY_RECORDS)?,
        rehearsal: config.switch(settings::REHEARSAL)?,
        trim_gaps: config.switch(settings::TRIM_GAPS)?,
        at: past_time(config, settings::AT, now)?,
        until: past_time(config, settings::UNTIL, now)?,
        until_ago: config.distance(settings::UNTIL),
        chain: config.text(settings::CHAIN).map(str::to_owned),
    })
}

fn past_time(config: &Config, setting: settings::Setting, now: i64) -> anyhow::Result<Option<i64>> {
    match config.since(setting, now)? {
        Some(time) if time > now => {
            let reason = format!(
                "{} is in the future; a time without an offset is in UTC",
                format::time(time)
            );
            Err(config.invalid(setting, reason).into())
        }
        time => Ok(time),
    }
}

fn summary(config: &Config, request: &Restore, report: &RestoreReport) {
    let found = match report.diagnosis {
        Diagnosis::Empty => "the database has nothing of this cluster's",
        Diagnosis::Outdated => "the database lacks rows that the archive or the store shows",
        Diagnosis::Forked if report.standalone => "a node has written to an outdated database",
        Diagnosis::Forked => "PicoMQ or Aedile has written to an empty or outdated database",
        Diagnosis::Damaged => "the database is current, but the store is damaged",
        Diagnosis::Current => "the database is current",
    };
    output::line(&format!("found     {found}"));
    if let Some(evidence) = &report.running {
        let reached = report
            .reached
            .map(|time| format!("; read up to its write of {}", format::time(time)));
        output::line(&format!(
            "running   {evidence}{}",
            reached.unwrap_or_default()
        ));
    }
    for (setting, time) in [(settings::AT, request.at), (settings::UNTIL, request.until)] {
        let note = if config.lacks_offset(setting) {
            " (it has no offset, so it was read as UTC)"
        } else {
            ""
        };
        time.inspect(|&time| {
            output::line(&format!("{:<10}{}{note}", setting.name, next::exact(time)))
        });
    }
    if let Some(time) = report.repeats {
        output::line(&format!(
            "repeat    this restore was carried out at {}; everything written since is kept. To go back again, choose another time",
            format::time(time)
        ));
    }
    let base = match &report.base {
        Base::Archive {
            chain, index, time, ..
        } => format!(
            "backup {}, row {index} of {}",
            chain.escape_debug(),
            format::time(*time)
        ),
        Base::Database { index, .. } => format!("the database at row {index}"),
        Base::Bucket => "none: names, trims and deletions are unknown".to_owned(),
    };
    output::line(&format!("base      {base}"));
}

fn catalog(report: &RestoreReport) {
    output::line(&format!("dialect   {}", report.dialect));
    if let Some(evidence) = &report.fork {
        output::line(&format!("fork      {evidence}"));
    }
    if let Some(cut) = report.cut {
        output::line(&format!(
            "cut       writes after {} are set aside",
            format::time(cut)
        ));
    }
    output::line(&format!(
        "objects   {} added, {} new with copies or fillers, {} gone or replaced",
        format::grouped(report.objects_added),
        format::grouped(report.objects_written),
        format::grouped(report.objects_removed)
    ));
    output::line(&format!(
        "next ids  object {}, stream {}",
        report.next_object_id, report.next_stream_id
    ));
}

/// Streams with gaps come first, and are never cut off.
fn streams(report: &RestoreReport, limit: Option<usize>) {
    let mut streams = Vec::from_iter(&report.streams);
    streams.sort_by_key(|stream| stream.gaps.is_empty());
    let with_gaps = streams.partition_point(|stream| !stream.gaps.is_empty());
    let (shown, more) = output::cut(&streams, limit.map(|limit| limit.max(with_gaps)));
    let mut table = Table::new(&[
        ("stream", Right),
        ("name", Left),
        ("readable", Left),
        ("in the write-ahead log", Left),
        ("gaps", Left),
    ]);
    for stream in shown {
        let in_wal = stream
            .wal_node
            .map(|node| format!("{} on node {node}", format::grouped(stream.in_wal)));
        table.row([
            stream.id.to_string(),
            stream
                .name
                .as_deref()
                .unwrap_or_default()
                .escape_debug()
                .to_string(),
            stream.readable.to_string(),
            in_wal.unwrap_or_default(),
            ranges(&stream.gaps),
        ]);
    }
    output::line("");
    table.print(2);
    more.inspect(|more| output::line(&format!("  {more}")));
}

fn left_out(report: &RestoreReport, limit: Option<usize>) {
    if report.left_out.is_empty() {
        return;
    }
    output::heading(&format!(
        "left out, and held until `aedile hold rm {RESTORE_HOLDER}`"
    ));
    let (shown, more) = output::cut(&report.left_out, limit);
    for object in shown {
        output::line(&format!("  object {}: {}", object.id, object.reason));
    }
    more.inspect(|more| output::line(&format!("  {more}")));
}

fn conclusion(request: &Restore, report: &RestoreReport, next_command: Option<&str>) {
    let style = Style::stdout();
    let with_gaps = report
        .streams
        .iter()
        .filter(|stream| !stream.gaps.is_empty());
    if let count @ 1.. = with_gaps.count() {
        let count = format::count(count as u64, "stream");
        output::line(&style.bad(&format!("the store lacks records of {count}")));
    }
    if let Some(key) = &report.saved {
        output::line(&format!("the replaced state is saved as {key}"));
    }
    let damaged = report.damaged_wal.join(" and ");
    if !damaged.is_empty() {
        let text = "the damage may have destroyed a stream's newest records, which leaves no gap";
        output::line(&style.bad(text));
    }
    if report.outcome == RestoreOutcome::Unchanged && report.generation > 0 && !report.standalone {
        output::line("gaps that an earlier restore has filled are not listed again");
    }
    output::line(&match report.outcome {
        RestoreOutcome::Restored if report.standalone && report.rehearsal => {
            style.good("rehearsed; the store is unchanged. Examine the database with `aedile check`")
        }
        RestoreOutcome::Restored if report.standalone => style.good(
            "restored; the database is pending until you confirm it. Once no node uses the former \
             database, run `aedile store confirm` and start the nodes. Never confirm a staging \
             copy, whose jobs would act a second time: make that as docs/operate/moving.md describes",
        ),
        RestoreOutcome::Restored if report.rehearsal => style.good(
            "rehearsed; the store is unchanged. Examine the database with `aedile check`, and never start PicoMQ on it",
        ),
        RestoreOutcome::Restored | RestoreOutcome::Unchanged if !damaged.is_empty() => {
            style.warn(&format!(
                "the intact records are restored; unless this is a rehearsal, move {} out of the \
                 store. After that, {NEXT_STEPS}",
                damaged.escape_debug()
            ))
        }
        RestoreOutcome::Restored => style.good(&format!(
            "restored; unless this is a rehearsal, {NEXT_STEPS}"
        )),
        RestoreOutcome::Unchanged => {
            style.good("the database already matches the store; nothing was written")
        }
        _ if next_command.is_none() => style.good("the cluster is running, and needs no restore"),
        _ if request.rehearsal => "nothing was written. To rehearse, run:".to_owned(),
        _ if next::is_rehearsal(request, report) => "nothing was written. If the cluster has lost its \
             database, stop every node and preview again. To rehearse, run:".to_owned(),
        RestoreOutcome::Preview => {
            let steps = match report.running {
                Some(_) if report.standalone => "stop every node, and run",
                Some(_) => "stop every PicoMQ and Aedile node, and run",
                None => "run",
            };
            match report.losses.join(", and ") {
                losses if losses.is_empty() => format!("nothing was written. To restore, {steps}:"),
                losses => format!("nothing was written. To restore although {losses}, {steps}:"),
            }
        }
    });
    next_command.inspect(|command| output::line(&format!("  {command}")));
}

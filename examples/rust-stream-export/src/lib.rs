//! Exports the stream that a run names as JSON Lines, then deletes it.
//!
//! The files are the only state, so any tick can continue where another stopped:
//!
//! 1. Records are written to `pieces/<stream>/<first offset>-<next offset>`.
//! 2. At the stream's end, the pieces are joined into `streams/<name>/<stream>-<end offset>.jsonl`.
//! 3. The stream is deleted if it still ends there. Otherwise the next tick adds pieces.
//! 4. The pieces of streams that no longer exist are removed.

mod lines;
mod pieces;

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_plugin::{Answer, Error, Failure, Host, Plugin, Report, StreamEnd, StreamId};
use serde::Deserialize;

use crate::pieces::Pieces;

/// Keeps a tick well within the default CPU and wall limits.
const PIECES_PER_TICK: u64 = 32;
const RECORDS_PER_READ: u32 = 2000;

/// The plugin.
#[derive(Debug)]
pub struct Export;

/// There is nothing to configure.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Input {
    stream: String,
}

impl Plugin for Export {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn run(host: &mut impl Host, _: &Config) -> Result<Report, Error> {
        let input = host
            .input()
            .map(|text| serde_json::from_str::<Input>(&text))
            .transpose();
        let input = input
            .map_err(|error| format!(r#"expected the input {{"stream": "/NAME"}}: {error}"#))?;
        let name = input.map(|input| input.stream);
        let (mut partitions, existing) = find(host, name.as_deref())?;
        pieces::remove(host, |stream| !existing.contains(&stream))?;
        match name {
            Some(name) if !partitions.is_empty() => Ok(export(host, &name, &mut partitions)?),
            // An earlier leader has deleted it.
            Some(name) if is_exported(host, &name)? => Ok(finished(&name, 0)),
            Some(name) => Err(format!("there is no stream {name:?}").into()),
            None => Ok(Report::idle()),
        }
    }
}

fn finished(name: &str, done: u64) -> Report {
    Report {
        summary: format!("exported and deleted {name}"),
        done,
        ..Report::idle()
    }
}

/// The partitions of `name`, and the ids of all streams.
fn find(
    host: &impl Host,
    name: Option<&str>,
) -> Result<(Vec<Pieces>, BTreeSet<StreamId>), Failure> {
    let (mut partitions, mut existing) = (Vec::new(), BTreeSet::new());
    loop {
        let page = host.stream_usage(existing.last().copied(), 2000)?;
        if page.is_empty() {
            return Ok((partitions, existing));
        }
        for stream in page {
            existing.insert(stream.id);
            if name.is_some() && stream.name.as_deref() == name {
                partitions.push(Pieces::load(host, stream.id)?);
            }
        }
    }
}

fn folder(name: &str) -> String {
    format!("streams/{}/", name.trim_start_matches('/'))
}

fn is_exported(host: &impl Host, name: &str) -> Result<bool, Failure> {
    let folder = folder(name);
    Ok(pieces::list(host, &folder)?
        .iter()
        .any(|key| !key[folder.len()..].contains('/')))
}

fn export(host: &mut impl Host, name: &str, partitions: &mut [Pieces]) -> Result<Report, Failure> {
    let mut report = Report {
        more: true,
        ..Report::idle()
    };
    let mut written = 0;
    for pieces in &mut *partitions {
        loop {
            if written >= PIECES_PER_TICK || host.should_stop() {
                report.summary = format!(
                    "exporting {name}: stream {} is at offset {}",
                    pieces.stream, pieces.end
                );
                return Ok(report);
            }
            let page = host.read_records(pieces.stream, pieces.end, RECORDS_PER_READ)?;
            if page.start_offset > pieces.end && pieces.end > 0 {
                host.warn(&format!(
                    "offsets {}..{} were trimmed before their export",
                    pieces.end, page.start_offset
                ));
            }
            written += pieces.append(host, &page)?;
            report.done += page.items.len() as u64;
            if page.next_offset >= page.end_offset {
                break;
            }
        }
    }
    let mut ends = Vec::new();
    for pieces in &*partitions {
        pieces.join(host, &folder(name))?;
        ends.push(StreamEnd {
            id: pieces.stream,
            end_offset: pieces.end,
        });
    }
    match host.delete_named_at(name, &ends)? {
        Answer::Applied | Answer::Redundant => {
            pieces::remove(host, |stream| ends.iter().any(|end| end.id == stream))?;
            return Ok(finished(name, report.done));
        }
        Answer::Rejected(reason) if !has_grown(host, &ends)? => {
            return Err(Failure::retry(
                Duration::from_secs(10),
                format!("{name} is exported, but not deleted: {reason}"),
            ));
        }
        Answer::Rejected(_) | Answer::Unknown => {
            report.summary = format!("{name} has changed during its export")
        }
    }
    Ok(report)
}

fn has_grown(host: &impl Host, ends: &[StreamEnd]) -> Result<bool, Failure> {
    for end in ends {
        if host.read_records(end.id, end.end_offset, 0)?.end_offset > end.end_offset {
            return Ok(true);
        }
    }
    Ok(false)
}

aedile_plugin::export!(Export);

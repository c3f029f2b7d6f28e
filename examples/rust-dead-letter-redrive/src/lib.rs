//! Copies each record of a dead-letter stream to another stream, once.
//!
//! Every copy has a header with its offset in the source, so the target shows what has been copied.
//! An append succeeds only at the offset up to which this tick has searched the target, so it fails
//! if another leader got there first. The stored progress only shortens the search, and may be stale.

#[cfg(test)]
mod tests;

use aedile_plugin::{AppendError, Error, Host, NewRecord, Plugin, Report, StreamId, StreamRecord};
use serde::Deserialize;

/// The host's largest page.
const BATCH: u32 = 2000;
/// Bounds the search after a crash, and what a dry run keeps in memory.
const BATCHES_PER_TICK: usize = 16;

const TRIMMED: &str = "the target was trimmed before it was searched for copies; \
    if the trimmed part held none, set `target-offset` to an offset that the target still has";

/// The plugin.
#[derive(Debug)]
pub struct Redrive;

/// The configuration, which `manifest.json` describes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    source: String,
    target: String,
    #[serde(default)]
    target_offset: u64,
}

impl Plugin for Redrive {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn run(host: &mut impl Host, config: &Config) -> Result<Report, Error> {
        let Some(source) = host.describe_stream(&config.source)? else {
            return Ok(Report::idle());
        };
        let target = match host.describe_stream(&config.target)? {
            Some(target) => target.partitions,
            None => vec![host.create_stream(&config.target, &source.content_type)?],
        };
        match (&source.partitions[..], &target[..]) {
            (&[from], &[to]) if from != to => copy(host, from, to, config.target_offset),
            _ => Err("source and target must be different streams with one partition each".into()),
        }
    }
}

/// Below the offset `end`, the target holds a copy of every source record below `next`.
fn copy(host: &mut impl Host, from: StreamId, to: StreamId, skip: u64) -> Result<Report, Error> {
    let tag = format!("redrive-{from}-{to}");
    let saved: (u64, u64) = host.get_json(&tag)?.unwrap_or_default();
    let (mut next, mut end) = (saved.0, saved.1.max(skip));
    let target = host.read_records(to, end, BATCH)?;
    if target.start_offset > end {
        return Err(TRIMMED.into());
    }
    for offset in target.items.iter().filter_map(|record| record.header(&tag)) {
        next = next.max(str::from_utf8(offset)?.parse::<u64>()? + 1);
    }
    end = target.next_offset;
    let mut report = Report::idle();
    report.more = true;
    for _ in 0..BATCHES_PER_TICK {
        if end < target.end_offset || host.should_stop() {
            break;
        }
        let page = host.read_records(from, next, BATCH)?;
        if page.items.is_empty() {
            next = page.next_offset;
            report.more = next < page.end_offset;
            break;
        }
        let batch = Vec::from_iter(page.items.into_iter().map(|record| tagged(record, &tag)));
        end = match host.append_records(to, end, &batch) {
            Err(AppendError::WrongOffset(_)) => break,
            appended => appended?,
        };
        next = page.next_offset;
        report.done += batch.len() as u64;
        report.summary = format!("records copied: {}", report.done);
    }
    if (next, end) != saved {
        host.set_json(&tag, &(next, end))?;
    }
    Ok(report)
}

fn tagged(record: StreamRecord, tag: &str) -> NewRecord {
    let offset = record.offset.to_string();
    NewRecord::from(record).with_header(tag, offset)
}

aedile_plugin::export!(Redrive);

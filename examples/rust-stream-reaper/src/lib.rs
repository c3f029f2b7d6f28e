//! Deletes idle streams whose names match a pattern.

use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

use aedile_plugin::{Answer, Error, Host, Plugin, Report, TimestampMs};
use serde::Deserialize;

/// Keeps a tick well below the default limit of 10,000 commands.
const DELETES_PER_TICK: u64 = 100;

/// The plugin.
#[derive(Debug)]
pub struct Reaper;

/// The configuration, which `manifest.json` describes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pattern: String,
    #[serde(deserialize_with = "aedile_plugin::duration::deserialize")]
    idle: Duration,
}

impl Plugin for Reaper {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(Config { pattern, .. }: &Config) -> Result<(), String> {
        if !pattern.starts_with('/') || pattern.trim_matches(['/', '*']).is_empty() {
            return Err(
                "pattern must start with / and contain part of a name, as in /tmp/*".into(),
            );
        }
        Ok(())
    }

    fn run(host: &mut impl Host, config: &Config) -> Result<Report, Error> {
        let idle = i64::try_from(config.idle.as_millis()).unwrap_or(i64::MAX);
        let cutoff = host.now().saturating_sub(idle);
        let mut report = Report::idle();
        for (name, committed) in last_commits(host, &config.pattern)? {
            // A stream without a commit may have just been created.
            if committed.is_none_or(|time| time > cutoff) {
                continue;
            }
            if report.done == DELETES_PER_TICK || host.should_stop() {
                report.more = true;
                break;
            }
            match host.delete_named_streams(slice::from_ref(&name))?.pop() {
                Some(Answer::Applied) => {
                    host.info(&format!("deleted {name}"));
                    report.done += 1;
                }
                Some(Answer::Rejected(reason)) => {
                    host.warn(&format!("cannot delete {name}: {reason}"));
                    report.failed += 1;
                }
                // Already deleted, or unknown: the next tick checks again.
                _ => {}
            }
        }
        if report.done + report.failed > 0 {
            report.summary = format!(
                "streams deleted: {}, refused: {}",
                report.done, report.failed
            );
        }
        Ok(report)
    }
}

/// The latest commit under each matching name. The partitions of a topic share a name.
fn last_commits(
    host: &mut impl Host,
    pattern: &str,
) -> Result<BTreeMap<String, Option<TimestampMs>>, Error> {
    let mut commits = BTreeMap::new();
    let mut page = host.stream_usage(None, 2000)?;
    while let Some(after) = page.last().map(|stream| stream.id) {
        for stream in page {
            if let Some(name) = stream.name.filter(|name| matches(pattern, name)) {
                let latest = commits.entry(name).or_insert(None);
                *latest = stream.last_committed.max(*latest);
            }
        }
        page = host.stream_usage(Some(after), 2000)?;
    }
    Ok(commits)
}

/// Whether all of `name` matches `pattern`, in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == name;
    };
    name.strip_prefix(first)
        .and_then(|rest| rest.strip_suffix(last))
        .and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

aedile_plugin::export!(Reaper);

//! Trims streams by age and size, and deletes abandoned streams.
//!
//! **Age.** Data is appended in offset order, an object is committed after its data was
//! appended, and compaction never moves a commit time earlier. All data before an object's
//! end offset is therefore at least as old as that object's commit time. A stream is
//! trimmed to the highest end offset of any object older than `max-age`, so newer data is
//! never trimmed.
//!
//! **Size.** Objects shared by several streams cannot be attributed to one stream and are
//! not counted. The oldest objects are trimmed as long as at least `max-bytes` remains.
//!
//! **Abandoned streams.** PicoMQ deletes a stream's name first, so a crash can leave a
//! closed, unnamed stream. It is deleted once its newest data is older than
//! `delete-unnamed-after`. That age is known only if the last object reaches the stream's
//! end offset; other streams, including those without objects, are kept.
//!
//! The host revalidates each command, and the log checks the stream epoch. A trim marks no
//! objects: the `trimmed` plugin removes them from the catalog.

mod config;
mod names;
#[cfg(test)]
mod tests;

use aedile_plugin::{
    Answer, Failure, Host, Plugin, Report, Stream, StreamAt, StreamCursor, StreamId, StreamObject,
    Streams, TimestampMs, Trim,
};

pub use config::{Config, Rule};
use names::Names;

/// Stream objects per page.
const PAGE: u32 = 1000;

/// Streams per host call.
const BATCH: usize = 256;

/// Maximum commands per tick, including rejected ones. The host's limit is 10 000.
const MAX_COMMANDS: usize = 9000;

/// The plugin.
#[derive(Debug)]
pub struct Retention;

impl Plugin for Retention {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let names = Names::load(host, config);
        let mut work = Work::default();
        let end = work.run(host, config, &names);
        if let conflicting @ 1.. = names.conflicting() {
            host.warn(&format!(
                "skipped {conflicting} streams whose names match different rules"
            ));
        }
        if work.closed > 0 {
            host.warn(&format!(
                "skipped {} closed streams that are due for a trim; set --picomq-url to trim them",
                work.closed
            ));
        }
        if let Some(problem) = &names.problem {
            host.warn(&format!(
                "some names cannot be read, so no stream is deleted and some may not be trimmed: \
                 {problem}"
            ));
        }
        let used = names.used();
        for (at, rule) in config.rules.iter().enumerate() {
            if !used.contains(&at) {
                host.warn(&format!(
                    "the rule for {:?} matches no stream",
                    rule.streams
                ));
            }
        }
        for (name, by) in [
            ("trimmed", work.trimmed),
            ("deleted", work.deleted),
            ("rejected", work.rejected),
        ] {
            if by > 0 {
                host.count(name, by);
            }
        }
        if let Some(why) = &work.first_rejection {
            host.warn(&format!("{} streams were rejected: {why}", work.rejected));
        }
        match end {
            Ok(waiting) => Ok(work.report(waiting)),
            Err(failure) if work.done() == 0 => Err(failure),
            Err(failure) => {
                host.warn(&format!("stopped early: {failure:?}"));
                Ok(work.report(false))
            }
        }
    }
}

/// The pending commands and counters of one tick.
#[derive(Debug, Default)]
struct Work {
    trims: Vec<Trim>,
    deletes: Vec<StreamAt>,
    /// Commands sent so far; `accepted` excludes the rejected ones.
    sent: usize,
    accepted: usize,
    trimmed: u64,
    deleted: u64,
    rejected: u64,
    unknown: u64,
    /// Closed streams that are due for a trim, which this host cannot make.
    closed: u64,
    first_rejection: Option<String>,
}

impl Work {
    /// Processes streams until all are visited, the budget is exhausted or the host
    /// requests a stop. Returns whether work may remain.
    fn run(
        &mut self,
        host: &mut impl Host,
        config: &Config,
        names: &Names,
    ) -> Result<bool, Failure> {
        let mut streams = Streams::begin(host);
        loop {
            // Rejected commands do not count against `streams_per_tick`.
            let budget =
                (config.streams_per_tick as usize - self.accepted).min(MAX_COMMANDS - self.sent);
            let waiting = self.gather(host, config, names, &mut streams, budget);
            self.send(host)?;
            if !waiting || budget == 0 || host.should_stop() {
                return Ok(waiting);
            }
        }
    }

    /// Queues up to `budget` commands. Returns false once all streams have been visited.
    fn gather(
        &mut self,
        host: &impl Host,
        config: &Config,
        names: &Names,
        streams: &mut Streams,
        budget: usize,
    ) -> bool {
        let now = host.now();
        while self.trims.len() + self.deletes.len() < budget && !host.should_stop() {
            let Some(stream) = streams.next(host) else {
                return false;
            };
            if let Some(rule) = names.rule(stream.id).and_then(|at| config.rules.get(at)) {
                match trim_offset(host, now, &stream, rule) {
                    Some(start_offset) if stream.opened || names.trims_closed => {
                        self.trims.push(Trim {
                            id: stream.id,
                            epoch: stream.epoch,
                            start_offset,
                        });
                    }
                    Some(_) => self.closed += 1,
                    None => {}
                }
            } else if let Some(age) = config.delete_unnamed_after
                && !stream.opened
                && names.unnamed(stream.id)
                && abandoned(host, before(now, age), &stream)
            {
                self.deletes.push(StreamAt {
                    id: stream.id,
                    epoch: stream.epoch,
                });
            }
        }
        true
    }

    fn send(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        for call in std::mem::take(&mut self.trims).chunks(BATCH) {
            let answers = host.trim_stream(call)?;
            self.trimmed += self.tally(call.iter().map(|trim| trim.id), answers);
        }
        for call in std::mem::take(&mut self.deletes).chunks(BATCH) {
            let answers = host.delete_stream(call)?;
            self.deleted += self.tally(call.iter().map(|at| at.id), answers);
        }
        Ok(())
    }

    /// Records the answers and returns how many were applied.
    fn tally(&mut self, ids: impl Iterator<Item = StreamId>, answers: Vec<Answer>) -> u64 {
        let mut applied = 0;
        for (id, answer) in ids.zip(answers) {
            self.sent += 1;
            self.accepted += usize::from(!matches!(answer, Answer::Rejected(_)));
            match answer {
                Answer::Applied => applied += 1,
                // Another lease holder already made the change.
                Answer::Redundant => {}
                // The next tick sees whether it was applied.
                Answer::Unknown => self.unknown += 1,
                Answer::Rejected(rule) => {
                    self.rejected += 1;
                    self.first_rejection
                        .get_or_insert_with(|| format!("stream {id}: {rule}"));
                }
            }
        }
        applied
    }

    fn done(&self) -> u64 {
        self.trimmed + self.deleted
    }

    fn report(&self, waiting: bool) -> Report {
        let mut parts = Vec::new();
        for (count, what) in [
            (self.trimmed, "trimmed"),
            (self.deleted, "deleted"),
            (self.unknown, "with an unknown result"),
            (self.rejected, "rejected"),
        ] {
            if count > 0 {
                parts.push(format!("{count} {what}"));
            }
        }
        let summary = if parts.is_empty() {
            String::new()
        } else {
            format!("streams: {}", parts.join(", "))
        };
        Report {
            summary,
            done: self.done(),
            failed: self.rejected,
            more: waiting && self.done() > 0,
        }
    }
}

fn before(now: TimestampMs, age: std::time::Duration) -> TimestampMs {
    let age = TimestampMs::try_from(age.as_millis()).unwrap_or(TimestampMs::MAX);
    now.saturating_sub(age)
}

/// The stream's new start offset under `rule`, or `None` if it needs no trim.
fn trim_offset(host: &impl Host, now: TimestampMs, stream: &Stream, rule: &Rule) -> Option<u64> {
    let old = rule.max_age.map(|age| before(now, age));
    let mut excess = rule.max_bytes.map(|max| {
        let mut total = 0_u64;
        for_each_object(host, stream, |object| {
            total = total.saturating_add(object.size)
        });
        total.saturating_sub(max)
    });
    let mut start = stream.start_offset;
    for_each_object(host, stream, |object| {
        if old.is_some_and(|old| object.committed <= old) {
            start = start.max(object.end_offset);
        }
        // Trim the oldest objects while at least `max_bytes` remains.
        match &mut excess {
            Some(left) if object.size <= *left => {
                *left -= object.size;
                start = start.max(object.end_offset);
            }
            // Stop at the first object that must be kept, because later ones are newer.
            Some(left) => *left = 0,
            None => {}
        }
    });
    // Clamp the offset in case a corrupt object extends past the end of its stream.
    let start = start.min(stream.end_offset);
    (start > stream.start_offset).then_some(start)
}

/// Whether a closed stream's last object reaches its end and is old enough.
fn abandoned(host: &impl Host, old: TimestampMs, stream: &Stream) -> bool {
    let mut last: Option<StreamObject> = None;
    let mut young = false;
    for_each_object(host, stream, |object| {
        young |= object.committed > old;
        if last.is_none_or(|last| object.end_offset > last.end_offset) {
            last = Some(*object);
        }
    });
    !young && last.is_some_and(|last| last.end_offset == stream.end_offset)
}

/// Visits the objects that end after the stream's start offset, in offset order.
fn for_each_object(host: &impl Host, stream: &Stream, mut visit: impl FnMut(&StreamObject)) {
    let mut cursor: Option<StreamCursor> = None;
    loop {
        let page = host.stream_objects(stream.id, cursor, PAGE);
        let Some(last) = page.last() else {
            return;
        };
        cursor = Some(StreamCursor {
            start_offset: last.start_offset,
            id: last.id,
        });
        for object in page
            .iter()
            .filter(|object| object.end_offset > stream.start_offset)
        {
            visit(object);
        }
    }
}

aedile_plugin::export!(Retention);

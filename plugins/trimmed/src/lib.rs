//! Removes objects that end at or below their stream's start offset from the catalog. This
//! marks them destroyed, and the cleaner then deletes them.
//!
//! A trim advances a stream's start offset but marks no objects. PicoMQ's log always
//! rejects PicoMQ's own cleanup command, so without this plugin a trimmed object remains
//! until its stream is deleted. The host rechecks each object and rejects any that ends
//! after the start offset.
//!
//! Objects shared by several streams are skipped, because only their owner can rewrite
//! them.

mod config;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use aedile_plugin::{
    Answer, Compaction, Failure, Host, ObjectId, Plugin, Report, Stream, StreamCursor, StreamId,
    Streams,
};

pub use config::Config;

/// Stream objects per page.
const PAGE: u32 = 1000;

/// Compactions per host call.
const BATCH: usize = 64;

/// Maximum compactions per tick. The host's limit is 10 000.
const MAX_COMMANDS: usize = 9000;

/// Rejected compactions, by stream and reason.
type Rejected = BTreeMap<(StreamId, String), Vec<Compaction>>;

/// The plugin.
#[derive(Debug)]
pub struct Trimmed;

impl Plugin for Trimmed {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let mut work = Work::default();
        let end = work.run(host, config);
        for (name, by) in [("unindexed", work.done), ("rejected", work.rejected)] {
            if by > 0 {
                host.count(name, by);
            }
        }
        if let Some((stream, why)) = &work.first_rejection {
            host.warn(&format!(
                "{} objects were rejected; stream {stream}: {why}",
                work.rejected
            ));
        }
        match end {
            Ok(waiting) => Ok(work.report(waiting)),
            Err(failure) if work.done == 0 => Err(failure),
            Err(failure) => {
                let reason = match &failure {
                    Failure::Retry(retry) => &retry.reason,
                    Failure::Reject(text) => text,
                };
                host.warn(&format!("stopped early: {reason}"));
                Ok(work.report(false))
            }
        }
    }
}

/// The pending commands and counters of one tick.
#[derive(Debug, Default)]
struct Work {
    pending: Vec<Compaction>,
    /// Objects queued or sent, excluding rejected ones.
    gathered: u32,
    /// Commands so far, sent or not.
    commands: usize,
    /// Objects that left the catalog.
    done: u64,
    rejected: u64,
    unknown: u64,
    /// Streams to skip for the rest of the tick, because the whole stream was rejected.
    skipped: BTreeSet<StreamId>,
    /// The first stream with a rejection, and the reason.
    first_rejection: Option<(StreamId, String)>,
}

impl Work {
    /// Processes streams until all are visited, the budget is exhausted or the host
    /// requests a stop. Returns whether work may remain.
    fn run(&mut self, host: &mut impl Host, config: &Config) -> Result<bool, Failure> {
        let mut streams = Streams::begin(host);
        while let Some(stream) = streams.next(host) {
            // Skip streams that were never trimmed or never opened.
            if stream.start_offset == 0 || stream.epoch < 0 {
                continue;
            }
            if host.should_stop() || !self.gather(host, config, &stream)? {
                self.send(host)?;
                return Ok(true);
            }
        }
        self.send(host)?;
        Ok(false)
    }

    /// Queues a stream's trimmed objects. Returns false once the budget is exhausted.
    fn gather(
        &mut self,
        host: &mut impl Host,
        config: &Config,
        stream: &Stream,
    ) -> Result<bool, Failure> {
        let mut cursor: Option<StreamCursor> = None;
        let mut objects = Vec::new();
        loop {
            let page = host.stream_objects(stream.id, cursor, PAGE);
            // Objects are sorted by start offset, so stop at the first untrimmed one.
            let below = page
                .iter()
                .take_while(|object| object.start_offset < stream.start_offset);
            let mut seen = 0;
            for object in below {
                seen += 1;
                if object.end_offset > stream.start_offset {
                    continue;
                }
                if self.is_full(config) {
                    self.push(stream, &mut objects);
                    self.send(host)?;
                    // Rejections may have freed some of the budget.
                    if self.is_full(config) {
                        return Ok(false);
                    }
                }
                if self.skipped.contains(&stream.id) {
                    return Ok(true);
                }
                self.gathered += 1;
                objects.push(object.id);
                if objects.len() == config.objects_per_command as usize {
                    self.push(stream, &mut objects);
                    if self.pending.len() >= BATCH {
                        self.send(host)?;
                    }
                }
            }
            match page.last() {
                Some(last) if seen == page.len() => {
                    cursor = Some(StreamCursor {
                        start_offset: last.start_offset,
                        id: last.id,
                    });
                }
                _ => {
                    self.push(stream, &mut objects);
                    return Ok(true);
                }
            }
        }
    }

    fn is_full(&self, config: &Config) -> bool {
        self.gathered >= config.objects_per_tick || self.commands >= MAX_COMMANDS
    }

    fn push(&mut self, stream: &Stream, objects: &mut Vec<ObjectId>) {
        if !objects.is_empty() {
            self.commands += 1;
            self.pending.push(Compaction {
                id: stream.id,
                epoch: stream.epoch,
                objects: std::mem::take(objects),
            });
        }
    }

    /// Sends the pending commands. Rejected commands are bisected and retried, so that one
    /// held object does not block the others.
    fn send(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        let mut round = std::mem::take(&mut self.pending);
        while !round.is_empty() {
            let mut rejected = Rejected::new();
            for call in round.chunks(BATCH) {
                let answers = host.compact_away(call)?;
                for (compaction, answer) in call.iter().zip(answers) {
                    let count = compaction.objects.len() as u64;
                    match answer {
                        Answer::Applied => self.done += count,
                        // Another lease holder already made the change.
                        Answer::Redundant => {}
                        // The next tick sees whether it was applied.
                        Answer::Unknown => self.unknown += count,
                        Answer::Rejected(rule) => rejected
                            .entry((compaction.id, rule))
                            .or_default()
                            .push(compaction.clone()),
                    }
                }
            }
            round = self.bisect(host, rejected);
        }
        Ok(())
    }

    /// Splits the rejected commands that are worth retrying, and returns the objects of the
    /// others to the tick's budget.
    fn bisect(&mut self, host: &impl Host, rejected: Rejected) -> Vec<Compaction> {
        let mut halves = Vec::new();
        for ((stream, rule), commands) in rejected {
            if let [command] = &commands[..]
                && command.objects.len() > 1
                && self.commands < MAX_COMMANDS
                && !host.should_stop()
            {
                self.commands += 2;
                let (one, other) = command.objects.split_at(command.objects.len() / 2);
                halves.extend([one, other].map(|objects| Compaction {
                    objects: objects.to_vec(),
                    ..*command
                }));
                continue;
            }
            // Disjoint commands were rejected for the same reason, so that reason applies
            // to the whole stream.
            if commands.len() > 1 {
                self.skipped.insert(stream);
            }
            let count: usize = commands.iter().map(|command| command.objects.len()).sum();
            self.gathered -= u32::try_from(count).unwrap_or(self.gathered);
            self.rejected += count as u64;
            self.first_rejection.get_or_insert((stream, rule));
        }
        halves
    }

    fn report(&self, waiting: bool) -> Report {
        let mut parts = Vec::new();
        for (count, what) in [
            (self.done, "unindexed"),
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
            format!("trimmed objects: {}", parts.join(", "))
        };
        Report {
            summary,
            done: self.done,
            failed: self.rejected,
            more: waiting && self.done > 0,
        }
    }
}

aedile_plugin::export!(Trimmed);

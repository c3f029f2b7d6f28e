//! Records a tick's log lines and call results for the run history.
//!
//! The record is stored in a database row, so it is bounded. It keeps the last lines, which
//! usually explain how the tick ended, and counts the rest.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use aedile_control::model::activity::{LogLine, LogPosition};
use aedile_control::runs::run_mark::RunMark;
use aedile_control::{IdRange, RunDetail};
use aedile_guard::Item;
use aedile_outbound::http::Delivery;

use super::log_buffer::LogBuffer;
use super::sql::tally::STATEMENT;

/// Maximum log lines per run.
const LINES: usize = 20;
/// Longest line, in characters.
const LINE: usize = 300;
/// Maximum id ranges per run.
const RANGES: usize = 100;

/// The commands that change a key.
const KEY_COMMANDS: [&str; 3] = ["PutKv", "PutKvIfAbsent", "DeleteKv"];

/// Result counts by command name.
type Commands = BTreeMap<&'static str, BTreeMap<&'static str, u64>>;

/// What a call to an outside service says about its tick. None creates work for other plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Impact {
    /// An idle tick makes such calls too.
    None,
    /// It is no work, but belongs in the history.
    Failure,
    /// It has failed, but may have committed a write.
    UnknownCommit,
    /// It is work, although it may have changed nothing.
    Attempt,
    /// It is work, and counts as one change.
    Change,
    /// It has committed a write, which is work if it changed rows.
    Commit { rows: u64 },
}

/// One counted result of a call to an outside service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallRecord {
    pub(super) command: &'static str,
    pub(super) answer: &'static str,
    pub(super) impact: Impact,
}

impl CallRecord {
    pub(super) fn new(command: &'static str, answer: &'static str, impact: Impact) -> Self {
        Self {
            command,
            answer,
            impact,
        }
    }
}

/// The record of one or more consecutive ticks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TickRecord {
    lines: VecDeque<LogLine>,
    left_out: u64,
    /// The place after the last line.
    log_end: Option<LogPosition>,
    answers: BTreeMap<&'static str, u64>,
    commands: Commands,
    /// The applied commands, and the calls that count as a change.
    applied: u64,
    /// Whether a call has had each [`Impact`].
    has_attempt: bool,
    has_change: bool,
    pub(crate) has_failure: bool,
    pub(crate) has_commit: bool,
    pub(crate) has_unknown_commit: bool,
    /// The shortest retention of the keys that its transactions had.
    key_retention: Option<Duration>,
    has_keyless_write: bool,
    /// Whether it has sent a POST or PATCH that may have been carried out.
    has_sent: bool,
    /// Whether its run may have taken effect, if that is known better than its calls tell.
    verdict: Option<bool>,
    /// Whether its job has said that only an operator can continue the run.
    pub(crate) is_given_up: bool,
    /// Why a backup that was due could not be stored.
    pub(crate) failed_backup: Option<String>,
    /// The rows that those commits have changed.
    pub changed_rows: u64,
    pub(crate) sql_warnings: u64,
    deletions: BTreeMap<&'static str, u64>,
    /// Store reads by call and outcome. Used only for metrics.
    reads: BTreeMap<(&'static str, &'static str), u64>,
    /// Inclusive object id ranges by delete outcome.
    objects: BTreeMap<&'static str, Vec<(u64, u64)>>,
    /// The number of objects that did not fit in `objects`.
    unlisted: u64,
}

impl TickRecord {
    fn line(&mut self, line: LogLine) {
        if self.lines.len() >= LINES {
            self.lines.pop_front();
            self.left_out += 1;
        }
        self.lines.push_back(line);
    }

    fn objects(&mut self, outcome: &'static str, (first, last): (u64, u64)) {
        let fits = self.objects.values().map(Vec::len).sum::<usize>() < RANGES;
        let ranges = self.objects.entry(outcome).or_default();
        match ranges.last_mut() {
            Some(range) if range.1.checked_add(1) == Some(first) => range.1 = last,
            _ if fits => ranges.push((first, last)),
            _ => self.unlisted += last - first + 1,
        }
    }

    fn count(&mut self, command: &'static str, answer: &'static str, count: u64) {
        *self.answers.entry(answer).or_default() += count;
        let of_command = self.commands.entry(command).or_default();
        *of_command.entry(answer).or_default() += count;
    }

    fn used_key(&mut self, retention: Duration) {
        let shortest = self.key_retention.get_or_insert(retention);
        *shortest = retention.min(*shortest);
    }

    /// Merges in the record of a later tick.
    pub(crate) fn add(&mut self, more: &Self) {
        self.applied += more.applied;
        self.has_attempt |= more.has_attempt;
        self.has_change |= more.has_change;
        self.has_failure |= more.has_failure;
        self.has_commit |= more.has_commit;
        self.has_unknown_commit |= more.has_unknown_commit;
        self.has_keyless_write |= more.has_keyless_write;
        if let Some(retention) = more.key_retention {
            self.used_key(retention);
        }
        self.changed_rows += more.changed_rows;
        self.sql_warnings += more.sql_warnings;
        self.left_out += more.left_out;
        self.log_end = more.log_end.or(self.log_end);
        for line in &more.lines {
            self.line(line.clone());
        }
        for (into, from) in [
            (&mut self.answers, &more.answers),
            (&mut self.deletions, &more.deletions),
        ] {
            for (&name, count) in from {
                *into.entry(name).or_default() += count;
            }
        }
        for (&name, answers) in &more.commands {
            for (&answer, count) in answers {
                let into = self.commands.entry(name).or_default();
                *into.entry(answer).or_default() += count;
            }
        }
        for (&read, count) in &more.reads {
            *self.reads.entry(read).or_default() += count;
        }
        self.unlisted += more.unlisted;
        for (&outcome, ranges) in &more.objects {
            for &range in ranges {
                self.objects(outcome, range);
            }
        }
    }

    /// The commands applied, the rows changed and the objects deleted.
    pub(crate) fn changes(&self) -> u64 {
        self.applied + self.changed_rows + self.deletions.get("deleted").unwrap_or(&0)
    }

    /// Whether any command or call counts as work.
    pub(crate) fn has_work(&self) -> bool {
        self.applied > 0 || self.changed_rows > 0 || self.has_attempt
    }

    /// Whether it has, or may have, changed something in an outside service.
    pub(crate) fn has_acted_outside(&self) -> bool {
        self.has_attempt || self.has_change || self.has_commit || self.has_unknown_commit
    }

    /// Whether it has sent a statement to a database.
    pub(crate) fn has_run_sql(&self) -> bool {
        self.commands.contains_key(STATEMENT)
    }

    /// Whether it has written or deleted a key.
    pub(crate) fn has_changed_keys(&self) -> bool {
        self.changed_keys() > 0
    }

    fn changed_keys(&self) -> u64 {
        KEY_COMMANDS
            .iter()
            .filter_map(|command| self.commands.get(command)?.get(Item::APPLIED))
            .sum()
    }

    /// Whether it has, or may have, changed more than keys.
    pub(crate) fn may_have_changed_data(&self) -> bool {
        self.changes() > self.changed_keys() || self.has_unknown_commit
    }

    /// Applies what is known about the run after the tick.
    pub(crate) fn conclude(&mut self, is_idempotent: bool, mark: Option<&RunMark>) {
        self.is_given_up = mark.is_some_and(RunMark::is_given_up);
        self.verdict = if is_idempotent {
            Some(false)
        } else {
            mark.map(|mark| mark.has_effect)
        };
    }

    /// Whether a new run could do the tick's work a second time. A commit without a key or a changed
    /// row may be no more than a setting.
    pub(crate) fn may_have_committed(&self) -> bool {
        let has_keyed_commit = self.has_commit && self.key_retention.is_some();
        let has_written = self.has_unknown_commit || has_keyed_commit || self.changed_rows > 0;
        self.verdict.unwrap_or(has_written || self.has_sent)
    }

    /// Store reads as call, outcome and count.
    pub(crate) fn reads(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let reads = self.reads.iter();
        reads.map(|(&(call, outcome), &count)| (call, outcome, count))
    }

    /// The part of a run's detail that this record supplies.
    pub(crate) fn into_detail(self) -> RunDetail {
        let counts = |counts| owned(counts, std::convert::identity);
        RunDetail {
            answers: counts(self.answers),
            commands: owned(self.commands, counts),
            changed_rows: self.changed_rows,
            sql_warnings: self.sql_warnings,
            has_keyless_write: self.has_keyless_write,
            key_retention_ms: (self.key_retention)
                .map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
            deletions: counts(self.deletions),
            objects: owned(self.objects, |ranges| {
                ranges
                    .into_iter()
                    .map(|ends| IdRange(ends.into()))
                    .collect()
            }),
            objects_left_out: self.unlisted,
            log: self.lines.into(),
            log_end: self.log_end,
            log_left_out: self.left_out,
            ..RunDetail::default()
        }
    }
}

fn owned<V, W>(map: BTreeMap<&str, V>, convert: impl Fn(V) -> W) -> BTreeMap<String, W> {
    map.into_iter()
        .map(|(key, value)| (key.to_owned(), convert(value)))
        .collect()
}

/// Collects the record of a running tick.
#[derive(Debug, Default)]
pub(crate) struct TickRecorder {
    record: Mutex<TickRecord>,
    /// Absent in a dry run and in a single pass.
    buffer: OnceLock<Arc<LogBuffer>>,
    pub(super) delivery: Delivery,
}

impl TickRecorder {
    fn noted(&self) -> MutexGuard<'_, TickRecord> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Also sends the following lines to `buffer`.
    pub(crate) fn publish_to(&self, buffer: Arc<LogBuffer>) {
        self.buffer.get_or_init(|| buffer);
    }

    /// Records a log line.
    pub(crate) fn line(&self, at: i64, level: &str, text: &str) {
        let text = match text.chars().nth(LINE) {
            Some(_) => text.chars().take(LINE - 1).chain(['…']).collect(),
            None => text.to_owned(),
        };
        let line = LogLine {
            at,
            level: level.to_owned(),
            text,
        };
        let mut record = self.noted();
        record.log_end = self.buffer.get().map(|buffer| buffer.push(line.clone()));
        record.line(line);
    }

    /// The [changes](TickRecord::changes) so far.
    pub(crate) fn changes(&self) -> u64 {
        self.noted().changes()
    }

    /// See [`TickRecord::has_acted_outside`].
    pub(super) fn has_acted_outside(&self) -> bool {
        self.noted().has_acted_outside()
    }

    /// Whether the tick has only read so far.
    pub(super) fn has_only_read(&self) -> bool {
        let noted = self.noted();
        noted.changes() == 0
            && !noted.has_acted_outside()
            && !noted.answers.contains_key(Item::UNKNOWN)
    }

    /// Records a transaction whose key is kept for this long.
    pub(super) fn used_key(&self, retention: Duration) {
        self.noted().used_key(retention);
    }

    pub(super) fn has_used_key(&self) -> bool {
        self.noted().key_retention.is_some()
    }

    pub(super) fn wrote_without_key(&self) {
        self.noted().has_keyless_write = true;
    }

    pub(super) fn add_sql_warnings(&self, count: u64) {
        self.noted().sql_warnings += count;
    }

    pub(super) fn sql_warnings(&self) -> u64 {
        self.noted().sql_warnings
    }

    pub(super) fn failed_backup(&self, reason: String) {
        self.noted().failed_backup = Some(reason);
    }

    /// Records the results of a command's items.
    pub(crate) fn answers(&self, command: &'static str, answers: &[&'static str]) {
        let mut noted = self.noted();
        for run in answers.chunk_by(PartialEq::eq) {
            let answer = run[0];
            let count = run.len() as u64;
            noted.count(command, answer, count);
            if answer == Item::APPLIED {
                noted.applied += count;
            }
        }
    }

    /// Records a result of a call to an outside service.
    pub(crate) fn call(&self, entry: CallRecord) {
        let mut noted = self.noted();
        noted.count(entry.command, entry.answer, 1);
        match entry.impact {
            Impact::None => {}
            Impact::Failure => noted.has_failure = true,
            Impact::UnknownCommit => (noted.has_failure, noted.has_unknown_commit) = (true, true),
            Impact::Attempt => noted.has_attempt = true,
            Impact::Change => {
                noted.has_change = true;
                noted.applied += 1;
            }
            Impact::Commit { rows } => {
                noted.has_commit = true;
                noted.changed_rows += rows;
            }
        }
    }

    /// Records the outcome of a store read.
    pub(crate) fn read(&self, call: &'static str, outcome: &'static str) {
        *self.noted().reads.entry((call, outcome)).or_default() += 1;
    }

    /// Records the outcomes of deletes.
    pub(crate) fn deletions(&self, outcomes: &[(u64, &'static str)]) {
        let mut noted = self.noted();
        for run in outcomes.chunk_by(|a, b| a.0.checked_add(1) == Some(b.0) && a.1 == b.1) {
            let ((first, outcome), count) = (run[0], run.len() as u64);
            *noted.deletions.entry(outcome).or_default() += count;
            noted.objects(outcome, (first, first + (count - 1)));
        }
    }

    /// Takes the record, leaving it empty.
    pub(crate) fn take(&self) -> TickRecord {
        TickRecord {
            has_sent: self.delivery.may_be_carried_out(),
            ..std::mem::take(&mut *self.noted())
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_lines_are_kept_and_the_rest_is_counted() {
        let notes = TickRecorder::default();
        for at in 0..30 {
            notes.line(at, "info", &"x".repeat(1000));
        }
        notes.answers("PutKv", &["applied"]);
        let mut sum = notes.take();
        assert_eq!(notes.take(), TickRecord::default());
        notes.line(99, "error", "the last");
        notes.answers("PutKv", &["applied"]);
        notes.deletions(&[(7, "absent")]);
        for outcome in ["failed", "found", "failed"] {
            notes.read("head", outcome);
        }
        sum.add(&notes.take());
        let reads: Vec<_> = sum.reads().collect();
        assert_eq!(reads, [("head", "failed", 2), ("head", "found", 1)]);
        let detail = json!(sum.into_detail());
        let log = detail["log"].as_array().expect("a list");
        assert_eq!(log.len(), LINES);
        assert_eq!(
            (&log[0]["at"], &log[LINES - 1]["text"]),
            (&json!(11), &json!("the last"))
        );
        assert_eq!(log[0]["text"], "x".repeat(LINE - 1) + "…");
        assert_eq!(detail["log_left_out"], 11);
        assert_eq!(detail["answers"], json!({"applied": 2}));
        assert_eq!(detail["commands"], json!({"PutKv": {"applied": 2}}));
        assert_eq!(detail["deletions"], json!({"absent": 1}));
        assert_eq!(detail["objects"], json!({"absent": [[7, 7]]}));
    }

    #[test]
    fn objects_are_kept_as_ranges_and_no_more_than_fit() {
        let notes = TickRecorder::default();
        notes.deletions(&(10..5000).map(|id| (id, "deleted")).collect::<Vec<_>>());
        let mut sum = notes.take();
        notes.deletions(&[(5000, "deleted")]);
        notes.deletions(&(0..500).map(|id| (2 * id, "absent")).collect::<Vec<_>>());
        sum.add(&notes.take());
        let detail = json!(sum.into_detail());
        assert_eq!(detail["objects"]["deleted"], json!([[10, 5000]]));
        let absent = detail["objects"]["absent"].as_array().expect("a list");
        assert_eq!(absent.len(), RANGES - 1);
        let listed = absent.len() as u64;
        assert_eq!(detail["objects_left_out"], 500 - listed);
    }
}

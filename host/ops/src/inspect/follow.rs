//! Follows a plugin's output across nodes.
//!
//! Lines arrive twice: in heartbeats, and in the records of finished runs. Each has only the latest
//! lines. They are numbered, so every line is returned once and every gap is reported.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use aedile_control::RunDetail;
use aedile_control::model::activity::{Activity, LogExcerpt, LogLine, Running};
use aedile_log::RunRecord;

use crate::Error;
use crate::runs::RunFeed;

/// How many polls a run waits for the heartbeat that has the lines before its own.
const PATIENCE: u32 = 16;

/// A piece of a plugin's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A log line.
    Line(LogLine),
    /// This many lines are no longer available.
    Omitted(u64),
    /// A run is still in progress.
    Running(Running),
    /// A run has ended. Its lines have been returned, unless it has no [`LogExcerpt`].
    Ended(Box<RunRecord>),
}

/// Merges a plugin's runs and heartbeats into one sequence of events.
#[derive(Debug, Default)]
pub struct Follower {
    /// By node and start of the numbering.
    sources: BTreeMap<(String, i64), Source>,
    pending: VecDeque<RunRecord>,
    waited: u32,
    has_polled: bool,
    /// The progress that was last returned, without its time.
    running: BTreeMap<String, Running>,
}

/// The lines of one process.
#[derive(Debug, Default)]
struct Source {
    /// The number of the first line that has been neither returned nor given up.
    next: u64,
    /// The number after the last line that is known to exist.
    end: u64,
    lines: BTreeMap<u64, LogLine>,
}

impl Follower {
    /// Starts with these earlier runs, oldest first.
    pub fn new(earlier: Vec<RunRecord>) -> Self {
        Self {
            pending: earlier.into(),
            ..Self::default()
        }
    }

    /// Returns what has happened since the previous call. Call it every
    /// [`POLL_INTERVAL`](crate::runs::POLL_INTERVAL).
    ///
    /// # Errors
    /// The database cannot be read. A retry misses nothing that it still has.
    pub async fn poll(&mut self, feed: &mut RunFeed) -> Result<Vec<Event>, Error> {
        // Heartbeats come first: a run is recorded before the next one logs.
        let nodes = feed.reader.nodes().await?;
        let now = feed.reader.database_now().await?.0;
        let activities = nodes.iter().filter_map(|node| {
            Some((
                node.node.clone(),
                Activity::reported(node, now).remove(&feed.plugin)?,
            ))
        });
        let activities = activities.collect();
        Ok(self.merge(activities, feed.poll(usize::MAX).await?))
    }

    fn merge(&mut self, activities: Vec<(String, Activity)>, runs: Vec<RunRecord>) -> Vec<Event> {
        self.pending.extend(runs);
        let pending = mem::take(&mut self.pending);
        for run in &pending {
            if let Some(excerpt) = LogExcerpt::of_run(run) {
                self.add(&run.node, excerpt, RunDetail::of(run).log_left_out);
            }
        }
        self.pending = pending;
        let mut running = Vec::new();
        for (node, activity) in activities {
            self.add(&node, activity.log, 0);
            running.extend(activity.running);
        }
        let mut events = Vec::new();
        if self.finish_runs(&mut events) {
            for source in self.sources.values_mut() {
                source.drain(source.end, &mut events);
            }
            running.retain(|run| self.has_advanced(run));
            // A heartbeat can be older than the record of the run that it describes.
            if !self.has_polled || !events.iter().any(|event| matches!(event, Event::Ended(_))) {
                events.extend(running.into_iter().map(Event::Running));
            }
        }
        self.has_polled = true;
        events
    }

    /// `before` is how many earlier lines belong to the same run.
    fn add(&mut self, node: &str, LogExcerpt { lines, end, .. }: LogExcerpt, before: u64) {
        let first = end.lines.saturating_sub(lines.len() as u64);
        // What was logged before following began is not missed.
        let next = if self.has_polled {
            0
        } else {
            first.saturating_sub(before)
        };
        let source = self.sources.entry((node.to_owned(), end.since));
        let source = source.or_insert(Source {
            next,
            ..Source::default()
        });
        source.end = source.end.max(end.lines);
        let unseen = (first..end.lines)
            .zip(lines)
            .filter(|(number, _)| *number >= source.next);
        source.lines.extend(unseen);
    }

    /// Returns whether no run is left waiting.
    fn finish_runs(&mut self, events: &mut Vec<Event>) -> bool {
        while let Some(run) = self.pending.pop_front() {
            if let Some(LogExcerpt { end, .. }) = LogExcerpt::of_run(&run)
                && let Some(source) = self.sources.get_mut(&(run.node.clone(), end.since))
            {
                if self.has_polled && self.waited < PATIENCE && source.has_gap_before(end.lines) {
                    self.waited += 1;
                    self.pending.push_front(run);
                    return false;
                }
                source.drain(end.lines, events);
            }
            events.push(Event::Ended(Box::new(run)));
        }
        self.waited = 0;
        true
    }

    /// Whether this report says more than the previous one from its node.
    fn has_advanced(&mut self, run: &Running) -> bool {
        let mut totals = run.clone();
        totals.elapsed_ms = 0;
        totals.latest = String::new();
        self.running.insert(run.node.clone(), totals.clone()) != Some(totals)
    }
}

impl Source {
    fn has_gap_before(&self, end: u64) -> bool {
        (self.lines.range(..end).count() as u64) < end.saturating_sub(self.next)
    }

    fn drain(&mut self, end: u64, events: &mut Vec<Event>) {
        let later = self.lines.split_off(&end);
        let lines = mem::replace(&mut self.lines, later).into_iter();
        for (number, line) in lines
            .map(|(number, line)| (number, Some(line)))
            .chain([(end, None)])
        {
            if number > self.next {
                events.push(Event::Omitted(number - self.next));
            }
            self.next = self.next.max(number + u64::from(line.is_some()));
            events.extend(line.map(Event::Line));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use aedile_clock::UnixMillis;
    use serde_json::{Value, json};

    use super::*;

    fn lines(numbers: Range<u64>) -> Value {
        numbers
            .map(|number| json!({"at": 0, "level": "info", "text": number.to_string()}))
            .collect()
    }

    fn heartbeat(since: i64, numbers: Range<u64>, done: Option<u64>) -> Vec<(String, Activity)> {
        let running = done.map(|done| Running {
            done,
            ..Running::default()
        });
        let end = json!({"since": since, "lines": numbers.end});
        let activity = json!({"running": running, "log": {"end": end, "lines": lines(numbers)}});
        vec![(
            "a".to_owned(),
            serde_json::from_value(activity).expect("an activity"),
        )]
    }

    fn run(numbers: Range<u64>, left_out: u64) -> Vec<RunRecord> {
        let end = json!({"since": 1, "lines": numbers.end});
        vec![RunRecord {
            id: 1,
            plugin: "job".to_owned(),
            version: String::new(),
            digest: String::new(),
            node: "a".to_owned(),
            epoch: 1,
            started: UnixMillis(0),
            ended: UnixMillis(0),
            outcome: "done".to_owned(),
            summary: String::new(),
            detail: json!({"log_end": end, "log": lines(numbers), "log_left_out": left_out}),
        }]
    }

    fn shown(events: Vec<Event>) -> String {
        let words = events.into_iter().map(|event| match event {
            Event::Line(line) => line.text,
            Event::Omitted(count) => format!("-{count}"),
            Event::Running(run) => format!("done={}", run.done),
            Event::Ended(_) => "end".to_owned(),
        });
        words.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_line_appears_once_and_in_order() {
        let mut follower = Follower::new(run(5..7, 2));
        assert_eq!(
            shown(follower.merge(heartbeat(1, 6..8, None), vec![])),
            "-2 5 6 end 7"
        );
        assert_eq!(
            shown(follower.merge(heartbeat(1, 6..9, Some(4)), vec![])),
            "8 done=4"
        );
        assert_eq!(
            shown(follower.merge(heartbeat(1, 6..9, Some(4)), vec![])),
            ""
        );
        assert_eq!(
            shown(follower.merge(heartbeat(1, 6..9, Some(5)), run(8..10, 0))),
            "9 end"
        );
        assert_eq!(
            shown(follower.merge(heartbeat(1, 6..9, Some(5)), vec![])),
            ""
        );
        // A restarted node numbers its lines from the start.
        assert_eq!(
            shown(follower.merge(heartbeat(2, 1..2, None), vec![])),
            "-1 1"
        );
    }

    #[test]
    fn a_run_waits_for_earlier_lines_and_then_reports_the_gap() {
        let mut follower = Follower::default();
        assert_eq!(
            shown(follower.merge(heartbeat(1, 40..40, None), vec![])),
            ""
        );
        assert_eq!(shown(follower.merge(vec![], run(42..43, 2))), "");
        assert_eq!(
            shown(follower.merge(heartbeat(1, 40..44, None), vec![])),
            "40 41 42 end 43"
        );

        assert_eq!(shown(follower.merge(vec![], run(50..51, 6))), "");
        let later = (0..PATIENCE).map(|_| shown(follower.merge(vec![], vec![])));
        assert_eq!(later.collect::<String>(), "-6 50 end");
        assert_eq!(
            shown(follower.merge(heartbeat(1, 60..60, None), vec![])),
            "-9"
        );
    }
}

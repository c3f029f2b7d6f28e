//! Numbers a plugin's log lines across ticks, and keeps the latest for the heartbeat.

use std::collections::VecDeque;
use std::sync::Mutex;

use aedile_control::model::activity::{LogExcerpt, LogLine, LogPosition};
use aedile_control::model::lock;

/// The lines kept. A follower misses some if more than this are logged between two heartbeats.
const LINES: usize = 200;
const MAX_AGE_MS: i64 = 30_000;

#[derive(Debug)]
pub(crate) struct LogBuffer(Mutex<(VecDeque<LogLine>, LogPosition)>);

impl LogBuffer {
    pub(crate) fn new(now: i64) -> Self {
        Self(Mutex::new((
            VecDeque::new(),
            LogPosition {
                since: now,
                lines: 0,
            },
        )))
    }

    /// Returns the place after the line.
    pub(crate) fn push(&self, line: LogLine) -> LogPosition {
        let (lines, end) = &mut *lock(&self.0);
        if lines.len() == LINES {
            lines.pop_front();
        }
        lines.push_back(line);
        end.lines += 1;
        *end
    }

    pub(crate) fn end(&self) -> LogPosition {
        lock(&self.0).1
    }

    pub(crate) fn recent(&self, now: i64) -> LogExcerpt {
        let (lines, end) = &mut *lock(&self.0);
        while lines
            .pop_front_if(|line| now.saturating_sub(line.at) > MAX_AGE_MS)
            .is_some()
        {}
        LogExcerpt {
            lines: lines.iter().cloned().collect(),
            end: *end,
        }
    }
}

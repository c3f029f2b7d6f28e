//! The calls and log lines of a test run, and the fault to inject into it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_engine::wit::Level;
use serde::{Deserialize, Serialize};

use super::scenario::PrintedLine;

/// How many of the plugin's last lines are kept.
const MAX_LINES: usize = 10_000;

/// How a call is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stop {
    /// The tick ends before the call has done anything.
    Before,
    /// The call takes effect, then the tick ends.
    After,
    /// The first half of the call's items takes effect, then the tick ends.
    Half,
    /// The call takes effect but returns `unknown` or a retryable error. The tick
    /// continues.
    AnswerLost,
}

/// A mutating host call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    /// The function's grant name, such as `commands.put-kv`.
    pub function: String,
    /// Items in its list; 1 for a call without a list.
    pub items: usize,
}

/// Traffic between plugin and host during a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boundary {
    /// Calls of any kind.
    pub calls: u64,
    /// Bytes that the plugin passed to the host.
    pub to_host: u64,
    /// Bytes that the host returned.
    pub to_plugin: u64,
    /// The most bytes that one call carried in one direction.
    pub largest: u64,
    /// The function of that call.
    pub largest_call: String,
    /// Bytes of log lines.
    pub log: u64,
}

/// The recorded calls of one run.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) sent: Vec<Sent>,
    pub(crate) boundary: Boundary,
    /// The index in `sent` of the call to interrupt, and how.
    stop: Option<(usize, Stop)>,
    /// Whether the fault was injected.
    pub(crate) stopped: bool,
    /// Suppresses log lines, which the baseline run has already emitted.
    pub(crate) quiet: bool,
    /// The number of the current tick, from 1.
    pub(crate) tick: usize,
    pub(crate) output: VecDeque<PrintedLine>,
}

impl Journal {
    pub(crate) fn quiet() -> Self {
        Self {
            quiet: true,
            ..Self::default()
        }
    }

    pub(crate) fn stopping(at: usize, how: Stop) -> Self {
        Self {
            stop: Some((at, how)),
            ..Self::quiet()
        }
    }

    pub(crate) fn print(&mut self, level: Level, text: &str) {
        if self.output.len() == MAX_LINES {
            self.output.pop_front();
        }
        self.output.push_back(PrintedLine {
            tick: self.tick,
            level: match level {
                Level::Debug => "debug",
                Level::Info => "info",
                Level::Warn => "warn",
                Level::Error => "error",
            },
            text: text.to_owned(),
        });
    }

    pub(crate) fn crossed(&mut self, function: &str, to_host: usize, to_plugin: usize) {
        let boundary = &mut self.boundary;
        boundary.calls += 1;
        boundary.to_host += to_host as u64;
        boundary.to_plugin += to_plugin as u64;
        let most = to_host.max(to_plugin) as u64;
        if most > boundary.largest {
            boundary.largest = most;
            function.clone_into(&mut boundary.largest_call);
        }
    }

    /// Records a mutating call and returns the fault to inject, if any.
    pub(crate) fn sends(&mut self, function: &str, items: usize) -> Option<Stop> {
        let here = self.sent.len();
        self.sent.push(Sent {
            function: function.to_owned(),
            items,
        });
        let how = self
            .stop
            .and_then(|(at, how)| (at == here).then_some(how))?;
        self.stopped = true;
        Some(how)
    }
}

/// Shared with the run that reads it.
pub(crate) type SharedJournal = Arc<Mutex<Journal>>;

/// Ignores poisoning, because the journal stays consistent after a panic.
pub(crate) fn lock(journal: &SharedJournal) -> MutexGuard<'_, Journal> {
    journal.lock().unwrap_or_else(PoisonError::into_inner)
}

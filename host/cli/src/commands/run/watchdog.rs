//! Ends a process whose scheduler has stalled or whose shutdown hangs.
//!
//! It has its own thread, because every thread of the async runtime may be blocked.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use aedile_control::StopProgress;
use aedile_runtime::Observer;
use tokio_util::sync::CancellationToken;

use crate::exit::Exit;
use crate::output::stderr;

const POLL: Duration = Duration::from_secs(1);
/// Polls for which a stall must last. Counting polls ignores time in which the process was paused.
const STALL_POLLS: u32 = 10;
/// Polls for which a shutdown may last, after any call that it lets finish.
const SHUTDOWN_POLLS: u32 = 30;

/// The watchdog's thread, which is joined on drop.
pub(super) struct Watchdog(Option<(mpsc::Sender<Observer>, JoinHandle<()>)>);

impl Watchdog {
    /// Starts the thread. A shutdown begins when `stop` is cancelled.
    pub(super) fn start(stop: CancellationToken, progress: StopProgress) -> std::io::Result<Self> {
        let (sender, nodes) = mpsc::channel::<Observer>();
        let watch = move || {
            let mut node = None;
            let mut polls = Polls::default();
            loop {
                match nodes.recv_timeout(POLL) {
                    Ok(new) => node = Some(new),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                let stall = node.as_ref().and_then(Observer::stall);
                polls.note_progress(progress.count());
                if let Some((exit, reason)) = polls.judge(stall, stop.is_cancelled()) {
                    stderr::exit(exit.code().into(), format!("exiting: {reason}"));
                }
            }
        };
        let thread = std::thread::Builder::new().name("watchdog".to_owned());
        Ok(Self(Some((sender, thread.spawn(watch)?))))
    }

    /// Watches this node in place of any earlier one.
    pub(super) fn watch(&self, node: &Observer) {
        if let Some((sender, _)) = &self.0 {
            // The thread runs until this is dropped.
            let _ = sender.send(node.clone());
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

/// The consecutive polls that have found each condition.
#[derive(Default)]
struct Polls {
    stalled: u32,
    stopping: u32,
    progress: u64,
}

impl Polls {
    /// Starts the shutdown's time again if it has waited for a call since the last poll.
    fn note_progress(&mut self, count: u64) {
        if std::mem::replace(&mut self.progress, count) != count {
            self.stopping = 0;
        }
    }

    /// Counts a poll. Returns the exit code and the reason if the process must end.
    fn judge(&mut self, stall: Option<String>, stopping: bool) -> Option<(Exit, String)> {
        self.stalled = stall.as_ref().map_or(0, |_| self.stalled + 1);
        self.stopping += u32::from(stopping);
        match stall {
            Some(stall) if self.stalled >= STALL_POLLS => Some((Exit::Internal, stall)),
            _ if self.stopping >= SHUTDOWN_POLLS => {
                let reason = format!("the shutdown has not finished after {SHUTDOWN_POLLS} s");
                Some((Exit::Stopped, reason))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_exit(poll: impl Fn(u32) -> (bool, bool)) -> Option<(u32, Exit)> {
        let mut polls = Polls::default();
        (1..100).find_map(|number| {
            let (stalled, stopping) = poll(number);
            let (exit, _) = polls.judge(stalled.then(String::new), stopping)?;
            Some((number, exit))
        })
    }

    #[test]
    fn the_time_of_a_shutdown_counts_from_the_end_of_its_last_call() {
        let mut polls = Polls::default();
        let exit = (1..1000).find(|&number| {
            polls.note_progress(number.min(500));
            polls.judge(None, true).is_some()
        });
        assert_eq!(exit, Some(499 + u64::from(SHUTDOWN_POLLS)));
    }

    #[test]
    fn only_a_lasting_stall_or_a_hung_shutdown_ends_the_process() {
        assert_eq!(first_exit(|number| (number % STALL_POLLS > 0, false)), None);
        assert_eq!(
            first_exit(|_| (true, false)),
            Some((STALL_POLLS, Exit::Internal))
        );
        assert_eq!(
            first_exit(|_| (false, true)),
            Some((SHUTDOWN_POLLS, Exit::Stopped))
        );
    }
}

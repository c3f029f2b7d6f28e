//! Standard error. For a node it never blocks: lines that nobody reads are dropped and counted.
//!
//! Write errors are ignored, because a full disk or a closed pipe must not stop the node.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::time::Duration;

use rustix::fs::{FileType, fstat};

use super::diagnostic::{diagnostic, log_event};
use super::escape;
use super::style::Style;

/// The most bytes that wait for the reader.
const QUEUE_BYTES: usize = 1 << 20;
/// How long an exiting process waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

/// Lines on their way to a writer that may block.
#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    /// The size of `lines` and of the line that is being written.
    bytes: usize,
    /// Lines dropped since the last report.
    dropped: u64,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a line. Returns `false` if it is dropped.
    fn push(&self, line: String) -> bool {
        let mut state = self.lock();
        if state.bytes >= QUEUE_BYTES {
            state.dropped += 1;
            return false;
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        self.changed.notify_all();
        true
    }

    /// Waits for a line and writes it. Once the queue is empty, returns the number of lines that
    /// were dropped.
    fn write_next(&self, out: &mut impl Write) -> u64 {
        let waited = self
            .changed
            .wait_while(self.lock(), |queue| queue.lines.is_empty());
        let line = waited
            .unwrap_or_else(PoisonError::into_inner)
            .lines
            .pop_front();
        let line = line.unwrap_or_default();
        let _ = out.write_all(line.as_bytes());
        let mut state = self.lock();
        state.bytes -= line.len();
        self.changed.notify_all();
        if state.lines.is_empty() {
            std::mem::take(&mut state.dropped)
        } else {
            0
        }
    }
}

/// Sends all further output through a queue, unless it goes to a file, which has no reader to
/// wait for. The queue's thread is never joined, because it may be blocked for good.
pub(crate) fn never_block() -> io::Result<()> {
    let kind = fstat(io::stderr()).map(|stat| FileType::from_raw_mode(stat.st_mode));
    if kind == Ok(FileType::RegularFile) {
        return Ok(());
    }
    let queue = Arc::new(Queue::default());
    let shared = queue.clone();
    let thread = std::thread::Builder::new().name("stderr".to_owned());
    thread.spawn(move || {
        loop {
            if let dropped @ 1.. = shared.write_next(&mut io::stderr()) {
                tracing::warn!(
                    dropped,
                    "log lines were lost because standard error was not read"
                );
            }
        }
    })?;
    let _ = QUEUE.set(queue);
    std::panic::set_hook(Box::new(|panic| {
        let message = diagnostic(&panic.to_string());
        let trace = std::backtrace::Backtrace::capture();
        match trace.status() {
            std::backtrace::BacktraceStatus::Captured => write_line(&format!("{message}\n{trace}")),
            _ => write_line(&message),
        }
    }));
    Ok(())
}

/// Writes text as it is.
pub(super) fn raw(text: String) {
    match QUEUE.get() {
        None => drop(io::stderr().write_all(text.as_bytes())),
        Some(queue) => {
            if !queue.push(text) {
                metrics::counter!("aedile_stderr_dropped_lines_total").increment(1);
            }
        }
    }
}

/// Prints a line, with secrets masked, oversized input shortened and control characters escaped.
pub(crate) fn line(text: &str) {
    write_line(&diagnostic(text));
}

fn write_line(masked: &str) {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::process() {
        return process.stderr(masked);
    }
    raw(format!("{}\n", escape::controls(masked, Style::stderr)));
}

/// Waits briefly for queued lines to be written.
pub(crate) fn flush() {
    if let Some(queue) = QUEUE.get() {
        let is_busy = |state: &mut State| state.bytes > 0;
        drop(
            queue
                .changed
                .wait_timeout_while(queue.lock(), FLUSH_TIMEOUT, is_busy),
        );
    }
}

/// Logs the reason and ends the process, even if logging blocks.
pub(crate) fn exit(code: i32, reason: String) -> ! {
    let (logging, logged) = mpsc::channel::<()>();
    let _ = std::thread::Builder::new().spawn(move || {
        tracing::error!("{reason}");
        flush();
        drop(logging);
    });
    let _ = logged.recv_timeout(FLUSH_TIMEOUT);
    std::process::exit(code)
}

/// The logger's writer. Each write is one whole event, so no secret is split.
#[derive(Debug)]
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let event = String::from_utf8_lossy(bytes);
        write_line(&log_event(event.trim_end_matches('\n')));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_lines_and_reports_them_once_it_is_drained() {
        let queue = Queue::default();
        let mut out = Vec::new();
        let line = |letter: &str| letter.repeat(QUEUE_BYTES / 2);
        let queued = ["a", "b", "c", "d"].map(|letter| queue.push(line(letter)));
        assert_eq!(queued, [true, true, false, false]);
        assert_eq!([(); 2].map(|()| queue.write_next(&mut out)), [0, 2]);
        assert!(queue.push(line("e")));
        assert_eq!(queue.write_next(&mut out), 0);
        assert!(out == ["a", "b", "e"].map(line).concat().as_bytes());
    }
}

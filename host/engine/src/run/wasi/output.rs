//! Turns standard output and standard error into log lines.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{self, Poll};

use async_trait::async_trait;
use tokio::io::AsyncWrite;
use tokio_util::bytes::Bytes;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamError, StreamResult};

use crate::mask::SEARCHED_BYTES;
use crate::run::context::Context;
use crate::text::{LINE_BYTES, sanitize};
use crate::wit::Level;

/// The largest single write. It bounds the host's buffer and the time spent in one call.
const WRITE_BYTES: usize = 64 << 10;

/// How many lines of standard error are kept to explain a trap.
const TAIL_LINES: usize = 16;

/// What the JavaScript engine prints when the SDK traps, after it has logged the real exception.
const ABORT_NOTICES: [&str; 2] = [
    "\"uncaught exception\"",
    "Redirecting call to abort() to mozalloc_abort",
];

#[derive(Default)]
pub(super) struct Output {
    pub(super) stdout: Pipe,
    pub(super) stderr: Pipe,
    /// The last lines of standard error, including those beyond the log limit.
    tail: VecDeque<String>,
}

impl Context {
    /// Logs the complete lines that the plugin has printed.
    pub(crate) fn log_output(&mut self) {
        let Some(wasi) = &mut self.wasi else { return };
        let output = &mut wasi.output;
        let mut stdout = output.stdout.take();
        let mut stderr = output.stderr.take();
        stderr.retain(|line| !ABORT_NOTICES.contains(&line.as_str()));
        for line in stdout.iter_mut().chain(&mut stderr) {
            self.mask.apply(line);
        }
        output.tail.extend(stderr.iter().cloned());
        let excess = output.tail.len().saturating_sub(TAIL_LINES);
        output.tail.drain(..excess);
        for (level, lines) in [(Level::Info, stdout), (Level::Warn, stderr)] {
            for line in lines {
                self.log_line(level, &sanitize(&line));
            }
        }
    }

    /// Logs all remaining output and returns the end of standard error, where language
    /// runtimes print their panics.
    pub(crate) fn finish_output(&mut self) -> Option<String> {
        let output = &self.wasi.as_ref()?.output;
        output.stdout.lines().end_line();
        output.stderr.lines().end_line();
        self.log_output();
        let mut tail = self.wasi.take()?.output.tail;
        while tail.len() > 1 && tail.iter().map(String::len).sum::<usize>() > LINE_BYTES / 2 {
            tail.pop_front();
        }
        let lines: Vec<_> = tail.iter().map(|line| line.trim()).collect();
        (!lines.is_empty()).then(|| sanitize(&lines.join(" ")))
    }
}

/// Splits bytes into lines, dropping empty ones.
#[derive(Default)]
struct Lines {
    complete: Vec<String>,
    partial: Vec<u8>,
}

impl Lines {
    fn push(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if byte == b'\n' {
                self.end_line();
            } else if self.partial.len() < SEARCHED_BYTES {
                // The line is truncated later, once its secrets have been masked.
                self.partial.push(byte);
            }
        }
    }

    fn end_line(&mut self) {
        let line = self.partial.trim_ascii_end();
        if !line.is_empty() {
            self.complete.push(String::from_utf8_lossy(line).into());
        }
        self.partial.clear();
    }
}

/// An output stream that never blocks. Clones share its buffer.
#[derive(Clone, Default)]
pub(super) struct Pipe(Arc<Mutex<Lines>>);

impl Pipe {
    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.lines().complete)
    }
}

impl IsTerminal for Pipe {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for Pipe {
    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }

    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(self.clone())
    }
}

#[async_trait]
impl Pollable for Pipe {
    async fn ready(&mut self) {}
}

impl OutputStream for Pipe {
    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(WRITE_BYTES)
    }

    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        if bytes.len() > WRITE_BYTES {
            let reason = "the plugin wrote more bytes than `check-write` permits";
            return Err(StreamError::trap(reason));
        }
        self.lines().push(&bytes);
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.lines().push(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{CpuPermits, Load};
    use crate::{Control, Limits, TickInput};

    /// What a trap would quote after these writes to standard error.
    fn printed(secret: &str, writes: &[&str]) -> Option<String> {
        let input = TickInput {
            now: 0,
            plugin: String::new(),
            node: String::new(),
            epoch: 0,
            config: String::new(),
            seed: 0,
        };
        let control = Control {
            authority: Arc::new(|| true),
            stop: Default::default(),
        };
        let clock = Arc::new(aedile_clock::SystemClock);
        let slot = CpuPermits::new().slot(Load::default());
        let mut context = Context::new(clock, input, None, Limits::default(), control, slot);
        context.mask.add(secret);
        for text in writes {
            context.wasi().output.stderr.lines().push(text.as_bytes());
        }
        context.finish_output()
    }

    #[test]
    fn a_secret_is_masked_across_writes_lines_and_the_length_limit() {
        let secret = "Zq7vK2mXw9Lp4Rt8\nYb3Nc6Hd";
        let split = printed(secret, &["key: Zq7vK", "2mXw9Lp", "4Rt8\nYb3", "Nc6Hd"]);
        assert_eq!(split.as_deref(), Some("key: *** ***"));
        let filler = ".".repeat(LINE_BYTES - 8);
        let cut = printed(secret, &[&filler, &secret[..16]]);
        assert_eq!(cut, Some(format!("{filler}***…")));
    }

    #[test]
    fn lines_and_characters_may_span_writes() {
        let mut lines = Lines::default();
        for bytes in [b"stra\xc3".as_slice(), b"\x9fe\r\n\n\xff", b"\nrest"] {
            lines.push(bytes);
        }
        assert_eq!(lines.complete, ["straße", "\u{fffd}"]);
        assert_eq!(lines.partial, b"rest");
    }

    #[test]
    fn an_endless_line_is_truncated() {
        let mut lines = Lines::default();
        lines.push(&vec![b'x'; WRITE_BYTES]);
        assert_eq!(lines.partial.len(), SEARCHED_BYTES);
        lines.end_line();
        assert!(sanitize(&lines.complete[0]).ends_with("x…"));
    }
}

//! The demo's output: one line per event and, on a terminal, a live status line below them.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};

use crate::output::format;
use crate::output::style::{self, Style};

/// Width of the lease's bar, in cells.
const BAR: usize = 20;
/// Interval between status lines when the output cannot be redrawn.
const PLAIN: Duration = Duration::from_secs(5);

/// The values in the status line.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StatusLine {
    /// Holder of the lease; empty if nobody holds it.
    pub(crate) holder: String,
    /// Its epoch.
    pub(crate) epoch: u64,
    /// Time until the lease expires.
    pub(crate) left: Duration,
    /// How long the lease lasts.
    pub(crate) ttl: Duration,
    /// Marks in the destroyed queue.
    pub(crate) marks: u64,
    /// Reservations.
    pub(crate) reservations: u64,
    /// Live objects.
    pub(crate) live: u64,
}

/// Prints the demo's progress.
#[derive(Debug)]
pub(crate) struct DemoProgress {
    clock: SharedClock,
    began: BootInstant,
    /// Whether it goes to standard error, because standard output is for JSON.
    to_stderr: bool,
    /// Whether the status line can be redrawn in place.
    redraw: bool,
    style: Style,
    drawn: bool,
    plain_at: Option<BootInstant>,
}

impl DemoProgress {
    /// Starts the elapsed-time counter.
    pub(crate) fn new(clock: SharedClock, to_stderr: bool) -> Self {
        let terminal = if to_stderr {
            io::stderr().is_terminal()
        } else {
            io::stdout().is_terminal()
        };
        let began = clock.boot();
        Self {
            clock,
            began,
            to_stderr,
            redraw: terminal && !style::dumb(),
            style: if to_stderr {
                Style::stderr()
            } else {
                Style::stdout()
            },
            drawn: false,
            plain_at: None,
        }
    }

    /// Prints a neutral event.
    pub(crate) fn event(&mut self, text: &str) {
        self.print(text, |_, text| text.to_owned());
    }

    /// Prints a success.
    pub(crate) fn good(&mut self, text: &str) {
        self.print(text, Style::good);
    }

    /// Prints an action taken by the driver.
    pub(crate) fn action(&mut self, text: &str) {
        self.print(text, Style::warn);
    }

    /// Prints a failure.
    pub(crate) fn bad(&mut self, text: &str) {
        self.print(text, Style::bad);
    }

    fn print(&mut self, text: &str, paint: impl Fn(Style, &str) -> String) {
        self.clear();
        let since = self.clock.boot().since(self.began).as_secs_f64();
        let time = self.style.dim(&format!("{since:6.1} s"));
        self.put(&format!("{time}  {}\n", paint(self.style, text)));
    }

    /// Updates the status line.
    pub(crate) fn update(&mut self, status: &StatusLine) {
        if self.redraw {
            let line = self.live_line(status);
            let line = format!("\r\x1b[2K{line}");
            self.put(&line);
            self.drawn = true;
            return;
        }
        let now = self.clock.boot();
        if self.plain_at.is_none_or(|last| now.since(last) >= PLAIN) {
            self.plain_at = Some(now);
            let line = plain(status);
            self.print(&line, |style, text| style.dim(text));
        }
    }

    fn live_line(&self, status: &StatusLine) -> String {
        let share = status.left.as_secs_f64() / status.ttl.as_secs_f64().max(0.001);
        let full = ((share * BAR as f64).round() as usize).min(BAR);
        let bar = format!("{}{}", "█".repeat(full), "░".repeat(BAR - full));
        let bar = if share > 0.5 {
            self.style.good(&bar)
        } else if share > 0.0 {
            self.style.warn(&bar)
        } else {
            self.style.bad(&bar)
        };
        let holder = if status.holder.is_empty() {
            "nobody"
        } else {
            &status.holder
        };
        format!(
            "          lease {} epoch {} {bar} {:4.1} s   {} queued  {} reserved  {} live",
            self.style.bold(holder),
            status.epoch,
            status.left.as_secs_f64(),
            format::grouped(status.marks),
            format::grouped(status.reservations),
            format::grouped(status.live),
        )
    }

    /// Erases the status line.
    pub(crate) fn clear(&mut self) {
        if self.drawn {
            self.put("\r\x1b[2K");
            self.drawn = false;
        }
    }

    fn put(&self, text: &str) {
        // A closed output does not fail the demo.
        let _ = if self.to_stderr {
            io::stderr()
                .write_all(text.as_bytes())
                .and_then(|()| io::stderr().flush())
        } else {
            io::stdout()
                .write_all(text.as_bytes())
                .and_then(|()| io::stdout().flush())
        };
    }
}

fn plain(status: &StatusLine) -> String {
    let lease = if status.holder.is_empty() {
        "no leader".to_owned()
    } else if status.left.is_zero() {
        format!(
            "lease of {} (epoch {}) has expired",
            status.holder, status.epoch
        )
    } else {
        format!(
            "lease {} (epoch {}) for {}",
            status.holder,
            status.epoch,
            format::span(status.left)
        )
    };
    format!(
        "{lease}; {} queued, {} reserved, {} live",
        format::grouped(status.marks),
        format::grouped(status.reservations),
        format::grouped(status.live)
    )
}

//! The demo's output: one line per event and, on a terminal, a live status line below them.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_demo::{Progress, StatusLine};

use crate::output::format;
use crate::output::style::{self, Style};

/// Width of the lease's bar, in cells.
const BAR: usize = 20;
/// Interval between status lines when the output cannot be redrawn.
const PLAIN: Duration = Duration::from_secs(5);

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

    fn print(&mut self, text: &str, paint: impl Fn(Style, &str) -> String) {
        self.clear();
        let since = self.clock.boot().since(self.began).as_secs_f64();
        let time = self.style.dim(&format!("{since:6.1} s"));
        self.put(&format!("{time}  {}\n", paint(self.style, text)));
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

impl Progress for DemoProgress {
    fn event(&mut self, text: &str) {
        self.print(text, |_, text| text.to_owned());
    }

    fn good(&mut self, text: &str) {
        self.print(text, Style::good);
    }

    fn action(&mut self, text: &str) {
        self.print(text, Style::warn);
    }

    fn bad(&mut self, text: &str) {
        self.print(text, Style::bad);
    }

    fn update(&mut self, status: &StatusLine) {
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

    fn clear(&mut self) {
        if self.drawn {
            self.put("\r\x1b[2K");
            self.drawn = false;
        }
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

//! The `logging` interface. Requires no grant.

use crate::bindings::generated::aedile::maintenance::logging::{Host, Level};
use crate::run::context::Context;
use crate::text::sanitize;

/// Bytes charged per line in addition to its text, so that empty lines count too.
const LINE_OVERHEAD: usize = 32;

impl Host for Context {
    fn log(&mut self, level: Level, mut message: String) -> wasmtime::Result<()> {
        // Keeps printed and logged lines in order.
        self.log_output();
        self.mask.apply(&mut message);
        let line = sanitize(&message);
        self.log_line(level, &line);
        if level == Level::Error {
            self.last_error = Some(line);
        }
        Ok(())
    }
}

impl Context {
    /// Forwards a sanitised line to the host if it fits the log limit.
    pub(crate) fn log_line(&mut self, level: Level, line: &str) {
        let Some(host) = &mut self.host else { return };
        // Drop everything after the first line that does not fit. Dropping only long lines
        // would leave gaps in the log.
        self.logged = self.logged.saturating_add(line.len() + LINE_OVERHEAD);
        if self.logged > self.limits.log_bytes {
            self.logged = usize::MAX;
            self.usage.log_dropped += 1;
            return;
        }
        self.usage.log_lines += 1;
        host.log(level, line);
    }
}

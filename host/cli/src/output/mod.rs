//! Terminal output: tables, formatting, wrapping and colour.

mod diagnostic;
pub(crate) mod escape;
pub(crate) mod progress;
pub(crate) mod screen;
pub(crate) mod shell;
pub(crate) mod stderr;
pub(crate) mod style;
pub(crate) mod table;
pub(crate) mod wrap;

use std::cell::RefCell;
use std::io::{self, IsTerminal as _, Write};
use std::sync::OnceLock;

pub(crate) use aedile_ops::format;
use serde::Serialize;

pub(crate) use self::diagnostic::diagnostic;
use self::style::Style;

thread_local! {
    /// Collects lines in place of standard output while [`lines`] runs.
    static CAPTURED: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// The first error from writing to standard output.
static WRITE_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Returns whether a write succeeded, and saves any error for [`write_error`]. A closed
/// pipe (`| head`) is not reported as an error.
pub(crate) fn written(result: io::Result<()>) -> bool {
    match result {
        Ok(()) => true,
        Err(error) => {
            if error.kind() != io::ErrorKind::BrokenPipe {
                let _ = WRITE_ERROR.set(error);
            }
            false
        }
    }
}

/// The error that made the output incomplete, if any.
pub(crate) fn write_error() -> Option<anyhow::Error> {
    let error = WRITE_ERROR.get()?;
    Some(anyhow::anyhow!(
        "standard output cannot be written, so the output is incomplete: {error}"
    ))
}

/// Prints a line on standard output, with control characters escaped.
pub(crate) fn line(text: &str) {
    let text = escape::controls(text, Style::stdout);
    let printed = CAPTURED.with_borrow_mut(|kept| match kept {
        Some(lines) => {
            lines.extend(text.split('\n').map(str::to_owned));
            false
        }
        None => true,
    });
    if printed {
        print(&text);
    }
}

/// Prints a line of streaming output. Returns `false` once the output is closed.
pub(crate) fn follow(text: &str) -> bool {
    print(&escape::controls(text, Style::stdout))
}

fn print(text: &str) -> bool {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::process() {
        process.stdout(text);
        return true;
    }
    written(writeln!(io::stdout(), "{text}"))
}

/// Whether standard output is a terminal.
pub(crate) fn is_terminal() -> bool {
    #[cfg(feature = "simulation")]
    if crate::simulation::process().is_some() {
        return false;
    }
    io::stdout().is_terminal()
}

/// Writes bytes unchanged, except to a terminal, where they become a line of escaped text.
pub(crate) fn bytes(value: &[u8]) {
    if is_terminal() {
        return match std::str::from_utf8(value) {
            Ok(text) => line(text),
            Err(_) => line(&value.escape_ascii().to_string()),
        };
    }
    let mut stdout = io::stdout();
    written(stdout.write_all(value).and_then(|()| stdout.flush()));
}

/// Whether a person can read a question on standard error and answer it.
pub(crate) fn is_interactive() -> bool {
    #[cfg(feature = "simulation")]
    if crate::simulation::process().is_some() {
        return false;
    }
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Runs `print` and captures its lines.
pub(crate) fn lines(print: impl FnOnce()) -> Vec<String> {
    CAPTURED.set(Some(Vec::new()));
    print();
    CAPTURED.take().unwrap_or_default()
}

/// Prints a blank line and a section heading.
pub(crate) fn heading(text: &str) {
    line("");
    line(text);
}

/// Prints a value as JSON, with the credentials in its configurations masked.
pub(crate) fn json(value: &impl Serialize) -> anyhow::Result<()> {
    let mut document = serde_json::to_value(value)?;
    if aedile_engine::credentials::mask_report(&mut document) {
        return json_in_full(&document);
    }
    // Only the original has its fields in their declared order.
    json_in_full(value)
}

/// Prints a value as JSON, for an export or for a client that has the admin token.
pub(crate) fn json_in_full(value: &impl Serialize) -> anyhow::Result<()> {
    line(&serde_json::to_string_pretty(value)?);
    Ok(())
}

/// The first `limit` items, and a line that says how many were left out.
pub(crate) fn cut<T>(items: &[T], limit: Option<usize>) -> (&[T], Option<String>) {
    match limit {
        Some(limit) if items.len() > limit => {
            let rest = items.len() - limit;
            (
                &items[..limit],
                Some(format!("… {rest} more; --all lists them")),
            )
        }
        _ => (items, None),
    }
}

//! A terminal that is redrawn in place.

use std::io::{self, IsTerminal, Write};

/// The terminal's alternate screen. Dropping it restores the normal screen.
#[derive(Debug)]
pub(crate) struct Screen(());

impl Screen {
    /// Enters the alternate screen, or returns `None` if standard output does not support
    /// it.
    pub(crate) fn take() -> Option<Self> {
        let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        if dumb || !io::stdout().is_terminal() {
            return None;
        }
        // Switch screens, hide the cursor and disable line wrapping.
        write("\x1b[?1049h\x1b[?25l\x1b[?7l");
        Some(Self(()))
    }

    /// Replaces the screen's contents.
    pub(crate) fn draw(&self, lines: &[String]) {
        let height = terminal_size::terminal_size().map_or(24, |(_, height)| height.0.into());
        write(&frame(lines, height));
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        write("\x1b[?7h\x1b[?25h\x1b[?1049l");
    }
}

/// Uses a single write to avoid flicker. Errors are ignored, because the terminal is gone.
fn write(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

fn frame(lines: &[String], height: usize) -> String {
    let mut text = "\x1b[H".to_owned();
    let fits = lines.len() <= height;
    let shown = if fits {
        lines.len()
    } else {
        height.saturating_sub(1)
    };
    let mut rows: Vec<&str> = lines.iter().take(shown).map(String::as_str).collect();
    let rest = format!("… {} more lines", lines.len() - shown);
    if !fits {
        rows.push(&rest);
    }
    // Erase the previous frame after each line and below the last one.
    text.push_str(&rows.join("\x1b[K\r\n"));
    text.push_str("\x1b[K\x1b[J");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_never_scrolls() {
        let lines: Vec<String> = (0..5).map(|line| line.to_string()).collect();
        let whole = frame(&lines, 5);
        assert_eq!(whole.matches("\r\n").count(), 4);
        assert!(whole.contains("4\x1b[K\x1b[J"), "{whole:?}");
        let cut = frame(&lines, 3);
        assert_eq!(cut.matches("\r\n").count(), 2);
        assert!(
            cut.contains("… 3 more lines") && !cut.contains('2'),
            "{cut:?}"
        );
    }
}

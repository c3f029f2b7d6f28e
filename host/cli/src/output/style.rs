//! Text styles. `anstream` decides whether to use colour, based on the terminal and on
//! `NO_COLOR`, `CLICOLOR` and `CLICOLOR_FORCE`.

use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::{self, AnsiColor};

/// Whether the terminal lacks cursor control.
pub(crate) fn dumb() -> bool {
    std::env::var_os("TERM").is_some_and(|term| term == "dumb")
}

/// Styles text for one output stream, if that stream uses colour.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Style {
    on: bool,
}

impl Style {
    /// For standard output.
    pub(crate) fn stdout() -> Self {
        #[cfg(feature = "simulation")]
        if crate::simulation::process().is_some() {
            return Self::default();
        }
        Self {
            on: AutoStream::choice(&std::io::stdout()) != ColorChoice::Never,
        }
    }

    /// For standard error.
    pub(crate) fn stderr() -> Self {
        Self {
            on: AutoStream::choice(&std::io::stderr()) != ColorChoice::Never,
        }
    }

    /// Whether the stream uses colour.
    pub(crate) fn enabled(self) -> bool {
        self.on
    }

    fn paint(self, style: styling::Style, text: &str) -> String {
        if self.on {
            format!("{style}{text}{style:#}")
        } else {
            text.to_owned()
        }
    }

    /// A success.
    pub(crate) fn good(self, text: &str) -> String {
        self.paint(AnsiColor::Green.on_default(), text)
    }

    /// A warning.
    pub(crate) fn warn(self, text: &str) -> String {
        self.paint(AnsiColor::Yellow.on_default(), text)
    }

    /// An error.
    pub(crate) fn bad(self, text: &str) -> String {
        self.paint(AnsiColor::Red.on_default(), text)
    }

    /// A heading.
    pub(crate) fn bold(self, text: &str) -> String {
        self.paint(styling::Style::new().bold(), text)
    }

    /// Secondary information.
    pub(crate) fn dim(self, text: &str) -> String {
        self.paint(styling::Style::new().dimmed(), text)
    }
}

//! The commands that ignore the configuration, which may not exist yet.

use std::path::PathBuf;

use clap::Subcommand;
use clap_complete::Shell;

/// A command without settings.
#[derive(Debug, Subcommand)]
pub(crate) enum InstallCommand {
    /// Create a SQLite database and a job to try Aedile with
    #[command(
        long_about = "Create three files to try Aedile with: app.db, a SQLite database with 100 sessions; \
            aedile.toml, which lets jobs use it; and jobs.toml, with a job that deletes the \
            sessions that are older than 30 days. No file is overwritten.",
        after_long_help = "Example:\n  aedile sample first-job"
    )]
    Sample {
        /// A new or empty directory
        dir: PathBuf,
    },

    /// Print a shell completion script
    #[command(after_long_help = "Examples:\n  \
            aedile completions bash > /usr/local/share/bash-completion/completions/aedile\n  \
            aedile completions zsh > /usr/local/share/zsh/site-functions/_aedile\n  \
            aedile completions fish > ~/.config/fish/completions/aedile.fish")]
    Completions {
        /// bash, zsh, fish, elvish or powershell
        #[arg(hide_possible_values = true)]
        shell: Shell,
    },

    /// Write the man pages, one for each command
    #[command(
        long_about = "Write a man page for each command. The directory is created if necessary, and \
            existing pages are replaced.",
        after_long_help = "Example:\n  aedile man /usr/local/share/man/man1"
    )]
    Man {
        /// Output directory
        dir: PathBuf,
    },
}

//! The `sample` command.

use clap::builder::ValueParser;
use clap::{Arg, Command};

pub(super) fn command() -> Command {
    Command::new("sample")
        .about("Create a SQLite database and a job to try Aedile with")
        .long_about(
            "Create three files to try Aedile with: app.db, a SQLite database with 100 sessions; \
             aedile.toml, which lets jobs use it; and jobs.toml, with a job that deletes the \
             sessions that are older than 30 days. No file is overwritten.",
        )
        .arg(
            Arg::new("file")
                .value_name("DIR")
                .required(true)
                .value_parser(ValueParser::path_buf())
                .help("A new or empty directory"),
        )
        .after_long_help("Example:\n  aedile sample first-job")
}

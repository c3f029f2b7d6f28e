//! The commands that measure the operator's own database and storage.

use clap::Command;

use super::named;
use crate::settings::{self as s, Setting};

/// `aedile bench` and its subcommands.
pub(super) fn command() -> Command {
    Command::new("bench")
        .about("Benchmark your database and store against a baseline")
        .long_about(
            "Benchmark your database and store against a baseline from the same run. Live data \
             is not touched: the command uses a temporary location and removes it afterwards. \
             Without --yes it only prints that location.",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            measures("log", &[s::META_URL])
                .about("Measure log throughput compared with plain inserts")
                .long_about(
                    "Measure commands per second with 1 and 16 proposers, compared with \
                     sequential inserts. Creates and drops a schema aedile_bench_… on \
                     PostgreSQL, or a database on MariaDB, so the role needs that privilege \
                     (MariaDB: GRANT ALL ON `aedile\\_bench\\_%`.*). On SQLite it uses a \
                     temporary file next to the database.",
                )
                .after_long_help(
                    "Example:\n  aedile bench log --meta-url postgres://pico@db/pico --yes",
                ),
        )
        .subcommand(
            measures("lease", &[s::META_URL])
                .about("Measure lease handover time compared with one insert")
                .long_about(
                    "Measure the handover time after a clean stop, with two contenders for a \
                     temporary lease, compared with one insert. Uses the same kind of temporary \
                     location as `aedile bench log`.",
                )
                .after_long_help("Example:\n  aedile bench lease --meta-url sqlite:./pico.db --yes"),
        )
        .subcommand(
            measures("storage", &[s::STORAGE, s::DELETE_RATE])
                .about("Measure delete throughput compared with sequential deletes")
                .long_about(
                    "Measure Aedile's deletes per second compared with sequential deletes. Each \
                     run first writes 220 small objects with ids that PicoMQ never issues. A \
                     versioned bucket keeps their old versions, and your provider's request \
                     charges apply.",
                )
                .after_long_help(
                    "Example:\n  aedile bench storage --storage '-2@s3://records?region=eu-central-1' --yes",
                ),
        )
}

fn measures(name: &'static str, settings: &[Setting]) -> Command {
    named(name, settings)
        .arg(
            s::arg(&s::RUNS)
                .help("Runs per measurement [default: 5]")
                .long_help("Runs per measurement [default: 5]\n\n1 to 100."),
        )
        .args(s::args(&[s::YES, s::JSON]))
}

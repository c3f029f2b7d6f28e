//! The commands that measure the operator's own database and storage.

use clap::{Arg, Subcommand};

use super::flags::flags;
use crate::settings::{self as s, Setting};

/// A subcommand of `aedile bench`.
#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure log throughput compared with plain inserts
    #[command(
        args = bench_flags(&[s::META_URL]),
        long_about = "Measure commands per second with 1 and 16 proposers, compared with \
            sequential inserts. Creates and drops a schema aedile_bench_… on \
            PostgreSQL, or a database on MariaDB, so the role needs that privilege \
            (MariaDB: GRANT ALL ON `aedile\\_bench\\_%`.*). On SQLite it uses a \
            temporary file next to the database.",
        after_long_help = "Example:\n  aedile bench log --meta-url postgres://pico@db/pico --yes",
    )]
    Log,

    /// Measure lease handover time compared with one insert
    #[command(
        args = bench_flags(&[s::META_URL]),
        long_about = "Measure the handover time after a clean stop, with two contenders for a \
            temporary lease, compared with one insert. Uses the same kind of temporary \
            location as `aedile bench log`.",
        after_long_help = "Example:\n  aedile bench lease --meta-url sqlite:./pico.db --yes",
    )]
    Lease,

    /// Measure delete throughput compared with sequential deletes
    #[command(
        args = bench_flags(&[s::STORAGE, s::DELETE_RATE]),
        long_about = "Measure Aedile's deletes per second compared with sequential deletes. Each \
            run first writes 220 small objects with ids that PicoMQ never issues. A \
            versioned bucket keeps their old versions, and your provider's request \
            charges apply.",
        after_long_help = "Example:\n  aedile bench storage --storage '-2@s3://records?region=eu-central-1' --yes",
    )]
    Storage,
}

fn bench_flags(settings: &[Setting]) -> Vec<Arg> {
    let runs = s::arg(&s::RUNS)
        .help("Runs per measurement [default: 5]")
        .long_help("Runs per measurement [default: 5]\n\n1 to 100.");
    let mut all = flags(settings);
    all.extend([runs, s::arg(&s::YES), s::arg(&s::JSON)]);
    all
}

//! `aedile lease`.

use clap::Subcommand;

use super::flags::flags;
use crate::settings as s;

/// A subcommand of `aedile lease`.
#[derive(Debug, Subcommand)]
pub(crate) enum LeaseCommand {
    /// List all leases: holder, epoch, time left
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        long_about = "List all leases: holder, epoch and time left on the database clock. \
            `shared` elects Aedile's leader, and `PicoMQ` is PicoMQ's row where the \
            two are separate. Other leases belong to jobs. A holder named \
            node-<id>-<epoch> is a PicoMQ node.",
    )]
    Ls,

    /// Show a lease's holder and recent terms
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        after_long_help = "Example:\n  aedile lease show reports",
    )]
    Show {
        /// Lease name from `aedile lease ls` [default: shared]
        name: Option<String>,
    },

    /// List leadership terms and why they ended
    #[command(
        args = flags(&[s::META_URL, s::EVERY, s::JSON]),
        long_about = "List leadership terms and why they ended, newest first. Terms of PicoMQ \
            nodes are not recorded.",
        after_long_help = "Example:\n  aedile lease history --all --json",
    )]
    History {
        /// Show only this lease [default: all]
        name: Option<String>,
    },

    /// Pause all jobs by blocking all leases
    #[command(
        args = flags(&[s::META_URL, s::UNTIL, s::WHO, s::WHY, s::JSON]),
        long_about = "Pause all jobs by blocking all leases until `aedile lease unfreeze` or \
            --until. Released PicoMQ keeps running its own cleaner unless Aedile had \
            taken over its lease; the output says which applies.\n\n\
            The command succeeds once no tick is running: after the leader's next \
            renewal, or at the latest when its lease expires. It exits 6 if that takes \
            over 90s. The freeze is stored in the database, so it also applies to nodes \
            that start later. Nodes report it in their logs, status and metrics.",
        after_long_help = "Examples:\n  \
            aedile lease freeze --why \"restoring the bucket\"\n  \
            aedile lease freeze --until 2h",
    )]
    Freeze,

    /// Resume the jobs
    #[command(
        args = flags(&[s::META_URL, s::WHO, s::WHY, s::JSON]),
        after_long_help = "Example:\n  aedile lease unfreeze",
    )]
    Unfreeze,

    /// Ask the leader to release the lease
    #[command(
        args = flags(&[s::META_URL, s::COOL_DOWN, s::WHO, s::WHY, s::JSON]),
        long_about = "Ask the leader to stop its ticks and release the lease, for example before a \
            reboot. It first lets a call that cannot be repeated finish, and the command \
            does not wait for that. The request is stored in the metadata and applies only to the current \
            holder. If no other node is running, there is no leader until the cool-down \
            ends.",
        after_long_help = "Examples:\n  \
            aedile lease step-down --cool-down 10m --why \"kernel update\"\n  \
            aedile lease step-down reports",
    )]
    StepDown {
        /// Lease name from `aedile lease ls` [default: shared]
        name: Option<String>,
    },
}

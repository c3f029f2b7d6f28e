//! The commands that report on a cluster.

use std::path::PathBuf;

use clap::Subcommand;

use super::RunsCommand;
use super::flags::flags;
use super::help::only_in_long_help;
use crate::settings as s;

/// A command that reports on a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum InspectCommand {
    /// Show what the store holds, and how much can be reclaimed
    #[command(
        args = flags(&[
            s::META_URL, s::STORAGE, s::PRICE, s::EVERY, s::SAVE, s::JSON, s::MIN_AGE,
            s::ORPHAN_GRACE, s::ORPHAN_BREAKER_COUNT, s::ORPHAN_BREAKER_PERCENT, s::VERSION_GRACE,
            s::WAL_VERSION_GRACE,
        ]),
        mut_arg(s::EVERY.name, |arg| {
            only_in_long_help(arg.help("List every stream instead of the 10 largest"))
        }),
        long_about = "List the store and assign every byte to one category, with the largest streams and \
            the commands that reclaim space. Needs no running node, and only read access unless \
            --save is given. If something cannot be measured, the report says so and the exit \
            code is 5.",
        after_long_help = "Examples:\n  \
            aedile usage --meta-url sqlite:./pico.db --storage -2@file://./objects\n  \
            aedile usage --price '$0.023/GiB'\n  \
            aedile usage --json | jq .categories.orphaned.bytes",
    )]
    Usage,

    /// Show the leader, jobs, nodes and recent runs
    #[command(
        args = flags(&[s::META_URL, s::STORAGE, s::WATCH, s::EVERY, s::JSON]),
        long_about = "Show the lease (holder, epoch, time left), the log index, the backlog, each job's \
            health, the cluster's nodes, and recent runs that did work or failed. Needs only \
            the database and contacts no node.",
        after_long_help = "Examples:\n  \
            aedile status --meta-url postgres://pico@db/pico --json\n  \
            aedile status --watch              redrawn every second\n  \
            aedile status --watch >> changes   a line for each change",
    )]
    Status,

    /// List, show and retry runs, or cancel, resume and repeat requested ones
    #[command(
        args = flags(&[s::META_URL, s::OF_PLUGIN, s::FAILED, s::SINCE, s::EVERY, s::JSON]),
        args_conflicts_with_subcommands = true,
        long_about = "List the runs that did work, failed or were requested on any node, newest first. A run has \
            one entry with its totals, one more for each failed attempt and each change of leader or \
            version, and one if it is given up. The last 1000 entries of each job are kept.",
        after_long_help = "Examples:\n  \
            aedile runs --failed --since 2h\n  \
            aedile runs --plugin backup\n  \
            aedile runs show 1204",
    )]
    Runs {
        #[command(subcommand)]
        command: Option<RunsCommand>,
    },

    /// Show an object's history and why it was or was not deleted
    #[command(
        args = flags(&[s::META_URL, s::STORAGE, s::JSON, s::MIN_AGE, s::ORPHAN_GRACE]),
        long_about = "Show which nodes reserved, committed and marked an object, as far back as the log \
            reaches, the store's response to its deletion, and why it is still kept, if it is. \
            With --storage, also tells a composite's part from an orphan, as `usage` does, and says \
            when an orphan can be deleted.",
        after_long_help = "Examples:\n  aedile explain 46\n  aedile explain e2000000/DEFAULT/46",
    )]
    Explain {
        /// Object id or storage key
        object: String,
    },

    /// Summarise or export the metadata
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        args_conflicts_with_subcommands = true,
        long_about = "Count the streams, nodes, objects, bytes, reservations, queued deletes and keys in the \
            metadata.",
    )]
    State {
        #[command(subcommand)]
        command: Option<StateCommand>,
    },
}

/// A subcommand of `aedile state`.
#[derive(Debug, Subcommand)]
pub(crate) enum StateCommand {
    /// Export the state for `aedile plugin test --state`
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        long_about = "Export the current state for use as --state in `aedile plugin test` and `bench`. \
            The file contains the cluster's keys and values, so it is readable only by its \
            owner. An existing file is not overwritten.",
        after_long_help = "Example:\n  aedile state export cluster.state --meta-url sqlite:./pico.db",
    )]
    Export {
        /// The file to write
        file: PathBuf,
    },
}

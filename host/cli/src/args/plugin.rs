//! `aedile plugin`, whose second name is `aedile job`.

use std::path::PathBuf;

use clap::Subcommand;

use super::flags::{NAME_HELP, flags, force_run, wait_for_run};
use super::{AuthorCommand, ChangeCommand, KeysCommand, SupplyCommand};
use crate::settings as s;

/// A subcommand of `aedile plugin`.
#[derive(Debug, Subcommand)]
pub(crate) enum PluginCommand {
    #[command(flatten)]
    Author(AuthorCommand),

    #[command(flatten)]
    Change(ChangeCommand),

    #[command(flatten)]
    Job(JobCommand),

    #[command(flatten)]
    Supply(SupplyCommand),
}

/// A command about deployed jobs that writes no revision.
#[derive(Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// List each node's jobs and this binary's built-in plugins
    #[command(args = flags(&[s::META_URL, s::JSON]))]
    List,

    /// Show a job's live version, its candidate and its status on each node
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        long_about = "Show a job's live version (module, grants, schedule, limits, configuration, \
            author and reason), how a candidate differs, and the digest that each node is running.",
        after_long_help = "Example:\n  aedile job show kv-ttl",
    )]
    Show {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// List a job's revisions with their authors and reasons
    #[command(
        args = flags(&[s::META_URL, s::EVERY, s::JSON]),
        long_about = "List a job's revisions, newest first. Only `aedile job prune` deletes them. \
            Exits 4 if one is unreadable.",
        after_long_help = "Example:\n  aedile job history kv-ttl",
    )]
    History {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Compare two revisions of a job
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        after_long_help = "Examples:\n  \
            aedile job diff kv-ttl        the newest against the one before\n  \
            aedile job diff kv-ttl 3 5",
    )]
    Diff {
        #[arg(help = NAME_HELP)]
        name: String,
        /// First revision [default: the second newest]
        #[arg(value_name = "A")]
        one: Option<u64>,
        /// Second revision [default: the newest]
        #[arg(value_name = "B")]
        other: Option<u64>,
    },

    /// Run a job now on the leader
    #[command(
        args = flags(&[s::META_URL, s::INPUT, s::WHO, s::JSON]),
        args = [wait_for_run(), force_run()],
        long_about = "Run a job now. The request is stored in the metadata, and the current or next \
            leader handles it within seconds. Pending requests without an input are combined.\n\n\
            The run gets an id for `aedile runs show`, `cancel` and `repeat`. With --wait, exits 6 \
            if it fails, is cancelled or does not finish in time. A timeout does not withdraw it.",
        after_long_help = "Example:\n  aedile job run kv-ttl --wait",
    )]
    Run {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Print a job's log lines and results from all nodes
    #[command(
        args = flags(&[s::META_URL, s::SINCE, s::EVERY, s::JSON]),
        arg = s::arg(&s::FOLLOW).short('f'),
        long_about = "Print the log lines and results of a job's last 20 runs, oldest first. The run \
            history keeps the last 20 lines of each run that did work, failed or was \
            requested. The complete output is in the node's own log.\n\n\
            Exits 2 if there is no such job. With --follow, exits 0 on Ctrl-C.",
        after_long_help = "Example:\n  aedile job logs kv-ttl --follow",
    )]
    Logs {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Delete a job's oldest revisions
    #[command(
        args = flags(&[
            s::META_URL, s::STORAGE, s::KEEP_LAST, s::MODULES, s::PURGE, s::YES, s::EVERY,
            s::DRY_RUN, s::JSON,
        ]),
        mut_arg(s::YES.name, |arg| arg.help("Purge without asking").long_help(None)),
        mut_arg(s::PURGE.name, |arg| {
            arg.help("Also delete a removed job's keys, files and modules").long_help(None)
        }),
        long_about = "Permanently delete a job's oldest revisions from the replicated state. Revision \
            numbers are never reused. The job's keys and files are kept without --purge, and its \
            modules without --modules. That exits 5 if the database is pending, forked or \
            outdated.\n\n\
            --purge lists what it would delete and asks first. Without a terminal it needs --yes. \
            Exits 2 without consent.",
        after_long_help = "Example:\n  aedile job prune kv-ttl --keep-last 5",
    )]
    Prune {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Export a deployed job to a file for offline transfer
    #[command(
        args = flags(&[s::META_URL, s::STORAGE, s::JSON]),
        long_about = "Export a deployed job's module, signature and settings as a tar archive, \
            with the size and SHA-256 of each part. An existing file is not overwritten.",
        after_long_help = "Example:\n  aedile job export kv-ttl kv-ttl.tar\n  \
            aedile job import kv-ttl.tar       at the other site",
    )]
    Export {
        #[arg(help = NAME_HELP)]
        name: String,
        /// File to create, or - for standard output
        file: PathBuf,
    },

    /// List, read, set and delete a job's own keys
    #[command(
        subcommand,
        long_about = "List, read, set and delete the keys below aedile/kv/NAME/. A tick in progress can \
            overwrite a change, so first run `aedile job disable NAME`."
    )]
    Keys(KeysCommand),
}

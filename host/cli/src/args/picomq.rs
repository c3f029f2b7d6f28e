//! The commands that control the deletion of PicoMQ's objects.

use clap::Subcommand;

use super::flags::{described, flags};
use crate::settings as s;

const TARGET_HELP: &str = "Object id (46), stream id (stream:7) or stream name (stream:/orders)";

/// A subcommand of `aedile hold`.
#[derive(Debug, Subcommand)]
pub(crate) enum HoldCommand {
    /// Protect an object or a stream from deletion
    #[command(
        args = flags(&[s::META_URL, s::STORAGE, s::WHO, s::REASON, s::UNTIL, s::JSON]),
        long_about = "Protect an object, or every object with data of a stream, from deletion by any \
            Aedile node or job. Destroyed objects stay in the queue and count as held, \
            not failed. A delete that has already been sent cannot be cancelled.\n\n\
            Several people can hold the same target. Exits 5 if PicoMQ's own cleaner, which \
            ignores holds, could delete the data and the store is not known to keep versions. \
            The hold is recorded even then.",
        after_long_help = "Examples:\n  \
            aedile hold add 46 --reason OPS-7 --until 90d\n  \
            aedile hold add stream:7 --reason \"deleted by mistake\"",
    )]
    Add {
        #[arg(value_name = "OBJECT|STREAM", help = TARGET_HELP)]
        target: String,
    },

    /// Release a hold, allowing destroyed objects to be deleted
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        after_long_help = "Examples:\n  \
            aedile hold rm 46\n  \
            aedile hold rm restore    every hold that `aedile restore` has placed",
    )]
    Rm {
        #[arg(value_name = "OBJECT|STREAM", help = TARGET_HELP)]
        target: String,
    },

    /// List holds with their owners, reasons and expiry times
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        after_long_help = "Example:\n  aedile hold list --json",
    )]
    List,
}

/// A subcommand of `aedile parked`.
#[derive(Debug, Subcommand)]
pub(crate) enum ParkedCommand {
    /// List parked objects, their errors and pending requests
    #[command(
        args = flags(&[s::META_URL, s::EVERY, s::JSON]),
        long_about = "List objects whose deletion failed repeatedly, with the last error. They \
            stay parked across nodes and restarts until you retry or forget them. \
            Exits 4 if part of the list is unreadable.",
    )]
    List,

    /// Retry deleting parked objects once the cause is fixed
    #[command(
        args = flags(&[s::META_URL, s::NODE, s::JSON]),
        arg = described(&s::EVERY, "Retry all parked objects"),
        long_about = "Retry deleting parked objects, with a fresh retry count. The request is \
            stored in the metadata, and the current or next leader handles it within \
            seconds.",
        after_long_help = "Examples:\n  aedile parked retry 46 47\n  aedile parked retry --all",
    )]
    Retry {
        /// Object ids from `aedile parked list`
        #[arg(value_name = "ID")]
        ids: Vec<u64>,
    },

    /// Remove parked objects from the queue without deleting them
    #[command(
        args = flags(&[s::META_URL, s::NODE, s::LEAVE_BYTES, s::JSON]),
        long_about = "Remove parked objects from the destroyed queue without deleting them. They \
            remain in the store unreferenced, so --leave-bytes is required; without \
            it, the command prints their keys. This also removes a mark that `aedile \
            plan` reports as a conflict, and leaves that object in use.",
        after_long_help = "Example:\n  aedile parked forget 46 --leave-bytes",
    )]
    Forget {
        /// Object ids from `aedile parked list`
        #[arg(value_name = "ID", required = true)]
        ids: Vec<u64>,
    },
}

//! The commands that get data back.

use clap::{Arg, Command};

use super::named;
use crate::settings as s;

/// `aedile backup`, `aedile restore` and `aedile undelete`.
pub(super) fn commands() -> [Command; 3] {
    [backup(), restore(), undelete()]
}

fn backup() -> Command {
    // The database is accepted, so that one set of flags serves every command, but never opened.
    let flags = [s::STORAGE, s::META_URL, s::JSON];
    Command::new("backup")
        .about("List and verify the backups of the metadata")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("list", &flags)
                .about("List the backups in the store")
                .long_about(
                    "List the backups that the `backup` plugin has written. Each is a chain of one \
                     snapshot and the log rows after it. Reads only the store, so it works after \
                     the database is lost.",
                )
                .after_long_help("Example:\n  aedile backup list --storage -2@file://./objects"),
        )
        .subcommand(
            named("verify", &flags)
                .about("Check that every backup can be restored")
                .long_about(
                    "Read every file of the archive, check its checksum, and replay every chain. \
                     Writes nothing. Exits 5 if a chain is damaged or there is none.",
                )
                .after_long_help("Example:\n  aedile backup verify --json"),
        )
}

fn restore() -> Command {
    named(
        "restore",
        &[s::META_URL, s::STORAGE, s::WAL, s::YES, s::EVERY, s::JSON],
    )
    .about("Rebuild a lost or outdated database from the store")
    .long_about(
        "Rebuild the database of a stopped cluster. The command starts from the newest backup, \
             or from the database if that is newer, or from nothing. It then adds every newer \
             object in the store, keeps the write-ahead log recoverable and skips all used ids.\n\n\
             Stop every PicoMQ and Aedile node first, and do not start PicoMQ until the restore is \
             done. Nothing is written without --yes. No object is deleted or overwritten, and the \
             state that is replaced is saved in the store.",
    )
    .after_long_help(
        "Examples:\n  \
             aedile restore                           preview\n  \
             aedile restore --yes\n  \
             aedile restore --dialect retention --yes   without a backup",
    )
}

fn undelete() -> Command {
    let flags = [
        s::META_URL,
        s::STORAGE,
        s::AS,
        s::ACCEPT_LOSS,
        s::YES,
        s::EVERY,
        s::JSON,
    ];
    named("undelete", &flags)
        .arg(
            Arg::new("name").value_name("NAME").help(
                "Name of the deleted stream or topic, or its id (stream:7) [default: list them]",
            ),
        )
        .about("List deleted streams, or bring one back")
        .long_about(
            "Without a name, list the deleted streams and how much of each the store still has. \
             With a name, restore its latest deletion on the running cluster: every partition, at \
             the original offsets, and writable again.\n\n\
             Nothing is written without --yes. An interrupted undelete can be repeated.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile undelete\n  \
             aedile undelete /orders --yes\n  \
             aedile undelete /orders --as /orders-restored --yes",
        )
}

//! The commands that get data back.

use clap::{Arg, Subcommand};

use super::flags::flags;
use super::help::only_in_long_help;
use crate::settings::{self as s, Setting};

/// Only `backup now` opens the database. The others accept it, so that one set of flags serves all.
const BACKUP: [Setting; 3] = [s::STORAGE, s::META_URL, s::JSON];

/// A command that gets data back.
#[derive(Debug, Subcommand)]
pub(crate) enum RecoveryCommand {
    /// Write, list and verify the backups of the metadata
    #[command(subcommand)]
    Backup(BackupCommand),

    /// Rebuild a lost or outdated database from the store
    #[command(
        args = flags(&[
            s::META_URL, s::STORAGE, s::WAL, s::AT, s::UNTIL, s::CHAIN, s::ACCEPT_LOSS,
            s::COPY_RECORDS, s::TRIM_GAPS, s::REHEARSAL, s::YES, s::EVERY, s::JSON,
        ]),
        mut_arg(s::AT.name, restore_at),
        mut_arg(s::UNTIL.name, restore_until),
        long_about = "Rebuild the database of a stopped cluster. The command starts from the newest backup, \
            or from the database if that continues it, or from nothing. It then adds every newer \
            object in the store, keeps the write-ahead log recoverable and skips all used ids. \
            If PicoMQ has started on an empty or outdated database, its writes are set aside.\n\n\
            Without --yes, it changes nothing and also works beside a running cluster: it says what \
            is wrong, what would change, and which command to run next. If the database is lost or \
            outdated, do not start PicoMQ until the restore is done. No object is deleted or \
            overwritten, and the state that is replaced is saved in the store.\n\n\
            A restored database is pending until PicoMQ starts on it or, if it is standalone, until \
            you run `aedile store confirm`.",
        after_long_help = "Examples:\n  \
            aedile restore                             preview\n  \
            aedile restore --yes\n  \
            aedile restore --meta-url sqlite:scratch.db --rehearsal --yes\n  \
            aedile restore --at 2026-12-31T09:00:00Z   preview the state before a mistake\n  \
            aedile restore --dialect retention --yes   without a backup",
    )]
    Restore,

    /// Give a recovered stream its name
    #[command(
        args = flags(&[s::META_URL, s::CONTENT_TYPE, s::YES, s::JSON]),
        long_about = "Rename a stream that `aedile restore` has named /recovered/ID, because it was created \
            after the last backup. No other stream can be renamed, so the new name is final. \
            Nothing is written without --yes.",
        after_long_help = "Example:\n  aedile rename /recovered/7 /orders --content-type application/json --yes",
    )]
    Rename {
        /// Name or id of a recovered stream
        stream: String,
        /// Its new name
        name: String,
    },

    /// List deleted streams, or bring one back
    #[command(
        args = flags(&[
            s::META_URL, s::STORAGE, s::AS, s::ACCEPT_LOSS, s::TRIM_GAPS, s::YES, s::EVERY, s::JSON,
        ]),
        long_about = "Without a name, list the deleted streams and how much of each the store still has. \
            With a name, restore its latest deletion on the running cluster: every partition, at \
            the original offsets, and writable again.\n\n\
            Nothing is written without --yes. An interrupted undelete can be repeated.",
        after_long_help = "Examples:\n  \
            aedile undelete\n  \
            aedile undelete /orders --yes\n  \
            aedile undelete /orders --as /orders-restored --yes",
    )]
    Undelete {
        /// Name of the deleted stream or topic, or its id (stream:7) [default: list them]
        name: Option<String>,
    },
}

/// A subcommand of `aedile backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the metadata now
    #[command(
        args = flags(&BACKUP),
        long_about = "Verify the newest chain and add the database's new rows to it, or start a new \
            chain if it is damaged. Works with or without running nodes. Exits 5 if the \
            database does not continue the archive.",
        after_long_help = "Example:\n  aedile backup now",
    )]
    Now,

    /// List the backups in the store
    #[command(
        args = flags(&BACKUP),
        long_about = "List the backups that the `backup` job has written. Each is a chain of one \
            snapshot and the log rows after it. Reads only the store, so it works after \
            the database is lost.",
        after_long_help = "Example:\n  aedile backup list --storage -2@file://./objects",
    )]
    List,

    /// Check that every backup can be restored
    #[command(
        args = flags(&BACKUP),
        long_about = "Read every file of the archive, check its checksum, and replay every chain. \
            Writes nothing. Exits 5 if a chain is damaged or there is none.",
        after_long_help = "Example:\n  aedile backup verify --json",
    )]
    Verify,
}

/// The usual variable of `--at` is meant for other commands.
fn restore_at(arg: Arg) -> Arg {
    arg.env("AEDILE_RESTORE_AT")
        .help("Start from the last backup up to this time")
        .long_help(
            "Start from the last backup up to this time\n\n\
             A timestamp (2026-12-31T23:59:59Z, '2026-12-31 23:59+00') or a duration before now \
             (2h). Without an offset, it is in UTC. Operators' later decisions are kept. Beside \
             PicoMQ, this undoes later trims and deletions, and keeps later records.",
        )
}

/// The usual variable of `--until` is meant for other commands.
fn restore_until(arg: Arg) -> Arg {
    let help = "Set aside the records that were stored after this time";
    only_in_long_help(arg.env("AEDILE_RESTORE_UNTIL").help(help).long_help(None))
}

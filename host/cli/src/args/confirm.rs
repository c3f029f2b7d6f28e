//! The commands with which an operator resolves an alert.

use clap::Subcommand;

use super::flags::flags;
use crate::settings as s;

/// A subcommand of `aedile store`.
#[derive(Debug, Subcommand)]
pub(crate) enum StoreCommand {
    /// Accept a moved store, or give up data that the database lacks
    #[command(
        args = flags(&[
            s::META_URL, s::STORAGE, s::WAL, s::ALIAS, s::NEW_CLUSTER, s::WHO, s::WHY, s::JSON,
        ]),
        long_about = "Record that --storage belongs to this database, so that deletes resume. Run `aedile \
            check` first to see why the store is refused. The command lists the whole store and \
            accepts the missing objects and unissued ids that it has now; later ones stop \
            deletes again. A store whose objects have other sizes than the catalog's cannot be \
            confirmed. If the database does not continue the backups, their history is given up.\n\n\
            If the database was lost or set back, run `aedile restore` instead. \
            Never confirm a store that another database still uses: its live data would be deleted.\n\n\
            On a standalone cluster, it makes this database and this store the cluster, and every \
            other copy of either is refused afterwards. It exits 5 while nodes run on such a copy.",
        after_long_help = "Example:\n  aedile store confirm --why \"moved to the new bucket\"",
    )]
    Confirm,

    /// Run jobs with effects on a moved database while the store is unreachable
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        long_about = "Declare that a standalone database at a new address is the cluster's own, and not a \
            copy. Its nodes then run jobs that delete or send, as they do after a restart during \
            an outage of the store. SQL writes and files still wait for the store. The command \
            needs no store. Never run it on a staging copy: its jobs would act a second time.",
        after_long_help = "Example:\n  aedile store trust-database",
    )]
    TrustDatabase,
}

/// A subcommand of `aedile clock`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClockCommand {
    /// Accept the database's time after a clock jump
    #[command(
        args = flags(&[s::META_URL, s::WHO, s::WHY, s::JSON]),
        long_about = "Record that the database clock is right, so that backups and jobs resume on every \
            node. Holds, retention and expiry are then judged by the new time, which can delete \
            data at once. If the clock is wrong, correct it instead: nodes resume automatically.",
        after_long_help = "Example:\n  aedile clock accept --why \"the clock was an hour slow\"",
    )]
    Accept,
}

/// A subcommand of `aedile log`.
#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Convert a log that holds only Aedile's own rows to another dialect
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        long_about = "Convert a log that was written before PicoMQ's first start to the dialect that \
            --dialect names, keeping all deployments and settings. Stop every Aedile node \
            first. A log that PicoMQ has written to is refused.",
        after_long_help = "Example:\n  aedile log convert --dialect retention",
    )]
    Convert,

    /// Let a diverged node reload the log
    #[command(
        args = flags(&[s::META_URL, s::NODE, s::JSON]),
        long_about = "Clear the record that a snapshot contradicted a node's replayed state. \
            First establish which is correct: `aedile status` shows the snapshot and \
            the first section that differs. The node then accepts the stored snapshot, \
            without a restart.",
        after_long_help = "Example:\n  aedile log clear-divergence --node maintenance-1",
    )]
    ClearDivergence,
}

//! The commands with which an operator overrules a safety check.

use clap::Command;

use super::named;
use crate::settings as s;

/// `aedile store` and `aedile clock`.
pub(super) fn commands() -> [Command; 2] {
    let group = |name, about: &'static str, action: Command| {
        Command::new(name)
            .about(about)
            .subcommand_required(true)
            .arg_required_else_help(true)
            .disable_help_subcommand(true)
            .subcommand(action)
    };
    [
        group(
            "store",
            "The store that belongs to this database",
            confirm(),
        )
        .subcommand(trust_database()),
        group(
            "clock",
            "The database clock, by which ages are measured",
            accept(),
        ),
    ]
}

fn confirm() -> Command {
    named("confirm", &[s::META_URL, s::STORAGE, s::WAL, s::ALIAS, s::NEW_CLUSTER, s::WHO, s::WHY, s::JSON])
        .about("Accept a moved store, or give up data that the database lacks")
        .long_about(
            "Record that --storage belongs to this database, so that deletes resume. Run `aedile \
             check` first to see why the store is refused. The command lists the whole store and \
             accepts the missing objects and unissued ids that it has now; later ones stop \
             deletes again. A store whose objects have other sizes than the catalog's cannot be \
             confirmed. If the database does not continue the backups, their history is given up.\n\n\
             If the database was lost or set back, run `aedile restore` instead. \
             Never confirm a store that another database still uses: its live data would be deleted.\n\n\
             On a standalone cluster, it makes this database and this store the cluster, and every \
             other copy of either is refused afterwards. It exits 5 while nodes run on such a copy.",
        )
        .after_long_help("Example:\n  aedile store confirm --why \"moved to the new bucket\"")
}

fn trust_database() -> Command {
    named("trust-database", &[s::META_URL, s::JSON])
        .about("Run jobs with effects on a moved database while the store is unreachable")
        .long_about(
            "Declare that a standalone database at a new address is the cluster's own, and not a \
             copy. Its nodes then run jobs that delete or send, as they do after a restart during \
             an outage of the store. SQL writes and files still wait for the store. The command \
             needs no store. Never run it on a staging copy: its jobs would act a second time.",
        )
        .after_long_help("Example:\n  aedile store trust-database")
}

fn accept() -> Command {
    named("accept", &[s::META_URL, s::WHO, s::WHY, s::JSON])
        .about("Accept the database's time after a clock jump")
        .long_about(
            "Record that the database clock is right, so that backups and jobs resume on every \
             node. Holds, retention and expiry are then judged by the new time, which can delete \
             data at once. If the clock is wrong, correct it instead: nodes resume automatically.",
        )
        .after_long_help("Example:\n  aedile clock accept --why \"the clock was an hour slow\"")
}

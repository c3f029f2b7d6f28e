//! The wording of refusals. The reader may be on either side of a copy, so every
//! piece of advice states its condition.

use aedile_control::model::refusal::{Refusal, RefusalKind, STAGING_ADVICE};
use aedile_storage::CLUSTER_ID_KEY;

use super::presence::Presence;

fn refusal(kind: RefusalKind, reason: impl Into<String>) -> Refusal {
    let reason = reason.into();
    Refusal { kind, reason }
}

pub(super) fn foreign_store() -> Refusal {
    refusal(
        RefusalKind::WrongStore,
        "the store belongs to another cluster than this database; correct --storage or --meta-url",
    )
}

pub(super) fn unmarked_store() -> Refusal {
    refusal(
        RefusalKind::WrongStore,
        format!(
            "this is not the cluster's store: it has neither its id ({CLUSTER_ID_KEY}) nor its \
         backups and modules. Every node needs the same store, so mount it, or correct \
         --storage. Only if that store is lost for good, and this database is not a copy, run \
         `aedile store confirm`. {STAGING_ADVICE}"
        ),
    )
}

pub(super) fn stale_store(evidence: &str) -> Refusal {
    refusal(
        RefusalKind::StaleStore,
        format!(
            "the store is an earlier copy of the cluster's: {evidence}. Correct --storage, or stop \
         every node and copy the store again. Only if the original is lost for good, run \
         `aedile store confirm`"
        ),
    )
}

pub(super) fn replaced_store() -> Refusal {
    stale_store("it lacks the last confirmation")
}

pub(super) fn copied_store() -> Refusal {
    refusal(
        RefusalKind::StaleStore,
        "the store is a copy of the cluster's, which is still in its directory; correct --storage. \
         To move the cluster here, stop every node, complete the copy, and run `aedile store confirm`",
    )
}

pub(super) fn copied_directory() -> Refusal {
    refusal(
        RefusalKind::StaleStore,
        format!(
            "the database and the store are copies, and their originals are still in place on this \
         machine, so every job would run twice. To move the cluster here, stop its nodes and \
         rename the original directory. To run the jobs from both, run `aedile store confirm` \
         here. {STAGING_ADVICE}"
        ),
    )
}

pub(super) fn copied_database() -> Refusal {
    refusal(
        RefusalKind::Copy,
        format!(
            "the database is a copy, and its original is still in place on this machine; correct \
         --meta-url. To move the cluster here, stop its nodes, and rename the original or run \
         `aedile store confirm`. {STAGING_ADVICE}"
        ),
    )
}

pub(super) fn second_store() -> Refusal {
    refusal(
        RefusalKind::StaleStore,
        "the cluster's running nodes use a store at another address, and have not been seen to \
         write to this one; correct --storage. To move the store, stop every node first",
    )
}

pub(super) fn store_in_use() -> Refusal {
    refusal(
        RefusalKind::WrongStore,
        "the cluster's nodes are running with another store, and this one lacks their files; \
         mount theirs, or correct --storage. To move the store, stop every node and copy it",
    )
}

pub(super) fn outdated(reason: &str) -> Refusal {
    refusal(RefusalKind::Outdated, reason)
}

pub(super) fn lost_backup() -> Refusal {
    refusal(
        RefusalKind::Outdated,
        "the database has lost rows that a backup may have, and the store does not answer; \
         jobs wait until the two can be compared",
    )
}

pub(super) fn superseded() -> Refusal {
    refusal(
        RefusalKind::Superseded,
        "the database is outdated: `aedile store confirm` has since been run on a later one. \
         If the cluster has moved there, correct --meta-url. Only if that database is lost, stop \
         every node and run `aedile restore --yes`, or keep this one with `aedile store confirm`",
    )
}

pub(super) fn copy(presence: &Presence) -> Refusal {
    let database = presence.database.first().map_or("", String::as_str);
    refusal(
        RefusalKind::Copy,
        format!(
            "the store is in use by the nodes of another database ({}), and one of the two is a \
         copy. If the cluster has moved to this database, stop those nodes; it then takes over \
         within two minutes, unless it is outdated. {STAGING_ADVICE}",
            database.escape_debug()
        ),
    )
}

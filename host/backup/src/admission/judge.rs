//! The decision whether a database and a store are the cluster, as a pure function.

use std::time::Duration;

use aedile_control::Role;
use aedile_control::model::heartbeat::PresenceReport;
use aedile_control::model::refusal::Refusal;
use aedile_log::FormerFile;

use super::advice;
use super::contents::{Backups, Contents};
use super::facts::{Asker, Continuity, Facts, Sighting};
use super::id::Pairing;
use super::occupancy::Occupancy;
use super::presence::{EXPIRY, OVERDUE, Phase, RESTART, latest_sequence};

/// A database that is further behind the running nodes' is not their replica, whatever its address.
const REPLICA_LAG: Duration = Duration::from_secs(60);

/// Whether a database and a store may run jobs together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionVerdict {
    /// They are the cluster.
    Active(Vec<Upkeep>),
    /// Jobs run, but nothing may be recorded.
    Unverified,
    /// Jobs tick without effects.
    Rehearsal,
    /// The refusal probably ends after watching for a while.
    Plausible(Refusal),
    /// The refusal ends if other nodes turn out to have stopped.
    Doubtful(Refusal),
    /// They are not the cluster.
    Refused(Refusal),
}

/// What a node has yet to record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Upkeep {
    /// The store needs the cluster's id.
    AssignId,
    /// The store has this address too.
    AddLocation,
    /// The store has moved to this address.
    ReplaceLocation,
}

impl AdmissionVerdict {
    /// Whether time alone can change it.
    pub fn is_open(&self) -> bool {
        matches!(self, Self::Plausible(_) | Self::Doubtful(_))
    }
}

/// Decides what the asker may do.
pub fn judge(facts: &Facts) -> AdmissionVerdict {
    let node = match &facts.asker {
        Asker::Command => return by_evidence(facts),
        Asker::Confirmation => return confirmation(facts),
        Asker::Node(node) => node,
    };
    let is_uncompared = facts.continuity == Continuity::Unknown;
    // An outage of the store neither causes a refusal nor ends one.
    let is_blind = is_uncompared && facts.pairing == Pairing::Unknown;
    match (by_evidence(facts), &node.verdict) {
        (_, Some(AdmissionVerdict::Active(_))) if is_blind => AdmissionVerdict::Active(Vec::new()),
        (AdmissionVerdict::Plausible(refusal), _) if node.open_for >= EXPIRY => {
            AdmissionVerdict::Doubtful(refusal)
        }
        (_, Some(last)) if is_blind => last.clone(),
        (AdmissionVerdict::Unverified, Some(last @ AdmissionVerdict::Refused(_)))
            if is_uncompared =>
        {
            last.clone()
        }
        (verdict, _) => verdict,
    }
}

/// The store comes first, because another cluster's archive says nothing about the database.
fn by_evidence(facts: &Facts) -> AdmissionVerdict {
    let store = store(facts);
    if matches!(
        store,
        AdmissionVerdict::Refused(_) | AdmissionVerdict::Rehearsal
    ) {
        return store;
    }
    if facts.is_copied_directory() {
        return AdmissionVerdict::Refused(advice::copied_directory());
    }
    let has_lost_backup = facts.node().is_some_and(|node| node.has_lost_backup);
    match (rival(facts), &facts.continuity) {
        // A copy falls behind too, but restoring it is the wrong advice.
        (Some(rival), Continuity::Diverges(_)) if is_copy_rather_than_dump(facts) => match rival {
            AdmissionVerdict::Plausible(refusal) => AdmissionVerdict::Doubtful(refusal),
            rival => rival,
        },
        (_, Continuity::Diverges(reason)) => AdmissionVerdict::Refused(advice::outdated(reason)),
        (Some(rival), _) => rival,
        (None, _) if facts.former_file == FormerFile::InPlace => {
            AdmissionVerdict::Refused(advice::copied_database())
        }
        (None, Continuity::Unknown) if has_lost_backup => {
            AdmissionVerdict::Doubtful(advice::lost_backup())
        }
        (None, Continuity::Unknown) if matches!(store, AdmissionVerdict::Active(_)) => {
            AdmissionVerdict::Unverified
        }
        (None, _) => store,
    }
}

/// An old dump that is loaded after a crash also finds a recent presence file, but at its own address.
fn is_copy_rather_than_dump(facts: &Facts) -> bool {
    let sighting = facts.sighting.as_ref();
    sighting
        .is_some_and(|sighting| sighting.has_changed || !sighting.presence.is_at(&facts.addresses))
}

/// Whether this is the cluster's store.
fn store(facts: &Facts) -> AdmissionVerdict {
    let contents = facts.contents.as_ref();
    let is_foreign = contents.is_some_and(|contents| contents.backups == Backups::Foreign);
    match (facts.pairing, contents) {
        (Pairing::Foreign, _) => AdmissionVerdict::Refused(advice::foreign_store()),
        (Pairing::Unassigned | Pairing::Missing, _) if is_foreign => {
            AdmissionVerdict::Refused(advice::foreign_store())
        }
        _ if facts.is_pending => AdmissionVerdict::Rehearsal,
        (Pairing::Paired | Pairing::Unnoted, _) if misses_refreshes(facts) => {
            AdmissionVerdict::Refused(advice::stale_store("it lacks the nodes' last writes"))
        }
        (Pairing::Paired, _) => location(facts, Vec::new()),
        (Pairing::Unnoted, _) => location(facts, vec![Upkeep::AssignId]),
        (Pairing::Unassigned | Pairing::Missing, Some(contents)) => without_id(facts, contents),
        (pairing, _) => pairing
            .refusal()
            .map_or(AdmissionVerdict::Unverified, AdmissionVerdict::Refused),
    }
}

/// Whether nodes have written a presence file that this store lacks. One write may be in flight.
fn misses_refreshes(facts: &Facts) -> bool {
    let Some(Sighting { presence, .. }) = &facts.sighting else {
        return false;
    };
    let PresenceReport { token, sequence } = &presence.report;
    let own = facts.node().and_then(|node| node.written.as_ref());
    let known = latest_sequence(token, own.into_iter()).max(*sequence);
    latest_sequence(token, facts.reports()) > known.saturating_add(1)
}

/// Identifies a store by what it holds.
fn without_id(facts: &Facts, contents: &Contents) -> AdmissionVerdict {
    // Releases up to 0.1.3 knew the store by its address alone.
    let has_address = facts.pairing == Pairing::Unassigned && !facts.is_elsewhere();
    match contents.gap() {
        None if !contents.is_empty() => location(facts, vec![Upkeep::AssignId]),
        Some(_) if has_address && is_gap_explained(facts, contents) => AdmissionVerdict::Unverified,
        Some(gap) if !contents.is_empty() => AdmissionVerdict::Refused(advice::stale_store(&gap)),
        // Nothing tells two empty stores apart, so the lease chooses.
        None if has_address && facts.leads() => AdmissionVerdict::Active(vec![Upkeep::AssignId]),
        None if has_address => AdmissionVerdict::Unverified,
        _ => AdmissionVerdict::Refused(advice::unmarked_store()),
    }
}

/// Whether the cluster's own store could lack this much. The database also counts a backup that has
/// failed, was interrupted or is being written.
fn is_gap_explained(facts: &Facts, contents: &Contents) -> bool {
    let last = facts.last_worker();
    let has_crashed =
        facts.occupancy == Occupancy::Idle && last.is_some_and(|peer| peer.role != Role::Stopped);
    let has_failed = !facts.is_writable || last.is_some_and(|peer| peer.are_backups_failing);
    let is_interrupted = contents.missing_backups == 1 && has_crashed && !contents.is_empty();
    let has_backups = contents.missing_backups == 0 || contents.backups == Backups::Unreadable;
    !contents.lacks_everything() && (has_backups || has_failed || is_interrupted || facts.leads())
}

/// At a new address, the cluster's store has moved, is mounted twice, or has been copied.
fn location(facts: &Facts, upkeep: Vec<Upkeep>) -> AdmissionVerdict {
    if !facts.is_elsewhere() {
        return AdmissionVerdict::Active(upkeep);
    }
    let and = |more| AdmissionVerdict::Active([upkeep.as_slice(), &[more]].concat());
    let is_current =
        |sighting: &&Sighting| is_running(sighting) && facts.knows_author(&sighting.presence);
    let sighting = facts.sighting.as_ref().filter(is_current);
    let has_database_moved = (facts.sighting.as_ref())
        .is_some_and(|sighting| !sighting.presence.is_at(&facts.addresses));
    let is_idle = facts.occupancy == Occupancy::Idle;
    match (sighting, facts.contents.as_ref().map(Contents::gap)) {
        (Some(sighting), _) if sighting.has_changed => and(Upkeep::AddLocation),
        (Some(_), _) if !is_idle => AdmissionVerdict::Plausible(advice::second_store()),
        (_, Some(Some(gap))) => AdmissionVerdict::Refused(advice::stale_store(&gap)),
        (_, None) => AdmissionVerdict::Unverified,
        _ if is_idle && facts.has_original && !has_database_moved => {
            AdmissionVerdict::Refused(advice::copied_store())
        }
        _ if is_idle => and(Upkeep::ReplaceLocation),
        // The nodes of earlier releases write no presence file.
        _ if facts.sighting.is_none() => AdmissionVerdict::Plausible(advice::second_store()),
        _ => AdmissionVerdict::Doubtful(advice::second_store()),
    }
}

fn is_running(sighting: &Sighting) -> bool {
    sighting.presence.phase == Phase::Running && sighting.age < OVERDUE
}

/// The objection that the nodes of another database use the store.
fn rival(facts: &Facts) -> Option<AdmissionVerdict> {
    let sighting = facts.sighting.as_ref()?;
    let presence = &sighting.presence;
    let refusal = advice::copy(presence);
    let has_address = presence.is_at(&facts.addresses);
    if let Some(admitted) = facts.node().and_then(|node| node.admitted) {
        // Two databases can both be running after an outage of the store. The later one yields.
        let is_other = !has_address && !facts.knows_author(presence);
        if is_other && is_running(sighting) && presence.admitted < admitted {
            return Some(AdmissionVerdict::Refused(refusal));
        }
        return None;
    }
    let patience = match (presence.phase, &facts.asker) {
        (Phase::Released, Asker::Node(_)) if sighting.has_changed => RESTART,
        (Phase::Released, _) | (Phase::Disconnected, Asker::Confirmation) => Duration::ZERO,
        (_, Asker::Node(_)) => EXPIRY,
        (_, Asker::Command | Asker::Confirmation) => OVERDUE,
    };
    // One host of the nodes' list may be their former primary.
    let has_all_hosts = presence.database.len() == facts.addresses.len();
    let tolerance = if has_all_hosts {
        REPLICA_LAG
    } else {
        Duration::ZERO
    };
    let is_behind = facts.leases.is_behind(presence.leases, tolerance);
    if sighting.age >= patience || (has_address && !is_behind) {
        return None;
    }
    // A rehearsal's nodes hold its lease without being the cluster.
    let occupancy = if facts.is_pending {
        Occupancy::Idle
    } else {
        facts.occupancy
    };
    match occupancy {
        // The asker's own renewals prove nothing.
        Occupancy::Proven if facts.knows_author(presence) && !facts.leads() => None,
        Occupancy::Proven | Occupancy::Apparent => Some(AdmissionVerdict::Plausible(refusal)),
        Occupancy::Idle if sighting.has_changed => Some(AdmissionVerdict::Refused(refusal)),
        Occupancy::Idle => Some(AdmissionVerdict::Doubtful(refusal)),
    }
}

/// An operator may overrule everything but another cluster's id, and nodes that are still running.
fn confirmation(facts: &Facts) -> AdmissionVerdict {
    let contents = facts.contents.unwrap_or_default();
    let is_foreign = match facts.pairing {
        Pairing::Foreign => true,
        Pairing::Missing => contents.backups == Backups::Foreign,
        Pairing::Unassigned => contents.backups == Backups::Foreign && facts.is_elsewhere(),
        _ => false,
    };
    if is_foreign {
        return AdmissionVerdict::Refused(advice::foreign_store());
    }
    if let Some(rival) = rival(facts) {
        return rival;
    }
    let is_accepted = matches!(
        store(facts),
        AdmissionVerdict::Active(_) | AdmissionVerdict::Unverified | AdmissionVerdict::Rehearsal
    );
    let is_complete_copy = facts
        .contents
        .is_some_and(|contents| contents.gap().is_none())
        && facts.is_elsewhere();
    if is_accepted || is_complete_copy || facts.occupancy == Occupancy::Idle {
        return AdmissionVerdict::Active(Vec::new());
    }
    // If the nodes' own store has just been emptied, they stop at their next look.
    AdmissionVerdict::Doubtful(advice::store_in_use())
}

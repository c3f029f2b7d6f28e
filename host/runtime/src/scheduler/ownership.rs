//! Lets only one lease tick a plugin at a time. A fence orders the terms of one lease, but not two
//! leases.
//!
//! Each lease has a claim to the plugin in the log, and may tick it while no other claim is held. A
//! holder releases its claim after its last tick, so the log orders that tick's writes before those
//! of the next lease. Without a record, the shared lease holds its claim and the others have none,
//! so a plugin that never moves costs nothing.
//!
//! A lease without a holder cannot release its claim. The newcomer first holds its own, which every
//! later term will see, and then checks that no earlier term is left. The fence stops such a term's
//! late writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_clock::{Mutant, mutant};
use aedile_control::SHARED_LEASE;
use aedile_control::model::error::chain;
use aedile_control::model::status::lease_statuses;
use aedile_guard::backend::{Backend as _, BackendError};
use aedile_log::{Log, LogError, View};
use aedile_state::{Command, State};
use tokio_util::sync::CancellationToken;

use super::requests::QueueOwner;

/// Key prefix of the claims, which `PLUGIN/LEASE` follows.
const PREFIX: &str = "aedile/plugin-lease/";

/// The range of delays between two looks at the other leases.
const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Released,
    /// The lease waits for the others to release theirs.
    Wanted,
    Held,
}

/// What a lease does next in order to tick a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step<'a> {
    Tick,
    Wait,
    Set(&'a str, Claim),
}

/// The claims to one plugin, by lease.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claims<'a>(BTreeMap<&'a str, Claim>);

impl<'a> Claims<'a> {
    /// Reads the claims below a plugin's [`prefix`].
    fn read(state: &'a State, prefix: &'a str) -> Self {
        let mut claims = BTreeMap::from([(SHARED_LEASE, Claim::Held)]);
        for (key, value) in state.kv_scan(prefix, None) {
            let claim = match value {
                b"released" => Claim::Released,
                b"wanted" => Claim::Wanted,
                _ => Claim::Held,
            };
            claims.insert(&key[prefix.len()..], claim);
        }
        Self(claims)
    }

    fn of(&self, lease: &str) -> Claim {
        self.0.get(lease).copied().unwrap_or(Claim::Released)
    }

    /// `is_active` says whether a lease had a holder between two readings of these claims.
    fn step(&self, own: &'a str, is_active: impl Fn(&str) -> bool) -> Step<'a> {
        let leases = self.0.keys().copied();
        let mut rivals = leases.filter(|lease| *lease != own && self.of(lease) == Claim::Held);
        let active = rivals.clone().find(|lease| is_active(lease));
        match (self.of(own), active) {
            (Claim::Held, None) => rivals
                .next()
                .map_or(Step::Tick, |vacant| Step::Set(vacant, Claim::Released)),
            (_, None) => Step::Set(own, Claim::Held),
            // Of two that have claimed it at once, one gives way.
            (Claim::Held, Some(rival)) if own < rival => Step::Wait,
            (Claim::Wanted, Some(_)) => Step::Wait,
            (_, Some(_)) => Step::Set(own, Claim::Wanted),
        }
    }

    /// Whether `own` and another lease both have a claim.
    fn is_contested(&self, own: &str) -> bool {
        let has_claim = |lease: &str| self.of(lease) != Claim::Released;
        has_claim(own) && self.0.keys().any(|lease| *lease != own && has_claim(lease))
    }
}

pub(super) fn prefix(plugin: &str) -> String {
    format!("{PREFIX}{plugin}/")
}

fn write(plugin: &str, lease: &str, claim: Claim) -> Command {
    let key = prefix(plugin) + lease;
    let value = match (claim, lease == SHARED_LEASE) {
        (Claim::Held, true) | (Claim::Released, false) => return Command::DeleteKv { key },
        (Claim::Released, _) => "released",
        (Claim::Wanted, _) => "wanted",
        (Claim::Held, _) => "held",
    };
    let value = value.into();
    Command::PutKv { key, value }
}

/// Whether the holder of `lease` may tick the plugin. An empty log has no write to lose.
pub(super) fn owns(view: &View, plugin: &str, lease: &str) -> bool {
    // Every wake of a plugin's task asks, and most clusters have no claim at all.
    let is_unmoved = lease == SHARED_LEASE && view.state.kv_scan(PREFIX, None).next().is_none();
    view.index == 0
        || is_unmoved
        || Claims::read(&view.state, &prefix(plugin)).step(lease, |_| true) == Step::Tick
        || mutant(Mutant::WritesUnderOldLease)
}

/// Waits until this term may tick the plugin. Returns `None` if it ends or is stopped first.
pub(super) async fn acquire(
    owner: &QueueOwner,
    plugin: &str,
    stop: &CancellationToken,
) -> Option<()> {
    let (backend, lease) = (&owner.guards.backend, owner.lease_name());
    if owns(&backend.latest(), plugin, lease) {
        return Some(());
    }
    tracing::info!(plugin, lease, "waiting until no other lease runs the job");
    let mut delay = FIRST_DELAY;
    loop {
        match advance(owner, plugin).await {
            Ok(true) => return Some(()),
            Ok(false) => {}
            Err(BackendError::LeaseLost) => return None,
            Err(BackendError::Unavailable(reason)) => {
                tracing::debug!(plugin, %reason, "failed to claim the job")
            }
        }
        stop.run_until_cancelled(owner.clock.sleep(delay)).await?;
        delay = (delay * 2).min(MAX_DELAY);
    }
}

/// Takes every step that needs no waiting. Returns whether the plugin may tick.
async fn advance(owner: &QueueOwner, plugin: &str) -> Result<bool, BackendError> {
    let (guards, prefix) = (&owner.guards, prefix(plugin));
    loop {
        let view = guards.backend.fresh().await?;
        let active = guards
            .until_term_ends(active_leases(&guards.backend.log))
            .await?;
        let active = active.map_err(|error| BackendError::Unavailable(chain(&error)))?;
        let claims = Claims::read(&view.state, &prefix);
        // A term that has ended meanwhile may first have released this lease's claim.
        if claims != Claims::read(&guards.backend.fresh().await?.state, &prefix) {
            continue;
        }
        match claims.step(owner.lease_name(), |lease| active.contains(lease)) {
            Step::Tick => return Ok(true),
            Step::Wait => return Ok(false),
            Step::Set(lease, claim) => {
                guards
                    .write_own_keys(vec![write(plugin, lease, claim)])
                    .await?
            }
        }
    }
}

/// The leases whose holder would release a claim. PicoMQ never does.
async fn active_leases(log: &Log) -> Result<BTreeSet<String>, LogError> {
    let mut leases = lease_statuses(log).await?;
    leases.retain(|lease| !lease.native && lease.holder.is_some());
    Ok(leases.into_iter().map(|lease| lease.name).collect())
}

/// The plugins to which both `lease` and another have a claim.
pub(super) fn contested(state: &State, lease: &str) -> Vec<String> {
    let keys = state.kv_scan(PREFIX, None);
    let mut plugins: BTreeSet<&str> = keys
        .filter_map(|(key, _)| key[PREFIX.len()..].split('/').next())
        .collect();
    plugins.retain(|plugin| Claims::read(state, &prefix(plugin)).is_contested(lease));
    plugins.into_iter().map(str::to_owned).collect()
}

/// Releases this term's claim. The term must not tick the plugin until this returns.
pub(super) async fn release(owner: QueueOwner, plugin: String) {
    let release = write(&plugin, owner.lease_name(), Claim::Released);
    owner.persist(&plugin, vec![release]).await;
}

#[cfg(test)]
mod tests;

//! Deletes a plugin's oldest revisions.
//!
//! The remaining revisions stay consecutive and include the latest one. Numbering therefore
//! continues, and a search for a fallback cannot skip a revocation or a removal.
//!
//! A deleted key no longer stops a writer with a stale view from taking its number. So a
//! marker with the first remaining number is written first: readers ignore anything below
//! it, and [`write`](super::write()) reports such a write as a lost race.

use aedile_log::Log;
use aedile_state::{Command, State};
use serde::Serialize;

use super::probation::{HEALTHY_PREFIX, Marker};
use super::read::{PRUNED_PREFIX, first_number};
use super::rollback::{is_automatic_rollback, rollback_target};
use super::unchanged::equivalent_revisions;
use super::unproven::UNPROVEN_PREFIX;
use super::upgrade::run_limits::oldest_origin;
use super::versions::Versions;
use crate::keys::confirmed_write::is_confirmed;
use crate::runs::requested::finish::record_cancellations;
use crate::{Action, ChangeError, ControlError, PREFIX, Revision, history, latest, unreadable};

/// Revisions kept by default, unless the plugin was removed.
const DEFAULT_KEEP: u64 = 10;
/// Deletes per proposal. Each answer carries the deleted value.
const BATCH: usize = 64;

/// What pruning a plugin's history deletes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Prune {
    /// The plugin's name.
    pub plugin: String,
    /// The number of revisions deleted.
    pub revisions: usize,
    /// The bytes freed in the replicated state.
    pub bytes: u64,
    /// The oldest revision kept.
    pub first: u64,
    /// The latest revision.
    pub latest: u64,
    /// Whether more revisions are kept than requested, because `first` is still needed.
    pub limited: bool,
    #[serde(skip)]
    keys: Vec<String>,
}

impl Prune {
    /// Plans to keep the latest `keep` revisions: by default ten, or one of a removed plugin.
    /// Also keeps everything from the rollback target, and from `running`, the oldest
    /// revision that a node still runs.
    ///
    /// # Errors
    /// The plugin has no revisions, or its latest is unreadable.
    pub fn plan(
        state: &State,
        name: &str,
        keep: Option<std::num::NonZeroU64>,
        running: Option<u64>,
    ) -> Result<Self, ChangeError> {
        let unknown = || format!("`{name}` has no history to prune; see `aedile plugin list`");
        let newest = latest(state, name)
            .ok_or_else(|| ChangeError::Unknown(unknown()))?
            .map_err(|damaged| unreadable(name, &damaged))?;
        let removed = newest.record.action == Action::Remove;
        let keep = keep.map_or(if removed { 1 } else { DEFAULT_KEEP }, u64::from);
        let floor = first_number(state, name).min(newest.number);
        let requested = newest.number.saturating_sub(keep - 1).max(floor);
        let running = if newest.record.removed { None } else { running };
        let first = oldest_needed(state, name, &newest)
            .min(running.unwrap_or(u64::MAX))
            .clamp(floor, requested);
        let first = oldest_origin(state, name, first);
        let below = |prefix: String| -> Vec<(String, usize)> {
            let is_old = |key: &str| key[prefix.len()..].parse().is_ok_and(|n: u64| n < first);
            let old = state.kv_scan(&prefix, None).filter(|(key, _)| is_old(key));
            old.map(|(key, value)| (key.to_owned(), key.len() + value.len()))
                .collect()
        };
        let mut entries = below(format!("{PREFIX}{name}/rev/"));
        let revisions = entries.len();
        entries.extend(below(format!("{HEALTHY_PREFIX}{name}/")));
        entries.extend(below(format!("{UNPROVEN_PREFIX}{name}/")));
        entries.extend(below(format!("{PRUNED_PREFIX}{name}/")));
        Ok(Self {
            plugin: name.to_owned(),
            revisions,
            bytes: entries.iter().map(|(_, size)| *size as u64).sum(),
            first,
            latest: newest.number,
            limited: first < requested,
            keys: entries.into_iter().map(|(key, _)| key).collect(),
        })
    }

    /// Whether it deletes this key.
    pub fn deletes(&self, key: &str) -> bool {
        self.keys.iter().any(|deleted| deleted == key)
    }

    /// Deletes the revisions, oldest first.
    ///
    /// # Errors
    /// A write failed. The history stays consistent, and pruning again finishes the job.
    pub async fn apply(&self, log: &Log) -> Result<(), ControlError> {
        if self.keys.is_empty() {
            return Ok(());
        }
        // A removal cancels requests only for as long as its revision exists.
        record_cancellations(log, &self.plugin).await?;
        // The number is in the key, so that a concurrent prune cannot lower it.
        let marker = vec![Command::PutKv {
            key: format!("{PRUNED_PREFIX}{}/{:010}", self.plugin, self.first),
            value: b"1".to_vec(),
        }];
        confirm(log, marker).await?;
        delete_keys(log, &self.keys).await
    }
}

/// Deletes keys in order.
///
/// # Errors
/// A write failed or was not confirmed.
pub async fn delete_keys(log: &Log, keys: &[String]) -> Result<(), ControlError> {
    for keys in keys.chunks(BATCH) {
        let deletes = keys.iter().cloned().map(|key| Command::DeleteKv { key });
        confirm(log, deletes.collect()).await?;
    }
    Ok(())
}

async fn confirm(log: &Log, commands: Vec<Command>) -> Result<(), ControlError> {
    let answers = log.propose(commands).await?;
    answers
        .iter()
        .all(is_confirmed)
        .then_some(())
        .ok_or(ControlError::Request)
}

/// The oldest revision that a rollback of `newest` or its successor could restore.
fn oldest_needed(state: &State, name: &str, newest: &Revision) -> u64 {
    let previous = newest.number - 1;
    // A revision without a marker of its own still needs those that it continues.
    let has_worked = |number| Marker::read(state, name, number).is_some_and(|marker| !marker.idle);
    if newest.record.removed || has_worked(newest.number) {
        // The status describes the revision that was rolled back.
        let rolled_back = is_automatic_rollback(&newest.record);
        return if rolled_back { previous } else { newest.number };
    }
    let all: Vec<Revision> = history(state, name).into_iter().flatten().collect();
    let mut since_removal = all.iter().rev().take_while(|old| !old.record.removed);
    let healthy = since_removal.find(|old| has_worked(old.number));
    let live = Versions::of(state, name, None).live;
    [
        healthy.map(|old| old.number),
        // With only canaries, the built-in module is live, which takes a complete history.
        equivalent_revisions(state, name, live.map_or(1, |live| live.number)).last(),
        rollback_target(state, name, newest, None, &[]).and_then(|target| target.of),
    ]
    .into_iter()
    .flatten()
    .fold(previous, u64::min)
}

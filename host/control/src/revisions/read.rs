//! Reads plugin revisions from the replicated state.

use aedile_engine::Grant;
use aedile_state::{State, keys_descending};

use super::approval::is_approved;
use super::stored::{self, Annex};
use super::upgrade;
use crate::model::not_exercised::NotExercised;
use crate::{Action, PREFIX, Record, VERSION, is_job_name, revision_key};

/// Key prefix of the markers `<name>/NNNNNNNNNN`, below which revisions have been pruned.
pub(crate) const PRUNED_PREFIX: &str = "aedile/plugin-pruned/";

/// One numbered revision of a plugin.
#[derive(Clone, Debug, PartialEq)]
pub struct Revision {
    /// Revision number, starting at 1.
    pub number: u64,
    /// The revision's contents.
    pub record: Record,
}

/// Why a value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// A later version of Aedile wrote it.
    #[error(
        "the revision has format version {0}, but this version of Aedile supports {VERSION}; \
         upgrade this node to run it"
    )]
    Version(u64),
    /// The value is malformed.
    #[error("the value is not a valid revision ({0})")]
    Unreadable(String),
    /// The key is malformed.
    #[error("not a valid revision key")]
    Key,
}

/// An unreadable revision. The entry is left unchanged, and the previous revision keeps
/// running.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the key `{key}`: {damage}")]
pub struct Damaged {
    /// The entry's key.
    pub key: String,
    /// The revision number, if the key contains one.
    pub number: Option<u64>,
    /// The cause.
    pub damage: Damage,
}

/// What the canary that revision `number` promoted could not exercise.
pub fn not_exercised_by_canary(state: &State, name: &str, number: u64) -> Vec<NotExercised> {
    Annex::of(state, name, number).not_exercised
}

/// The sorted names of all plugins that have revisions, including removed plugins.
pub fn names(state: &State) -> Vec<String> {
    let mut names = Vec::new();
    let mut after: Option<String> = None;
    loop {
        let next = state.kv_scan(PREFIX, after.as_deref()).next();
        let Some((key, _)) = next else {
            // Key order differs from name order: `a-b/` sorts before `a/`.
            names.sort();
            return names;
        };
        let Some((name, _)) = key[PREFIX.len()..].split_once('/') else {
            after = Some(key.to_owned());
            continue;
        };
        let revisions = format!("{PREFIX}{name}/rev/");
        if is_job_name(name) && state.kv_scan(&revisions, None).next().is_some() {
            names.push(name.to_owned());
        }
        // `0` follows `/` in ASCII, so this skips the plugin's remaining keys.
        after = Some(format!("{PREFIX}{name}0"));
    }
}

/// The number of a plugin's oldest revision: 1, unless its history was pruned.
pub fn first_number(state: &State, name: &str) -> u64 {
    let prefix = format!("{PRUNED_PREFIX}{name}/");
    state
        .kv_scan(&prefix, None)
        .filter_map(|(key, _)| key[prefix.len()..].parse().ok())
        .fold(1, u64::max)
}

/// All revisions of a plugin, oldest first.
pub fn history(state: &State, name: &str) -> Vec<Result<Revision, Damaged>> {
    let first = first_number(state, name);
    state
        .kv_scan(&format!("{PREFIX}{name}/rev/"), None)
        .filter(|(key, _)| number(name, key).is_none_or(|number| number >= first))
        .map(|(key, value)| read(state, name, key, value))
        .collect()
}

/// The latest revision of a plugin, if it has any. If that revision is unreadable, the
/// desired settings are unknown.
pub fn latest(state: &State, name: &str) -> Option<Result<Revision, Damaged>> {
    let key = revision_key(name, numbers(state, name).next()?);
    Some(read(state, name, &key, state.kv_get(&key)?))
}

/// Whether a plugin has been granted writes to a database. A revocation undoes no commit.
pub fn was_granted_writes(state: &State, name: &str) -> bool {
    let execute = Grant::SQL_EXECUTE.to_string();
    let mut revisions = history(state, name).into_iter().flatten();
    revisions.any(|revision| revision.record.spec.grants.contains(&execute))
}

/// The numbers of a plugin's revisions, readable or not, newest first.
pub(crate) fn numbers(state: &State, name: &str) -> impl Iterator<Item = u64> {
    let keys = keys_descending(state, format!("{PREFIX}{name}/rev/"));
    keys.filter_map(|key| number(name, key))
}

/// The number of a plugin's latest revision, even if that is unreadable; 0 if it has none.
pub fn latest_number(state: &State, name: &str) -> u64 {
    numbers(state, name).next().unwrap_or(0)
}

/// One revision of a plugin, if it exists.
pub fn revision(state: &State, name: &str, number: u64) -> Option<Result<Revision, Damaged>> {
    let found = annexed(state, name, number)?;
    Some(found.map(|(revision, _)| revision))
}

/// [`revision`] with what is stored beside its record.
pub(crate) fn annexed(
    state: &State,
    name: &str,
    number: u64,
) -> Option<Result<(Revision, Annex), Damaged>> {
    let key = revision_key(name, number);
    let value = state.kv_get(&key)?;
    if number < first_number(state, name) {
        return None;
    }
    Some(read_annexed(state, name, &key, value))
}

/// The annexes of the revisions that have the module of `record`, newest first.
pub(crate) fn annexes_of_module(
    state: &State,
    name: &str,
    record: &Record,
) -> impl Iterator<Item = Annex> {
    numbers(state, name)
        .filter_map(|number| annexed(state, name, number)?.ok())
        .filter(|(found, _)| found.record.module.digest() == record.module.digest())
        .map(|(_, annex)| annex)
}

/// Whether an operator has removed the plugin after revision `number`.
pub fn is_removed_since(state: &State, name: &str, number: u64) -> bool {
    let first = first_number(state, name).max(number.saturating_add(1));
    let since = (first..u64::MAX).map_while(|number| revision(state, name, number));
    since
        .flatten()
        .any(|later| later.record.action == Action::Remove)
}

/// The default rollback target for revision `number`: the latest earlier revision with
/// different settings. Skips unreadable revisions, removals, canaries, and revisions
/// between a rollback and its target. One that lacked a grant comes last.
pub fn before(state: &State, name: &str, number: u64) -> Option<Revision> {
    let all: Vec<Revision> = history(state, name).into_iter().flatten().collect();
    let find = |number: u64| all.iter().find(|revision| revision.number == number);
    let current = find(number)?;
    let mut origin = current;
    // Later changes inherit `of`, but are no copy of that revision.
    while origin.record.action == Action::Rollback
        && let Some(earlier) = origin.record.of.filter(|&of| of < origin.number)
    {
        origin = find(earlier)?;
    }
    let undone: Vec<_> = all
        .iter()
        .filter(|revision| revision.record.action == Action::Rollback && revision.number <= number)
        .map(|revision| revision.record.of.unwrap_or(0).saturating_add(1)..revision.number)
        .collect();
    let mut targets = all
        .iter()
        .rev()
        .filter(|revision| revision.number < origin.number)
        .filter(|revision| !revision.record.removed && revision.record.canary == 0)
        .filter(|revision| !undone.iter().any(|range| range.contains(&revision.number)))
        .filter(|revision| {
            !current
                .record
                .back_to(revision)
                .same_setting(&current.record.promoted())
        });
    let nearest = targets.clone().next();
    let approved = targets
        .find(|revision| is_approved(&revision.record, &Annex::of(state, name, revision.number)));
    approved.or(nearest).cloned()
}

pub(crate) fn read(
    state: &State,
    name: &str,
    key: &str,
    value: &[u8],
) -> Result<Revision, Damaged> {
    read_annexed(state, name, key, value).map(|(revision, _)| revision)
}

fn read_annexed(
    state: &State,
    name: &str,
    key: &str,
    value: &[u8],
) -> Result<(Revision, Annex), Damaged> {
    let number = number(name, key);
    let damaged = |damage| Damaged {
        key: key.to_owned(),
        number,
        damage,
    };
    let Some(number) = number else {
        return Err(damaged(Damage::Key));
    };
    let (record, annex) = stored::decode(value).map_err(damaged)?;
    let mut revision = Revision { number, record };
    revision.record.spec.run_limits = annex
        .run_limits
        .unwrap_or_else(|| upgrade::run_limits::inherited(state, name, &revision));
    if annex.settings.is_none() {
        upgrade::grant_scrub_reads(name, &mut revision.record);
    }
    Ok((revision, annex))
}

/// The revision number in a key; `None` unless the key is in canonical form.
fn number(name: &str, key: &str) -> Option<u64> {
    let (_, digits) = key.rsplit_once('/')?;
    let number = digits.parse().ok().filter(|&number| number > 0)?;
    if revision_key(name, number) == key {
        Some(number)
    } else {
        None
    }
}

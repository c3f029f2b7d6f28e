//! A database's note that it has forked from the archive. The rows that show a fork last only until
//! PicoMQ truncates its log.

use aedile_control::model::lineage::{Lineage, Position};
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::chain::Chain;

/// In the control range, which no plugin can write.
const KEY: &str = "aedile/backup/fork";

/// What identifies an archive, even after some or all of its chains have vanished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ArchiveId {
    /// The end of the newest chain.
    pub(super) end: Position,
    oldest_chain: String,
    /// The store's address.
    location: String,
}

impl ArchiveId {
    pub(super) fn of(location: &str, chains: &[Chain]) -> Option<Self> {
        Some(Self {
            end: chains.last()?.end(),
            oldest_chain: chains.first()?.name.clone(),
            location: location.to_owned(),
        })
    }

    fn has_chain_in(&self, chains: &[Chain]) -> bool {
        chains.iter().any(|chain| chain.name == self.end.chain)
    }

    /// Whether these chains, which are all that the store at `location` has, remain of this archive.
    pub(super) fn matches(&self, location: &str, chains: &[Chain]) -> bool {
        match chains.first() {
            Some(oldest) => oldest.name == self.oldest_chain || self.has_chain_in(chains),
            None => location == self.location,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    archive: ArchiveId,
    evidence: String,
    /// What the database superseded then. An operator's decision changes that.
    supersedes: Option<Position>,
}

impl Record {
    fn undecided(state: &State) -> Option<Self> {
        let record: Self = serde_json::from_slice(state.kv_get(KEY)?).ok()?;
        (record.supersedes == Lineage::of(state).supersedes).then_some(record)
    }
}

/// The evidence that `state` has forked from one of these chains, unless an operator has decided since.
pub fn recorded_fork(state: &State, chains: &[Chain]) -> Option<String> {
    let record = Record::undecided(state)?;
    let is_of_chain = record.archive.has_chain_in(chains);
    is_of_chain.then_some(record.evidence)
}

/// As [`recorded_fork`] for all chains of the store at `location`, even if that chain has vanished.
/// A fork from another store says only that a node was misconfigured.
pub fn recorded_fork_from_store(state: &State, location: &str, chains: &[Chain]) -> Option<String> {
    recorded_fork(state, chains).or_else(|| {
        let record = Record::undecided(state)?;
        let is_same_archive = record.archive.matches(location, chains);
        let chain = record.archive.end.chain.escape_debug();
        is_same_archive.then(|| format!("{}, and the chain {chain} is missing", record.evidence))
    })
}

/// The evidence of an undecided fork from the archive of the store at `location`.
pub(super) fn evidence_at(state: &State, location: &str) -> Option<String> {
    let record = Record::undecided(state)?;
    (record.archive.location == location).then_some(record.evidence)
}

/// The command that notes a fork from the last of `chains`, unless that has been done.
pub(super) fn command(
    state: &State,
    location: &str,
    chains: &[Chain],
    evidence: &str,
) -> Option<Command> {
    if recorded_fork_from_store(state, location, chains).is_some() {
        return None;
    }
    let record = Record {
        archive: ArchiveId::of(location, chains)?,
        evidence: evidence.to_owned(),
        supersedes: Lineage::of(state).supersedes,
    };
    Some(Command::PutKv {
        key: KEY.to_owned(),
        value: serde_json::to_vec(&record).ok()?,
    })
}

/// Where the archive of the store at `location` ended when an undecided fork from it was noted.
pub(super) fn archive_end(state: &State, location: &str, chains: &[Chain]) -> Option<Position> {
    let archive = Record::undecided(state)?.archive;
    archive.matches(location, chains).then_some(archive.end)
}

/// The command that removes the note, if there is one.
pub fn removal(state: &State) -> Option<Command> {
    let key = KEY.to_owned();
    state.kv_get(KEY).map(|_| Command::DeleteKv { key })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_outlasts_its_chain_but_says_nothing_about_another_store() {
        let chains = [Chain::new(1, 0, 7), Chain::new(2, 0, 8)];
        let mut state = State::new();
        let record = command(&state, "here", &chains, "row 2 differs").unwrap();
        state.apply(&record).unwrap();
        for (location, chains, applies) in [
            ("here", &chains[..1], true),
            ("here", &[], true),
            ("there", &chains, true),
            ("there", &[], false),
            ("here", &[Chain::new(1, 0, 9)], false),
        ] {
            let evidence = recorded_fork_from_store(&state, location, chains);
            assert_eq!(evidence.is_some(), applies, "{location}: {chains:?}");
        }
        state.apply(&removal(&state).unwrap()).unwrap();
        assert_eq!(recorded_fork_from_store(&state, "here", &[]), None);
    }

    #[test]
    fn record_applies_to_its_own_archive_until_an_operator_decides() {
        let chains = [Chain::new(1, 0, 7), Chain::new(2, 0, 8)];
        let mut state = State::new();
        let record = command(&state, "here", &chains[..1], "row 2 differs").unwrap();
        state.apply(&record).unwrap();
        assert_eq!(command(&state, "here", &chains, "other evidence"), None);
        let evidence = recorded_fork(&state, &chains);
        assert_eq!(evidence.as_deref(), Some("row 2 differs"));
        assert_eq!(recorded_fork(&state, &chains[1..]), None);

        let lineage = Lineage {
            supersedes: Some(chains[1].end()),
            ..Lineage::default()
        };
        let (key, value) = (Lineage::KEY.to_owned(), lineage.encode());
        state.apply(&Command::PutKv { key, value }).unwrap();
        assert_eq!(recorded_fork(&state, &chains), None);
    }
}

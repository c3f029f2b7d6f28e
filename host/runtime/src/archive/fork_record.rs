//! A database's note that it has forked from the archive. The rows that show a fork last only until
//! PicoMQ truncates its log.

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::chain::Chain;
use crate::model::lineage::{Lineage, Position};

/// In the control range, which no plugin can write.
const KEY: &str = "aedile/backup/fork";

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    /// The newest chain then.
    chain: String,
    evidence: String,
    /// What the database superseded then. An operator's decision changes that.
    supersedes: Option<Position>,
}

/// The evidence that `state` has forked from one of these chains, unless an operator has decided since.
pub fn recorded_fork(state: &State, chains: &[Chain]) -> Option<String> {
    let record: Record = serde_json::from_slice(state.kv_get(KEY)?).ok()?;
    let is_undecided = record.supersedes == Lineage::of(state).supersedes;
    let is_of_archive = chains.iter().any(|chain| chain.name == record.chain);
    (is_undecided && is_of_archive).then_some(record.evidence)
}

/// The command that notes a fork from the last of `chains`, unless that has been done.
pub(super) fn command(state: &State, chains: &[Chain], evidence: &str) -> Option<Command> {
    if recorded_fork(state, chains).is_some() {
        return None;
    }
    let record = Record {
        chain: chains.last()?.name.clone(),
        evidence: evidence.to_owned(),
        supersedes: Lineage::of(state).supersedes,
    };
    Some(Command::PutKv {
        key: KEY.to_owned(),
        value: serde_json::to_vec(&record).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_applies_to_its_own_archive_until_an_operator_decides() {
        let chains = [Chain::new(1, 0, 7), Chain::new(2, 0, 8)];
        let mut state = State::new();
        let record = command(&state, &chains[..1], "row 2 differs").unwrap();
        state.apply(&record).unwrap();
        assert_eq!(command(&state, &chains, "other evidence"), None);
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

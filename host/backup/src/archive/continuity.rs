//! The test of whether one history continues another.
//!
//! Row numbers and generations prove nothing, because a database that starts again issues them
//! again. So the rows and the states themselves are compared.

use std::collections::BTreeMap;

use aedile_control::confirmed_at;
use aedile_control::model::lineage::{Lineage, has_started_since, node_epochs};
use aedile_log::{LogError, Reader, View};
use aedile_state::{State, contradiction};
use aedile_storage::Store;

use super::chain::Chain;
use super::file::{generation, row_digest};
use super::replay::{self, Replay};
use super::{ArchiveError, compute, serial};
use crate::catalog::Catalog;

/// How many of a history's last rows are compared. PicoMQ keeps about a quarter as many.
const COMPARED_ROWS: usize = 4096;

/// A state, and the last rows of its log.
#[derive(Clone, Debug)]
pub struct History {
    /// The state.
    pub state: State,
    /// The index of the last row that it includes.
    pub index: u64,
    /// The digests of rows, by index.
    pub(super) rows: BTreeMap<u64, String>,
}

/// How a history relates to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Relation {
    /// It has everything that the other has.
    Continues,
    /// The other continues it.
    Precedes,
    /// Each has changes that the other lacks. The text is the evidence.
    Forks(String),
}

impl History {
    pub(super) fn new(state: State, index: u64) -> Self {
        let rows = BTreeMap::new();
        Self { state, index, rows }
    }

    pub(super) fn add_rows(&mut self, first: u64, rows: &[Vec<u8>]) {
        let skipped = rows.len().saturating_sub(COMPARED_ROWS);
        for (row, index) in rows.iter().zip(first..=u64::MAX).skip(skipped) {
            self.rows.insert(index, row_digest(row));
        }
        while self.rows.len() > COMPARED_ROWS {
            self.rows.pop_first();
        }
    }

    /// A database's history, with the rows that `other` has too.
    ///
    /// # Errors
    /// The database fails.
    pub async fn of_reader(reader: &Reader, view: &View, other: &Self) -> Result<Self, LogError> {
        Self::of_database(reader, view, other).await
    }

    pub(super) async fn of_database(
        catalog: &dyn Catalog,
        view: &View,
        other: &Self,
    ) -> Result<Self, LogError> {
        let mut history = Self::new(view.state.clone(), view.index);
        let ends = other.rows.keys().next().zip(other.rows.keys().next_back());
        if let Some((&first, &last)) = ends {
            let rows = catalog.rows(first, last).await?.into_iter();
            history.rows = rows.map(|(index, row)| (index, row_digest(&row))).collect();
        }
        Ok(history)
    }

    /// How this history relates to `other`. Linear in the size of the catalog.
    pub fn relation_to(&self, other: &Self) -> Relation {
        for (index, digest) in &self.rows {
            if other.rows.get(index).is_some_and(|theirs| theirs != digest) {
                return Relation::Forks(format!("row {index} differs"));
            }
        }
        let (earlier, later, relation) = if self.index < other.index {
            (&self.state, &other.state, Relation::Precedes)
        } else {
            (&other.state, &self.state, Relation::Continues)
        };
        let evidence = contradiction(earlier, later).or_else(|| serial::regression(earlier, later));
        evidence.map_or(relation, Relation::Forks)
    }
}

/// Whether an operator has decided that `state` replaces this chain, as it is now.
pub fn supersedes(state: &State, chain: &Chain) -> bool {
    if state.kv_get(Lineage::KEY).is_some() {
        let lineage = Lineage::of(state);
        let mut decided = lineage.supersedes.iter().chain(&lineage.abandoned_chain);
        return decided.any(|end| chain.ends_by(end));
    }
    // Version 0.1.1 recorded only a restore's generation and a confirmation's time.
    let last_write = chain.files.iter().map(|file| file.time).max();
    generation(state) > chain.generation || confirmed_at(state) >= last_write.or(Some(i64::MAX))
}

/// How a chain relates to the one before it; `None` if one of them is unusable. A chain that an
/// operator has chosen over the other continues it.
async fn link(
    store: &Store,
    earlier: &Chain,
    later: &Chain,
) -> Result<Option<Relation>, ArchiveError> {
    if let Some(snapshot) = later.snapshot()
        && let Some(header) = replay::header(store, snapshot).await?
        && header
            .follows
            .is_some_and(|position| earlier.ends_by(&position))
    {
        return Ok(Some(Relation::Continues));
    }
    let Ok(Replay {
        history: before, ..
    }) = replay::replay(store, earlier, None, &mut |_| {}).await?
    else {
        return Ok(None);
    };
    let Ok(Replay { history: after, .. }) = replay::replay(store, later, None, &mut |_| {}).await?
    else {
        return Ok(None);
    };
    // Version 0.1.1 also archived restored databases that were never put to use.
    let is_old_restore =
        later.generation > earlier.generation && after.state.kv_get(Lineage::KEY).is_none();
    if is_old_restore && !has_started_since(&node_epochs(&before.state), &after.state) {
        let evidence = "it is a restore on which no PicoMQ node has started, such as a rehearsal";
        return Ok(Some(Relation::Forks(evidence.to_owned())));
    }
    if supersedes(&after.state, earlier) {
        return Ok(Some(Relation::Continues));
    }
    compute(store, move || Some(after.relation_to(&before))).await
}

/// Two chains with different histories, between which no operator has decided.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "the chain {} does not continue the chain {}: {evidence}",
    later.name.escape_debug(),
    earlier.name.escape_debug()
)]
pub struct Fork {
    /// The chain that was written first.
    pub earlier: Chain,
    /// The chain after it.
    pub later: Chain,
    evidence: String,
}

/// The newest fork among consecutive chains, other than those that `lineage` has decided.
///
/// # Errors
/// The store is unavailable.
pub async fn find_fork(
    store: &Store,
    chains: &[Chain],
    lineage: &Lineage,
) -> Result<Option<Fork>, ArchiveError> {
    let Some((mut later, before)) = chains.split_last() else {
        return Ok(None);
    };
    for earlier in before.iter().rev() {
        let decision = lineage.supersedes.as_ref();
        if decision
            .is_some_and(|decision| decision.chain == later.name || earlier.ends_by(decision))
        {
            break;
        }
        match Box::pin(link(store, earlier, later)).await? {
            Some(Relation::Forks(evidence)) => {
                return Ok(Some(Fork {
                    earlier: earlier.clone(),
                    later: later.clone(),
                    evidence,
                }));
            }
            // An unusable chain must not hide a fork between its neighbours.
            None if !has_snapshot(store, earlier).await? => {}
            _ => later = earlier,
        }
    }
    Ok(None)
}

async fn has_snapshot(store: &Store, chain: &Chain) -> Result<bool, ArchiveError> {
    match chain.snapshot() {
        Some(snapshot) => Ok(replay::verify(store, snapshot).await?.is_ok()),
        None => Ok(false),
    }
}

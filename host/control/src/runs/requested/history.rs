//! The outcomes in the history table, and which of several for one request counts. This module
//! does no I/O.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aedile_clock::UnixMillis;
use aedile_log::{OF_REQUEST, RunRecord};
use aedile_state::State;

use super::{RequestedRun, queue};

/// The field of a row's detail that counts the outcomes that it replaces. It is absent for 0.
const GENERATION: &str = "generation";

#[derive(Debug)]
struct Entry {
    run: RequestedRun,
    generation: u64,
}

/// The outcome of each request: the first row of its highest generation.
#[derive(Debug)]
pub(super) struct Outcomes(BTreeMap<String, Entry>);

impl Outcomes {
    pub(super) fn of(mut rows: Vec<RunRecord>) -> Self {
        // Later entries replace earlier ones.
        rows.sort_by_key(|row| (generation(row), Reverse(row.id)));
        let mut by_id = BTreeMap::new();
        for row in rows {
            let generation = generation(&row);
            if let Ok(run) = serde_json::from_value::<RequestedRun>(row.detail) {
                by_id.insert(run.id.clone(), Entry { run, generation });
            }
        }
        Self(by_id)
    }

    /// Adds what the state says about a request, unless the history takes precedence or agrees.
    fn add(&mut self, state: &State, run: RequestedRun) -> Option<&Entry> {
        let id = run.id.clone();
        let generation = match self.0.get(&id) {
            None => 0,
            Some(known) if known.run != run && queue::was_restored(state, &id) => {
                known.generation.saturating_add(1)
            }
            Some(_) => return None,
        };
        self.0.insert(id.clone(), Entry { run, generation });
        self.0.get(&id)
    }

    /// One record for each request in the history or among the state's `runs`.
    pub(super) fn merge(
        mut self,
        state: &State,
        runs: impl IntoIterator<Item = RequestedRun>,
    ) -> Vec<RequestedRun> {
        for run in runs {
            self.add(state, run);
        }
        self.0.into_values().map(|entry| entry.run).collect()
    }

    /// The rows with which the history alone gives the same result as [`Self::merge`].
    pub(super) fn missing_rows(
        mut self,
        state: &State,
        ended: Vec<RequestedRun>,
    ) -> Vec<RunRecord> {
        let row_for = |run| self.add(state, run).map(row);
        ended.into_iter().filter_map(row_for).collect()
    }
}

fn generation(row: &RunRecord) -> u64 {
    row.detail[GENERATION].as_u64().unwrap_or(0)
}

fn row(Entry { run, generation }: &Entry) -> RunRecord {
    let mut detail = serde_json::json!(run);
    if *generation > 0 {
        detail[GENERATION] = (*generation).into();
    }
    RunRecord {
        id: 0,
        plugin: format!("{OF_REQUEST}{}", run.plugin),
        version: String::new(),
        digest: run.id.clone(),
        node: String::new(),
        epoch: 0,
        started: UnixMillis(run.at),
        ended: UnixMillis(run.ended.unwrap_or(run.at)),
        // Earlier releases list the row as a run, and take any other word for a failure.
        outcome: "done".to_owned(),
        summary: format!("{} {}", run.id, run.state.as_str()),
        detail,
    }
}

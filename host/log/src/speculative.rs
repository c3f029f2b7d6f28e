//! Speculatively applies this client's rows while they are being appended.
//!
//! Applying is a pure function of a state and a payload, so a row's result can be computed
//! before it commits. The result is valid if the row directly follows that state. This
//! reduces the latency between a commit and its answers.

use std::collections::VecDeque;
use std::sync::Arc;

use aedile_clock::{Mutant, mutant};
use aedile_state::{Action, Command, Entry, Outcome, State};

use crate::LogError;
use crate::pending::Pending;
use crate::view::View;

/// Applies a row's commands. If the row cannot be decoded, none is applied.
pub(crate) fn apply(
    state: &mut State,
    index: u64,
    payload: &[u8],
) -> Result<Vec<Outcome>, LogError> {
    let entries = state
        .read_row(payload)
        .map_err(|source| LogError::row(index, source))?;
    let skipped = |entry: &&Entry| {
        mutant(Mutant::SkipsCommands)
            && matches!(entry.action, Action::Common(Command::DeleteStream { .. }))
    };
    Ok(entries
        .iter()
        .filter(|entry| !skipped(entry))
        .map(|entry| state.apply_entry(entry))
        .collect())
}

/// The precomputed result of one row.
#[derive(Debug)]
struct Precomputed {
    payload: Arc<[u8]>,
    state: State,
    outcomes: Vec<Outcome>,
}

/// The precomputed results of the rows expected to follow a view, in order.
#[derive(Debug, Default)]
pub(crate) struct SpeculativeApply(VecDeque<Precomputed>);

impl SpeculativeApply {
    /// Applies the pending rows that follow `view`. Existing results must be based on it.
    pub(crate) fn prepare(&mut self, view: &View, pending: &Pending) {
        let next = view.index + 1;
        let stand = (next..)
            .zip(&self.0)
            .take_while(|(index, known)| {
                let row = pending.payload(*index);
                row.is_some_and(|payload| Arc::ptr_eq(&payload, &known.payload))
            })
            .count();
        self.0.truncate(stand);
        loop {
            let index = next + self.0.len() as u64;
            let Some(payload) = pending.payload(index) else {
                break;
            };
            let last = self.0.back();
            let mut state = last.map_or(&view.state, |last| &last.state).clone();
            // The applier reports the error when it reaches the row.
            let Ok(outcomes) = apply(&mut state, index, &payload) else {
                break;
            };
            self.0.push_back(Precomputed {
                payload,
                state,
                outcomes,
            });
        }
    }

    /// Returns the result for the next row if it is the expected one. Otherwise discards
    /// all results, because they are based on a different state.
    pub(crate) fn take(&mut self, payload: &[u8]) -> Option<(State, Vec<Outcome>)> {
        let known = self.0.pop_front()?;
        if known.payload[..] == *payload {
            return Some((known.state, known.outcomes));
        }
        self.clear();
        None
    }

    /// Discards all results. Call it when the view is replaced.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::BootInstant;
    use aedile_state::codec;

    use super::*;
    use crate::pending::Draft;

    fn put(value: u8) -> Arc<[u8]> {
        let key = "/k".to_owned();
        let value = vec![value];
        codec::encode_batch(&[Command::PutKv { key, value }]).into()
    }

    /// A batch that is expected at index 6.
    fn expecting<const N: usize>(rows: [Arc<[u8]>; N]) -> Pending {
        let pending = Pending::default();
        let rows = rows.map(|payload| Draft {
            payload,
            waiters: Vec::new(),
        });
        let id = pending.register(rows.into(), BootInstant::default());
        pending.expect_at(id, Some(6));
        pending
    }

    /// Two speculatively applied rows that follow index 5.
    fn two() -> (View, SpeculativeApply) {
        let view = View {
            index: 5,
            state: State::new(),
        };
        let pending = expecting([put(6), put(7)]);
        let mut speculative = SpeculativeApply::default();
        speculative.prepare(&view, &pending);
        (view, speculative)
    }

    fn value(state: &State) -> Option<&[u8]> {
        state.kv_get("/k")
    }

    #[test]
    fn rows_committed_in_order_use_precomputed_results() {
        let (view, mut speculative) = two();
        assert_eq!(value(&view.state), None);
        for number in [6, 7] {
            let (state, outcomes) = speculative.take(&put(number)).expect("known");
            assert_eq!(value(&state), Some(&[number][..]));
            assert_eq!(outcomes.len(), 1);
        }
        assert!(speculative.take(&put(8)).is_none());
    }

    #[test]
    fn another_writers_row_discards_precomputed_results() {
        let (_, mut speculative) = two();
        assert!(speculative.take(&put(9)).is_none());
        assert!(
            speculative.take(&put(7)).is_none(),
            "it stands on another state"
        );
    }

    #[test]
    fn a_replaced_row_is_recomputed() {
        let (view, mut speculative) = two();
        let pending = expecting([put(9)]);
        speculative.prepare(&view, &pending);
        let (state, _) = speculative.take(&put(9)).expect("known");
        assert_eq!(value(&state), Some(&[9][..]));
        assert!(speculative.take(&put(7)).is_none());
    }

    #[test]
    fn an_undecodable_row_is_left_to_the_applier() {
        let (view, mut speculative) = two();
        let pending = expecting([vec![0xff; 3].into(), put(7)]);
        speculative.prepare(&view, &pending);
        assert!(speculative.take(&[0xff; 3]).is_none());
        assert!(speculative.take(&put(7)).is_none());
    }
}

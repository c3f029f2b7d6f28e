//! Batches the marks that are ready to be cleaned.

use std::time::Duration;

use aedile_plugin::{Failure, Host, ObjectId};

use crate::tally::Tally;

/// Batch size that triggers a clean. Bounded because every node applies a batch in one
/// step.
const MAX_BATCH: usize = 10_000;
/// Maximum time between cleans, unless a single delete takes longer.
const MAX_DELAY: Duration = Duration::from_secs(3);

/// Marks that are ready to be cleaned, in queue order.
#[derive(Debug)]
pub(crate) struct CleanBatch {
    ids: Vec<ObjectId>,
    /// The tick's remaining wall-clock time at the last clean.
    left: Duration,
}

impl CleanBatch {
    pub(crate) fn new(host: &impl Host) -> Self {
        Self {
            ids: Vec::new(),
            left: host.wall_left(),
        }
    }

    pub(crate) fn push(&mut self, id: ObjectId) {
        self.ids.push(id);
    }

    pub(crate) fn is_due(&self, host: &impl Host) -> bool {
        self.ids.len() >= MAX_BATCH || self.left.saturating_sub(host.wall_left()) >= MAX_DELAY
    }

    /// Cleans the batched marks, if any.
    pub(crate) fn clean(&mut self, host: &mut impl Host, tally: &mut Tally) -> Result<(), Failure> {
        self.left = host.wall_left();
        for ids in std::mem::take(&mut self.ids).chunks(MAX_BATCH) {
            for (id, answer) in ids.iter().zip(host.clean_destroyed(ids)?) {
                tally.record_clean(*id, answer);
            }
        }
        Ok(())
    }
}

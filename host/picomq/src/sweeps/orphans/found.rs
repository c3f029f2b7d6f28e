//! The orphans of a complete sweep. There can be millions, so they are kept in sorted vectors.

use aedile_control::model::orphan::Orphan;
use aedile_state::ObjectId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It may not be deleted after this sweep.
    Kept,
    Eligible,
    Gone,
}

#[derive(Debug, Default)]
pub(super) struct Found {
    orphans: Vec<Orphan>,
    stages: Vec<Stage>,
}

impl Found {
    /// `orphans` must be sorted by id.
    pub(super) fn new(orphans: Vec<Orphan>, is_eligible: impl Fn(&Orphan) -> bool) -> Self {
        let stage = |orphan| {
            if is_eligible(orphan) {
                Stage::Eligible
            } else {
                Stage::Kept
            }
        };
        Self {
            stages: orphans.iter().map(stage).collect(),
            orphans,
        }
    }

    fn position(&self, id: ObjectId) -> Option<usize> {
        self.orphans
            .binary_search_by_key(&id, |orphan| orphan.id)
            .ok()
    }

    /// The orphan, if it is at this stage.
    pub(super) fn at(&self, stage: Stage, id: ObjectId) -> Option<Orphan> {
        self.position(id)
            .filter(|&at| self.stages[at] == stage)
            .map(|at| self.orphans[at])
    }

    pub(super) fn mark_gone(&mut self, id: ObjectId) {
        if let Some(at) = self.position(id) {
            self.stages[at] = Stage::Gone;
        }
    }

    /// All orphans, by id.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (Stage, &Orphan)> {
        self.stages.iter().copied().zip(&self.orphans)
    }
}

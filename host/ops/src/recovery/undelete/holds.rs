//! Keeps Aedile from deleting a deleted stream's records while they are copied.

use aedile_clock::SharedClock;
use aedile_control::hold::{Hold, Target};
use aedile_control::{UNDELETE_HOLDER, hold};
use aedile_log::Log;

use crate::Error;
use crate::recovery::history::Deletion;

/// When the holds end if the command is interrupted.
const HOLD_MS: i64 = 24 * 3_600_000;

/// The holds on the streams of one deletion.
pub(super) struct SourceHolds<'a> {
    log: &'a Log,
    targets: Vec<Target>,
}

impl<'a> SourceHolds<'a> {
    pub(super) fn new(log: &'a Log, deletion: &Deletion) -> Self {
        let streams = deletion
            .partitions
            .iter()
            .map(|partition| partition.stream.id);
        let targets = streams.map(Target::Stream).collect();
        Self { log, targets }
    }

    /// Those of this and earlier attempts.
    pub(super) fn existing(&self) -> Vec<Hold> {
        let mut holds = hold::holds(&self.log.view().state);
        holds.retain(|hold| hold.who == UNDELETE_HOLDER && self.targets.contains(&hold.target));
        holds
    }

    /// Holds every stream, giving its new name as the reason.
    pub(super) async fn add(&self, clock: &SharedClock, name: &str) -> Result<(), Error> {
        let until = self.log.database_now().await?.0 + HOLD_MS;
        for &target in &self.targets {
            hold::add(
                self.log,
                clock,
                target,
                (UNDELETE_HOLDER, name),
                Some(until),
            )
            .await?;
        }
        Ok(())
    }

    pub(super) async fn release(&self) -> Result<(), Error> {
        let holds = self.existing();
        if !holds.is_empty() {
            hold::remove(self.log, &holds).await?;
        }
        Ok(())
    }
}

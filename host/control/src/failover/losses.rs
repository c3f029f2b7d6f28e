//! Until when the metadata may lack the records of runs. Times are by the database clock.

use aedile_clock::UnixMillis;
use aedile_state::State;

use super::lost_commits::LossRecord;
use crate::model::lineage::Lineage;

/// The times of the restores, the losses of commits, and the last confirmation of a database that may
/// have been outdated. What was stored before one may have come further.
pub fn of_records(state: &State) -> impl Iterator<Item = UnixMillis> {
    let lineage = Lineage::of(state);
    let restores = lineage.restores.into_iter().map(|restore| restore.time);
    let losses = LossRecord::all(state).into_iter().map(|loss| loss.at_ms);
    (restores.chain(lineage.abandoned_at).chain(losses)).map(UnixMillis)
}

/// The times before which a scheduled run may have happened without a record. Unlike a request, such a
/// run can also start on the former database after a restore.
pub fn of_scheduled_runs(state: &State) -> impl Iterator<Item = UnixMillis> {
    of_records(state).chain(Lineage::of(state).restore_confirmed_at.map(UnixMillis))
}

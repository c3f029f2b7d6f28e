//! Revisions that leave the live version unchanged, such as the withdrawal of a canary.
//!
//! Such a revision continues the one that was live: it has its probation, its last run and its delay.

use aedile_clock::{Mutant, mutant};
use aedile_state::State;

use super::approval::is_approved;
use super::read::annexed;
use super::versions::{Listed, Versions};
use crate::{Revision, revision, uses_local_settings};

/// The revision that was live before `number`, if `number` has exactly its module and settings.
pub(crate) fn continued_revision(state: &State, name: &str, number: u64) -> Option<u64> {
    let own = revision(state, name, number)?.ok()?;
    let live = live_before(state, name, number)?;
    let is_unchanged = own.record.same_setting(&live.record)
        && uses_local_settings(state, name, number)
            == uses_local_settings(state, name, live.number);
    if is_unchanged && !mutant(Mutant::RestartsUnchangedVersion) {
        Some(live.number)
    } else {
        None
    }
}

/// Revision `number` and those that it continues, newest first.
pub fn equivalent_revisions(state: &State, name: &str, number: u64) -> impl Iterator<Item = u64> {
    // `successors` alone would read the history before it returns `number`, which usually suffices.
    let continued = |&later: &u64| continued_revision(state, name, later);
    let earlier = std::iter::once(number)
        .flat_map(move |number| std::iter::successors(continued(&number), continued));
    std::iter::once(number).chain(earlier)
}

fn live_before(state: &State, name: &str, number: u64) -> Option<Revision> {
    let mut earlier = Vec::new();
    for number in (1..number).rev() {
        let (Revision { record, .. }, annex) = annexed(state, name, number)?.ok()?;
        let is_approved = is_approved(&record, &annex);
        let could_be_live = is_approved && record.canary == 0;
        earlier.push((number, record, is_approved));
        if could_be_live {
            break;
        }
    }
    let history = earlier.iter().map(|(number, record, is_approved)| Listed {
        number: *number,
        record: Some(record),
        is_approved: *is_approved,
    });
    Versions::resolve(&Vec::from_iter(history), None).live
}

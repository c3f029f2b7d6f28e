//! J3: no acknowledged write is lost, under whichever lease it was made.

use std::collections::BTreeMap;

use super::{Era, Findings};

/// Each tick adds one to the counter that it read, so a lost write makes a value appear twice.
pub(super) fn check(era: &Era, findings: &mut Findings) {
    let mut writers = BTreeMap::new();
    for tick in &era.ticks {
        let has_moved = era.changes().any(|(old, new)| {
            old.lease != new.lease && (tick.began..era.end_of(tick)).contains(&new.at)
        });
        findings.event_if(has_moved, "J3: a lease changed during a tick");
        if let Some(count) = tick.count
            && let Some(other) = writers.insert(count, tick)
        {
            let message = format!("a write was lost: {other} and {tick} both counted to {count}");
            findings.violation(other.began, "J3", &era.job, &message);
        }
    }
}

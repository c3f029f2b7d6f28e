//! The trash's rule: how long an object is kept once nothing refers to it.

use std::time::Duration;

use aedile_state::{State, StreamId};
use serde::{Deserialize, Serialize};

use super::elapsed;

/// How long the leaked parts of a deleted stream are kept by default.
const DEFAULT_TRASH: Duration = Duration::from_hours(24);

/// A node's settings for unreferenced bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    /// The undelete window, which applies to every object.
    pub window: Duration,
    /// Applies to the parts of a deleted stream instead. It is never shorter.
    pub trash: Duration,
}

impl Delays {
    /// An undelete `window` replaces the trash.
    pub fn new(window: Duration, trash: Option<Duration>) -> Self {
        let trash = if window.is_zero() {
            trash.unwrap_or(DEFAULT_TRASH)
        } else {
            window
        };
        Self { window, trash }
    }
}

/// What the record knows about a composite besides its links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompositeEntry {
    /// Unknown if the composite was never seen live, until a part has been read.
    pub stream: Option<StreamId>,
    /// A database time at which it had already been destroyed.
    pub destroyed: Option<i64>,
}

/// What the record of composites says about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recorded {
    /// The object is a part of this composite.
    PartOf(CompositeEntry),
    /// The record does not have the object.
    Absent,
    /// Nothing, but the record lost entries to damage at this database time.
    PossiblyLost(i64),
}

/// What an object's own index adds to the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexEvidence {
    /// It gives no reason to keep the object longer.
    Nothing,
    /// It has, or may have, records of a deleted stream.
    DeletedStream,
    /// It will be read before any delete, and will show a stream that the record lacks.
    Pending,
}

/// An object to which nothing has referred for at least `age`, at database time `now`.
#[derive(Clone, Copy, Debug)]
pub struct Unreferenced {
    /// For how long nothing has referred to the object.
    pub age: Duration,
    /// The database time, in Unix milliseconds.
    pub now: i64,
    /// How long such objects are kept.
    pub delays: Delays,
    /// What the object's index shows.
    pub index: IndexEvidence,
}

impl Unreferenced {
    /// An object about which only the record knows anything.
    pub fn at(now: i64, delays: Delays) -> Self {
        Self {
            age: Duration::ZERO,
            now,
            delays,
            index: IndexEvidence::Nothing,
        }
    }

    /// How much longer it stays in the trash or the undelete window. Its own age and the record
    /// are each enough to show that it has left. An unknown stream counts as deleted.
    pub fn time_left(self, state: &State, recorded: Recorded) -> Duration {
        let Delays { window, trash } = self.delays;
        let age_since = |time| self.age.max(elapsed(time, self.now));
        let age = match recorded {
            Recorded::PartOf(entry) => entry.destroyed.map_or(self.age, age_since),
            Recorded::Absent | Recorded::PossiblyLost(_) => self.age,
        };
        let time_in_trash = match (recorded, self.index) {
            (_, IndexEvidence::DeletedStream) => Some(age),
            (Recorded::PartOf(CompositeEntry { stream: None, .. }), IndexEvidence::Pending) => None,
            (Recorded::PartOf(entry), _) => match entry.stream.and_then(|id| state.stream(id)) {
                Some(_) => None,
                None => Some(age),
            },
            (Recorded::PossiblyLost(time), _) => Some(age_since(time)),
            (Recorded::Absent, _) => None,
        };
        let trash_left = time_in_trash.map_or(Duration::ZERO, |time| trash.saturating_sub(time));
        trash_left.max(window.saturating_sub(age))
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::{NodeId, Repair, Stream, StreamState};

    use super::IndexEvidence::{DeletedStream, Nothing, Pending};
    use super::*;

    const NOW: i64 = 1_000_000;

    #[test]
    fn only_what_may_belong_to_a_deleted_stream_stays_in_the_trash() {
        let mut repair = Repair::new(&State::default());
        repair.set_stream(Stream {
            id: StreamId(1),
            epoch: 1,
            start_offset: 0,
            end_offset: 0,
            state: StreamState::Closed,
            node: NodeId(1),
        });
        let part = |stream: Option<u64>, destroyed_ago: Option<i64>| {
            Recorded::PartOf(CompositeEntry {
                stream: stream.map(StreamId),
                destroyed: destroyed_ago.map(|ago| NOW - ago),
            })
        };
        let (live, deleted) = (Some(1), Some(0));
        let ms = Duration::from_millis;
        // The time left with a trash of 100 ms, and with a window of 50 ms instead.
        for (recorded, index, age, expected) in [
            (part(live, Some(30)), Nothing, 0, [0, 20]),
            (part(live, Some(30)), DeletedStream, 0, [70, 20]),
            (part(deleted, None), Nothing, 0, [100, 50]),
            (part(deleted, Some(30)), Pending, 0, [70, 20]),
            (part(deleted, Some(30)), Nothing, 60, [40, 0]),
            (part(deleted, Some(100)), Nothing, 0, [0, 0]),
            (part(None, Some(30)), Nothing, 0, [70, 20]),
            (part(None, Some(30)), Pending, 0, [0, 20]),
            (Recorded::Absent, Nothing, 10, [0, 40]),
            (Recorded::Absent, DeletedStream, 10, [90, 40]),
            (Recorded::PossiblyLost(NOW - 30), Nothing, 10, [70, 40]),
            (Recorded::PossiblyLost(NOW - 30), Nothing, 100, [0, 0]),
            (Recorded::PossiblyLost(NOW - 100), Nothing, 10, [0, 40]),
        ] {
            let left = [0, 50].map(|window| {
                let object = Unreferenced {
                    age: ms(age),
                    index,
                    ..Unreferenced::at(NOW, Delays::new(ms(window), Some(ms(100))))
                };
                object.time_left(repair.state(), recorded)
            });
            assert_eq!(left, expected.map(ms), "{recorded:?} {index:?} {age}");
        }
    }
}

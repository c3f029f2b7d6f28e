//! What the database remembers about its store.

use aedile_state::{Command, ObjectId, State};
use aedile_storage::Stored;
use serde::{Deserialize, Serialize};

/// In the control range, which no plugin can write.
pub const KEY: &str = "aedile/store";
/// The addresses at which nodes have compared a standalone database with its store.
pub const VERIFIED_ADDRESSES: &str = "aedile/verified-addresses";

/// When an operator last confirmed the store, in Unix milliseconds.
pub fn confirmed_at(state: &State) -> Option<i64> {
    Some(Record::read(state)?.confirmation?.at_ms)
}

/// Whether the database has recorded a store, and none at this location.
pub fn records_other_store(state: &State, location: &str) -> bool {
    matches!(Record::lookup(state, location).0, Recorded::OtherStore(_))
}

/// What the database has recorded about its store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Recorded {
    /// The cluster has recorded no store.
    #[default]
    Nothing,
    /// The record has this store.
    ThisStore,
    /// The locations in the record.
    OtherStore(String),
}

/// The store last verified or confirmed for this database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The addresses under which nodes reach it.
    pub locations: Vec<String>,
    /// An operator's confirmation of the store, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmation: Option<Confirmation>,
}

/// The contradictions that an operator accepted. Later ones are not covered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// The operator.
    pub who: String,
    /// The reason that was given.
    pub why: String,
    /// The time, in Unix milliseconds by the database clock.
    pub at_ms: i64,
    /// One more than the highest unissued id in the store; 0 if there was none.
    pub unissued_below: u64,
    /// When the last object with an unissued id was written, by the store's clock.
    pub unissued_until_ms: i64,
    /// Inclusive id ranges of the live objects that were missing.
    pub lost: Vec<(u64, u64)>,
}

impl Record {
    /// The record in `state`. An unreadable one matches no store.
    pub fn read(state: &State) -> Option<Self> {
        let value = state.kv_get(KEY)?;
        Some(serde_json::from_slice(value).unwrap_or_default())
    }

    /// How the record in `state` relates to `location`, and the confirmation
    /// that applies there.
    pub fn lookup(state: &State, location: &str) -> (Recorded, Option<Confirmation>) {
        let Some(record) = Self::read(state) else {
            return (Recorded::Nothing, None);
        };
        if record.locations.iter().any(|known| known == location) {
            return (Recorded::ThisStore, record.confirmation);
        }
        let other = match record.locations.as_slice() {
            [] => format!("a store whose record (`{KEY}`) cannot be read"),
            locations => locations.join(" or "),
        };
        (Recorded::OtherStore(other), None)
    }

    /// The command that records `location` unless a store is recorded already.
    pub fn first(location: String) -> Command {
        let record = Self {
            locations: vec![location],
            confirmation: None,
        };
        Command::PutKvIfAbsent {
            key: KEY.to_owned(),
            value: record.encode(),
        }
    }

    /// The command that replaces the record with this one.
    pub fn replace(&self) -> Command {
        Command::PutKv {
            key: KEY.to_owned(),
            value: self.encode(),
        }
    }

    fn encode(&self) -> Vec<u8> {
        // Strings and numbers always serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

impl Confirmation {
    /// Whether this object with an unissued id was already there. After a restore
    /// the ids are issued again, so the id alone does not say.
    pub fn covers(&self, id: ObjectId, stored: &Stored) -> bool {
        id.0 < self.unissued_below && stored.modified.0 <= self.unissued_until_ms
    }

    /// The first live object from `id` on that is not known to be lost.
    pub fn skip_lost(&self, state: &State, mut id: ObjectId) -> Option<ObjectId> {
        for &(first, last) in &self.lost {
            if (first..=last).contains(&id.0) {
                id = state.live_after(Some(ObjectId(last))).next()?;
            }
        }
        Some(id)
    }
}

/// The command that records a store's `location`, unless one is recorded already.
pub fn record_store(location: String) -> Command {
    Record::first(location)
}

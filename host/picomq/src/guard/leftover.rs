//! Decides whether an upload or a version may be removed, as a pure function.

use std::fmt;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::hold::Holds;
use aedile_control::model::elapsed;
use aedile_control::model::trash::Unreferenced;
use aedile_guard::Action;
use aedile_state::{ObjectId, State};
use aedile_storage::{KeyKind, Leftover, LeftoverKind, key_kind};

use crate::guard::composites::Delays;
use crate::{Basis, LinkIndex, NotOrphan, Protection, Protections, Streams};

/// Why an upload or a version is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Retained {
    NotData,
    Current,
    /// The listing does not show exactly one current version, so the age is unknown.
    NoSuccessor,
    /// The store reports neither when the upload began nor when a part was written.
    Undated,
    UnverifiedDialect(String),
    Protected(Protection),
    WithinGrace,
}

impl fmt::Display for Retained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotData => f.write_str("the key does not name a PicoMQ data object"),
            Self::Current => f.write_str("it is the current version"),
            Self::NoSuccessor => f.write_str("the store does not show when it became noncurrent"),
            Self::Undated => f.write_str("the store does not show when it began"),
            Self::UnverifiedDialect(reason) => f.write_str(reason),
            Self::Protected(protection) => protection.fmt(f),
            Self::WithinGrace => f.write_str("its grace period has not ended"),
        }
    }
}

/// The data object that a key names.
pub(crate) fn data_object(key: &str) -> Option<ObjectId> {
    match key_kind(key) {
        KeyKind::Data(id) => Some(ObjectId(id)),
        _ => None,
    }
}

/// Whether the entry is a version of a write-ahead log object.
pub(crate) fn is_wal_version(entry: &Leftover) -> bool {
    entry.kind == LeftoverKind::Version && key_kind(&entry.key) == KeyKind::Wal
}

/// Whether the entry is a version of a backup, a module or another file of Aedile's.
fn is_own_version(entry: &Leftover) -> bool {
    entry.kind == LeftoverKind::Version && key_kind(&entry.key) == KeyKind::Module
}

/// An entry, with the times that determine its age.
#[derive(Clone, Debug)]
pub(crate) struct Observed {
    pub(crate) entry: Leftover,
    /// When the upload began or the version became noncurrent, if that is known.
    pub(crate) since: Option<UnixMillis>,
    /// The store's clock when it listed the entry.
    pub(crate) store_time: UnixMillis,
    /// Whether the store spells its id differently in every listing.
    pub(crate) is_alias: bool,
}

/// Dates all the entries of one key.
///
/// A version became noncurrent when its successor was written. Services do not all list
/// versions and delete markers in one order, so the successor is found by time. Among equal
/// timestamps the order is unknown, and the next later one is used.
pub(crate) fn observe(history: &[Leftover], store_time: UnixMillis) -> Vec<Observed> {
    let mut times: Vec<UnixMillis> = history.iter().map(|entry| entry.created).collect();
    times.sort_unstable();
    let complete = history.iter().filter(|entry| entry.current).count() == 1;
    let since = |entry: &Leftover| match entry.kind {
        LeftoverKind::Upload => entry.is_dated().then_some(entry.created),
        LeftoverKind::Version => complete.then(|| {
            let later = times.partition_point(|time| *time <= entry.created);
            times.get(later).copied().unwrap_or(entry.created)
        }),
    };
    history
        .iter()
        .map(|entry| Observed {
            entry: entry.clone(),
            since: since(entry),
            store_time,
            is_alias: false,
        })
        .collect()
}

/// The inputs that all decisions on one view share.
pub(crate) struct Rules<'a> {
    pub(crate) state: &'a State,
    /// `state`, or a slightly older state in which a version must be unreferenced too.
    pub(crate) linked: &'a State,
    /// Must cover the live composites of `linked`.
    pub(crate) links: &'a LinkIndex,
    pub(crate) holds: &'a Holds,
    pub(crate) database_time: UnixMillis,
    pub(crate) delays: Delays,
    pub(crate) grace: Duration,
    /// `None` keeps all versions of the write-ahead log.
    pub(crate) wal_grace: Option<Duration>,
}

impl Rules<'_> {
    /// Succeeds if the entry may be removed.
    pub(crate) fn judge(&self, observed: &Observed) -> Result<(), Retained> {
        let entry = &observed.entry;
        let grace = self.grace_of(entry).ok_or(Retained::NotData)?;
        if entry.current {
            return Err(Retained::Current);
        }
        Action::DeleteUnmarked
            .check_dialect(self.state)
            .map_err(Retained::UnverifiedDialect)?;
        // With the earlier of the two clocks, one that runs ahead cannot shorten the grace.
        let now = observed.store_time.min(self.database_time);
        let age = observed.since.map(|since| elapsed(since.0, now.0));
        if let Some(protection) = self.protection(entry, age.unwrap_or(Duration::MAX)) {
            return Err(Retained::Protected(protection));
        }
        match (age, entry.kind) {
            (None, LeftoverKind::Upload) => Err(Retained::Undated),
            (None, LeftoverKind::Version) => Err(Retained::NoSuccessor),
            (Some(age), _) if age < grace => Err(Retained::WithinGrace),
            (Some(_), _) => Ok(()),
        }
    }

    /// Whether the catalog and the holds allow removing the entry, whatever its age.
    pub(crate) fn is_unreferenced(&self, entry: &Leftover) -> bool {
        self.grace_of(entry).is_some() && self.protection(entry, Duration::MAX).is_none()
    }

    /// `None` if no entry of this key may be removed.
    fn grace_of(&self, entry: &Leftover) -> Option<Duration> {
        if data_object(&entry.key).is_some() || is_own_version(entry) {
            return Some(self.grace);
        }
        if is_wal_version(entry) {
            return self.wal_grace;
        }
        None
    }

    fn protection(&self, entry: &Leftover, age: Duration) -> Option<Protection> {
        let streams = || Streams::Unknown("old versions are not read".to_owned());
        let basis = Basis::Unreferenced(Unreferenced {
            age,
            ..Unreferenced::at(self.database_time.0, self.delays)
        });
        match (data_object(&entry.key), entry.kind) {
            (Some(id), LeftoverKind::Upload) => self.upload_in_use(id).map(Protection::Referenced),
            (Some(id), LeftoverKind::Version) => {
                [self.state, self.linked].iter().find_map(|state| {
                    Protections::new(state, self.links, self.holds).of(id, basis, streams)
                })
            }
            // Neither PicoMQ nor Aedile reads a noncurrent version of its other files.
            (None, _) => streams().hold(self.holds),
        }
    }

    /// An upload for a live object is an abandoned attempt. Aborting it leaves the object.
    fn upload_in_use(&self, id: ObjectId) -> Option<NotOrphan> {
        if id >= self.state.next_object_id() {
            Some(NotOrphan::Unissued)
        } else if self.state.is_reserved(id) {
            Some(NotOrphan::Reserved)
        } else {
            let is_held = self.holds.objects.contains_key(&id);
            is_held.then_some(NotOrphan::Held)
        }
    }
}

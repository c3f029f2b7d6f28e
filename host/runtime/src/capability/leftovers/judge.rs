//! Decides whether an upload or a version may be removed, as a pure function.

use std::fmt;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_state::{ObjectId, State};
use aedile_storage::{KeyKind, Leftover, LeftoverKind, key_kind};

use crate::control::compat::require_confirmed;
use crate::control::hold::Holds;
use crate::guard::{LinkIndex, NotOrphan, Protection, Protections};

/// Why an upload or a version is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Retained {
    NotData,
    Current,
    /// The listing does not show exactly one current version, so the age is unknown.
    NoSuccessor,
    /// The store reports neither when the upload began nor when a part was written.
    Undated,
    UnverifiedDialect(String),
    Referenced(NotOrphan),
    /// A live composite that cannot be read may link the object.
    MaybeLinked(ObjectId),
    /// This held object is missing or unreadable, and may link the object.
    HeldComposite(ObjectId),
    StreamHold(String),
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
            Self::Referenced(reason) => reason.fmt(f),
            Self::MaybeLinked(by) => Protection::MaybeLinked(*by).fmt(f),
            Self::HeldComposite(by) => Protection::MaybeHeld(*by).fmt(f),
            Self::StreamHold(reason) => write!(f, "its streams are unknown, and {reason}"),
            Self::WithinGrace => f.write_str("its grace period has not ended"),
        }
    }
}

/// The data object that a key names.
pub(super) fn data_object(key: &str) -> Option<ObjectId> {
    match key_kind(key) {
        KeyKind::Data(id) => Some(ObjectId(id)),
        _ => None,
    }
}

/// Whether the entry is a version of a write-ahead log object.
pub(crate) fn is_wal_version(entry: &Leftover) -> bool {
    entry.kind == LeftoverKind::Version && key_kind(&entry.key) == KeyKind::Wal
}

/// An entry, with the times that determine its age.
#[derive(Clone, Debug)]
pub(super) struct Observed {
    pub(super) entry: Leftover,
    /// When the upload began or the version became noncurrent, if that is known.
    pub(super) since: Option<UnixMillis>,
    /// The store's clock when it listed the entry.
    pub(super) store_time: UnixMillis,
    /// Whether the store spells its id differently in every listing.
    pub(super) is_alias: bool,
}

/// Dates all the entries of one key.
///
/// A version became noncurrent when its successor was written. Services do not all list
/// versions and delete markers in one order, so the successor is found by time. Among equal
/// timestamps the order is unknown, and the next later one is used.
pub(super) fn observe(history: &[Leftover], store_time: UnixMillis) -> Vec<Observed> {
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
    pub(crate) grace: Duration,
    /// `None` keeps all versions of the write-ahead log.
    pub(crate) wal_grace: Option<Duration>,
}

impl Rules<'_> {
    /// Succeeds if the entry may be removed.
    pub(super) fn judge(&self, observed: &Observed) -> Result<(), Retained> {
        let entry = &observed.entry;
        let grace = self.grace_of(entry).ok_or(Retained::NotData)?;
        if entry.current {
            return Err(Retained::Current);
        }
        require_confirmed(self.state).map_err(Retained::UnverifiedDialect)?;
        self.judge_references(entry)?;
        let since = observed.since.ok_or(match entry.kind {
            LeftoverKind::Upload => Retained::Undated,
            LeftoverKind::Version => Retained::NoSuccessor,
        })?;
        // With the earlier of the two clocks, one that runs ahead cannot shorten the grace.
        let now = observed.store_time.min(self.database_time);
        let age = u64::try_from(now.0.saturating_sub(since.0)).unwrap_or(0);
        if Duration::from_millis(age) < grace {
            return Err(Retained::WithinGrace);
        }
        Ok(())
    }

    /// Whether the catalog and the holds allow removing the entry, whatever its age.
    pub(crate) fn is_unreferenced(&self, entry: &Leftover) -> bool {
        self.grace_of(entry).is_some() && self.judge_references(entry).is_ok()
    }

    /// `None` if no entry of this key may be removed.
    fn grace_of(&self, entry: &Leftover) -> Option<Duration> {
        match data_object(&entry.key) {
            Some(_) => Some(self.grace),
            None => self.wal_grace.filter(|_| is_wal_version(entry)),
        }
    }

    fn judge_references(&self, entry: &Leftover) -> Result<(), Retained> {
        match (data_object(&entry.key), entry.kind) {
            (Some(id), LeftoverKind::Upload) => self.judge_upload(id).map_err(Retained::Referenced),
            (Some(id), LeftoverKind::Version) => self.judge_version(id),
            // PicoMQ never reads a noncurrent version of its write-ahead log.
            (None, _) => self.judge_stream_holds(),
        }
    }

    /// An upload for a live object is an abandoned attempt. Aborting it leaves the object.
    fn judge_upload(&self, id: ObjectId) -> Result<(), NotOrphan> {
        if id >= self.state.next_object_id() {
            Err(NotOrphan::Unissued)
        } else if self.state.is_reserved(id) {
            Err(NotOrphan::Reserved)
        } else if self.holds.objects.contains_key(&id) {
            Err(NotOrphan::Held)
        } else {
            Ok(())
        }
    }

    fn judge_version(&self, id: ObjectId) -> Result<(), Retained> {
        for state in [self.state, self.linked] {
            match Protections::new(state, self.links, self.holds).of(id) {
                Some(Protection::Referenced(reason)) => return Err(Retained::Referenced(reason)),
                Some(Protection::MaybeLinked(by)) => return Err(Retained::MaybeLinked(by)),
                Some(Protection::MaybeHeld(by)) => return Err(Retained::HeldComposite(by)),
                None => {}
            }
        }
        self.judge_stream_holds()
    }

    fn judge_stream_holds(&self) -> Result<(), Retained> {
        match self.holds.streams.values().next() {
            Some(reason) => Err(Retained::StreamHold(reason.clone())),
            None => Ok(()),
        }
    }
}

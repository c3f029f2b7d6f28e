//! The multipart uploads and object versions of a versioned bucket, and the rules for their removal.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_storage::object_key;
use chrono::{DateTime, SecondsFormat, Utc};

use crate::clock::EPOCH_MS;
use crate::world::{Nanos, World, nanos};

/// The grace period of uploads and of noncurrent versions.
pub(crate) const GRACE: Duration = Duration::from_secs(8);

/// Which listing an entry belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Upload,
    Version,
}

/// An incomplete upload, a version or a delete marker.
#[derive(Clone, Copy, Debug)]
struct Entry {
    number: u64,
    created: Nanos,
    /// `None` for a delete marker.
    size: Option<usize>,
    /// When a version became noncurrent.
    replaced: Option<Nanos>,
}

/// The entries of each data object, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    entries: BTreeMap<(Kind, u64), Vec<Entry>>,
    issued: u64,
}

/// The store's clock, which is always right.
pub(crate) fn date(now: Nanos) -> DateTime<Utc> {
    let millis = EPOCH_MS + (now / 1_000_000) as i64;
    DateTime::from_timestamp_millis(millis).unwrap_or_default()
}

impl Leftovers {
    /// Adds an upload, or a version that replaces the current one.
    pub(crate) fn add(&mut self, kind: Kind, id: u64, size: Option<usize>, now: Nanos) {
        self.issued += 1;
        let entries = self.entries.entry((kind, id)).or_default();
        if let Some(current) = entries.last_mut().filter(|_| kind == Kind::Version) {
            current.replaced = Some(now);
        }
        entries.push(Entry {
            number: self.issued,
            created: now,
            size,
            replaced: None,
        });
    }

    fn find(&self, kind: Kind, id: u64, number: u64) -> Option<Entry> {
        let mut entries = self.entries.get(&(kind, id))?.iter();
        entries.find(|entry| entry.number == number).copied()
    }

    /// Removes an entry, and returns whether it had data.
    pub(crate) fn remove(&mut self, kind: Kind, id: u64, number: u64) -> bool {
        let found = self.find(kind, id, number);
        if let Some(entries) = self.entries.get_mut(&(kind, id)) {
            entries.retain(|entry| entry.number != number);
        }
        found.is_some_and(|entry| entry.size.is_some())
    }

    /// The response to a listing, which always fits in one page.
    pub(crate) fn list(&self, kind: Kind, prefix: &str, after: &str) -> String {
        let own = self.entries.iter().filter(|((of, _), _)| *of == kind);
        let mut keys: BTreeMap<_, _> = own.map(|((_, id), all)| (object_key(*id), all)).collect();
        keys.retain(|key, _| key.starts_with(prefix) && key.as_str() > after);
        let elements = keys.iter().flat_map(|(key, entries)| {
            let newest_first = entries.iter().rev();
            newest_first.map(move |entry| entry.element(kind, key))
        });
        let (elements, root) = match kind {
            Kind::Upload => (String::from_iter(elements), "ListMultipartUploadsResult"),
            Kind::Version => (String::from_iter(elements), "ListVersionsResult"),
        };
        format!("<{root}>{elements}<IsTruncated>false</IsTruncated></{root}>")
    }
}

impl Entry {
    fn element(&self, kind: Kind, key: &str) -> String {
        let time = date(self.created).to_rfc3339_opts(SecondsFormat::Millis, true);
        let (number, is_latest) = (self.number, self.replaced.is_none());
        let version = format!(
            "<Key>{key}</Key><VersionId>{number}</VersionId><IsLatest>{is_latest}</IsLatest>\
             <LastModified>{time}</LastModified>"
        );
        match (kind, self.size) {
            (Kind::Upload, _) => format!(
                "<Upload><Key>{key}</Key><UploadId>{number}</UploadId>\
                 <Initiated>{time}</Initiated></Upload>"
            ),
            (Kind::Version, Some(size)) => {
                format!("<Version>{version}<Size>{size}</Size></Version>")
            }
            (Kind::Version, None) => format!("<DeleteMarker>{version}</DeleteMarker>"),
        }
    }
}

impl World {
    /// Checks an entry that an Aedile node is asking the store to remove.
    pub(crate) fn check_removal(&mut self, machine: usize, kind: Kind, id: u64, number: u64) {
        let leftovers = self.bucket.leftovers.as_ref();
        let entry = leftovers.and_then(|all| all.find(kind, id, number));
        // Lost commits take reservations, holds and marks with them.
        let Some(entry) = entry.filter(|_| self.failovers == 0) else {
            return;
        };
        let since = match kind {
            Kind::Upload => Some(entry.created),
            Kind::Version => entry.replaced,
        };
        let why = match since {
            None => Some("is current".to_owned()),
            // Timestamps are in whole milliseconds.
            Some(since) if self.now + 1_000_000 < since + nanos(GRACE) => {
                Some("is within its grace period".to_owned())
            }
            Some(_) => self.why_needed(kind, id, self.approved_at(machine)),
        };
        match (why, kind) {
            (Some(why), _) => self.truth.fail(|| {
                format!("machine {machine} removes {kind:?} {number} of object {id}, which {why}")
            }),
            (None, Kind::Upload) => self.fired("an upload was aborted"),
            (None, Kind::Version) => self.fired("a version was purged"),
        }
    }

    /// Why an object's entries must stay, given the holds that existed at `since`.
    fn why_needed(&self, kind: Kind, id: u64, since: Nanos) -> Option<String> {
        let (truth, state) = (&self.truth, self.truth.state());
        if state.is_reserved(id) {
            return Some("is reserved".to_owned());
        }
        if kind == Kind::Upload {
            return None;
        }
        let is_listed = |id: u64| state.is_live(id) || state.mark(id).is_some();
        let mut composites = truth.composites.iter();
        if is_listed(id) {
            Some("is live or marked".to_owned())
        } else if composites.any(|(by, parts)| state.is_live(*by) && parts.contains(&id)) {
            Some("is part of a live composite".to_owned())
        } else {
            let hold = truth.hold_on(id, since, &self.bucket)?;
            Some(format!("is protected by the hold on {hold}"))
        }
    }

    /// The objects that have entries which `multipart` or `versions` must remove.
    pub(crate) fn removable_leftovers(&self) -> Vec<(Kind, u64)> {
        let all = self.bucket.leftovers.iter().flat_map(|all| &all.entries);
        let removable = all.filter(|&(&(kind, id), entries)| {
            let is_garbage = match kind {
                Kind::Upload => !entries.is_empty(),
                Kind::Version => entries.len() > 1 && !self.bucket.has(id),
            };
            is_garbage && self.why_needed(kind, id, self.now).is_none()
        });
        removable.map(|(object, _)| *object).collect()
    }
}

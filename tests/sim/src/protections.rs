//! Checks that Aedile respects holds, the undelete window and uncommitted records, and what its
//! optional plugins may do. PicoMQ's own cleaner is not bound by any of these.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_tests_oracle::{Command, Dialect, Machine, Operation};

use crate::bucket::Bucket;
use crate::native::NODE;
use crate::plan::TRASH;
use crate::truth::Truth;
use crate::world::{Nanos, World, nanos};

const HOLDS: &str = "aedile/hold/";

/// The keys that `kv-ttl` expires, and their time-to-live.
pub(crate) const SESSIONS: &str = "sessions/";
pub(crate) const SESSION_TTL: Duration = Duration::from_secs(10);

/// How long a request can follow the read of the log that approved it.
const CHECK_TO_SEND: Duration = Duration::from_millis(100);
/// The same on a machine whose replies are delayed. Its lease bounds the time.
const CHECK_TO_SEND_DISTURBED: Duration = Duration::from_secs(10);

/// When each current hold, mark and session key appeared in the log.
#[derive(Debug, Default)]
pub(crate) struct Protections {
    pub(crate) min_age: Duration,
    holds: BTreeMap<String, Nanos>,
    marks: BTreeMap<u64, Nanos>,
    live_composites: Vec<u64>,
    /// Until when each part of a destroyed composite is in the trash or the undelete window.
    parts: BTreeMap<u64, Nanos>,
    pub(crate) sessions: BTreeMap<String, Nanos>,
    /// The streams that a retention rule allows Aedile to trim.
    pub(crate) expendable: BTreeSet<u64>,
    /// Whether a node has used the wrong bucket, where `scrub` rightly finds losses.
    pub(crate) saw_foreign_bucket: bool,
}

impl Protections {
    /// Follows the state after a row.
    pub(crate) fn update(&mut self, state: &Machine, now: Nanos) {
        let since = |known: Option<&Nanos>| known.copied().unwrap_or(now);
        for (prefix, known) in [(HOLDS, &mut self.holds), (SESSIONS, &mut self.sessions)] {
            let keys = state.kv().range(prefix.to_owned()..).map(|(key, _)| key);
            let keys = keys.take_while(|key| key.starts_with(prefix));
            *known = keys
                .map(|key| (key.clone(), since(known.get(key))))
                .collect();
        }
        let marks = state.destroyed().into_iter();
        self.marks = marks
            .map(|(id, _)| (id, since(self.marks.get(&id))))
            .collect();
    }

    /// The ids of this kind that have been held since `since` or longer.
    fn held(&self, kind: &str, since: Nanos) -> impl Iterator<Item = u64> {
        let holds = self.holds.iter().filter(move |(_, at)| **at <= since);
        holds.filter_map(move |(key, _)| {
            let rest = key.strip_prefix(HOLDS)?.strip_prefix(kind)?;
            rest.split('/').nth(1)?.parse().ok()
        })
    }
}

impl World {
    /// Checks an object that an Aedile node is asking the store to delete.
    pub(crate) fn check_protections(&mut self, machine: usize, id: u64) {
        // Lost commits take holds and marks with them, and their ids are issued again.
        if self.failovers > 0 || !self.bucket.has(id) {
            return;
        }
        // The store itself reports the deletion of these.
        if self.truth.state().is_live(id) || self.truth.state().is_reserved(id) {
            return;
        }
        let checked = self.approved_at(machine);
        let (truth, protections) = (&self.truth, &self.truth.protections);
        let marked = protections
            .marks
            .get(&id)
            .filter(|_| truth.state().mark(id) != Some(Operation::KeepData));
        let age = marked.map(|at| Duration::from_nanos(self.now - at));
        let is_part = truth.composites.values().any(|parts| parts.contains(&id));
        let why = if let Some(hold) = truth.hold_on(id, checked, &self.bucket) {
            format!("is protected by the hold on {hold}")
        } else if let Some(age) = age.filter(|age| *age < protections.min_age) {
            format!("was marked only {age:?} ago")
        } else if protections
            .parts
            .get(&id)
            .is_some_and(|end| self.now < *end)
        {
            "is a part in the trash or within the undelete window".to_owned()
        } else if truth.is_uncommitted(id) {
            "has uncommitted records".to_owned()
        } else {
            if age.is_none() && !is_part {
                self.fired("an orphan was deleted");
            }
            return;
        };
        self.truth
            .fail(|| format!("machine {machine} deletes object {id}, which {why}"));
    }

    /// The earliest time of the state by which a machine can have approved a request that it sends now.
    pub(crate) fn approved_at(&self, machine: usize) -> Nanos {
        let delay = if self.now < self.machines[machine].disturbed_until {
            CHECK_TO_SEND_DISTURBED
        } else {
            CHECK_TO_SEND
        };
        self.now.saturating_sub(nanos(delay))
    }

    /// Records which protections a state exercises.
    pub(crate) fn note_protections(&mut self) {
        let marks = self.truth.state().destroyed();
        let held = |&(id, operation): &(u64, Operation)| {
            operation != Operation::KeepData
                && self.truth.hold_on(id, self.now, &self.bucket).is_some()
        };
        if marks.iter().any(held) {
            self.fired.entry("a held object was destroyed").or_insert(1);
        }
    }
}

impl Truth {
    /// Dates the parts of the composites that the last rows have destroyed.
    pub(crate) fn follow_composites(&mut self, now: Nanos) {
        let all = self.composites.keys().copied();
        let live = all.filter(|id| self.state().is_live(*id)).collect();
        for id in std::mem::replace(&mut self.protections.live_composites, live) {
            let state = self.state();
            if state.is_live(id) || state.mark(id) == Some(Operation::DeepDelete) {
                continue;
            }
            let mut ranges = self.ranges.get(&id).into_iter().flatten();
            let is_deleted = ranges.any(|(stream, _)| state.offsets(*stream).is_none());
            let delay = match self.protections.min_age {
                Duration::ZERO if is_deleted => TRASH,
                window => window,
            };
            // The database's clock has whole milliseconds.
            let end = now + nanos(delay.saturating_sub(Duration::from_millis(1)));
            let parts = self.composites.get(&id).into_iter().flatten();
            self.protections
                .parts
                .extend(parts.map(|part| (*part, end)));
        }
    }

    /// Names a hold that has protected the object since `since` or longer.
    pub(crate) fn hold_on(&self, id: u64, since: Nanos, bucket: &Bucket) -> Option<String> {
        let links = |composite: &u64| {
            let parts = self.composites.get(composite);
            // Once PicoMQ's cleaner has deleted the composite, a part's own mark may be obeyed.
            let is_known = bucket.has(*composite) || self.state().mark(id).is_none();
            is_known && parts.is_some_and(|parts| parts.contains(&id))
        };
        let mut objects = self.protections.held("object", since);
        if let Some(held) = objects.find(|held| *held == id || links(held)) {
            return Some(format!("object {held}"));
        }
        let ranges = self.ranges.get(&id)?;
        let mut streams = self.protections.held("stream", since);
        let held = streams.find(|held| ranges.iter().any(|(stream, _)| stream == held))?;
        Some(format!("stream {held}"))
    }

    /// Whether the object has records beyond the end of a stream.
    fn is_uncommitted(&self, id: u64) -> bool {
        let mut ranges = self.ranges.get(&id).into_iter().flatten();
        ranges.any(|(stream, offsets)| {
            let committed = self.state().offsets(*stream);
            committed.is_some_and(|committed| offsets.end > committed.end)
        })
    }

    /// Returns why Aedile must not append this command, if it must not.
    pub(crate) fn forbids(&self, command: &Command, now: Nanos) -> Option<String> {
        match command {
            Command::TrimStream { node_id, .. } | Command::DeleteStream { node_id, .. }
                if *node_id == NODE.0 && self.state().dialect() >= Dialect::Proposer =>
            {
                Some("acts in the name of a stream's live owner".to_owned())
            }
            Command::TrimStream { stream_id, .. } | Command::DeleteStream { stream_id, .. } => {
                (!self.protections.expendable.contains(stream_id))
                    .then(|| format!("removes records that no rule covers from stream {stream_id}"))
            }
            Command::CompactStreamObject {
                source_object_ids, ..
            } => {
                let readable = source_object_ids.iter().find(|id| !self.is_trimmed(**id));
                readable.map(|id| format!("destroys object {id}, which has readable records"))
            }
            Command::DeleteKv { key } => {
                let age = Duration::from_nanos(now - self.protections.sessions.get(key)?);
                // The database's clock has whole milliseconds.
                (age + Duration::from_millis(1) < SESSION_TTL)
                    .then(|| format!("deletes {key} after only {age:?}"))
            }
            Command::PutKv { key, value } if key.starts_with("aedile/kv/scrub/found/") => {
                let finding: serde_json::Value = serde_json::from_slice(value).ok()?;
                (finding["confirmed"] == true && !self.protections.saw_foreign_bucket)
                    .then(|| format!("reports a false loss: {key}"))
            }
            _ => None,
        }
    }

    /// Whether all of the object's records are below their streams' starts, or deleted.
    fn is_trimmed(&self, id: u64) -> bool {
        let mut ranges = self.ranges.get(&id).into_iter().flatten();
        ranges.all(|(stream, offsets)| {
            let readable = self.state().offsets(*stream);
            readable.is_none_or(|readable| offsets.end <= readable.start)
        })
    }

    /// The live objects of single streams that `trimmed` must destroy.
    pub(crate) fn trimmed(&self) -> Vec<u64> {
        let mut objects = self.state().stream_objects();
        objects.retain(|id| self.is_trimmed(*id));
        objects
    }

    /// The stored objects that `orphans` must delete.
    pub(crate) fn orphans(&self, bucket: &Bucket) -> Vec<u64> {
        let state = self.state();
        let is_known =
            |id: u64| state.is_live(id) || state.is_reserved(id) || state.mark(id).is_some();
        let needed = self.composites.iter().filter(|(id, _)| is_known(**id));
        let parts: BTreeSet<&u64> = needed.flat_map(|(_, parts)| parts).collect();
        let orphans = bucket
            .ids()
            .filter(|id| !is_known(*id) && !parts.contains(id));
        // An upload that was once ahead of its stream may be kept for good.
        orphans
            .filter(|id| !self.unconfirmed.contains(id))
            .collect()
    }

    /// Remembers an upload that is ahead of the catalog, until it is committed.
    pub(crate) fn note_if_ahead(&mut self, id: u64) {
        if self.is_uncommitted(id) {
            self.unconfirmed.insert(id);
        }
    }
}

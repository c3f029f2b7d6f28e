//! Counts the pages of a listing, and turns the counts into a report.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aedile_control::model::error::chain;
use aedile_control::{OrphanOptions, RuntimeError};
use aedile_guard::store::StoreAudit;
use aedile_guard::{Action, StoreVerdict};
use aedile_state::{ObjectId, State};
use aedile_storage::{ARCHIVE_PREFIX, ListingPage, Skipped, StorageError};

use super::Category::{
    self, Aedile, AwaitingDeletion, CompositeParts, Foreign, Held, IncompleteUploads, Live,
    NoncurrentVersions, Orphaned, Parked, Reserved, WalAndIndex,
};
use super::classify::{Class, Classifier, Object, key_category};
use super::spared::Spared;
use super::streams::Streams;
use super::tally::Tally;
use super::trash::Trash;
use super::{BackupUsage, PAGE, Usage};
use crate::guard::composites::manifest;

/// The categories of an ordinary listing.
const LISTED: [Category; 10] = [
    Live,
    CompositeParts,
    AwaitingDeletion,
    Held,
    Parked,
    Reserved,
    Orphaned,
    WalAndIndex,
    Aedile,
    Foreign,
];
/// The most objects of each kind that are kept for the second view, at 32 bytes each. The
/// first view decides the rest.
const KEPT: usize = 1 << 20;
/// Keys list objects in scattered order, and a scattered lookup in a large catalog takes
/// several cache misses. Objects are therefore classified in this many sorted batches.
const BATCHES: usize = 8;
/// The most objects in a batch, at 16 bytes each. Two batches are in memory at a time.
const MAX_BATCH: usize = 1 << 21;

/// The counts of a listing.
pub(super) struct Census {
    audit: Result<StoreAudit, RuntimeError>,
    tallies: BTreeMap<Category, Tally>,
    streams: Streams,
    spared: Spared,
    trash: Trash,
    /// The ids and sizes of the objects listed since the last batch was sorted.
    batch: Vec<(ObjectId, u64)>,
    /// The unclassified rest of the previous batch.
    sorted: std::vec::IntoIter<(ObjectId, u64)>,
    batch_len: usize,
    /// Objects that are reserved or not yet issued in the first view.
    new: Vec<Object>,
    /// Other objects that the first view does not explain.
    unexplained: Vec<Object>,
    data_objects: u64,
    /// The first view's live objects, and how many of them were listed.
    live_expected: u64,
    live_listed: u64,
    /// The first view's position in the destroyed queue.
    next_mark: u64,
    possible_parts: u64,
    disputed: u64,
    skipped_links: u64,
    skipped_directories: u64,
    skipped_unreadable: u64,
    backup: Option<BackupUsage>,
}

impl Census {
    pub(super) fn new(state: &State, audit: Result<StoreAudit, RuntimeError>) -> Self {
        Self {
            audit,
            tallies: LISTED.map(|category| (category, Tally::default())).into(),
            streams: Streams::default(),
            spared: Spared::default(),
            trash: Trash::default(),
            batch: Vec::new(),
            sorted: Default::default(),
            backup: None,
            batch_len: (state.counts().live_objects() / BATCHES).min(MAX_BATCH),
            new: Vec::new(),
            unexplained: Vec::new(),
            data_objects: 0,
            live_expected: state.counts().live_objects() as u64,
            live_listed: 0,
            next_mark: state.next_mark_seq(),
            possible_parts: 0,
            disputed: 0,
            skipped_links: 0,
            skipped_directories: 0,
            skipped_unreadable: 0,
        }
    }

    pub(super) fn percent(&self) -> Option<u64> {
        (self.live_listed * 100).checked_div(self.live_expected)
    }

    fn tally(&mut self, category: Category) -> &mut Tally {
        self.tallies.entry(category).or_default()
    }

    /// Counts a page by the view from before the listing. Call [`Self::flush`] after the last.
    pub(super) async fn add_page(&mut self, rules: &Classifier, page: &ListingPage) {
        let unissued = rules.state.next_object_id();
        for stored in &page.objects {
            let Some(id) = stored.id.map(ObjectId) else {
                let name = stored.key.strip_prefix(ARCHIVE_PREFIX);
                if name.is_some_and(|name| !name.starts_with(manifest::FOLDER)) {
                    let backup = self.backup.get_or_insert_default();
                    backup.bytes = backup.bytes.saturating_add(stored.size);
                    backup.written_at = backup.written_at.max(stored.modified.0);
                }
                self.tally(key_category(&stored.key))
                    .add(stored.size, false);
                continue;
            };
            if id >= unissued
                && let Ok(audit) = &mut self.audit
            {
                audit.unissued(id, stored);
            }
            self.batch.push((id, stored.size));
        }
        for skipped in &page.skipped {
            match *skipped {
                Skipped::File(size) => self.tally(Foreign).add(size, false),
                Skipped::Link => self.skipped_links += 1,
                Skipped::Unreadable => self.skipped_unreadable += 1,
                Skipped::Directory => self.skipped_directories += 1,
            }
        }
        if self.batch.len() >= self.batch_len {
            self.start_next_batch(rules).await;
        }
        // Classifying a whole batch at once would stall the listing.
        self.classify(rules, page.objects.len()).await;
    }

    /// Classifies the remaining objects by the view from before the listing.
    pub(super) async fn flush(&mut self, rules: &Classifier) {
        self.start_next_batch(rules).await;
        self.classify(rules, self.sorted.len()).await;
    }

    async fn start_next_batch(&mut self, rules: &Classifier) {
        self.classify(rules, self.sorted.len()).await;
        let mut batch = std::mem::take(&mut self.batch);
        batch.sort_unstable_by_key(|&(id, _)| id);
        self.data_objects += batch.len() as u64;
        self.sorted = batch.into_iter();
    }

    /// Classifies up to `count` objects of the sorted batch.
    async fn classify(&mut self, rules: &Classifier, count: usize) {
        for done in (0..count).step_by(PAGE) {
            let mut decided = Vec::with_capacity(PAGE);
            for (id, size) in self.sorted.by_ref().take(PAGE.min(count - done)) {
                let class = rules.classify(id);
                self.live_listed += u64::from(class == Class::Live);
                let kept = match class {
                    Class::Unissued | Class::Reserved => Some(&mut self.new),
                    Class::Orphan | Class::Abandoned | Class::PossiblePart => {
                        Some(&mut self.unexplained)
                    }
                    _ => None,
                };
                kept.filter(|kept| kept.len() < KEPT)
                    .unwrap_or(&mut decided)
                    .push(Object { id, size, class });
            }
            self.add(rules, &mut decided).await;
            // Other requests share this task.
            tokio::task::yield_now().await;
        }
    }

    /// Counts the objects that were kept, by the view from after the listing.
    pub(super) async fn settle(&mut self, rules: &Classifier) {
        let mut unexplained = std::mem::take(&mut self.unexplained);
        // Uncommitted records are most likely in the newest objects.
        unexplained.sort_unstable_by_key(|object| Reverse(object.id));
        for mut objects in [std::mem::take(&mut self.new), unexplained] {
            for batch in objects.chunks_mut(PAGE) {
                for object in &mut *batch {
                    object.class = match (object.class, rules.classify(object.id)) {
                        (Class::Unissued, Class::Orphan) => Class::Transient,
                        (Class::Reserved, Class::Orphan) => Class::Reserved,
                        (_, class) => class,
                    };
                }
                self.spared.inspect(rules, batch).await;
                self.add(rules, batch).await;
            }
        }
    }

    async fn add(&mut self, rules: &Classifier, objects: &mut [Object]) {
        rules.apply_stream_holds(objects).await;
        for &mut Object { id, size, class } in objects {
            let reclaimable = match class {
                Class::Live => self.streams.add(rules, id, size),
                Class::Part(composite) => self.streams.add(rules, composite, size),
                _ => class.is_garbage(),
            };
            if let Class::Trash { until } = class {
                self.trash.add(size, until);
            } else if class == Class::Orphan && rules.links.origin(id).is_some() {
                self.trash.add_expired();
            }
            self.possible_parts += u64::from(class == Class::PossiblePart);
            self.disputed += u64::from(class == Class::Disputed);
            self.tally(class.category()).add(size, reclaimable);
        }
    }

    /// Completes `usage`, which already has the versions and uploads.
    pub(super) fn report(
        mut self,
        mut usage: Usage,
        rules: &Classifier,
        listed: Result<(), StorageError>,
        orphans: OrphanOptions,
        streams: usize,
    ) -> Usage {
        let state = &rules.state;
        usage.backup = self.backup;
        let (refusal, sweep_obstacle) = self.verify(state, &mut usage.notes);
        if refusal.is_some() {
            // In another cluster's store, these objects are live data.
            let unknown = std::mem::take(self.tally(Orphaned));
            let foreign = self.tally(Foreign);
            foreign.bytes = foreign.bytes.saturating_add(unknown.bytes);
            foreign.objects += unknown.objects;
        } else if listed.is_ok() {
            usage.notes.extend(self.missing_objects(state));
        }
        if refusal.is_none() {
            usage.notes.extend(self.spared.notes());
            usage.notes.extend(self.trash.notes());
            let record = &rules.links.composites;
            let delays = record.manifest().delays().unwrap_or_default();
            if record.is_damaged() || record.recent_loss(delays, rules.now).is_some() {
                let note = "the record of composites is unusable or was rebuilt recently, so any \
                            orphan may be in the trash";
                usage.notes.push(note.to_owned());
            }
        }
        for (&category, tally) in &self.tallies {
            let exact = match category {
                Orphaned => refusal.is_none() && self.possible_parts == 0,
                AwaitingDeletion | Held | Parked => self.possible_parts == 0,
                Foreign => self.skipped_directories == 0,
                _ => true,
            };
            usage
                .categories
                .insert(category, tally.report(exact && listed.is_ok()));
        }

        let unreadable = self.unreadable_composite(rules);
        let orphaned = self
            .tally(Orphaned)
            .objects
            .saturating_sub(self.trash.explained());
        let candidates = orphaned + self.tally(Reserved).reclaimable_objects;
        let breaker = orphans.breaker(candidates, self.data_objects);
        let undecided = if state.is_ambiguous() {
            Action::DeleteUnmarked.check_dialect(state).err()
        } else {
            None
        };
        let partial = (listed.is_err() || unreadable.is_some())
            .then(|| "orphans are deleted only after a complete scan".to_owned());
        for (category, found) in &mut usage.categories {
            let obstacles: &[_] = match category {
                Orphaned | Reserved => &[&undecided, &sweep_obstacle, &partial, &breaker],
                NoncurrentVersions | IncompleteUploads => &[&undecided, &sweep_obstacle],
                Live | CompositeParts => &[&undecided],
                _ => &[],
            };
            if refusal.is_none() && found.reclaimable_bytes > 0 {
                found.note = obstacles.iter().copied().find_map(Option::clone);
            }
            if refusal.is_some() || found.note.is_some() {
                found.reclaimable_bytes = 0;
            }
            usage.total_bytes = usage.total_bytes.saturating_add(found.bytes.unwrap_or(0));
            usage.total_objects += found.objects.unwrap_or(0);
            usage.reclaimable_bytes = usage
                .reclaimable_bytes
                .saturating_add(found.reclaimable_bytes);
        }

        let stopped = listed
            .err()
            .map(|error| format!("the listing stopped early: {error}"));
        usage
            .problems
            .splice(..0, [stopped, refusal, unreadable].into_iter().flatten());
        self.describe_exceptions(state, &mut usage);
        usage.complete = usage.problems.is_empty();
        usage.live = self.streams.report(state, streams);
        usage
    }

    /// Why nothing may be deleted from the store, and why no sweep may run in it.
    fn verify(
        &mut self,
        state: &State,
        notes: &mut Vec<String>,
    ) -> (Option<String>, Option<String>) {
        let reason = match self.audit.as_mut().map(|audit| audit.finish(state)) {
            Err(error) => chain(error),
            Ok((StoreVerdict::Refused(reason), _)) => reason,
            Ok((verdict, obstacle)) => {
                if let StoreVerdict::Damaged(damage) = verdict {
                    notes.push(damage);
                }
                return (None, obstacle);
            }
        };
        let refusal = format!(
            "the store failed verification, so nothing counts as reclaimable and unknown objects \
             count as foreign: {reason}"
        );
        (Some(refusal), None)
    }

    fn missing_objects(&self, state: &State) -> Option<String> {
        // Each object that left the catalog during the listing received a mark.
        let destroyed = state.next_mark_seq().saturating_sub(self.next_mark);
        let missing = self
            .live_expected
            .saturating_sub(self.live_listed + destroyed);
        (missing > 0).then(|| {
            format!(
                "the listing lacks at least {missing} of the catalog's {} live objects; the \
                 `scrub` job identifies lost objects",
                self.live_expected
            )
        })
    }

    fn unreadable_composite(&self, rules: &Classifier) -> Option<String> {
        let cause = match rules.links.unreadable(&rules.state).next() {
            Some((id, reason)) => format!("live composite {id} cannot be read ({reason})"),
            None if self.possible_parts > 0 => "a live composite could not be read".to_owned(),
            None => return rules.unreadable_mark(),
        };
        Some(format!(
            "{cause}, so composite parts include every object that it may link ({})",
            self.possible_parts
        ))
    }

    fn describe_exceptions(&self, state: &State, usage: &mut Usage) {
        if self.skipped_directories > 0 {
            usage.problems.push(format!(
                "directories whose names are not UTF-8 were not measured ({})",
                self.skipped_directories
            ));
        }
        if self.skipped_unreadable > 0 {
            usage.notes.push(format!(
                "unreadable foreign files and directories are not included ({})",
                self.skipped_unreadable
            ));
        }
        if self.skipped_links > 0 {
            usage.notes.push(format!(
                "symbolic links were not followed ({})",
                self.skipped_links
            ));
        }
        if self.disputed > 0 {
            usage.notes.push(format!(
                "the log fits dialect {}; objects that only one of them destroys count as live ({})",
                state.candidates(),
                self.disputed
            ));
        }
    }
}

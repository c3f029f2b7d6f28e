//! Rolls a base forward to what the store holds. This module does no I/O.

mod objects;

use std::collections::BTreeSet;

use aedile_backup::archive::{
    Chain, GENERATION_KEY, Lineage, LostRows, RestoreRecord, STALE_RESTORE, generation, is_pending,
    node_epochs, supersedes,
};
use aedile_control::{Builtin, STORE_KEY};
use aedile_state::{Mode, NodeId, Registry, Repair, State, Stream, StreamId, is_deleted};

use super::changes::{Changes, States, removing_plugins};
use super::consent::{Effects, Loss};
use super::evidence::Evidence;
use super::keys;
use super::report::{Base, Diagnosis, Restore, RestoreOutcome, RestoreReport};
use super::streams::{self, LeadingVersions, format_of};
use crate::Error;
use crate::recovery::filler::Format;
use crate::recovery::names;
use crate::recovery::patch::{NewObject, too_long};

/// Who holds the objects that a restore leaves out. Releasing this target releases them all.
pub const RESTORE_HOLDER: &str = "restore";

/// Ids to skip beyond the evidence, for those that were issued but left no trace.
pub(super) const OBJECT_MARGIN: u64 = 10_000;
pub(super) const STREAM_MARGIN: u64 = 1000;
const PRODUCER_MARGIN: u64 = 1_000_000;
/// How many restores a history remembers.
const REMEMBERED_RESTORES: usize = 32;

/// What a restore takes from its surroundings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context<'a> {
    pub(super) bucket: i16,
    pub(super) now: i64,
    pub(super) nonce: u64,
    /// The state of the database, if PicoMQ has used it.
    pub(super) database: Option<&'a State>,
    /// Whether the database has further rows after a missing one.
    pub(super) has_hole: bool,
    pub(super) builtins: &'a [Builtin],
}

/// What a restore will write.
pub(super) struct Plan {
    /// The restored state, as yet without the uploads.
    pub(super) repair: Repair,
    pub(super) report: RestoreReport,
    /// New objects. They get the last ids before the next one, in this order.
    pub(super) uploads: Vec<(Stream, Vec<NewObject>)>,
    pub(super) effects: Effects,
    /// Whether the result is [saved in the store](super::recorded) too.
    pub(super) is_recorded: bool,
}

/// Fails if the database is an unused restore, and the cluster has since issued ids that it skipped.
pub(super) fn check_skipped_ids(evidence: &Evidence) -> Result<(), Error> {
    let base = &evidence.origin.base;
    let next = base.next_stream_id();
    let skipped = StreamId(next.0.saturating_sub(STREAM_MARGIN))..next;
    let mut used = evidence.streams.iter().map(|(id, _)| id);
    let is_overtaken = used.any(|id| skipped.contains(&id) && base.stream(id).is_none());
    if evidence.origin.is_database && is_pending(base) && is_overtaken {
        return Err(Error::Unsafe(STALE_RESTORE.to_owned()));
    }
    Ok(())
}

/// The attributes of a data object in this bucket.
pub(super) fn attributes(bucket: i16) -> u32 {
    u32::from(bucket.cast_unsigned()) << 2
}

struct Rebuild<'a> {
    evidence: &'a Evidence,
    base: &'a State,
    latest: &'a State,
    /// The newest known state of the history, which has the operators' decisions.
    newest: &'a State,
    request: &'a Restore,
    context: Context<'a>,
    repair: Repair,
    report: RestoreReport,
    uploads: Vec<(Stream, Vec<NewObject>)>,
    effects: Effects,
    changed: bool,
}

/// The outcome is `Unchanged` if the restored state adds nothing to the database.
pub(super) fn rebuild(evidence: &Evidence, request: &Restore, context: Context<'_>) -> Plan {
    let may_copy = request.accept_loss || request.copy_records;
    if !may_copy && evidence.origin.at.is_none() && evidence.boundary.cut().is_none() {
        let plan = rebuild_with(evidence, request, context, LeadingVersions::Ignored);
        // Any consent lets the restore copy them, so the plan that asks for one must too.
        if plan.report.consent.is_none() {
            return plan;
        }
    }
    rebuild_with(evidence, request, context, LeadingVersions::Copied)
}

fn rebuild_with(
    evidence: &Evidence,
    request: &Restore,
    context: Context<'_>,
    leading: LeadingVersions,
) -> Plan {
    let Evidence {
        origin,
        inventory,
        boundary,
        ..
    } = evidence;
    let (newest, is_database) = evidence.newest();
    let lacks_rows = context.has_hole || origin.missing_rows.is_some();
    let is_current = is_database && !lacks_rows && !evidence.is_ahead_of(newest);
    let has_fork = boundary.fork.is_some() || !origin.rivals.is_empty();
    let is_restored = is_database
        && origin
            .successor
            .as_ref()
            .is_some_and(|successor| successor.is_restored);
    let chains = inventory
        .chains
        .iter()
        .chain(inventory.unarchived_restores());
    let generations = [&origin.latest, newest].map(generation).into_iter();
    let last_generation = generations
        .chain(chains.map(|chain| chain.generation))
        .max();
    let report = RestoreReport {
        outcome: RestoreOutcome::Preview,
        diagnosis: match context.database {
            _ if has_fork && !is_restored => Diagnosis::Forked,
            None => Diagnosis::Empty,
            Some(_) if is_current => Diagnosis::Current,
            Some(_) => Diagnosis::Outdated,
        },
        running: None,
        reached: inventory.last_write,
        repeats: origin.repeats.map(|record| record.time),
        rehearsal: request.rehearsal,
        standalone: Mode::of(&origin.latest).is_reported_as_standalone(),
        base: origin.source.clone(),
        dialect: origin.base.dialect().to_string(),
        generation: last_generation.unwrap_or(0).saturating_add(1),
        objects_added: 0,
        objects_removed: 0,
        objects_written: 0,
        fork: boundary.fork.as_ref().map(|fork| fork.evidence.clone()),
        cut: boundary.cut(),
        needs_accept_loss: false,
        consent: None,
        needs_trim_gaps: false,
        losses: Vec::new(),
        changes: Changes::default(),
        left_out: Vec::new(),
        streams: Vec::new(),
        next_object_id: 0,
        next_stream_id: 0,
        saved: None,
        damaged_wal: evidence.wal.damaged_keys(),
        warnings: evidence.warnings.clone(),
    };
    // A damaged chain can reach further than the database, which must then supersede it.
    let starts_from_database = match (&origin.source, inventory.chains.last()) {
        (&Base::Database { index }, Some(chain)) => {
            chain.end().row <= index || supersedes(&origin.base, chain)
        }
        (source, _) => matches!(source, Base::Database { .. }),
    };
    let mut rebuild = Rebuild {
        evidence,
        base: &origin.base,
        latest: &origin.latest,
        newest,
        request,
        context,
        repair: Repair::new(&origin.base),
        report,
        uploads: Vec::new(),
        effects: Effects::default(),
        changed: !starts_from_database || !is_current,
    };
    rebuild.register_nodes();
    keys::carry_decisions(&mut rebuild.repair, newest);
    if !is_current {
        rebuild.report.changes.suspended_runs = keys::suspend_requests(&mut rebuild.repair);
    }
    rebuild.streams(leading);
    rebuild.objects();
    rebuild.names();
    rebuild.producers(is_current);
    rebuild.compare();
    rebuild.finish()
}

impl Rebuild<'_> {
    /// A node's epoch must not go back in time.
    fn register_nodes(&mut self) {
        for (node, epoch) in node_epochs(self.latest) {
            self.repair.ensure_node(NodeId(node), epoch);
        }
        for process in self.evidence.wal.processes().keys() {
            self.repair.ensure_node(process.node, process.epoch);
        }
    }

    fn streams(&mut self, leading: LeadingVersions) {
        let Self {
            evidence,
            base,
            latest,
            ..
        } = *self;
        let (base_names, latest_names) = (Registry::of(base), &Registry::of(latest));
        let known = base
            .streams_after(None)
            .chain(latest.streams_after(None))
            .map(|stream| stream.id);
        let ids: BTreeSet<_> = known
            .chain(evidence.streams.iter().map(|(id, _)| id))
            .collect();
        for id in ids.into_iter().filter(|&id| !is_deleted(base, id)) {
            let format = match base_names.name(id) {
                Some(_) => format_of(base, &base_names, id),
                None if latest_names.name(id).is_none() && keys::has_envelopes(evidence, id) => {
                    Format::Envelope
                }
                None => format_of(latest, latest_names, id),
            };
            let restored = streams::restore(evidence, id, format, leading);
            let is_known = base.stream(id).or(latest.stream(id)).is_some();
            let is_empty = restored.report.readable.start == restored.report.readable.end;
            if restored.has_ignored_versions {
                self.report.warnings.push(format!(
                    "the first records of stream {id} are only in deleted versions, as after a trim; --copy-records copies them back"
                ));
            }
            if !is_known && is_empty && restored.has_ignored_versions {
                continue;
            }
            match restored.patch.unfillable {
                Some(_) if format == Format::Internal => {
                    self.effects.losses = vec![Loss::InternalGap]
                }
                Some(gap) => self
                    .report
                    .warnings
                    .push(self.effects.unfillable.insert(too_long(id.0, gap)).clone()),
                None => {}
            }
            if base.stream(id) != Some(restored.row) {
                self.repair.set_stream(restored.row);
                self.changed = true;
            }
            if !restored.patch.objects.is_empty() {
                self.report.objects_written += restored.patch.objects.len() as u64;
                self.uploads.push((restored.row, restored.patch.objects));
            }
            self.report.streams.push(restored.report);
        }
    }

    /// Names the streams whose names are newer than the base.
    fn names(&mut self) {
        let base = self.base;
        let nonce = self.context.nonce;
        let generation = self.report.generation;
        keys::carry_names(&mut self.repair, base, self.newest);
        let registry = Registry::of(self.repair.state());
        for stream in &mut self.report.streams {
            let id = StreamId(stream.id);
            stream.name = registry.name(id).map(str::to_owned);
            if stream.name.is_some() || !keys::has_lost_name(self.evidence, stream) {
                continue;
            }
            let mut name = format!("{}{id}", names::RECOVERED_PREFIX);
            if Registry::contains(base, &name) {
                name = format!("{name}-{generation}");
            }
            let topic = (u128::from(nonce) << 64) | u128::from(id.0);
            let has_kafka_batches = keys::has_kafka_batches(self.evidence, id);
            match names::new_name(base, &name, id, topic, has_kafka_batches) {
                Ok(records) => {
                    records
                        .iter()
                        .for_each(|(key, value)| self.repair.set_key(key, Some(value)));
                    stream.name = Some(name);
                }
                Err(reason) => self
                    .report
                    .warnings
                    .push(format!("stream {id} has no name, because {reason}")),
            }
            self.changed = true;
        }
    }

    /// Keeps the producers' state as new as the records, and lists the streams where it is not.
    fn producers(&mut self, is_current: bool) {
        let drops_records = self.evidence.origin.until.is_some();
        if !drops_records {
            keys::carry_producers(&mut self.repair, self.base, self.newest);
        }
        for stream in &self.report.streams {
            let is_carried = !drops_records && self.newest.stream(StreamId(stream.id)).is_some();
            if !(is_carried && is_current) {
                let source = if is_carried { self.newest } else { self.base };
                let reset = keys::producer_reset(stream, source, self.repair.state());
                self.report.changes.producers.extend(reset);
            }
        }
    }

    /// Finds the differences from the current state, and the losses among them.
    fn compare(&mut self) {
        let Evidence {
            origin,
            set_aside,
            boundary,
            ..
        } = self.evidence;
        let is_fork = self.report.diagnosis == Diagnosis::Forked && !self.evidence.newest().1;
        let forked_database = self.context.database.filter(|_| is_fork);
        let RestoreReport {
            changes, streams, ..
        } = &mut self.report;
        let states = States {
            current: self.context.database.unwrap_or(self.newest),
            newest: self.newest,
            fork: forked_database.or(origin.rivals.first()),
            restored: self.repair.state(),
        };
        let set_aside = changes.compare(&states, streams, set_aside)
            + changes.drop_revived(&origin.revived, &self.evidence.streams);
        if origin.at.or(origin.until).is_some() {
            changes.may_repeat = removing_plugins(states.restored, self.context.builtins);
        }
        let filled = changes.filled.iter().map(|stream| stream.records).sum();
        let may_lack_log = boundary.fork.is_some() && !self.evidence.has_whole_log;
        let losses = [
            origin.unreadable.clone().map(Loss::UnreadableBackup),
            origin
                .missing_rows
                .as_ref()
                .map(|lost| Loss::MissingRows(lost.to_string())),
            (set_aside > 0).then_some(Loss::SetAside(set_aside)),
            may_lack_log.then_some(Loss::DiscardedLog),
            (filled > 0).then_some(Loss::Filled(filled)),
        ];
        self.effects.losses.extend(losses.into_iter().flatten());
        self.effects.writes_store = !self.uploads.is_empty() || boundary.cut().is_some();
    }

    fn finish(mut self) -> Plan {
        let report = &mut self.report;
        report.consent = self.effects.consent();
        report.needs_accept_loss = report.consent.is_some();
        report.needs_trim_gaps = self.effects.unfillable.is_some();
        report.losses = self
            .effects
            .losses
            .iter()
            .map(ToString::to_string)
            .collect();
        let origin = &self.evidence.origin;
        let has_chosen = origin.at.or(origin.until).is_some() || self.request.chain.is_some();
        let is_damaged = !report.damaged_wal.is_empty()
            || !self.uploads.is_empty()
            || report.streams.iter().any(|stream| !stream.gaps.is_empty());
        if report.diagnosis == Diagnosis::Current && is_damaged && origin.is_database && !has_chosen
        {
            report.diagnosis = Diagnosis::Damaged;
        }
        if report.rehearsal && !self.uploads.is_empty() {
            let text =
                "a rehearsal writes no copies or fillers, so its catalog lacks those offsets";
            report.warnings.push(text.to_owned());
        }
        // An undeclared rehearsal into an empty database must leave the store as it is.
        let is_recorded = report.consent.is_some()
            || (has_chosen && self.context.database.is_some())
            || self
                .evidence
                .inventory
                .unarchived_restores()
                .next()
                .is_some();
        let has_new_ids = self.evidence.inventory.next_id > self.base.next_object_id().0;
        if self.changed || report.consent.is_some() || has_new_ids {
            self.skip_ids();
            self.begin_history();
        } else {
            report.outcome = RestoreOutcome::Unchanged;
            report.generation = generation(self.base);
        }
        self.report.next_object_id = self.repair.state().next_object_id().0;
        self.report.next_stream_id = self.repair.state().next_stream_id().0;
        Plan {
            repair: self.repair,
            report: self.report,
            uploads: self.uploads,
            effects: self.effects,
            is_recorded,
        }
    }

    fn skip_ids(&mut self) {
        let Evidence {
            streams, inventory, ..
        } = self.evidence;
        let after_streams = streams.iter().next_back().map_or(0, |(id, _)| id.0 + 1);
        let object = inventory.next_id.max(self.newest.next_object_id().0);
        self.repair.skip_ids(
            after_streams.max(self.newest.next_stream_id().0) + STREAM_MARGIN,
            object.saturating_add(OBJECT_MARGIN + self.report.objects_written),
            self.newest
                .next_producer_id()
                .saturating_add(PRODUCER_MARGIN),
        );
    }

    fn begin_history(&mut self) {
        let Evidence {
            origin, inventory, ..
        } = self.evidence;
        let Lineage {
            mut restores,
            abandoned_chain,
            ..
        } = Lineage::of(self.latest);
        let missing_chain = origin.missing_rows.as_ref().map(LostRows::archive_end);
        restores.drain(..restores.len().saturating_sub(REMEMBERED_RESTORES - 1));
        restores.push(RestoreRecord {
            time: self.context.now,
            chain: origin.chain,
            undone_chain: None,
            at: origin.at,
            until: origin.until,
            until_ago_ms: origin.until.and(self.request.until_ago_ms()),
            last_write: inventory.last_write.unwrap_or(0),
            first_object: self.repair.state().next_object_id().0 - self.report.objects_written,
            objects_written: self.report.objects_written,
        });
        // PicoMQ may have arrived after the last backup.
        self.report.standalone = Mode::of(self.repair.state()).is_reported_as_standalone();
        let lineage = Lineage {
            supersedes: inventory.chains.last().map(Chain::end),
            abandoned_chain: abandoned_chain.max(missing_chain),
            // This restore is a later loss.
            abandoned_at: None,
            restore_confirmed_at: None,
            restored_epochs: Some(node_epochs(self.repair.state())),
            excluded: self.evidence.excluded.clone(),
            rehearsal: self.request.rehearsal,
            restores,
        };
        self.repair.set_key(Lineage::KEY, Some(&lineage.encode()));
        self.repair.set_key(
            GENERATION_KEY,
            Some(self.report.generation.to_string().as_bytes()),
        );
        for (key, record) in names::restarted_ttls(self.repair.state(), self.context.now) {
            self.repair.set_key(&key, Some(&record));
        }
        // The store may have a new address, so nodes verify it again.
        self.repair.set_key(STORE_KEY, None);
    }
}

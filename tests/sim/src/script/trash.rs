//! Random merges, trims, deletes, holds and undeletes across restarts, with a racing cleaner.
//!
//! The simulator's own invariants forbid deleting a protected part. This module adds two: the
//! `undelete` command recovers every protected record, and every other part of a recorded composite
//! is deleted in the end.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_ops::recovery::Undelete;
use aedile_state::{Dialect, ObjectId, StreamId};
use aedile_tests_support::records::payload;

use super::alarms::Alarm;
use super::{OPERATOR, Sim};
use crate::plan::{Fault, Plan, TRASH};
use crate::random::Random;
use crate::run::Outcome;
use crate::world::Server;

const ACTIONS: usize = 30;
/// A command needs this long to place its holds.
const MARGIN_MS: i64 = 500;

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 9] = [
    "PicoMQ's cleaner deleted a composite",
    "a composite was merged",
    "a deleted stream's parts were reclaimed",
    "a stream was undeleted from the trash",
    "a stream was undeleted under a hold",
    "a trimmed stream's parts were reclaimed",
    "every node restarted",
    "lost held data raised its alarm",
    "the record was damaged",
];

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The cluster of a seed.
pub(crate) fn plan(seed: u64) -> Plan {
    let mut random = Random::new(seed);
    let dialects = [
        Dialect::Base,
        Dialect::Kafka,
        Dialect::Proposer,
        Dialect::Retention,
    ];
    Plan {
        seed,
        nodes: 2,
        // Otherwise the nodes store snapshots too, which drop rows that the archive lacks.
        stock: true,
        ttl: secs(3),
        min_age: secs(if random.in_thousand(300) { 20 } else { 0 }),
        ..Plan::quiet(*random.pick(&dialects).unwrap_or(&Dialect::Base))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Live,
    Trimmed,
    /// Deleted, and in the trash until this time.
    Deleted(i64),
    Undeleted,
}

/// A stream whose records are all in the parts of one composite.
#[derive(Debug)]
struct Stream {
    id: StreamId,
    parts: Vec<ObjectId>,
    /// The composites that have linked them, oldest first.
    composites: Vec<ObjectId>,
    fate: Fate,
    /// Until when holds cover all parts, if none can have been deleted before.
    held_until: i64,
    /// Whether the record has had its parts ever since they leaked.
    is_recorded: bool,
}

impl Stream {
    /// Until when its parts cannot be deleted.
    fn protected_until(&self) -> i64 {
        match self.fate {
            Fate::Live => i64::MAX,
            Fate::Deleted(until) => until.max(self.held_until),
            Fate::Trimmed | Fate::Undeleted => i64::MIN,
        }
    }
}

struct Scenario {
    sim: Sim,
    random: Random,
    streams: Vec<Stream>,
    /// When the last fault of the store ends.
    store_works_at: i64,
    /// The streams of which the operator has held anything.
    held: BTreeSet<StreamId>,
    /// The objects that the operator has held by their ids.
    held_objects: BTreeSet<ObjectId>,
    /// The alarms that have had a cause.
    caused: BTreeSet<Alarm>,
}

/// Runs the scenario of [`plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    let mut scenario = Scenario {
        sim: Sim::new(plan.clone()),
        random: Random::new(!plan.seed),
        streams: Vec::new(),
        store_works_at: 0,
        held: BTreeSet::new(),
        held_objects: BTreeSet::new(),
        caused: BTreeSet::new(),
    };
    let shared = scenario.sim.0.shared.clone();
    super::outcome(&shared, || scenario.play())
}

impl Scenario {
    fn play(&mut self) {
        self.sim.advance(secs(8));
        // This scenario takes PicoMQ's part in cleaning and in storing snapshots.
        self.sim.stall_picomq();
        self.sim.commit(3);
        self.sim.verify_dialect();
        (0..3).for_each(|_| self.create());
        for _ in 0..ACTIONS {
            let pause = if self.random.in_thousand(600) { 1 } else { 9 };
            let pause = self.random.between(Duration::ZERO, secs(pause));
            self.sim.advance(pause);
            self.check_alarms();
            self.act();
            self.check_alarms();
        }
        self.wait_for_reclamation();
    }

    fn check_alarms(&mut self) {
        // PicoMQ ignores holds when it merges, trims or deletes.
        let has_lost_objects =
            |stream: &Stream| stream.fate != Fate::Live || stream.composites.len() > 1;
        if (self.streams.iter())
            .any(|stream| self.held.contains(&stream.id) && has_lost_objects(stream))
        {
            self.caused.insert(Alarm::HeldDataLost);
        }
        // As the runbook says, a missing held object blocks the parts that it may have linked.
        let is_missing = |&id: &ObjectId| self.sim.stored(&[id]).is_empty();
        if self.held_objects.iter().any(is_missing) {
            self.caused.insert(Alarm::PartsBlocked);
        }
        self.sim.assert_only_alarms(&self.caused);
        if self.sim.alarms().contains(&Alarm::HeldDataLost) {
            self.fired("lost held data raised its alarm");
        }
    }

    fn act(&mut self) {
        let at = self.random.below(self.streams.len() as u64) as usize;
        let is_live = self.streams[at].fate == Fate::Live;
        let store_works = self.now() > self.store_works_at;
        match self.random.below(24) {
            0 | 1 => self.create(),
            2..=4 if is_live => self.merge(at),
            5 | 6 if is_live => self.trim(at),
            7..=11 if is_live => self.delete(at),
            2..=11 if store_works => self.undelete(at),
            12..=15 => self.hold(at),
            16..=18 => self.restart(),
            19 | 20 => self.disturb(),
            21 if store_works => self.snapshot(),
            22 if self.random.in_thousand(200) => self.damage_record(),
            _ => {}
        }
        if self.now() > self.store_works_at && self.random.in_thousand(500) {
            self.clean();
        }
    }

    fn now(&self) -> i64 {
        self.sim.now().0
    }

    fn fired(&self, event: &'static str) {
        self.sim.0.shared.lock().fired(event);
    }

    fn create(&mut self) {
        let (id, parts) = self.sim.commit(2 + self.random.below(3) as u32);
        self.sim.name(id);
        self.streams.push(Stream {
            id,
            composites: vec![self.sim.link(id, &parts)],
            parts,
            fate: Fate::Live,
            held_until: 0,
            is_recorded: false,
        });
    }

    fn merge(&mut self, at: usize) {
        let stream = &mut self.streams[at];
        let last = stream.composites[stream.composites.len() - 1];
        let merged = self.sim.relink(stream.id, last, &stream.parts);
        stream.composites.push(merged);
        self.fired("a composite was merged");
    }

    fn trim(&mut self, at: usize) {
        let stream = &self.streams[at];
        let last = stream.composites[stream.composites.len() - 1];
        self.sim.trim(stream.id, stream.parts.len() as u64);
        if self.sim.state().is_live(last) {
            self.sim.destroy_without_parts(stream.id, last);
        }
        self.leak(at, Fate::Trimmed);
    }

    fn delete(&mut self, at: usize) {
        self.sim.delete_named(self.streams[at].id);
        let window = Some(self.sim.0.plan.min_age).filter(|window| !window.is_zero());
        let until = self.now() + window.unwrap_or(TRASH).as_millis() as i64;
        self.leak(at, Fate::Deleted(until));
    }

    fn leak(&mut self, at: usize, fate: Fate) {
        let (recorded, stream) = (self.sim.recorded_composites(), &mut self.streams[at]);
        stream.is_recorded = stream.composites.iter().any(|id| recorded.contains(id));
        stream.fate = fate;
    }

    /// Deletes the marked composites, as PicoMQ's cleaner does whatever is held.
    fn clean(&mut self) {
        let state = self.sim.state();
        let composites = self
            .streams
            .iter()
            .flat_map(|stream| &stream.composites)
            .copied();
        let marked: Vec<_> = composites.filter(|&id| state.mark(id).is_some()).collect();
        if !marked.is_empty() {
            self.sim.clean(&marked);
            self.fired("PicoMQ's cleaner deleted a composite");
        }
    }

    fn hold(&mut self, at: usize) {
        let stream = &self.streams[at];
        let target = match self.random.below(4) {
            0 => Target::Object(stream.parts[0]),
            1 => Target::Object(*self.random.pick(&stream.composites).expect("a composite")),
            _ => Target::Stream(stream.id),
        };
        self.held.insert(stream.id);
        if let Target::Object(id) = target {
            self.held_objects.insert(id);
        }
        let covers_all = target != Target::Object(stream.parts[0]);
        let until = self.now() + self.random.between(secs(10), secs(70)).as_millis() as i64;
        let add = async move |log: aedile_log::Log, clock| {
            hold::add(&log, &clock, target, (OPERATOR, ""), Some(until)).await
        };
        self.sim.operate(add).expect("a hold");
        if covers_all && self.now() + MARGIN_MS < self.streams[at].protected_until() {
            self.streams[at].held_until = until.max(self.streams[at].held_until);
        }
    }

    fn undelete(&mut self, at: usize) {
        let (stream, now) = (&self.streams[at], self.now() + MARGIN_MS);
        let Fate::Deleted(trash_ends) = stream.fate else {
            return;
        };
        if now >= stream.protected_until() {
            return;
        }
        let mut request = Undelete::new(&format!("stream:{}", stream.id));
        request.write = self.random.in_thousand(500);
        let report = self.sim.undelete(&request, secs(30)).expect("it ends");
        let report = report.unwrap_or_else(|error| panic!("{stream:?} is protected, but {error}"));
        let records = stream.parts.len() as u64;
        let found = report.deleted.recoverable;
        assert!(found == records, "{found} records of {stream:?} are found");
        if let [copy] = report.streams[..] {
            let read = self.sim.read(&self.sim.state(), StreamId(copy), 0);
            let expected = (0..records).map(|offset| payload(stream.id.0, offset));
            let is_same = read.into_iter().map(|batch| batch.payload).eq(expected);
            assert!(is_same, "the copy of {stream:?} differs");
            self.streams[at].fate = Fate::Undeleted;
            self.fired(if now < trash_ends {
                "a stream was undeleted from the trash"
            } else {
                "a stream was undeleted under a hold"
            });
        }
    }

    fn restart(&mut self) {
        for node in 0..self.sim.picomq() {
            self.sim.crash(node);
            self.sim.boot(node);
        }
        self.fired("every node restarted");
    }

    fn disturb(&mut self) {
        let node = self.random.below(self.sim.picomq() as u64) as usize;
        let time = self.random.between(secs(1), secs(6));
        let fault = match self.random.below(5) {
            0 => Fault::Freeze(node, time),
            1 => Fault::Lossy(node, Server::Database, time),
            2 => Fault::Lossy(node, Server::Bucket, time),
            3 => Fault::Slow(node, Server::Bucket, time),
            _ => Fault::Down(time),
        };
        if matches!(fault, Fault::Down(_)) {
            let end = self.now() + time.as_millis() as i64 + 1;
            self.store_works_at = self.store_works_at.max(end);
        }
        self.caused
            .extend([Alarm::BackupStale, Alarm::PartsBlocked]);
        self.sim.inject(fault);
    }

    /// Stores a snapshot, once the archive has the rows that it replaces. Rows between two chains
    /// are not archived.
    fn snapshot(&mut self) {
        let before = self.now();
        self.sim.advance(secs(6));
        let chains = self.sim.backups().chains;
        if let [chain] = &chains[..]
            && chain.times.is_some_and(|[_, last]| last > before)
        {
            self.sim.verify_dialect();
        }
    }

    fn damage_record(&mut self) {
        if let Some(key) = self.random.pick(&self.sim.record_files()) {
            self.sim.alter(key, Vec::clear);
            self.streams
                .iter_mut()
                .for_each(|stream| stream.is_recorded = false);
            self.fired("the record was damaged");
        }
    }

    fn wait_for_reclamation(&mut self) {
        self.streams.retain(|stream| stream.is_recorded);
        let parts: Vec<_> = self
            .streams
            .iter()
            .flat_map(|stream| &stream.parts)
            .copied()
            .collect();
        let what = format!("the parts of {:?} are deleted", self.streams);
        self.sim
            .wait_until(&what, |sim| sim.stored(&parts).is_empty());
        for stream in &self.streams {
            self.fired(match stream.fate {
                Fate::Trimmed => "a trimmed stream's parts were reclaimed",
                _ => "a deleted stream's parts were reclaimed",
            });
        }
    }
}

/// Reads the stored record of composites, without the host's decoder.
impl Sim {
    fn record_manifest(&self) -> Vec<(String, u64)> {
        let (state, mut files) = (self.state(), Vec::new());
        for (_, value) in state.kv_scan("aedile/composites/", None) {
            let file: serde_json::Value = serde_json::from_slice(value).expect("JSON");
            let [number, nonce, size] =
                ["number", "nonce", "size"].map(|field| file[field].as_u64().expect(field));
            if file["is_base"] == true {
                files.clear();
            } else if file["is_cumulative"] == true {
                files.truncate(1);
            }
            let key = format!("aedile/backup/composites/{number:020}-{nonce:016x}");
            files.push((key, size));
        }
        files
    }

    /// The keys of the record's files that a reader needs.
    pub fn record_files(&self) -> Vec<String> {
        let files = self.record_manifest().into_iter();
        files.map(|(key, _)| key).collect()
    }

    /// The composites in the record. There are none if a file has the wrong size.
    pub fn recorded_composites(&self) -> BTreeSet<ObjectId> {
        let mut recorded = BTreeSet::new();
        for (key, size) in self.record_manifest() {
            let Some(bytes) = self.object(&key).filter(|bytes| bytes.len() as u64 == size) else {
                return BTreeSet::new();
            };
            let words = bytes.as_chunks().0.iter().skip(1);
            let words: Vec<_> = words.map(|word| u64::from_be_bytes(*word)).collect();
            let mut rest = &words[..];
            while let [id, _stream, _destroyed, count, after @ ..] = rest {
                rest = if *count == u64::MAX {
                    recorded.remove(&ObjectId(*id));
                    after
                } else {
                    recorded.insert(ObjectId(*id));
                    &after[*count as usize..]
                };
            }
        }
        recorded
    }
}

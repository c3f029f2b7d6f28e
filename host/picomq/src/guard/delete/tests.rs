//! Checks random sequences of composites, marks and crashes against a naive model.
//!
//! The guard runs on a real directory, driven like the cleaner, and is discarded at each
//! crash. All data reachable from the live catalog must exist after every call, and no
//! deletable object may remain at the end.

mod busy;
mod composites;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_backup::catalog::Catalog;
use aedile_clock::{SharedClock, SystemClock};
use aedile_control::model::entropy::Entropy;
use aedile_control::model::lock;
use aedile_control::model::orphan::Orphan;
use aedile_control::{GcOptions, hold};
use aedile_guard::backend::{Backend, BackendError, DatabaseTime, DeleteCandidate};
use aedile_guard::{Guards, StoreTrust};
use aedile_log::{Answer, View};
use aedile_state::{Command, ObjectId, Operation, State};
use aedile_storage::{DeleteCheck, DeleteOutcome, Store, StoreOptions, object_key};
use aedile_tests_support::catalog::world::{World, composite_bytes};
use async_trait::async_trait;
use proptest::prelude::*;
use tempfile::TempDir;

use super::{CallLimit, Deletion};
use crate::Gc;

/// A log in memory over a real directory, with a store that stops at a crash.
#[derive(Debug)]
struct Bench {
    dir: TempDir,
    store: Store,
    clock: SharedClock,
    state: Mutex<State>,
    /// Objects that may still be deleted before the process dies.
    fuel: AtomicI64,
    /// Objects that the store refuses to delete.
    denied: Mutex<HashSet<ObjectId>>,
    /// Every delete that was sent, in order.
    sent: Mutex<Vec<ObjectId>>,
    compactor: busy::Compactor,
}

impl Bench {
    fn new(state: State) -> Arc<Self> {
        let dir = TempDir::new().expect("a directory");
        let clock: SharedClock = Arc::new(SystemClock);
        let uri = format!("-2@file://{}", dir.path().display());
        let uri = uri.parse().expect("a URI");
        let store = Store::open(&uri, StoreOptions::default(), clock.clone()).expect("a store");
        Arc::new(Self {
            dir,
            store,
            clock,
            state: Mutex::new(state),
            fuel: AtomicI64::new(i64::MAX),
            denied: Mutex::default(),
            sent: Mutex::default(),
            compactor: busy::Compactor::default(),
        })
    }

    fn path(&self, id: ObjectId) -> PathBuf {
        self.dir.path().join(object_key(id.0))
    }

    fn put(&self, id: ObjectId, bytes: &[u8]) {
        let path = self.path(id);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, bytes).expect("written");
    }

    fn has(&self, id: ObjectId) -> bool {
        self.path(id).exists()
    }

    fn state(&self) -> State {
        lock(&self.state).clone()
    }

    fn gc(self: &Arc<Self>) -> Gc<BenchBackend> {
        let guards = Guards::new(
            BenchBackend(self.clone()),
            StoreTrust::new(true),
            Arc::new(Entropy::new(Some(1))),
        );
        Gc::new(guards, GcOptions::default())
    }

    /// Processes the first page as the cleaner does.
    async fn page(&self, gc: &Gc<BenchBackend>, chunk: usize) -> Result<usize, BackendError> {
        let (done, _) = self.page_after(gc, None, chunk).await?;
        Ok(done)
    }

    /// Processes the whole queue as the cleaner does, continuing past undeletable pages.
    async fn pass(&self, gc: &Gc<BenchBackend>, chunk: usize) -> Result<usize, BackendError> {
        let mut done = 0;
        let mut cursor = None;
        loop {
            let (more, last) = self.page_after(gc, cursor, chunk).await?;
            done += more;
            if last.is_none() {
                return Ok(done);
            }
            cursor = last;
        }
    }

    /// Processes one page. Returns the number of marks cleaned and the last sequence
    /// number.
    async fn page_after(
        &self,
        gc: &Gc<BenchBackend>,
        after: Option<u64>,
        chunk: usize,
    ) -> Result<(usize, Option<u64>), BackendError> {
        let state = self.state();
        let hidden_marks = gc.hidden_marks(&state);
        let marks: Vec<(u64, ObjectId, Operation)> = state
            .marks_after(after)
            .filter(|&(_, id, _)| !hidden_marks(id))
            .take(chunk)
            .collect();
        let last = marks.last().map(|&(seq, _, _)| seq);
        let page: Vec<(ObjectId, Operation)> = marks
            .into_iter()
            .map(|(_, id, operation)| (id, operation))
            .collect();
        let selected: Vec<ObjectId> = page
            .iter()
            .filter(|(_, operation)| *operation != Operation::KeepData)
            .map(|&(id, _)| id)
            .collect();
        let mut gone: Vec<ObjectId> = page
            .iter()
            .filter(|(_, operation)| *operation == Operation::KeepData)
            .map(|&(id, _)| id)
            .collect();
        for (id, deletion) in selected.iter().zip(
            gc.delete("cleaner", &selected, &CallLimit::default())
                .await?,
        ) {
            if let Deletion::Outcome(DeleteOutcome::Deleted | DeleteOutcome::Absent) = deletion {
                gone.push(*id);
            }
        }
        gc.clean("cleaner", &gone).await?;
        Ok((gone.len(), last))
    }
}

struct BenchBackend(Arc<Bench>);

#[async_trait]
impl Backend for BenchBackend {
    fn authority(&self) -> Option<Duration> {
        (self.0.fuel.load(Ordering::Relaxed) > 0).then_some(Duration::from_secs(60))
    }

    fn latest(&self) -> Arc<View> {
        Arc::new(View {
            index: 1,
            state: self.0.state(),
        })
    }

    async fn fresh(&self) -> Result<Arc<View>, BackendError> {
        self.0.compactor.commit(&self.0);
        Ok(self.latest())
    }

    async fn time(&self) -> Result<DatabaseTime, BackendError> {
        Ok(DatabaseTime {
            now: self.0.clock.unix(),
            jump: None,
        })
    }

    fn catalog(&self) -> Option<Arc<dyn Catalog>> {
        None
    }

    async fn propose(&self, _: &str, commands: Vec<Command>) -> Result<Vec<Answer>, BackendError> {
        let mut state = lock(&self.0.state);
        Ok(commands
            .iter()
            .map(|command| match state.apply(command) {
                Ok(applied) => Answer::Applied(applied),
                Err(rejection) => Answer::Rejected(rejection),
            })
            .collect())
    }

    async fn delete(
        &self,
        _: &str,
        objects: &[DeleteCandidate],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        let mut outcomes = Vec::new();
        let ids: Vec<u64> = objects.iter().map(|selected| selected.id.0).collect();
        let approved = check.approve(&ids, false).await.unwrap_or_default();
        for selected in objects
            .iter()
            .filter(|object| approved.contains(&object.id.0))
        {
            let outcome = if lock(&self.0.denied).contains(&selected.id) {
                DeleteOutcome::Denied("locked".to_owned())
            } else if self.0.fuel.fetch_sub(1, Ordering::Relaxed) <= 0 {
                DeleteOutcome::NotSent
            } else {
                lock(&self.0.sent).push(selected.id);
                let gate = || Some(Duration::from_secs(60));
                self.0
                    .store
                    .delete(&[selected.id.0], &gate)
                    .await
                    .remove(0)
                    .1
            };
            outcomes.push((selected.id, outcome));
        }
        outcomes
    }

    async fn delete_orphans(
        &self,
        _: &str,
        _: &[Orphan],
        _: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        panic!("nobody sweeps here")
    }

    fn store(&self) -> &Store {
        &self.0.store
    }

    fn clock(&self) -> &SharedClock {
        &self.0.clock
    }
}

/// The true links of each composite, whether or not it is readable.
#[derive(Debug, Default)]
struct Truth {
    links: BTreeMap<ObjectId, Vec<ObjectId>>,
    unreadable: BTreeSet<ObjectId>,
}

impl Truth {
    fn links(&self, id: ObjectId) -> &[ObjectId] {
        self.links.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Everything that the live catalog can reach.
    fn reachable(&self, state: &State) -> BTreeSet<ObjectId> {
        let live: BTreeSet<ObjectId> = state.live_after(None).collect();
        let linked = live.iter().flat_map(|&id| self.links(id)).copied();
        let reserved = state.reservations_after(None).map(|(id, _)| id);
        live.iter().copied().chain(linked).chain(reserved).collect()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Objects(u32),
    Reserve(u32),
    /// A composite of some live objects; whether it can be read.
    Compose(Vec<u16>, bool),
    /// Mark live objects or anything at all, each with an operation.
    Mark(Vec<(u16, u8)>, bool),
    /// Hold an existing object, and thereby its parts.
    Hold(u16),
    /// Release everything.
    Release,
    /// The number of marks to process, and of deletes before a crash.
    Clean(usize, i64),
}

fn step() -> impl Strategy<Value = Step> {
    let marks = prop::collection::vec((any::<u16>(), 0..3u8), 1..4);
    prop_oneof![
        2 => (1..4u32).prop_map(Step::Objects),
        1 => (1..2u32).prop_map(Step::Reserve),
        4 => (prop::collection::vec(any::<u16>(), 1..4), prop::bool::weighted(0.9))
            .prop_map(|(sources, readable)| Step::Compose(sources, readable)),
        4 => (marks, any::<bool>()).prop_map(|(marks, live)| Step::Mark(marks, live)),
        2 => any::<u16>().prop_map(Step::Hold),
        1 => Just(Step::Release),
        2 => (1..8usize, 0..12i64).prop_map(|(chunk, fuel)| Step::Clean(chunk, fuel)),
    ]
}

fn pick(of: &[ObjectId], n: u16) -> Option<ObjectId> {
    of.get(usize::from(n) % of.len().max(1)).copied()
}

/// The catalog and store produced by the steps.
struct Run {
    world: World,
    truth: Truth,
    /// Objects that existed when they, or a composite linking them, were held.
    held: BTreeSet<ObjectId>,
    bench: Arc<Bench>,
}

impl Run {
    fn new() -> Self {
        let world = World::new();
        let bench = Bench::new(world.state.clone());
        Self {
            world,
            truth: Truth::default(),
            held: BTreeSet::new(),
            bench,
        }
    }

    fn hold(&mut self, pick_one: u16) {
        let all = (0..self.bench.state().next_object_id().0).map(ObjectId);
        let there: Vec<ObjectId> = all.filter(|&id| self.bench.has(id)).collect();
        let Some(id) = pick(&there, pick_one) else {
            return;
        };
        let key = format!("{}object/{id}/1", hold::PREFIX);
        let value = Vec::new();
        self.write(|world| drop(world.apply(Command::PutKv { key, value })));
        self.held.insert(id);
        if !self.truth.unreadable.contains(&id) {
            let links = self.truth.links(id).iter().copied();
            self.held.extend(links.filter(|&part| self.bench.has(part)));
        }
    }

    fn release(&mut self) {
        for hold in hold::holds(&self.bench.state()) {
            self.write(|world| drop(world.apply(hold::release(&hold))));
        }
        self.held.clear();
    }

    /// Applies a writer's change, visible in the log immediately.
    fn write(&mut self, change: impl FnOnce(&mut World)) {
        self.world.state = self.bench.state();
        change(&mut self.world);
        *lock(&self.bench.state) = self.world.state.clone();
    }

    fn compose(&mut self, picks: &[u16], readable: bool) {
        let live: Vec<ObjectId> = self.bench.state().live_after(None).collect();
        let sources: BTreeSet<ObjectId> = picks.iter().filter_map(|&n| pick(&live, n)).collect();
        let sources: Vec<ObjectId> = sources.into_iter().collect();
        if sources.is_empty() || sources.iter().any(|id| self.truth.unreadable.contains(id)) {
            return;
        }
        let links: Vec<ObjectId> = sources
            .iter()
            .flat_map(|id| match self.truth.links.get(id) {
                Some(parts) => parts.clone(),
                None => vec![*id],
            })
            .collect();
        let mut made = ObjectId(0);
        self.write(|world| made = world.compose(&sources));
        let mut bytes = composite_bytes(&links);
        if !readable {
            bytes[0] = 0;
            self.truth.unreadable.insert(made);
        }
        self.bench.put(made, &bytes);
        self.truth.links.insert(made, links);
    }

    fn mark(&mut self, marks: &[(u16, u8)], only_live: bool) {
        let state = self.bench.state();
        let ids: Vec<ObjectId> = if only_live {
            state.live_after(None).collect()
        } else {
            (0..state.next_object_id().0).map(ObjectId).collect()
        };
        let marks: BTreeMap<ObjectId, Operation> = marks
            .iter()
            .filter_map(|&(n, code)| Some((pick(&ids, n)?, Operation::from_code(code)?)))
            .collect();
        let (ids, operations): (Vec<_>, Vec<_>) = marks.into_iter().unzip();
        if !ids.is_empty() {
            self.write(|world| world.compact(&ids, &operations));
        }
    }

    async fn clean(&mut self, chunk: usize, fuel: i64) {
        let gc = self.bench.gc();
        self.bench.fuel.store(fuel, Ordering::Relaxed);
        while matches!(self.bench.pass(&gc, chunk).await, Ok(done) if done > 0) {
            self.check_live();
        }
        self.bench.fuel.store(i64::MAX, Ordering::Relaxed);
        self.check_live();
    }

    /// Asserts that all data reachable from the live catalog exists. Objects that were once
    /// destroyed are exempt, since they could have been deleted then.
    fn check_live(&self) {
        let state = self.bench.state();
        for id in self.truth.reachable(&state) {
            let uploaded = !state.is_reserved(id);
            assert!(
                !uploaded || self.bench.has(id),
                "object {id} is reachable and gone"
            );
        }
        for id in &self.held {
            assert!(self.bench.has(*id), "object {id} is held and gone");
        }
    }

    /// Passes until nothing changes.
    async fn settle(&mut self) {
        let gc = self.bench.gc();
        while self.bench.pass(&gc, 5).await.expect("a pass") > 0 {
            self.check_live();
        }
    }
}

async fn run(steps: Vec<Step>) -> Run {
    let mut run = Run::new();
    for step in steps {
        match step {
            Step::Objects(count) => {
                let mut made = Vec::new();
                run.write(|world| made = world.objects(count));
                for id in made {
                    run.bench.put(id, b"data");
                }
            }
            Step::Reserve(count) => run.write(|world| drop(world.reserve(count, 3_600_000))),
            Step::Compose(picks, readable) => run.compose(&picks, readable),
            Step::Mark(marks, only_live) => run.mark(&marks, only_live),
            Step::Hold(one) => run.hold(one),
            Step::Release => run.release(),
            Step::Clean(chunk, fuel) => run.clean(chunk, fuel).await,
        }
    }
    run
}

/// Asserts that every remaining object has a reason to remain.
fn check_quiet(run: &Run, before: &State, there: &BTreeSet<ObjectId>) {
    let state = run.bench.state();
    let reachable = run.truth.reachable(&state);
    let blind: Vec<ObjectId> = run
        .truth
        .unreadable
        .iter()
        .copied()
        .filter(|&id| state.is_live(id))
        .collect();
    // May be a part of a live composite that cannot be read: the coarse rule.
    let held = |id: ObjectId| blind.iter().any(|&composite| id < composite);
    for (_, id, operation) in before.marks_after(None) {
        let stands = state.mark(id).is_some();
        let reason = reachable.contains(&id)
            || held(id)
            || run.truth.links(id).iter().any(|&part| held(part))
            || (operation == Operation::DeepDelete && run.truth.unreadable.contains(&id));
        assert!(
            !stands || reason,
            "the mark of {id} ({operation:?}) stands without a reason"
        );
        if operation == Operation::KeepData || stands {
            continue;
        }
        assert!(
            !run.bench.has(id),
            "the bytes of {id} are left without a mark"
        );
        // A composite's links are known only while it exists.
        if operation != Operation::DeepDelete || !there.contains(&id) {
            continue;
        }
        let waits = |part: &ObjectId| {
            let links = |&(_, other, operation): &(u64, ObjectId, Operation)| {
                operation == Operation::DeepDelete && run.truth.links(other).contains(part)
            };
            state.marks_after(None).any(|mark| links(&mark))
        };
        for part in run.truth.links(id) {
            let retention = reachable.contains(part) || waits(part);
            assert!(
                retention || !run.bench.has(*part),
                "part {part} of {id} is left for nothing"
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn only_and_all_dead_bytes_are_deleted(steps in prop::collection::vec(step(), 1..30)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let mut run = run(steps).await;
            let before = run.bench.state();
            let all = (0..before.next_object_id().0).map(ObjectId);
            let there = all.filter(|&id| run.bench.has(id)).collect();
            run.settle().await;
            run.release();
            run.settle().await;
            check_quiet(&run, &before, &there);
        });
    }
}

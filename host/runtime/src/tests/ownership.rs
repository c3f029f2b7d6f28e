//! Databases paired with stores that are, or are not, their own.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{ManualClock, UnixMillis};
use aedile_control::model::entropy::Entropy;
use aedile_control::{GcOptions, OrphanOptions, Outcome, RuntimeError, RuntimeOptions};
use aedile_guard::backend::{Backend as _, BackendError, Dry};
use aedile_guard::{
    ConfirmStore, Guards, StoreTrust, StoreVerdict, confirm_store, verify_store,
    verify_store_with_reader,
};
use aedile_log::Reader;
use aedile_picomq::sweeps::orphans::OrphanSweeper;
use aedile_picomq::{CallLimit, Deletion, Gc, Refusal};
use aedile_state::{Command, ObjectId, Operation};
use aedile_storage::DeleteOutcome;
use aedile_tests_support::catalog::world::{NOW, World};

use super::cluster::Cluster;
use crate::tasks::TermTasks;

/// A cluster whose store holds its live and marked objects.
struct TestEnvironment {
    cluster: Cluster,
    world: World,
    live: Vec<ObjectId>,
    marked: Vec<ObjectId>,
}

impl TestEnvironment {
    async fn new(live: u32, marked: u32) -> Self {
        let mut world = World::new();
        let mut ids = world.objects(live + marked);
        let marked = ids.split_off(live as usize);
        world.compact(&marked, &[]);
        let cluster = Cluster::with(&world.commands).await;
        cluster.put(&ids, b"data");
        cluster.put(&marked, b"data");
        Self {
            cluster,
            world,
            live: ids,
            marked,
        }
    }

    /// Append the commands that `change` issues.
    async fn change<T>(&mut self, change: impl FnOnce(&mut World) -> T) -> T {
        let before = self.world.commands.len();
        let result = change(&mut self.world);
        self.cluster.append(&self.world.commands[before..]).await;
        result
    }

    async fn verdict(&self, store_of: &Cluster) -> StoreVerdict {
        let log = self.cluster.log().await;
        let verdict = verify_store(&log, &store_of.store(), &RuntimeOptions::default()).await;
        log.close().await;
        verdict.expect("a verdict")
    }

    /// Assert that a follower and a pass both refuse the store for this reason.
    async fn assert_refused(&self, store_of: &Cluster, reason: &str) {
        let verdict = self.verdict(store_of).await;
        assert!(
            verdict.refusal().is_some_and(|text| text.contains(reason)),
            "{reason}: {verdict:?}"
        );
        let index = self.cluster.view().await.index;
        let outcome = self
            .cluster
            .pass_with(self.cluster.options("pass"), store_of.store())
            .await;
        let Ok(Outcome::LeftOver {
            totals,
            store_suspect,
            ..
        }) = outcome
        else {
            panic!("{reason}: {outcome:?}");
        };
        assert_eq!(store_suspect.as_deref(), verdict.refusal());
        assert_eq!(
            (totals.deleted, self.cluster.view().await.index),
            (0, index)
        );
    }

    async fn confirm(&self, store_of: &Cluster, alias: bool) -> Result<(), RuntimeError> {
        let log = self.cluster.log().await;
        let request = ConfirmStore {
            alias,
            ..ConfirmStore::default()
        };
        let confirmed = confirm_store(&log, &store_of.store(), request).await;
        log.close().await;
        confirmed.map(drop)
    }

    async fn reader(&self) -> Reader {
        Reader::open(&self.cluster.url(), &self.cluster.clock)
            .await
            .expect("a reader")
    }

    /// The guards of a dry run that starts now, and their clock.
    async fn gc(&self) -> (Gc<Dry>, ManualClock) {
        let clock = ManualClock::new(UnixMillis(NOW));
        let view = self.cluster.view().await;
        let store = self.cluster.store();
        let dry = Dry::new(view, UnixMillis(NOW), store, Arc::new(clock.clone()));
        let gc = Gc::new(
            Guards::new(
                dry.with_catalog(Some(Arc::new(self.reader().await))),
                StoreTrust::new(false),
                Arc::new(Entropy::new(Some(1))),
            ),
            GcOptions::default(),
        );
        (gc, clock)
    }
}

/// Another cluster's store, with objects numbered from 0.
fn foreign(objects: u64, bytes: &[u8]) -> Cluster {
    let cluster = Cluster::empty();
    cluster.put(&(0..objects).map(ObjectId).collect::<Vec<_>>(), bytes);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_larger_smaller_or_equal_foreign_cluster_is_refused() {
    for live in [20, 0] {
        let env = TestEnvironment::new(live, 40 - live).await;
        for objects in [300, 40, 25, 3] {
            let other = foreign(objects, b"other data");
            env.assert_refused(&other, "another size").await;
        }
        env.assert_refused(&foreign(41, b"same"), "has not issued")
            .await;
        assert_eq!(
            env.cluster.pass().await.totals().deleted,
            u64::from(40 - live)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn marked_objects_of_unknown_size_do_not_identify_a_store() {
    let env = TestEnvironment::new(0, 10).await;
    let view = env.cluster.view().await;
    env.cluster
        .store_snapshot(view.index as i64, &view.state.encode_snapshot())
        .await;
    env.assert_refused(&foreign(10, b"other data"), "no live object")
        .await;
    env.confirm(&env.cluster, false).await.expect("confirmed");
    assert_eq!(env.cluster.pass().await.totals().deleted, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identical_store_elsewhere_needs_a_confirmation() {
    let env = TestEnvironment::new(20, 5).await;
    env.cluster.pass().await;
    let copy = foreign(25, b"data");
    env.assert_refused(&copy, "last verified with").await;
    env.confirm(&copy, false).await.expect("confirmed");
    assert_eq!(env.verdict(&copy).await.refusal(), None);
    env.assert_refused(&env.cluster, "last verified with").await;
    env.confirm(&env.cluster, true).await.expect("confirmed");
    let linked = Cluster::empty();
    std::fs::remove_dir(linked.objects()).expect("removed");
    std::os::unix::fs::symlink(copy.objects(), linked.objects()).expect("linked");
    for store in [&copy, &env.cluster, &linked] {
        assert_eq!(env.verdict(store).await.refusal(), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_shared_with_a_younger_cluster_is_refused_and_cannot_be_confirmed() {
    let env = TestEnvironment::new(400, 5).await;
    env.cluster.put(&env.live[..12], b"overwritten");
    env.assert_refused(&env.cluster, "another cluster writes")
        .await;
    let error = env.confirm(&env.cluster, false).await.expect_err("refused");
    assert!(error.to_string().contains("another size"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_few_damaged_objects_do_not_stop_cleaning() {
    let env = TestEnvironment::new(20, 5).await;
    env.cluster.put(&env.live[..3], b"cut");
    env.cluster.remove(&env.live[3..6]);
    let StoreVerdict::Damaged(text) = env.verdict(&env.cluster).await else {
        panic!("the damage is not reported");
    };
    assert!(
        text.contains("3 missing") && text.contains("3 of another size"),
        "{text}"
    );
    assert_eq!(env.cluster.pass().await.totals().deleted, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmed_restore_does_not_cover_later_changes_to_the_store() {
    let env = TestEnvironment::new(20, 5).await;
    let store = &env.cluster;
    store.remove(&env.live[..15]);
    env.assert_refused(store, "are missing").await;
    store.put(&[ObjectId(25), ObjectId(30)], b"newer than the backup");
    env.assert_refused(store, "has not issued").await;
    env.confirm(store, false).await.expect("confirmed");
    assert_eq!(store.pass().await.totals().deleted, 5);

    // From here on this database is a clone, and production goes on writing.
    store.put(&[ObjectId(31)], b"new");
    env.assert_refused(store, "object 31").await;
    store.remove(&[ObjectId(31)]);
    let reused = std::fs::File::open(store.path(ObjectId(25))).expect("a file");
    let written = reused
        .metadata()
        .and_then(|file| file.modified())
        .expect("a time");
    reused
        .set_modified(written + Duration::from_secs(3600))
        .expect("set");
    env.assert_refused(store, "object 25").await;
    store.remove(&[ObjectId(25)]);
    store.remove(&env.live[15..]);
    assert!(env.verdict(store).await.refusal().is_some());
}

#[tokio::test]
async fn the_sweep_of_a_clone_keeps_uploads_that_production_committed() {
    let mut env = TestEnvironment::new(400, 1).await;
    let uploads = env.change(|world| world.reserve(3, 0)).await;
    env.change(|world| world.apply(Command::ExpirePreparedObjects { now_ms: NOW }))
        .await;
    env.cluster.put(&uploads, b"data");
    // Neither probed nor on the first page: only the full listing shows it.
    env.cluster.put(&[ObjectId(0xffff)], b"data");
    let (gc, _) = env.gc().await;
    assert_eq!(gc.guards.is_store_refused().await, Ok(false));
    let sweeper = OrphanSweeper::new(OrphanOptions {
        grace: Duration::ZERO,
        ..OrphanOptions::default()
    });
    let swept = sweeper.step(&gc, "orphans", 0).await;
    assert!(
        matches!(&swept, Err(BackendError::Unavailable(text)) if text.contains("object 65535")),
        "{swept:?}"
    );
    sweeper
        .delete(&gc, "orphans", &uploads)
        .await
        .expect("answers");
    gc.delete("cleaner", &env.marked, &CallLimit::default())
        .await
        .expect("answers");
    assert_eq!(gc.guards.backend.take_effects().deletes, []);
}

#[tokio::test]
async fn the_verdict_is_renewed_during_a_term() {
    let env = TestEnvironment::new(5, 2).await;
    let (gc, clock) = env.gc().await;
    let delete = async |at: usize| {
        gc.delete("cleaner", &[env.marked[at]], &CallLimit::default())
            .await
            .expect("answers")
            .remove(0)
    };
    assert_eq!(delete(0).await, Deletion::Outcome(DeleteOutcome::Deleted));
    env.cluster.put(&[ObjectId(7)], b"data");
    clock.advance(Duration::from_secs(30));
    assert!(matches!(
        delete(1).await,
        Deletion::Refused(Refusal::StoreSuspect(_))
    ));
    env.cluster.remove(&[ObjectId(7)]);
    clock.advance(Duration::from_secs(30));
    gc.recheck_blockers().await.expect("inspected");
    assert_eq!(gc.guards.trust.refusal(), None);
    assert_eq!(delete(1).await, Deletion::Outcome(DeleteOutcome::Deleted));
}

#[tokio::test]
async fn what_picomq_uploads_or_deletes_after_the_view_is_not_evidence() {
    for uploads in [true, false] {
        let mut env = TestEnvironment::new(20, 5).await;
        let sampled = env.cluster.view().await;
        let live = env.live.clone();
        let marked = env.marked.clone();
        env.change(|world| world.compact(&live, &[Operation::Delete; 20]))
            .await;
        env.cluster.remove(&live);
        env.cluster.remove(&marked);
        if uploads {
            let new = env.change(|world| world.objects(3)).await;
            env.cluster.put(&new, b"data");
        } else {
            env.change(|world| world.clean(&[live, marked].concat()))
                .await;
        }
        let reader = env.reader().await;
        let store = env.cluster.store();
        let options = RuntimeOptions::default();
        let verdict = verify_store_with_reader(&reader, &sampled, &store, &options).await;
        assert!(
            matches!(
                (uploads, &verdict),
                (true, Ok(StoreVerdict::Verified(_))) | (false, Ok(StoreVerdict::Undetermined(_)))
            ),
            "{verdict:?}"
        );
        reader.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_in_a_plan_reports_only_objects_that_are_still_live() {
    let mut env = TestEnvironment::new(30, 1).await;
    let tasks = Arc::new(TermTasks::new(env.gc().await.0));
    let destroyed = env.live[1..].to_vec();
    env.change(|world| world.compact(&destroyed, &[])).await;
    env.cluster.remove(&env.live);
    let scrub = super::cluster::builtin(super::cluster::SCRUB, serde_json::json!({})).await;
    let identity = crate::scheduler::LeaderIdentity {
        node: "plan".to_owned(),
        epoch: 0,
    };
    let tick = async || {
        let control = aedile_engine::Control {
            authority: Arc::new(|| true),
            stop: Default::default(),
        };
        crate::scheduler::tick(&tasks, &scrub, &identity, control, |_| Ok(())).await
    };
    assert!(tick().await.end.wants_more());
    assert_eq!(
        tick().await.end.text,
        "live objects are damaged: 0 (4 bytes) is missing"
    );
    assert!(tasks.guards.backend.latest().state.is_live(destroyed[0]));
}

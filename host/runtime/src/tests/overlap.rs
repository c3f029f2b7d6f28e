//! Changes that arrive while some delete requests are in flight and others wait their turn.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{Clock as _, ManualClock, SharedClock, watch};
use aedile_control::hold::Target;
use aedile_control::model::entropy::Entropy;
use aedile_control::{GcOptions, OrphanOptions, hold};
use aedile_guard::backend::Live;
use aedile_guard::{Guards, Item, StoreTrust};
use aedile_lease::Authority;
use aedile_log::Fence;
use aedile_picomq::sweeps::orphans::OrphanSweeper;
use aedile_picomq::{CallLimit, Deletion, Gc, Refusal};
use aedile_state::{ObjectId, Operation};
use aedile_storage::{Credentials, DeleteOutcome, Store, StoreOptions, object_key};
use aedile_tests_support::catalog::world::{World, composite_bytes as composite};
use aedile_tests_support::s3::{ACCESS_KEY_ID, S3Server, SECRET_ACCESS_KEY};
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, LONG};
use crate::source::{CurrentJobs, JobSet};

/// Requests in flight. Each deletes one object.
const IN_FLIGHT: usize = 3;
const TERM: Duration = Duration::from_secs(3600);
const DELETED: Deletion = Deletion::Outcome(DeleteOutcome::Deleted);

/// A leader with a real log and S3 server, on a manual clock.
struct TestEnvironment {
    cluster: Cluster,
    server: S3Server,
    clock: ManualClock,
    gc: Gc<Live>,
    /// Asks the tick to stop.
    stop: CancellationToken,
    live: Vec<ObjectId>,
    marked: Vec<ObjectId>,
}

impl TestEnvironment {
    /// Adds live and marked objects to `world`, and stores every object.
    async fn new(mut world: World) -> Self {
        let live = world.objects(3);
        let marked = world.marked(8, Operation::Delete);
        let cluster = Cluster::with(&world.commands).await;
        let server = S3Server::start("data").await.expect("a server");
        let clock = ManualClock::new(cluster.clock.unix());
        let shared: SharedClock = Arc::new(clock.clone());
        let options = StoreOptions {
            chunk: 1,
            concurrency: IN_FLIGHT,
            request_timeout: TERM,
            credentials: Some(Credentials {
                access_key_id: ACCESS_KEY_ID.to_owned(),
                secret_access_key: SECRET_ACCESS_KEY.to_owned(),
                session_token: None,
            }),
            ..StoreOptions::default()
        };
        let uri = server.uri().parse().expect("a URI");
        let store = Store::open(&uri, options, shared.clone()).expect("a store");
        // Get past the slow start.
        store.delete(&[0, 1, 2], &|| Some(LONG)).await;
        for id in 0..world.state.next_object_id().0 {
            // The server cannot read a footer from an object that is shorter than one.
            let bytes = b"data".repeat(if live.contains(&ObjectId(id)) { 1 } else { 32 });
            server.put(&object_key(id), &bytes).expect("stored");
        }
        let backend = Live {
            log: cluster.log().await,
            store,
            authority: Authority::fixed(shared.clone(), clock.boot() + TERM),
            clock: shared,
            stop: CancellationToken::new(),
            catch_up: LONG,
            clock_guard: Arc::default(),
            fence: Fence::shared("nobody", 0),
            plugins: Box::new(CurrentJobs(watch::channel(Arc::<JobSet>::default()).1)),
        };
        let gc = Gc::new(
            Guards::new(
                backend,
                StoreTrust::new(false),
                Arc::new(Entropy::new(Some(1))),
            ),
            GcOptions::default(),
        );
        Self {
            cluster,
            server,
            clock,
            gc,
            stop: CancellationToken::new(),
            live,
            marked,
        }
    }

    /// Deletes objects within the limit of a large call.
    async fn delete(&self, ids: &[ObjectId]) -> Vec<Deletion> {
        let limit = CallLimit::new(usize::MAX, &self.stop);
        self.gc
            .delete("cleaner", ids, &limit)
            .await
            .expect("results")
    }

    /// Runs `change` while the server holds back the first requests of `call`.
    async fn during<T>(
        &self,
        call: impl Future<Output = T>,
        change: impl Future<Output = ()>,
    ) -> T {
        let faults = self.server.faults();
        let before = faults.requests().bulk;
        faults.hold_deletes();
        let both = futures_util::future::join(call, async {
            faults.until(|now| now.bulk == before + IN_FLIGHT).await;
            change.await;
            faults.let_deletes_go();
        });
        let done = self.cluster.clock.timeout(LONG, Box::pin(both)).await;
        done.expect("the requests overlap").0
    }

    /// Adds a hold over another connection, as an operator does.
    async fn hold(&self, id: ObjectId) {
        let log = self.cluster.log().await;
        let added = hold::add(
            &log,
            &self.cluster.clock,
            Target::Object(id),
            ("", ""),
            None,
        );
        added.await.expect("confirmed");
        log.close().await;
    }

    fn stored(&self, ids: &[ObjectId]) -> Vec<ObjectId> {
        let stored = |id: &ObjectId| self.server.holds(&object_key(id.0));
        ids.iter().copied().filter(stored).collect()
    }

    fn lose_live_objects(&self) {
        for id in &self.live {
            std::fs::remove_file(self.server.folder().join(object_key(id.0))).expect("removed");
        }
    }

    /// Asserts that after `change`, the call joins its requests and sends no more.
    async fn assert_ended_by(&self, change: impl FnOnce()) {
        let results = self
            .during(self.delete(&self.marked), async { change() })
            .await;
        let (sent, rest) = results.split_at(IN_FLIGHT);
        assert_eq!(sent, [DELETED; IN_FLIGHT]);
        assert_eq!(rest, vec![Deletion::Postponed; rest.len()]);
        assert_eq!(self.stored(&self.marked), self.marked[IN_FLIGHT..]);
        assert_eq!(self.gc.deferred.list(), []);
    }

    /// Tries to clean every mark and returns how many were removed.
    async fn clean(&self) -> usize {
        let items = self
            .gc
            .clean("cleaner", &self.marked)
            .await
            .expect("results");
        items.iter().filter(|item| **item == Item::Applied).count()
    }
}

#[tokio::test]
async fn a_confirmed_hold_saves_a_waiting_object() {
    let env = TestEnvironment::new(World::new()).await;
    let next = env.marked[IN_FLIGHT];
    let results = env.during(env.delete(&env.marked), env.hold(next)).await;
    assert!(matches!(
        results[IN_FLIGHT],
        Deletion::Refused(Refusal::Retained(_))
    ));
    assert_eq!(env.stored(&env.marked), [next]);
    assert_eq!(env.clean().await, env.marked.len() - 1);
}

#[tokio::test]
async fn a_confirmed_hold_saves_the_waiting_parts_of_a_composite() {
    let mut world = World::new();
    let parts = world.objects(6);
    let whole = [world.compose(&parts)];
    world.compact(&whole, &[Operation::DeepDelete]);
    let env = TestEnvironment::new(world).await;
    env.server
        .put(&object_key(whole[0].0), &composite(&parts))
        .expect("stored");
    env.during(env.delete(&whole), env.hold(whole[0])).await;
    assert_eq!(env.stored(&parts), parts[IN_FLIGHT..]);
    assert_eq!(env.stored(&whole), whole);
}

#[tokio::test]
async fn a_late_commit_or_a_hold_saves_a_waiting_orphan() {
    let mut world = World::new();
    let orphans = world.marked(6, Operation::Delete);
    world.clean(&orphans);
    let env = TestEnvironment::new(world.clone()).await;
    let sweeper = OrphanSweeper::new(OrphanOptions {
        grace: Duration::ZERO,
        ..OrphanOptions::default()
    });
    while !sweeper
        .step(&env.gc, "orphans", 0)
        .await
        .expect("a step")
        .complete
    {}
    world.state = env.cluster.view().await.state;
    world.commands.clear();
    world.commit(&orphans[3..4]);
    let change = async {
        env.cluster.append(&world.commands).await;
        env.hold(orphans[4]).await;
    };
    let call = sweeper.delete(&env.gc, "orphans", &orphans);
    env.during(call, change).await.expect("results");
    assert_eq!(env.stored(&orphans), orphans[3..5]);
}

#[tokio::test]
async fn a_mark_cannot_be_cleaned_while_its_delete_is_in_flight() {
    let env = TestEnvironment::new(World::new()).await;
    let early = async { assert_eq!(env.clean().await, 0) };
    env.during(env.delete(&env.marked), early).await;
    assert_eq!(env.clean().await, env.marked.len());
}

#[tokio::test]
async fn no_request_starts_after_the_term_has_ended() {
    let env = TestEnvironment::new(World::new()).await;
    env.assert_ended_by(|| env.gc.guards.backend.stop.cancel())
        .await;
}

#[tokio::test]
async fn a_stopped_tick_joins_its_requests_and_can_clean_them() {
    let env = TestEnvironment::new(World::new()).await;
    env.assert_ended_by(|| env.stop.cancel()).await;
    assert_eq!(env.clean().await, IN_FLIGHT);
}

#[tokio::test]
async fn a_slow_call_returns_so_that_a_crash_repeats_little() {
    let env = TestEnvironment::new(World::new()).await;
    env.assert_ended_by(|| env.clock.advance(Duration::from_secs(3)))
        .await;
    assert_eq!(env.clean().await, IN_FLIGHT);
    env.delete(&env.marked).await;
    assert_eq!(env.stored(&env.marked), []);
}

#[tokio::test]
async fn no_request_starts_without_the_log() {
    let env = TestEnvironment::new(World::new()).await;
    env.during(
        env.delete(&env.marked),
        env.gc.guards.backend.log.clone().close(),
    )
    .await;
    assert_eq!(env.stored(&env.marked), env.marked[IN_FLIGHT..]);
}

#[tokio::test]
async fn no_request_overlaps_the_verification_of_a_wrong_store() {
    let env = TestEnvironment::new(World::new()).await;
    env.lose_live_objects();
    for result in env.delete(&env.marked).await {
        assert!(matches!(
            result,
            Deletion::Refused(Refusal::StoreSuspect(_))
        ));
    }
    assert_eq!(env.stored(&env.marked), env.marked);
}

#[tokio::test]
async fn a_verdict_that_expires_during_a_call_is_renewed() {
    for lost in [false, true] {
        let env = TestEnvironment::new(World::new()).await;
        assert_eq!(env.gc.guards.is_store_refused().await, Ok(false));
        env.clock.advance(Duration::from_secs(29));
        let change = async {
            if lost {
                env.lose_live_objects();
            }
            env.clock.advance(Duration::from_secs(1));
        };
        env.during(env.delete(&env.marked), change).await;
        let all = env.marked.len();
        let expected = if lost { (all - IN_FLIGHT, 0) } else { (0, all) };
        assert_eq!((env.stored(&env.marked).len(), env.clean().await), expected);
    }
}

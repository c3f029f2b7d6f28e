//! Undeletable objects, from the first failure to the operator's retry.

use std::time::Duration;

use aedile_control::parked::{Asked, PREFIX, Parked, Request};
use aedile_control::{Retries, RuntimeOptions};
use aedile_outbound::Services;
use aedile_state::{Command, ObjectId, Operation};
use aedile_tests_support::catalog::world::World;

use super::cluster::Cluster;
use crate::{Runtime, RuntimeHandle};

/// A backoff schedule that is short enough for a test.
fn quick(cluster: &Cluster, node: &str) -> RuntimeOptions {
    let mut options = cluster.options(node);
    options.gc.retries = Retries {
        first: Duration::from_millis(1),
        longest: Duration::from_millis(4),
        unreadable: 2,
        gather: Duration::from_millis(500),
    };
    for builtin in &mut options.builtins {
        builtin.settings.schedule.interval_ms = Some(20);
        builtin.settings.schedule.jitter_ms = Some(0);
    }
    options
}

async fn start(cluster: &Cluster, node: &str) -> RuntimeHandle {
    Runtime::start(
        quick(cluster, node),
        cluster.parts(node).await,
        Services::default(),
    )
    .await
    .expect("it starts")
}

async fn ask(cluster: &Cluster, asked: Asked) {
    let request = Request::new(asked, "ann".to_owned(), 1);
    cluster.append(&[request.command(1)]).await;
}

/// 400 objects, of which 40 are undeletable.
async fn stuck() -> (Cluster, Vec<ObjectId>, Vec<ObjectId>) {
    let mut world = World::new();
    let live = world.objects(2);
    let marked = world.marked(400, Operation::Delete);
    let cluster = Cluster::with(&world.commands).await;
    cluster.put(&live, b"data");
    let (stuck, rest) = marked.split_at(40);
    cluster.put(rest, b"data");
    for &id in stuck {
        cluster.put_undeletable(id);
    }
    (cluster, stuck.to_vec(), rest.to_vec())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thanos_7497_undeletable_objects_stay_parked_across_leaders() {
    let (cluster, stuck, rest) = stuck().await;
    let first = start(&cluster, "a").await;
    let status = cluster
        .until(&first, "40 are parked", |status| {
            status.backlog.parked == 40 && status.backlog.backed_off == 0
        })
        .await;
    assert_eq!(status.backlog.destroyed, 40);
    assert!(rest.iter().all(|&id| !cluster.has(id)), "the rest went");
    let view = cluster.view().await;
    let parked = Parked::read(&view.state);
    assert_eq!(parked.objects().count(), 40);
    for object in parked.objects() {
        // 1, 2, 4 ms: three waits, and the failure after the longest.
        assert_eq!(object.tries, 4, "{object:?}");
        assert!(!object.reason.is_empty() && object.since > 0, "{object:?}");
    }
    assert_eq!(
        view.state.kv_scan(PREFIX, None).count(),
        1,
        "one key for all of them"
    );

    // Parking all 40 takes a few log rows, not one each.
    let index = view.index;
    first.stop().await;
    let second = start(&cluster, "b").await;
    cluster
        .until(&second, "it shows what is parked", |status| {
            status.role == aedile_control::Role::Holder
                && status.backlog.parked == 40
                && status
                    .plugins
                    .iter()
                    .any(|plugin| plugin.name == "cleaner" && plugin.ticks > 5)
        })
        .await;
    assert_eq!(
        cluster.view().await.index,
        index,
        "a successor wrote something"
    );
    let failing = second.status().backlog.backed_off;
    assert_eq!(failing, 0, "a successor tried them by itself");

    // Once fixed and retried, the objects and their parked entries are deleted.
    for &id in &stuck {
        cluster.repair(id);
    }
    ask(
        &cluster,
        Asked::Retry {
            objects: stuck.iter().map(|id| id.0).collect(),
        },
    )
    .await;
    cluster
        .until(&second, "the queue is empty", |status| {
            status.backlog.destroyed == 0 && status.backlog.parked == 0
        })
        .await;
    assert!(stuck.iter().all(|&id| !cluster.has(id)));
    second.stop().await;
    let view = cluster.view().await;
    assert_eq!(view.state.kv_scan(PREFIX, None).count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parking_takes_rows_by_the_batch_not_by_the_object() {
    let (cluster, _, _) = stuck().await;
    let before = cluster.view().await.index;
    let node = start(&cluster, "a").await;
    cluster
        .until(&node, "40 are parked", |status| status.backlog.parked == 40)
        .await;
    node.stop().await;
    let rows = cluster.view().await.index - before;
    // One clean for the 360 and one for the 40. A tick or batch boundary can split each in
    // two.
    assert!(rows <= 6, "{rows} rows");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_pass_handles_pending_parked_requests() {
    let (cluster, stuck, _) = stuck().await;
    let node = start(&cluster, "a").await;
    cluster
        .until(&node, "40 are parked", |status| status.backlog.parked == 40)
        .await;
    node.stop().await;
    ask(
        &cluster,
        Asked::Forget {
            objects: vec![stuck[0].0],
        },
    )
    .await;
    let damaged = Command::PutKv {
        key: format!("{PREFIX}chunk/00000007"),
        value: b"oops".to_vec(),
    };
    cluster.append(&[damaged]).await;
    let outcome = cluster.pass().await;
    assert!(outcome.only_conflicts_and_parked(), "{outcome:?}");
    let view = cluster.view().await;
    assert!(view.state.mark(stuck[0]).is_none() && cluster.has(stuck[0]));
    assert_eq!(view.state.counts().marks, 39);
    let parked = Parked::read(&view.state);
    assert_eq!(
        (parked.objects().count(), parked.requests().count()),
        (39, 0)
    );
    assert_eq!(parked.problems.len(), 1);
    // A pass leaves what is parked, and a plan lists it.
    assert_eq!(cluster.plan().await.parked.len(), 39);
}

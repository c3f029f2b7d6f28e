//! Accounting for composites and orphans. Every plain object here has four bytes.

use std::time::Duration;

use aedile_control::{Builtin, JobSpec, ReclaimedTotals};
use aedile_state::{Command, Operation};
use aedile_tests_support::catalog::world::{NOW, World, composite_bytes};

use super::cluster::Cluster;

/// The stored bytes, objects and unknown sizes.
async fn totals(cluster: &Cluster) -> [u64; 3] {
    let total = ReclaimedTotals::new(&cluster.view().await.state).total;
    [total.bytes, total.objects, total.unknown_size_objects]
}

#[tokio::test]
async fn linked_bytes_count_only_if_every_part_is_deleted() {
    // The composite's catalog size is 4.
    for (operation, parts_marked, parts_stored, expected) in [
        (Operation::Delete, true, 3, [0, 1, 1]),
        (Operation::DeepDelete, true, 3, [12, 4, 1]),
        (Operation::DeepDelete, false, 3, [4, 4, 4]),
        (Operation::DeepDelete, false, 2, [0, 3, 3]),
    ] {
        let mut world = World::new();
        let live = world.objects(3);
        let (composite, parts) = world.composite();
        if !parts_marked {
            world.clean(&parts);
        }
        world.compact(&[composite], &[operation]);
        let cluster = Cluster::with(&world.commands).await;
        cluster.put(&[&live[..], &parts[..parts_stored]].concat(), b"data");
        cluster.put(&[composite], &composite_bytes(&parts));
        cluster.pass().await;
        assert_eq!(totals(&cluster).await, expected, "{operation:?}");
    }
}

#[tokio::test]
async fn orphans_add_their_listed_size_and_a_damaged_total_blocks_nothing() {
    let mut world = World::new();
    let stored = [world.objects(3), world.marked(2, Operation::Delete)].concat();
    let orphans = world.reserve(3, 0);
    world.apply(Command::ExpirePreparedObjects { now_ms: NOW });
    world.apply(Command::PutKv {
        key: "aedile/reclaimed/cleaner".to_owned(),
        value: b"damaged".to_vec(),
    });
    let cluster = Cluster::with(&world.commands).await;
    cluster.put(&stored, b"data");
    cluster.put(&orphans, &[0; 100]);
    let mut options = cluster.options("pass");
    options.gc.orphans.grace = Duration::ZERO;
    options.builtins.push(Builtin {
        name: "orphans".to_owned(),
        bytes: aedile_builtins::ORPHANS.into(),
        settings: JobSpec::default(),
    });
    cluster
        .pass_with(options, cluster.store())
        .await
        .expect("a pass");
    assert!(orphans.iter().all(|&id| !cluster.has(id)));
    assert_eq!(totals(&cluster).await, [308, 5, 0]);
}

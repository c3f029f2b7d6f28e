//! Classification of catalogs that the captured clusters do not cover.

use std::sync::Arc;

use aedile_clock::SystemClock;
use aedile_state::{Command, CommitRange, CommitRequest, ObjectId, Operation, StreamId};
use aedile_storage::{StoreOptions, object_key};
use aedile_tests_support::catalog::world::{EPOCH, NODE, NOW, World, composite_bytes};

use super::classify::Class;
use super::streams::Streams;
use super::*;

/// A classifier for a store that holds only these composites.
async fn classifier(world: &World, composites: &[(ObjectId, &[ObjectId])]) -> Classifier {
    let dir = tempfile::tempdir().unwrap();
    for (id, parts) in composites {
        let path = dir.path().join(object_key(id.0));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, composite_bytes(parts)).unwrap();
    }
    let clock: SharedClock = Arc::new(SystemClock);
    let uri = format!("file://{}", dir.path().display()).parse().unwrap();
    let store = Store::open(&uri, StoreOptions::default(), clock.clone()).unwrap();
    Classifier::load(
        world.state.clone(),
        LinkIndex::default(),
        NOW,
        &store,
        &clock,
    )
    .await
}

fn trim(world: &mut World, new_start_offset: u64) {
    let stream = world.stream;
    world.apply(Command::TrimStream {
        node: NODE,
        node_epoch: EPOCH,
        stream,
        epoch: 0,
        new_start_offset,
    });
}

#[tokio::test]
async fn a_conflicting_mark_does_not_make_data_reclaimable() {
    let mut world = World::new();
    let (composite, parts) = world.composite();
    let reserved = world.reserve(1, 1)[0];
    world.mark_elsewhere(composite);
    world.compact(&[parts[0], reserved], &[Operation::Delete; 2]);
    let rules = classifier(&world, &[(composite, &parts)]).await;
    assert_eq!(
        [composite, parts[0], reserved].map(|id| rules.classify(id)),
        [Class::Live, Class::Part(composite), Class::Reserved]
    );
}

#[tokio::test]
async fn batches_count_every_object_once_whatever_the_page_size() {
    let mut world = World::new();
    let live = world.objects(41);
    let marked = world.marked(2, Operation::Delete);
    let dir = tempfile::tempdir().unwrap();
    for id in live.iter().chain(&marked) {
        let path = dir.path().join(object_key(id.0));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, [0; 100]).unwrap();
    }
    let uri = format!("file://{}", dir.path().display()).parse().unwrap();
    let store = Store::open(&uri, StoreOptions::default(), Arc::new(SystemClock)).unwrap();
    let rules = classifier(&world, &[]).await;
    for page_size in [1, 2, 7, 1000] {
        let mut census = Census::new(&world.state, Err(RuntimeError::LeaseLost));
        let mut listing = Listing::default();
        while !listing.is_complete() {
            let page = listing.next(&store, page_size).await.unwrap();
            census.add_page(&rules, &page).await;
        }
        assert!(census.percent() >= Some(85), "progress lags by one batch");
        census.flush(&rules).await;
        assert_eq!(census.percent(), Some(100));
        let usage = census.report(Usage::default(), &rules, Ok(()), Default::default(), 1);
        let bytes = |category| usage.categories[&category].bytes;
        assert_eq!(bytes(Category::Live), Some(4100));
        assert_eq!(bytes(Category::AwaitingDeletion), Some(200));
        assert_eq!(usage.total_objects, 43);
    }
}

#[tokio::test]
async fn only_wholly_trimmed_objects_are_exact_and_removable() {
    let mut world = World::new();
    let ids = world.objects(3);
    for (start, bytes, estimated) in [(10, 100, false), (13, 130, true)] {
        trim(&mut world, start);
        let rules = classifier(&world, &[]).await;
        let mut streams = Streams::default();
        let removable: Vec<_> = ids.iter().map(|&id| streams.add(&rules, id, 100)).collect();
        assert_eq!(removable, [true, false, false]);
        let live = streams.report(&world.state, 1);
        assert_eq!(live.trimmed, RangeUsage { bytes, estimated });
        assert_eq!(
            (live.streams[0].bytes, live.streams[0].trimmed_bytes),
            (300, bytes)
        );
    }
}

#[tokio::test]
async fn a_shared_object_keeps_its_trimmed_and_dead_ranges() {
    let mut world = World::new();
    let node = NODE;
    let node_epoch = EPOCH;
    let stream = StreamId(1);
    world.apply(Command::CreateStream { node, node_epoch });
    let object = world.reserve(1, 1)[0];
    let range = |stream, end_offset| CommitRange {
        stream,
        epoch: 0,
        start_offset: 0,
        end_offset,
        size: 0,
    };
    let request = CommitRequest {
        object,
        object_size: 100,
        attributes: 0,
        ranges: vec![range(stream, 3), range(world.stream, 1)],
        stream_objects: Vec::new(),
        compacted: Vec::new(),
    };
    world.apply(Command::CommitStreamSetObject {
        node,
        node_epoch,
        now_ms: NOW,
        request,
    });
    world.apply(Command::DeleteStream {
        node,
        node_epoch,
        stream,
        epoch: -1,
    });
    trim(&mut world, 1);
    let mut streams = Streams::default();
    assert!(!streams.add(&classifier(&world, &[]).await, object, 100));
    let live = streams.report(&world.state, 1);
    assert_eq!(
        (live.trimmed.bytes, live.dead.bytes, live.stream_count),
        (25, 75, 1)
    );
    assert!(live.trimmed.estimated && live.dead.estimated);
}

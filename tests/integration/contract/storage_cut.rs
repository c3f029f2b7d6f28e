//! Every future of a store, dropped at each of its awaits. One thread runs the
//! test, so that nothing is sent between a drop and the look after it.

use std::ops::Range;
use std::path::Path;

use aedile_storage::{
    Composite, Contents, DeleteOutcome, ModuleDigest, Store, StoreOptions, object_key,
};
use aedile_tests_support::cut::{Cut, Moment, at_every_await};
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::stores::{OPEN, ids, open, options};
use tempfile::TempDir;

/// What is deleted: many small requests, few at a time.
const GO: Range<u64> = 0..60;
const CHUNK: usize = 6;
const AT_ONCE: usize = 2;
/// What stays.
const RETAINED: Range<u64> = 100..110;
/// A composite of some of those.
const COMPOSITE: u64 = 200;

fn small(options: StoreOptions) -> StoreOptions {
    StoreOptions {
        chunk: CHUNK,
        concurrency: AT_ONCE,
        ..options
    }
}

/// A link list as PicoMQ writes it.
fn composite() -> Vec<u8> {
    let mut bytes = vec![0x52, 0, 0, 0, 2];
    for id in [100_u64, 101] {
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend_from_slice(&[0; 6]);
    }
    bytes.extend_from_slice(&33_u64.to_be_bytes());
    bytes.extend_from_slice(&[0; 32]);
    bytes.extend_from_slice(&0x88E2_41B7_85F4_CFF8_u64.to_be_bytes());
    bytes
}

/// Write an object, again if its folder goes meanwhile: what a dropped delete had
/// begun also takes the folders that it left empty.
fn write(folder: &Path, id: u64, bytes: &[u8]) {
    let path = folder.join(object_key(id));
    let parent = path.parent().expect("a key has folders");
    let write = || std::fs::create_dir_all(parent).and_then(|()| std::fs::write(&path, bytes));
    let written = (0..1000).map(|_| write()).find(Result::is_ok);
    written.expect("the object can be written").expect("it is");
}

fn there(folder: &Path, range: Range<u64>) -> usize {
    let there = |id: &u64| folder.join(object_key(*id)).is_file();
    range.filter(there).count()
}

fn fill(folder: &Path) {
    for id in GO.chain(RETAINED) {
        write(
            folder,
            id,
            b"bytes that are no composite, and longer than a footer of one",
        );
    }
    write(folder, COMPOSITE, &composite());
}

/// Delete with a cut; then once more, to the end. `quiet` waits until nothing of
/// it is on its way any more.
async fn deletes(store: &Store, folder: &Path, quiet: impl AsyncFn()) -> usize {
    let ids = ids(GO);
    at_every_await(async |cut| {
        fill(folder);
        let outcomes = cut.off(store.delete(&ids, &OPEN)).await;
        quiet().await;
        let through = outcomes.is_some();
        let outcomes = match outcomes {
            Some(outcomes) => outcomes,
            None => store.delete(&ids, &OPEN).await,
        };
        for (id, outcome) in &outcomes {
            let gone = matches!(outcome, DeleteOutcome::Deleted | DeleteOutcome::Absent);
            assert!(gone, "{cut:?}: {id}: {outcome:?}");
        }
        assert_eq!((there(folder, GO), there(folder, RETAINED)), (0, 10));
        through
    })
    .await
}

/// Look at things with a cut; then once more, to the end.
async fn looks(store: &Store, folder: &Path) -> usize {
    fill(folder);
    let ids = ids(RETAINED);
    let mut cuts = 0;
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.head_many(&ids, 3)).await.is_some();
        let found = store.head_many(&ids, 3).await;
        assert!(found.iter().all(|(_, found)| matches!(found, Ok(Some(_)))));
        through
    })
    .await;
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.list("", None, 1000)).await.is_some();
        let listed = store.list("", None, 1000).await.expect("a listing");
        assert_eq!(listed.iter().filter(|one| one.id.is_some()).count(), 71);
        through
    })
    .await;
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.links(COMPOSITE)).await.is_some();
        let links = store.links(COMPOSITE).await.expect("links");
        assert!(matches!(links, Composite::Links(_)), "{links:?}");
        through
    })
    .await;
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.contents(COMPOSITE)).await.is_some();
        let there = store.contents(COMPOSITE).await.expect("an answer");
        assert_ne!(there, Contents::Absent);
        through
    })
    .await;
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.read(COMPOSITE, 1, 4)).await.is_some();
        let read = store.read(COMPOSITE, 1, 4).await.expect("an answer");
        assert_eq!(read.as_deref(), Some(&composite()[1..5]));
        through
    })
    .await;
    cuts += at_every_await(async |cut| cut.off(store.probe()).await.is_some()).await;
    cuts
}

/// A module of its own for each cut: stored whole or not at all.
async fn modules(store: &Store, folder: &Path) -> usize {
    let module = |cut: Cut| format!("{cut:?}").repeat(20_000).into_bytes();
    let mut last = Vec::new();
    let mut cuts = at_every_await(async |cut| {
        let bytes = module(cut);
        let digest = ModuleDigest::of(&bytes);
        let through = cut
            .off(store.put_module(bytes.clone().into()))
            .await
            .is_some();
        let put = store
            .put_module(bytes.clone().into())
            .await
            .expect("stored");
        assert!(!through || !put.written, "it was there already");
        let read = store.module(&digest, bytes.len() as u64).await;
        assert_eq!(read.expect("the module"), bytes);
        last = bytes;
        through
    })
    .await;
    let (digest, size) = (ModuleDigest::of(&last), last.len() as u64);
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.has_module(&digest)).await.is_some();
        assert!(store.has_module(&digest).await.expect("an answer"));
        through
    })
    .await;
    cuts += at_every_await(async |cut| {
        let through = cut.off(store.module(&digest, size)).await.is_some();
        assert_eq!(store.module(&digest, size).await.expect("the module"), last);
        through
    })
    .await;
    // Nothing but modules under their names.
    for entry in std::fs::read_dir(folder.join("aedile/modules")).expect("the folder") {
        let name = entry.expect("an entry").file_name();
        let name = name.to_string_lossy();
        assert!(name.parse::<ModuleDigest>().is_ok(), "{name} was left");
    }
    cuts
}

#[tokio::test]
async fn s3_calls_are_cancel_safe() {
    let server = S3Server::start("objects").await.expect("a server");
    let store = open(&server.uri(), small(options()));
    let folder = server.folder();
    let cuts = deletes(&store, &folder, async || {
        server.faults().until(|seen| seen.in_flight == 0).await;
    })
    .await;
    // Dropped, it sends no more than what was on its way.
    fill(&folder);
    let cut = Cut {
        wait: 1,
        moment: Moment::Waiting,
    };
    let before = server.faults().requests().bulk;
    assert!(cut.off(store.delete(&ids(GO), &OPEN)).await.is_none());
    store.head(0).await.expect("an answer");
    server.faults().until(|seen| seen.in_flight == 0).await;
    let sent = server.faults().requests().bulk - before;
    assert!(sent <= AT_ONCE, "{sent} requests after a drop");
    let looks = looks(&store, &folder).await;
    let modules = modules(&store, &folder).await;
    println!("S3: dropped {cuts} deletes, {looks} looks, {modules} times with modules");
    assert!(
        cuts > 5 && looks > 5 && modules > 5,
        "{cuts} {looks} {modules}"
    );
    server.stop().await;
}

#[tokio::test]
async fn directory_calls_are_cancel_safe() {
    let folder = TempDir::new().expect("a directory");
    let uri = format!("-2@file://{}", folder.path().display());
    let store = open(&uri, small(StoreOptions::default()));
    let folder = folder.path();
    // What a worker has begun it ends by itself.
    let cuts = deletes(&store, folder, async || store.settle().await).await;
    let looks = looks(&store, folder).await;
    let modules = modules(&store, folder).await;
    println!("directory: dropped {cuts} deletes, {looks} looks, {modules} times with modules");
    // A worker may be done before anybody waits for it.
    assert!(cuts + looks + modules > 5, "{cuts} {looks} {modules}");
}

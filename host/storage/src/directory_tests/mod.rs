//! Tests of the filesystem backend, including hostile directory contents.

mod reads;
mod workers;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aedile_clock::{BootInstant, Clock, SharedClock, Sleep, SystemClock, UnixMillis};
use tempfile::TempDir;

use crate::{DeleteOutcome, StorageError, Store, StoreOptions, TRIAL_IDS, object_key};

struct Objects {
    /// Contains the store's root and files outside it.
    around: TempDir,
    store: Store,
}

fn clock() -> SharedClock {
    Arc::new(SystemClock)
}

fn open(path: &Path) -> Result<Store, StorageError> {
    let uri = format!("-2@file://{}", path.display())
        .parse()
        .expect("a URI");
    Store::open(&uri, StoreOptions::default(), clock())
}

impl Objects {
    fn new(ids: impl IntoIterator<Item = u64>) -> Self {
        let around = TempDir::new().expect("a directory");
        let root = around.path().join("objects");
        fs::create_dir(&root).expect("a root");
        for id in ids {
            write(&root.join(object_key(id)), b"bytes");
        }
        let store = open(&root).expect("it opens");
        Self { around, store }
    }

    /// Reopens the directory with another concurrency and clock.
    fn again(&self, concurrency: usize, clock: SharedClock) -> Store {
        let uri = format!("-2@file://{}", self.root().display());
        let options = StoreOptions {
            concurrency,
            ..StoreOptions::default()
        };
        Store::open(&uri.parse().expect("a URI"), options, clock).expect("it opens")
    }

    fn root(&self) -> PathBuf {
        self.around.path().join("objects")
    }

    fn path(&self, id: u64) -> PathBuf {
        self.root().join(object_key(id))
    }

    async fn delete(&self, ids: &[u64]) -> Vec<DeleteOutcome> {
        let outcomes = self
            .store
            .delete(ids, &|| Some(Duration::from_secs(60)))
            .await;
        let order: Vec<u64> = outcomes.iter().map(|(id, _)| *id).collect();
        assert_eq!(order, ids, "one outcome an id, in the order given");
        self.store.settle().await;
        assert_eq!(self.store.leave(), 0);
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }
}

fn write(path: &Path, bytes: &[u8]) {
    fs::create_dir_all(path.parent().expect("a parent")).expect("directories");
    fs::write(path, bytes).expect("a file");
}

fn denied(outcome: &DeleteOutcome) -> bool {
    matches!(outcome, DeleteOutcome::Denied(_))
}

#[tokio::test]
async fn a_thousand_go_and_the_undeletable_one_is_named() {
    let ids: Vec<u64> = (4_000..5_000).collect();
    let objects = Objects::new(ids.iter().copied().filter(|id| *id != 4_711));
    write(&objects.path(4_711).join("inside"), b"x");
    let outcomes = objects.delete(&ids).await;
    for (id, outcome) in ids.iter().zip(&outcomes) {
        if *id == 4_711 {
            let DeleteOutcome::Denied(reason) = outcome else {
                panic!("{outcome:?}");
            };
            assert!(reason.contains("76210000/DEFAULT/4711"), "{reason}");
        } else {
            assert_eq!(*outcome, DeleteOutcome::Deleted, "{id}");
        }
    }
    assert!(objects.path(4_711).join("inside").is_file());
    let again = objects.delete(&ids).await;
    let absent = again
        .iter()
        .filter(|o| **o == DeleteOutcome::Absent)
        .count();
    assert_eq!((absent, denied(&again[711])), (999, true));
    let left: Vec<_> = entries(&objects.root());
    assert_eq!(left, ["76210000"], "directories go with their objects");
}

#[tokio::test]
async fn objects_to_measure_with_are_apart_from_any_catalogs() {
    let objects = Objects::new([1]);
    let ids = objects.store.put_trial(20).await.expect("written");
    assert_eq!(ids.len(), 20);
    assert!(ids.iter().copied().eq(TRIAL_IDS.take(20)));
    // Catalog ids fit in an `i64`, and `u64::MAX` means "no object".
    let catalogs = i64::MAX as u64;
    assert!(*TRIAL_IDS.start() > catalogs && *TRIAL_IDS.end() < u64::MAX);
    for id in &ids {
        assert!(objects.store.head(*id).await.expect("a look").is_some());
    }
    let outcomes = objects.delete(&ids).await;
    assert!(outcomes.iter().all(|o| *o == DeleteOutcome::Deleted));
    assert!(objects.path(1).is_file());
}

/// The names in a directory, sorted.
fn entries(path: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(path)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").file_name())
        .map(|name| name.into_string().expect("text"))
        .collect();
    names.sort_unstable();
    names
}

#[tokio::test]
async fn directories_go_only_as_far_as_they_are_empty() {
    let objects = Objects::new([1, 2, 3, 4, 6]);
    let root = objects.root();
    // An index with the same hash, an incomplete upload, and a sibling of the inner
    // directory.
    write(&root.join("10000000/DEFAULT/node-7"), b"x");
    write(&root.join("20000000/DEFAULT/2#1"), b"x");
    write(&root.join("30000000/other"), b"x");
    // Empty directories left by another cleaner, an outer directory only, and an inner
    // symlink.
    fs::create_dir_all(root.join("50000000/DEFAULT")).expect("directories");
    fs::create_dir_all(root.join("70000000")).expect("a directory");
    fs::create_dir_all(root.join("80000000")).expect("a directory");
    fs::create_dir_all(root.join("kept/DEFAULT")).expect("directories");
    symlink("../kept", root.join("80000000/DEFAULT")).expect("a link");
    // A symlink to an unrelated directory inside the root.
    symlink("kept", root.join("90000000")).expect("a link");
    let outcomes = objects.delete(&[1, 2, 3, 4, 5, 7, 8, 9]).await;
    let (gone, absent) = outcomes.split_at(4);
    assert!(
        gone.iter().all(|o| *o == DeleteOutcome::Deleted),
        "{gone:?}"
    );
    assert!(
        absent.iter().all(|o| *o == DeleteOutcome::Absent),
        "{absent:?}"
    );
    assert_eq!(
        entries(&root),
        [
            "10000000", "20000000", "30000000", "60000000", "70000000", "80000000", "90000000",
            "kept"
        ]
    );
    assert_eq!(entries(&root.join("30000000")), ["other"]);
    assert_eq!(entries(&root.join("kept")), ["DEFAULT"]);
    assert!(root.join("10000000/DEFAULT/node-7").is_file());
    assert!(root.join("20000000/DEFAULT/2#1").is_file());
    assert!(objects.path(6).is_file());
}

/// Mimics `object_store`'s `LocalFileSystem`: opens the file, creating its directory and
/// retrying if needed, then renames it. Returns how many times the directory was missing.
fn upload(path: &Path) -> std::io::Result<usize> {
    let staged = PathBuf::from(format!("{}#1", path.display()));
    let mut missing = 0;
    loop {
        match fs::File::create_new(&staged) {
            Ok(_) => {
                fs::rename(&staged, path)?;
                return Ok(missing);
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                missing += 1;
                fs::create_dir_all(path.parent().expect("a parent"))?;
            }
            Err(error) => return Err(error),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_into_the_same_directory_is_not_disturbed() {
    let objects = Objects::new([]);
    // An index can share an object's directory, so its writer races with the deletes.
    let index = objects.root().join("10000000/DEFAULT/node-7");
    for _ in 0..50 {
        let index = index.clone();
        let writer = tokio::task::spawn_blocking(move || {
            let mut missing = 0;
            for _ in 0..100 {
                missing += upload(&index)?;
                // Remove the index so that the directories can be removed too.
                fs::remove_file(&index)?;
            }
            Ok::<_, std::io::Error>(missing)
        });
        while !writer.is_finished() {
            assert_eq!(objects.delete(&[1]).await, [DeleteOutcome::Absent]);
        }
        let missing = writer.await.expect("no panic").expect("no upload fails");
        assert!(missing > 0, "the last delete has left the directory");
        assert_eq!(objects.delete(&[1]).await, [DeleteOutcome::Absent]);
    }
}

#[tokio::test]
async fn neighbours_are_left_alone() {
    let objects = Objects::new([1, 2]);
    let neighbours = [
        "10000000/DEFAULT/1#0",
        "10000000/DEFAULT/01",
        "10000000/DEFAULT/node-1",
        "52674dec/DEFAULT/node-1",
        "C4CA4238A0B923820DCC509A6F75849B/_kafka_picomq/1/17/wal/0-1",
        "1",
    ];
    for key in neighbours {
        write(&objects.root().join(key), b"x");
    }
    assert_eq!(objects.delete(&[1]).await, [DeleteOutcome::Deleted]);
    for key in neighbours {
        assert!(objects.root().join(key).is_file(), "{key}");
    }
    assert!(objects.path(2).is_file());
}

#[tokio::test]
async fn a_linked_directory_does_not_lead_out() {
    let objects = Objects::new([1]);
    let outside = objects.around.path().join("outside");
    // As the first and as the second part of a key, absolute and relative.
    write(&outside.join("DEFAULT/2"), b"precious");
    symlink(&outside, objects.root().join("20000000")).expect("a link");
    write(&outside.join("4"), b"precious");
    fs::create_dir(objects.root().join("40000000")).expect("a directory");
    symlink("../../outside", objects.root().join("40000000/DEFAULT")).expect("a link");
    for id in [2, 4] {
        let outcome = objects.delete(&[id]).await.remove(0);
        assert!(denied(&outcome), "{id}: {outcome:?}");
        assert!(objects.store.head(id).await.is_err(), "{id}");
        assert!(objects.store.read(id, 0, 8).await.is_err(), "{id}");
        assert!(objects.store.links(id).await.is_err(), "{id}");
    }
    assert!(outside.join("DEFAULT/2").is_file() && outside.join("4").is_file());
    let listed = objects.store.list("", None, 100).await.expect("list");
    let keys: Vec<_> = listed.into_iter().map(|stored| stored.key).collect();
    assert_eq!(keys, [object_key(1)], "a listing does not follow links");
}

#[tokio::test]
async fn symlink_is_deleted_but_not_its_target() {
    let objects = Objects::new([1]);
    let outside = objects.around.path().join("precious");
    write(&outside, b"precious");
    fs::create_dir_all(objects.path(2).parent().expect("a parent")).expect("directories");
    symlink(&outside, objects.path(2)).expect("a link");
    assert!(
        objects.store.read(2, 0, 8).await.is_err(),
        "it does not lead out"
    );
    assert_eq!(objects.delete(&[2]).await, [DeleteOutcome::Deleted]);
    assert!(outside.is_file());
}

#[tokio::test]
async fn file_instead_of_a_directory_is_reported() {
    let objects = Objects::new([]);
    write(&objects.root().join("10000000"), b"x");
    assert!(denied(&objects.delete(&[1]).await[0]));
    assert!(objects.root().join("10000000").is_file());
}

#[tokio::test]
async fn each_way_to_be_unusable_has_its_own_error() {
    let around = TempDir::new().expect("a directory");
    let missing = around.path().join("nowhere");
    let error = open(&missing).expect_err("missing").to_string();
    assert!(error.contains("nowhere does not exist"), "{error}");
    assert!(!missing.exists(), "it is never created");
    let file = around.path().join("file");
    write(&file, b"x");
    let error = open(&file).expect_err("a file").to_string();
    assert!(error.contains("file is not a directory"), "{error}");
    let error = open(&file.join("x")).expect_err("below a file").to_string();
    assert!(error.contains("not a directory"), "{error}");
    let root = around.path().join("root");
    fs::create_dir(&root).expect("a directory");
    let store = open(&root).expect("it opens");
    assert!(store.check().await.expect("usable").empty);
    write(&root.join("x"), b"x");
    assert!(!store.check().await.expect("usable").empty);
}

#[tokio::test]
async fn a_root_that_was_moved_away_makes_nothing_look_absent() {
    let objects = Objects::new([1]);
    let elsewhere = objects.around.path().join("elsewhere");
    fs::rename(objects.root(), &elsewhere).expect("moved");
    let unknown = |outcome: &DeleteOutcome| matches!(outcome, DeleteOutcome::Retry(_));
    assert!(unknown(&objects.delete(&[1]).await[0]));
    assert!(objects.store.check().await.is_err());
    assert!(objects.store.head(2).await.is_err());
    fs::create_dir(objects.root()).expect("an empty one in its place");
    let error = objects
        .store
        .check()
        .await
        .expect_err("another")
        .to_string();
    assert!(
        error.contains(&format!("directory {}", objects.root().display())),
        "{error}"
    );
    assert!(unknown(&objects.delete(&[1, 2]).await[1]));
    assert!(objects.store.head(2).await.is_err());
    assert!(objects.store.list("", None, 10).await.is_err());
    assert!(elsewhere.join(object_key(1)).is_file());
    fs::remove_dir(objects.root()).expect("removed");
    fs::rename(&elsewhere, objects.root()).expect("moved back");
    assert_eq!(
        objects.delete(&[1, 2]).await,
        [DeleteOutcome::Deleted, DeleteOutcome::Absent]
    );
}

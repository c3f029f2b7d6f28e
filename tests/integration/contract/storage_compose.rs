//! Concatenating plugin files, in a directory and in a bucket.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use std::sync::atomic::{AtomicU32, Ordering};

use aedile_storage::{FileError, FileKey};
use aedile_tests_support::moto::Moto;
use aedile_tests_support::stores::{OPEN, open, options};

#[tokio::test]
#[ignore = "needs Moto"]
async fn a_file_of_several_parts_appears_whole_or_not_at_all() {
    let (dir, server) = (tempfile::tempdir().unwrap(), Moto::start(None).await);
    for store in [
        open(&format!("file://{}", dir.path().display()), options()),
        open(&server.uri(), options()),
    ] {
        let key = |name| FileKey::new("job", name).unwrap();
        let (mut sources, mut expected) = (Vec::new(), Vec::new());
        for (name, size) in [("a", 3), ("empty", 0), ("b", 9 << 20), ("c", 5)] {
            let bytes: Vec<u8> = (0..size).map(|at: u64| (at % 251) as u8).collect();
            expected.extend_from_slice(&bytes);
            store
                .put_file(&key(name), bytes.into(), &OPEN)
                .await
                .unwrap();
            sources.push((key(name), size));
        }
        let target = key("all");
        store.compose_file(&[], &target, &OPEN).await.unwrap();
        let stored = async || {
            store
                .read_file(&target, 0, 16 << 20)
                .await
                .unwrap()
                .unwrap()
        };

        let checks = AtomicU32::new(0);
        let closing = || OPEN().filter(|_| checks.fetch_add(1, Ordering::Relaxed) < 5);
        let stopped = store.compose_file(&sources, &target, &closing).await;
        assert!(matches!(stopped, Err(FileError::NotSent)), "{stopped:?}");
        let shrunk = [sources[2].clone(), (key("c"), 6)];
        let failed = store.compose_file(&shrunk, &target, &OPEN).await;
        assert!(matches!(failed, Err(FileError::NotFound(_))), "{failed:?}");
        assert!(stored().await.is_empty());

        store.compose_file(&sources, &target, &OPEN).await.unwrap();
        assert!(stored().await == expected, "{}", store.uri());
    }
}

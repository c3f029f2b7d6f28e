//! The storage contract against an independent S3 server.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends there")]

use aedile_storage::{Composite, DeleteAccess, Found, StorageError, Store, Versioning, object_key};
use aedile_tests_support::moto::Moto;
use aedile_tests_support::stores::{OPEN, deleted, ids, open, options};

async fn all_keys(store: &Store, page: usize) -> Vec<String> {
    let mut keys: Vec<String> = Vec::new();
    loop {
        let listed = store
            .list("", keys.last().map(String::as_str), page)
            .await
            .unwrap();
        let last = listed.len() < page;
        keys.extend(listed.into_iter().map(|stored| stored.key));
        if last {
            return keys;
        }
    }
}

#[tokio::test]
#[ignore = "needs Moto"]
async fn objects_are_read_listed_and_deleted() {
    let server = Moto::start(None).await;
    let store = open(&server.uri(), options());
    assert!(store.check().await.unwrap().empty);
    let mut keys: Vec<String> = (0..30).map(object_key).collect();
    for key in &keys {
        server.put(key, b"0123456789").await;
    }
    assert_eq!(store.head(1).await.unwrap().unwrap().size, 10);
    for (offset, expected) in [(2, "2345"), (8, "89"), (10, "")] {
        assert_eq!(store.read(1, offset, 4).await.unwrap().unwrap(), expected);
    }
    assert_eq!(store.links(1).await.unwrap(), Composite::Plain);
    keys.sort();
    for page in [7, 30, 1000] {
        assert_eq!(all_keys(&store, page).await, keys);
    }

    let mut candidates = store.put_trial(3).await.unwrap();
    candidates.extend(ids(1..1100));
    assert_eq!(
        deleted(&store.delete(&candidates, &OPEN).await),
        candidates.len()
    );
    assert!(store.traits().bulk_delete);
    assert_eq!(all_keys(&store, 10).await, [object_key(0)]);
    assert_eq!(store.head(1).await.unwrap(), None);
    assert_eq!(store.links(1).await.unwrap(), Composite::Absent);
}

#[tokio::test]
#[ignore = "needs Moto"]
async fn bucket_settings_are_detected() {
    let server = Moto::start(None).await;
    let store = open(&server.uri(), options());
    let (probe, access) = store.preflight().await;
    let probe = probe.unwrap();
    assert_eq!(
        (probe.versioning, probe.bulk_delete, probe.object_lock),
        (Versioning::Off, Found::Yes, Found::No)
    );
    assert_eq!(access, DeleteAccess::Allowed);

    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    server.put("?versioning", enabled).await;
    assert_eq!(store.probe().await.unwrap().versioning, Versioning::On);

    let missing = server.uri().replace("objects", "missing") + "&pathStyle=true";
    let error = open(&missing, options()).check().await.unwrap_err();
    assert!(
        matches!(error, StorageError::MissingBucket { .. }),
        "{error}"
    );
}

//! `aedile bench` leaves what it found, on each database and storage.

use std::collections::BTreeMap;
use std::path::Path;

use aedile_tests_support::binary;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::s3::S3Server;

/// Every file below a directory.
fn files(root: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut ahead = vec![root.to_owned()];
    while let Some(path) = ahead.pop() {
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).expect("a directory");
            ahead.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else {
            let bytes = std::fs::read(&path).expect("a file");
            found.insert(path.display().to_string(), bytes);
        }
    }
    found
}

/// One run of each figure; all of them are there and above zero.
fn measure(what: &str, target: &str, measurements: usize, variables: &[(&str, &str)]) {
    let args = ["bench", what, target, "--yes", "--runs=1", "--json"];
    let output = binary::run_with(&args, variables);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let measured: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let measured = measured.as_array().expect("a list");
    assert_eq!(measured.len(), measurements);
    for figure in measured {
        for field in ["median", "baseline_median", "ratio"] {
            assert!(
                figure[field].as_f64().is_some_and(|value| value > 0.0),
                "{figure}"
            );
        }
    }
}

#[test]
fn bench_previews_its_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("--meta-url=sqlite:{}/pico.db", dir.path().display());
    let store = format!("--storage=-2@file://{}", dir.path().display());
    for (what, target) in [("log", &url), ("lease", &url), ("storage", &store)] {
        let printed = binary::run_for(2, &["bench", what, target]);
        assert!(printed.contains("run it again with --yes"), "{printed}");
        assert!(
            printed.contains(&dir.path().display().to_string()),
            "{printed}"
        );
    }
    assert!(files(dir.path()).is_empty());
}

#[test]
fn bench_leaves_a_directory_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("pico.db"), b"not even a database").expect("written");
    let before = files(dir.path());
    let url = format!("--meta-url=sqlite:{}/pico.db", dir.path().display());
    let store = format!("--storage=-2@file://{}", dir.path().display());
    measure("log", &url, 2, &[]);
    measure("lease", &url, 1, &[]);
    measure("storage", &store, 1, &[]);
    assert_eq!(files(dir.path()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn bench_leaves_a_server_and_a_bucket_unchanged() {
    let postgres = "SELECT (SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'aedile%') + \
         (SELECT count(*) FROM pg_class WHERE relname LIKE 'meta_%' OR relname LIKE 'aedile_%')";
    let mariadb = "SELECT (SELECT count(*) FROM information_schema.schemata \
         WHERE schema_name LIKE 'aedile\\_bench%') + (SELECT count(*) \
         FROM information_schema.tables WHERE table_schema = DATABASE())";
    for (kind, left) in [(Kind::Postgres, postgres), (Kind::Mariadb, mariadb)] {
        let database = Database::create(kind).await.expect("a database");
        let url = format!("--meta-url={}", database.url());
        measure("log", &url, 2, &[]);
        measure("lease", &url, 1, &[]);
        let mut raw = database.raw().await.expect("a connection");
        assert_eq!(raw.integers(left).await.expect("a count"), [0], "{kind:?}");
    }

    let server = S3Server::start("records").await.expect("a server");
    server.put("kept", b"bytes").expect("written");
    let before = files(&server.folder());
    let store = format!("--storage={}", server.uri());
    measure("storage", &store, 1, &server.environment());
    assert_eq!(files(&server.folder()), before);
}

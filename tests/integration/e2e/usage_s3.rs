//! `aedile usage` against Moto, an independent S3 server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_state::{Command, ObjectId};
use aedile_storage::object_key;
use aedile_tests_support::catalog;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::moto::Moto;
use aedile_tests_support::picomq::{NODE, assert_contains};
use aedile_tests_support::wait::{clock, until};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::usage::{Count, Fixture};

const DENIED: &str = "HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n\
                      <Error><Code>AccessDenied</Code></Error>";

/// A cluster on Moto, and a count of what the test has uploaded.
struct Bucket {
    env: Environment,
    server: Moto,
    count: Count,
}

impl Bucket {
    /// Objects 0 and 1 are live, and 2 is destroyed.
    async fn new() -> Self {
        let mut bucket = Self {
            env: Environment::without_bytes(Kind::Sqlite, 2, 1).await,
            server: Moto::start(None).await,
            count: Count::default(),
        };
        for (id, category) in (0..).zip(["live", "live", "awaiting_deletion"]) {
            bucket.put(&object_key(id), category).await;
        }
        bucket
    }

    async fn put(&mut self, key: &str, category: &'static str) {
        let content = catalog::content(key);
        self.server.put(key, &content).await;
        self.count.add(category, content.len() as u64);
    }

    async fn abandon_upload(&mut self, key: &str) {
        let id = self.server.begin_upload(key).await;
        for part in 1..=2 {
            self.server
                .put(&format!("{key}?partNumber={part}&uploadId={id}"), &[7; 500])
                .await;
        }
        self.count.add("incomplete_uploads", 1000);
    }

    /// Runs `usage` through a proxy that asserts that it only reads, and denies the requests
    /// that `deny` selects. Moto closes each connection after one response.
    async fn usage(&self, code: i32, mut deny: impl AsyncFnMut(&str) -> bool) -> Value {
        let uri = self.server.uri();
        let (start, port) = uri.rsplit_once(':').unwrap();
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let storage = format!("{start}:{}", proxy.local_addr().unwrap().port());
        let fixture = Fixture(self.env.url().to_owned(), storage);
        let mut command = tokio::task::spawn_blocking(move || fixture.run(code, "usage --json"));
        loop {
            let mut client = tokio::select! {
                output = &mut command => return serde_json::from_str(&output.unwrap()).unwrap_or_default(),
                accepted = proxy.accept() => BufReader::new(accepted.unwrap().0),
            };
            let mut head = String::new();
            while client.read_line(&mut head).await.is_ok_and(|read| read > 2) {}
            // After a failure, the command drops its other requests.
            let Some(line) = head.lines().next() else {
                continue;
            };
            assert!(
                line.starts_with("GET ") || line.starts_with("HEAD "),
                "{line}"
            );
            if deny(line).await {
                let _ = client.write_all(DENIED.as_bytes()).await;
                continue;
            }
            let mut server = TcpStream::connect(format!("127.0.0.1:{port}"))
                .await
                .unwrap();
            server.write_all(head.as_bytes()).await.unwrap();
            let _ = tokio::io::copy(&mut server, &mut client).await;
        }
    }

    async fn denying(&self, code: i32, part: &str) -> Value {
        self.usage(code, async |line| line.contains(part)).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_and_uploads_are_counted_or_reported_as_denied() {
    let mut bucket = Bucket::new().await;
    bucket
        .count
        .assert_equals(&bucket.denying(0, "versions=").await);
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    bucket.server.put("?versioning", enabled).await;
    for key in ["a//b%20%26%3C%C3%A9", "folder/", "deleted"] {
        bucket.put(key, "noncurrent_versions").await;
        match key {
            "deleted" => bucket.server.send("DELETE", key, b"").await,
            _ => bucket.put(key, "foreign").await,
        }
    }
    bucket.put(&object_key(0), "noncurrent_versions").await;
    bucket.abandon_upload(&object_key(1)).await;
    bucket.abandon_upload("my%20backup").await;
    bucket
        .count
        .assert_equals(&bucket.denying(0, "versioning=").await);

    for (request, category, objects, permission) in [
        (
            "versions=",
            "noncurrent_versions",
            None,
            "s3:ListBucketVersions",
        ),
        (
            "uploads=",
            "incomplete_uploads",
            None,
            "s3:ListBucketMultipartUploads",
        ),
        (
            "uploadId=",
            "incomplete_uploads",
            Some(2),
            "s3:ListMultipartUploadParts",
        ),
    ] {
        let usage = bucket.denying(5, request).await;
        let found = &usage["categories"][category];
        assert_eq!(
            (&found["bytes"], found["objects"].as_u64()),
            (&Value::Null, objects)
        );
        assert_eq!(usage["categories"]["live"]["complete"], true);
        assert_contains(&usage["problems"].to_string(), permission);
    }
    assert_eq!(bucket.denying(5, "/DEFAULT/").await["reclaimable_bytes"], 0);
    assert_eq!(bucket.denying(5, "list-type=").await, Value::Null);

    let fixture = Fixture(bucket.env.url().to_owned(), bucket.server.uri());
    bucket.count.assert_equals(&fixture.usage(0));
    fixture.reclaim(
        "awaiting_deletion",
        "aedile run --until-idle --only cleaner,backup",
    );
    fixture.reclaim(
        "incomplete_uploads",
        "aedile run --until-idle --enable multipart --only multipart,backup",
    );
    // The store reports its time in whole seconds.
    let end = clock().unix().0 + 2000;
    until("the grace period ends", BOUND, async || {
        (clock().unix().0 > end).then_some(())
    })
    .await;
    fixture.reclaim(
        "noncurrent_versions",
        "aedile run --until-idle --enable versions --version-grace 1s --only versions,backup",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_listing_is_exact_or_reported_as_incomplete() {
    let mut bucket = Bucket::new().await;
    // The first page ends in the second of the key ranges that are listed concurrently.
    let edges = [
        "3ffffffe",
        "3fffffff",
        "3fffffff0",
        "5fffffff",
        "Z",
        "dfffffff/",
        "~",
    ];
    for key in (0..1000)
        .map(|n| format!("3/{n}"))
        .chain(edges.map(str::to_owned))
    {
        bucket.put(&key, "foreign").await;
    }
    bucket.put("aedile/modules/00ff", "aedile").await;
    let whole = bucket.usage(0, async |_| false).await;
    bucket.count.assert_equals(&whole);

    let partial = bucket.denying(5, "start-after=9").await;
    assert_contains(
        &partial["problems"][0].to_string(),
        "the listing stopped early",
    );
    assert!(partial["total_bytes"].as_u64() < whole["total_bytes"].as_u64());
    assert_eq!(partial["complete"], false);
    assert_eq!(partial["categories"]["foreign"]["complete"], false);
    assert_eq!(partial["categories"]["aedile"]["bytes"], Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_that_change_during_the_scan_are_not_orphans() {
    let mut bucket = Bucket::new().await;
    let mut raw = bucket.env.raw().await;
    let reserve = |count| Command::PrepareObject {
        node: NODE.node,
        node_epoch: NODE.epoch,
        count,
        ttl_ms: 0,
        now_ms: 0,
    };
    catalog::append(
        &mut raw,
        vec![reserve(2), Command::ExpirePreparedObjects { now_ms: 1 }],
    )
    .await;
    // Object 4 is committed late, 5 is new, and 6 is both created and cleaned.
    for (id, category) in (3..).zip(["orphaned", "live", "live", "awaiting_deletion"]) {
        bucket.put(&object_key(id), category).await;
    }
    let change = async |line: &str| {
        if line.contains("max-keys=1000") {
            catalog::append(
                &mut raw,
                vec![reserve(2), catalog::commit_at(&[4, 5, 6], 3)],
            )
            .await;
            catalog::destroyed(&mut raw, &[1, 6]).await;
            let objects = [1, 2, 6].map(ObjectId).into();
            catalog::append(&mut raw, vec![Command::CleanDestroyedObjects { objects }]).await;
        }
        false
    };
    bucket.count.assert_equals(&bucket.usage(0, change).await);
}

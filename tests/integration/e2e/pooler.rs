//! A node whose database is behind a pooler in transaction mode.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::databases::{Cluster, Pooler};
use aedile_tests_support::environment::Environment;
use aedile_tests_support::{binary, checksums};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_is_drained_through_a_pooler() {
    let server = Cluster::start().await.unwrap();
    let env = Environment::at(server.url("postgres"), 30, 300).await;
    for key in env.catalog.keys() {
        env.put(&key);
    }
    let pooler = Pooler::start(&server, 2).await.unwrap();
    let (url, storage) = (pooler.url("postgres"), env.storage());
    let cluster_flags = ["--meta-url", url.as_str(), "--storage", storage.as_str()];

    let pass = ["run", "--until-idle", "--json"];
    let passed = binary::run(&[&pass[..], &cluster_flags[..]].concat());
    let log = String::from_utf8_lossy(&passed.stderr);
    assert_eq!(passed.status.code(), Some(0), "{log}");
    let outcome: Value = serde_json::from_slice(&passed.stdout).unwrap();
    assert_eq!(outcome["totals"]["cleaned"], 300, "{outcome}");
    assert_eq!(checksums::read(&env.objects()).len(), 30);
    // What differs there is said, once.
    assert_eq!(log.matches("pooler detected").count(), 1, "{log}");
    assert!(!log.contains("WARN") && !log.contains("ERROR"), "{log}");

    let status = binary::json_for(0, &["status", "--json", "--meta-url", &url]);
    assert_eq!(status["state"]["destroyed"], 0, "{status}");
    assert!(!status["runs"].as_array().unwrap().is_empty(), "{status}");
    binary::run_for(0, &[&["check"], &cluster_flags[..]].concat());
}

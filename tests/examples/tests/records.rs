//! Appends, and the records of dry runs, through the binary.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;

use aedile_tests_examples::{Language, build};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::picomq::assert_contains;
use aedile_tests_support::record_server::{Fault, RecordServer};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::capabilities::{MODULE, grants};

struct Cluster {
    server: RecordServer,
    dir: TempDir,
}

impl Cluster {
    /// Stream 1 is `/in`, with this many records. Stream 2 is `/ttl`, and 3 is internal.
    /// A node's probe takes id 4.
    async fn start(records: usize) -> Self {
        let server = RecordServer::start().await;
        server.create("/in", records, None).await;
        server.create("/ttl", 3, Some(3600)).await;
        server.create("/_sys/groups/a", 0, None).await;
        server.contents().requests.clear();
        Self {
            server,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn variables(&self) -> [(&str, &str); 3] {
        [
            ("AEDILE_META_URL", &self.server.meta_url),
            ("AEDILE_STORAGE", &self.server.storage),
            ("AEDILE_PICOMQ_URL", &self.server.url),
        ]
    }

    fn node(&self) -> Node {
        Node::start_with("a", self.dir.path(), &[], &self.variables())
    }

    /// Returns the exit code and all output.
    fn aedile(&self, line: &str) -> String {
        let arguments: Vec<_> = line.split_whitespace().collect();
        let output = binary::run_with(&arguments, &self.variables());
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        format!("exit {}\n{text}", output.status.code().unwrap())
    }

    fn deploy(&self, module: &[u8], config: &Value, flags: &str) -> String {
        let path = self.dir.path().join("job.wasm");
        fs::write(&path, module).unwrap();
        let grants = grants(module).join(" --grant ");
        self.aedile(&format!(
            "plugin deploy {} --grant {grants} --plugin-config {config} {flags}",
            path.display()
        ))
    }

    fn call(&self, input: &Value) -> String {
        self.aedile(&format!(
            "plugin run capabilities --json --wait 2m --input {input}"
        ))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_is_limited_by_its_offset_size_and_prefix() {
    let cluster = Cluster::start(3).await;
    assert_contains(&cluster.deploy(&MODULE, &json!({}), ""), "exit 0");
    let check = binary::run_with(&["check"], &cluster.variables()[..2]);
    assert_contains(
        &binary::unwrapped(&String::from_utf8_lossy(&check.stdout)),
        "fail without PicoMQ's API",
    );
    let _node = cluster.node();
    for (input, expected) in [
        (json!({"create": "/out"}), "Ok(5)"),
        (json!({"create": "/out"}), "Ok(5)"),
        (json!({"create": "/out/../in"}), "InvalidArgument"),
        (json!({"create": "/other"}), "Denied"),
        (json!({"append": [2, 900_000, 5, 0]}), "Ok(2)"),
        (json!({"append": [2, 1, 5, 0]}), "WrongOffset(2)"),
        (json!({"append": [0, 1, 5, 2]}), "InvalidArgument"),
        (json!({"append": [10_001, 1, 5, 2]}), "LimitExceeded"),
        (json!({"append": [5, 900_000, 5, 2]}), "LimitExceeded"),
        (json!({"append": [1, 2_000_000, 5, 2]}), "LimitExceeded"),
        (
            json!({"append": [1, 1, 1, 3]}),
            "needs the grant `records.append:/in`",
        ),
        (json!({"append": [1, 1, 3, 0]}), "internal"),
    ] {
        assert_contains(&cluster.call(&input), expected);
    }
    for (fault, offset, expected) in [
        (Fault::Refused(403), 2, "must allow the operation Append"),
        (Fault::GatewayTimeout, 2, "Unknown"),
        (Fault::LostResponse, 3, "Unknown"),
    ] {
        cluster.server.contents().faults.push_back(fault);
        assert_contains(
            &cluster.call(&json!({"append": [1, 1, 5, offset]})),
            expected,
        );
    }
    for grant in ["", ":", ":out", ":/out*", ":/_sys"] {
        assert_contains(
            &cluster.aedile(&format!("plugin grant capabilities records.append{grant}")),
            "exit 2",
        );
    }
    assert_contains(
        &cluster.aedile("plugin grant capabilities records.append:/other"),
        "exit 0",
    );
    assert_contains(
        &cluster.aedile("plugin revoke capabilities records.append:/out"),
        "exit 0",
    );
    assert_contains(&cluster.call(&json!({"append": [1, 1, 5, 4]})), "Denied");
    let lengths: Vec<_> = cluster
        .server
        .contents()
        .streams
        .values()
        .map(Vec::len)
        .collect();
    assert_eq!(lengths, [0, 3, 4, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_runs_read_records_unless_that_extends_a_ttl() {
    const SKIPPED: &str = "not exercised: reading /ttl would extend its TTL";
    let cluster = Cluster::start(3).await;
    let deploy = |stream, count, flags| {
        cluster.deploy(
            &MODULE,
            &json!({"call": {"expect": [stream, count]}}),
            flags,
        )
    };
    assert_contains(&deploy(1, 0, ""), "first tick failed");
    assert_contains(&deploy(1, 3, ""), "exit 0");
    for output in [deploy(2, 3, "--every 1s"), cluster.aedile("plan")] {
        assert_contains(&output, "exit 0");
        assert_contains(&output, SKIPPED);
    }
    assert_eq!(
        cluster.server.contents().requests,
        ["HEAD /in", "GET /in"].repeat(2)
    );

    let recorded = async |text| {
        until(text, BOUND, async || {
            cluster
                .aedile("runs --all --json")
                .contains(text)
                .then_some(())
        })
        .await;
    };
    assert_contains(&deploy(1, 3, "--canary 1"), "exit 0");
    cluster
        .server
        .contents()
        .streams
        .get_mut("/in")
        .unwrap()
        .pop();
    let _node = cluster.node();
    recorded("canary-failed").await;
    until("the rollback", BOUND, async || {
        cluster
            .aedile("plugin history capabilities")
            .contains("rollback")
            .then_some(())
    })
    .await;
    assert_contains(&deploy(2, 4, "--canary 1 --wait 2m"), "the canary waits");
    recorded(SKIPPED).await;
    deploy(1, 2, "--wait 2m");
    deploy(1, 2, "--canary 1 --limit commands=99");
    recorded("records read: 2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_redrive_copies_each_record_once_whatever_happens_to_its_appends() {
    const COUNT: usize = 9000;
    let cluster = Cluster::start(COUNT).await;
    let module = build(
        Language::Rust,
        "examples/rust-dead-letter-redrive",
        "dead-letter-redrive",
    );
    assert_contains(
        &cluster.deploy(&module, &json!({"source": "/in", "target": "/out"}), ""),
        "exit 0",
    );
    assert_contains(
        &cluster.aedile("plan --json"),
        "/out (stream 4) from offset 8000 to 9000",
    );
    assert!(!cluster.server.contents().streams.contains_key("/out"));

    let faults = [
        Fault::LostResponse,
        Fault::Delayed,
        Fault::None,
        Fault::Overtaken,
        Fault::Refused(503),
        Fault::GatewayTimeout,
    ];
    cluster.server.contents().faults.extend(faults);
    // Each fault ends at most one pass, and each pass is a new leader.
    for _ in faults {
        cluster.aedile("run --until-idle");
    }
    assert_contains(&cluster.aedile("run --until-idle"), "exit 0");
    let contents = cluster.server.contents();
    assert!(contents.faults.is_empty());
    let copies = contents.streams["/out"]
        .iter()
        .filter_map(|record| record["headers"]["redrive-1-5"].as_str());
    assert!(copies.eq((0..COUNT).map(|offset| offset.to_string())));
}

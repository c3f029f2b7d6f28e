//! Rules and commands by name, on the registries of released PicoMQ versions.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_state::{Command, Dialect, StreamId};
use aedile_tests_support::binary::unwrapped;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::mock_api::{name, topic};
use aedile_tests_support::picomq::{Picomq, assert_contains};

/// Plans the trims of these retention rules. A plan sends nothing to the URL.
fn plan(pico: &Picomq, dialect: Dialect, rules: &str) -> String {
    let config = format!("[plugins.retention]\nenabled = true\nconfig.rules = [{rules}]");
    std::fs::write(pico.dir().join("aedile.toml"), config).unwrap();
    let flags = "--config DIR/aedile.toml --trust-dialect --picomq-url http://127.0.0.1:1";
    pico.aedile(0, &format!("plan --dialect {dialect} {flags}"))
}

fn first_partition() -> Command {
    name(&format!("log/partition/{:032}/0", 0), 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_falls_under_its_rule_however_either_is_spelled() {
    const WEEK: &str = "{ streams = '/', max-age = '7d' }";
    for dialect in [Dialect::Proposer, Dialect::Retention] {
        let mut pico = Picomq::new(Kind::Sqlite, dialect, 5).await;
        pico.send(vec![topic("/logs.audit.eu"), first_partition()])
            .await;
        assert_contains(&plan(&pico, dialect, WEEK), "stream 0 from offset 5");
        for prefix in ["/logs/audit/", "/logs.audit."] {
            let rules = format!("{WEEK}, {{ streams = '{prefix}', max-age = '100y' }}");
            let output = plan(&pico, dialect, &rules);
            assert!(!output.contains("TrimStream"), "{output}");
            assert!(
                !output.contains(&format!("{prefix:?} matches no stream")),
                "{output}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_rule_matches_an_internal_stream() {
    for (dialect, key) in [
        (Dialect::Kafka, "/_sys/groups/61"),
        (Dialect::Retention, "log/group/61"),
    ] {
        let mut pico = Picomq::new(Kind::Sqlite, dialect, 5).await;
        pico.send(vec![name(key, 0)]).await;
        let output = plan(&pico, dialect, "{ streams = '/', max-age = '7d' }");
        assert_contains(&output, "matches no stream");
        assert!(!output.contains("TrimStream"), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_host_refuses_to_trim_an_internal_stream_by_id() {
    let text = r#";; grants: commands.trim-stream
        (import "aedile:maintenance/commands@0.1.0" "trim-stream" (func $trim (param i32 i32 i32)))
        (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
            (i64.store (i32.const 4104) (i64.const 1))
            (i64.store (i32.const 4112) (i64.const 5))
            (call $trim (i32.const 4096) (i32.const 1) (i32.const 2048))
            (i32.const 1024))"#;
    for (key, start) in [("/orders", 5), ("/_sys/groups/61", 0)] {
        let mut pico = Picomq::new(Kind::Sqlite, Dialect::Kafka, 5).await;
        pico.send(vec![name(key, 0)]).await;
        let module = aedile_tests_support::guests::module("trim", text);
        std::fs::write(pico.dir().join("trim.wasm"), module).unwrap();
        let settings = "grants = ['commands.trim-stream']";
        std::fs::write(pico.dir().join("trim.toml"), settings).unwrap();
        pico.aedile(
            0,
            "run --until-idle --plugin-dir DIR --dialect kafka --trust-dialect",
        );
        let stream = pico.state().await.stream(StreamId(0)).unwrap();
        assert_eq!(stream.start_offset, start, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_record_version_is_reported_and_nothing_is_trimmed() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Retention, 5).await;
    let mut record = topic("/logs/api");
    if let Command::PutKv { value, .. } = &mut record {
        value[0] = 4;
    }
    pico.send(vec![record, first_partition()]).await;
    let plan = plan(
        &pico,
        Dialect::Retention,
        "{ streams = '/', max-age = '7d' }",
    );
    assert!(!plan.contains("TrimStream"), "{plan}");
    for output in [plan, pico.aedile(0, "check"), pico.aedile(0, "status")] {
        assert_contains(&unwrapped(&output), "record version 4");
    }
}

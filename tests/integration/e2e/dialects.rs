//! The commands on every dialect of PicoMQ.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_state::Dialect::{self, Base, Kafka, Proposer, Retention};
use aedile_state::{Command, CompactRequest, NodeId, ObjectId, Operation, Sender, StreamId};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::for_each_database;
use aedile_tests_support::inspect;
use aedile_tests_support::operator::Module;
use aedile_tests_support::picomq::{NODE, Picomq, assert_contains, register};
use aedile_tests_support::wait::until;
use serde_json::json;

for_each_database!(
    one_pass_leaves_what_each_fixture_states,
    a_log_written_before_picomq_starts_can_be_converted
);

async fn one_pass_leaves_what_each_fixture_states(kind: Kind) {
    for dialect in [Kafka, Proposer, Retention] {
        for name in ["log", "snap"] {
            let (mut pico, expected) = Picomq::fixture(kind, dialect, name).await;
            let (last, lease) = (pico.last().await, inspect::lease(&mut pico.raw).await);
            let flags = if name == "log" && dialect == Retention {
                "--dialect retention --trust-dialect"
            } else {
                ""
            };
            pico.aedile(0, &format!("run --until-idle {flags}"));
            let (_, state) = pico.accepted_after(last).await;
            assert_eq!(
                json!(state.counts().marks),
                expected["marks_left"],
                "{dialect} {name}"
            );
            assert_eq!(
                json!(inspect::reservations(&state)),
                expected["reservations_left"]
            );
            let files = inspect::files(&pico.dir().join("objects"));
            for (list, is_retained) in [("must_be_gone", false), ("must_remain", true)] {
                for key in expected[list].as_array().unwrap() {
                    assert_eq!(
                        files.contains_key(key.as_str().unwrap()),
                        is_retained,
                        "{dialect} {name} {key}"
                    );
                }
            }
            assert_eq!(inspect::lease(&mut pico.raw).await, lease);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_guess_between_proposer_and_retention_deletes_no_live_object() {
    let (mut pico, _) = Picomq::fixture(Kind::Sqlite, Proposer, "log").await;
    for flags in ["--dialect retention", "--trust-dialect"] {
        let output = pico.aedile(
            6,
            &format!("run --until-idle --enable orphans,trimmed --orphan-grace 0s {flags}"),
        );
        assert_contains(&output, "3 marks on which they disagree");
        assert_contains(&output, "kept until the dialect is known: 3 marks");
        let live = inspect::live(&pico.state().await);
        assert_eq!(
            live.iter().filter(|&&id| pico.path(id).exists()).count(),
            75
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_dialect_is_exported_for_a_plugin_test() {
    for &dialect in Dialect::ALL {
        let mut pico = Picomq::new(Kind::Sqlite, dialect, 6).await;
        pico.destroy(&[4, 5]).await;
        let last = pico.snapshot().await;
        pico.send(vec![Command::ExpirePreparedObjects { now_ms: 0 }])
            .await;
        let status = pico.json(&format!("status --dialect {dialect}"));
        assert_eq!(status["dialect"]["name"], dialect.name());
        let module = Module::noter("noter", "0.1.0", "version", "1");
        std::fs::write(pico.dir().join("noter.wasm"), &module.bytes).unwrap();
        pico.aedile(0, "state export DIR/state");
        assert_contains(
            &pico.aedile(0, "plugin test DIR/noter.wasm --state DIR/state"),
            "noter/version",
        );
        pico.aedile(0, "run --until-idle");
        assert_eq!(pico.stored(6), [0, 1, 2, 3]);
        pico.accepted_after(last).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_contradicted_dialect_or_an_unknown_format_changes_nothing() {
    let mut pico = Picomq::new(Kind::Sqlite, Kafka, 2).await;
    pico.destroy(&[1]).await;
    let before = (
        pico.raw.tables().await.unwrap(),
        inspect::lease(&mut pico.raw).await,
    );
    let next = pico.last().await + 1;
    let commands = ["run --until-idle", "check", "hold add 0", "lease freeze"];
    for command in commands {
        assert_contains(
            &pico.aedile(2, &format!("{command} --dialect base")),
            "is in kafka",
        );
    }
    assert!(pico.raw.append(next, &[0, 1, 0, 0, 0, 99]).await.unwrap());
    for command in commands {
        let output = pico.aedile(4, command);
        assert_contains(
            &output,
            &format!("row {next} of the log is not a supported PicoMQ format"),
        );
        assert_contains(&output, "base, auth, kafka, proposer or retention");
    }
    assert_eq!(
        (
            pico.raw.tables().await.unwrap(),
            inspect::lease(&mut pico.raw).await
        ),
        before
    );
    assert_eq!((pico.last().await, pico.stored(2)), (next, vec![0, 1]));

    let frozen = "UPDATE meta_lease SET holder = 'frozen by ann', expires_at_ms = 9000000000000";
    pico.raw.run(frozen).await.unwrap();
    assert_contains(&pico.aedile(4, "check"), "aedile lease unfreeze");
    pico.aedile(0, "lease unfreeze");
    assert_eq!(inspect::lease(&mut pico.raw).await.unwrap().expires, 0);
}

async fn a_log_written_before_picomq_starts_can_be_converted(kind: Kind) {
    let mut pico = Picomq::empty(kind, Retention).await;
    assert_contains(
        &pico.aedile(0, "plugin enable orphans"),
        "aedile log convert --dialect",
    );
    pico.aedile(0, "plugin enable scrub");
    assert_eq!(pico.json("log convert --dialect retention")["keys"], 2);
    pico.aedile(0, "plugin disable scrub");
    pico.start().await;
    let (_, state) = pico.accepted_after(0).await;
    assert_eq!((state.counts().keys, state.live_nodes().count()), (3, 1));
    assert_contains(&pico.aedile(2, "log convert --dialect kafka"), "row 4");
}

#[tokio::test(flavor = "multi_thread")]
async fn orphans_reclaims_exactly_the_parts_of_a_trimmed_composite_once_verified() {
    let mut pico = Picomq::new(Kind::Sqlite, Retention, 8).await;
    let (
        Sender {
            node,
            epoch: node_epoch,
        },
        stream,
    ) = (NODE, StreamId(0));
    for (id, parts) in [(8, [0, 1, 2]), (9, [3, 4, 5])] {
        pico.upload(
            id,
            &aedile_tests_support::catalog::faults::composite(&parts),
        );
        let request = CompactRequest {
            object: ObjectId(id),
            object_size: 300,
            stream,
            stream_epoch: 1,
            start_offset: parts[0],
            end_offset: parts[2] + 1,
            attributes: 1,
            sources: parts.map(ObjectId).into(),
            operations: vec![Operation::KeepData; 3],
        };
        pico.send(vec![
            Command::PrepareObject {
                node,
                node_epoch,
                count: 1,
                ttl_ms: 1,
                now_ms: 0,
            },
            Command::CompactStreamObject {
                node,
                node_epoch,
                now_ms: 0,
                request,
            },
        ])
        .await;
    }
    // The second composite is trimmed only in part, and keeps all its parts.
    pico.send(vec![Command::TrimStream {
        node,
        node_epoch,
        stream,
        epoch: 1,
        new_start_offset: 4,
    }])
    .await;
    pico.clean().await;
    pico.snapshot().await;
    let sweep = "run --until-idle --enable orphans --orphan-grace 0s";
    assert_contains(&pico.aedile(6, sweep), "is not verified");
    assert_eq!(pico.stored(10), [0, 1, 2, 3, 4, 5, 6, 7, 9]);

    pico.send(vec![Command::ExpirePreparedObjects { now_ms: 0 }])
        .await;
    let mut aedile = pico.node("anna", &[]);
    logged(&aedile, "leading").await;
    let index = pico.snapshot().await;
    until("a verification", BOUND, async || {
        (pico.json("status")["dialect"]["verified_index"] == index).then_some(())
    })
    .await;
    assert_eq!(aedile.stop(), Some(0));
    pico.aedile(0, sweep);
    assert_eq!(pico.stored(10), [3, 4, 5, 6, 7, 9]);
}

/// Four closed streams of one object each: two partitions of `/logs/api`, a consumer
/// group's log, and one without a name.
async fn topics(dialect: Dialect) -> Picomq {
    let mut pico = Picomq::empty(Kind::Sqlite, dialect).await;
    pico.start().await;
    let mut commands = vec![aedile_tests_support::mock_api::topic("/logs/api")];
    let partition = |index: u8| Some(format!("log/partition/{:032}/{index}", 0));
    for key in [
        partition(0),
        partition(1),
        Some("log/group/61".to_owned()),
        None,
    ] {
        let stream = pico.stream(1).await;
        let value = [&[1][..], &stream.0.to_be_bytes()].concat();
        commands.extend(key.map(|key| Command::PutKv { key, value }));
        commands.push(Command::CloseStream {
            node: NODE.node,
            node_epoch: NODE.epoch,
            stream,
            epoch: 1,
        });
    }
    pico.send(commands).await;
    pico
}

#[track_caller]
fn configured(pico: &Picomq, code: i32, command: &str, plugin: &str, settings: &str) -> String {
    std::fs::write(
        pico.dir().join("aedile.toml"),
        format!("[plugins.{plugin}]\nenabled = true\n{settings}"),
    )
    .unwrap();
    pico.aedile(
        code,
        &format!("{command} --config DIR/aedile.toml --trust-dialect"),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn only_streams_that_certainly_have_no_name_are_deleted() {
    let pass = |pico: &Picomq| {
        configured(
            pico,
            0,
            "run --until-idle",
            "retention",
            "config.delete-unnamed-after = '1d'",
        )
    };
    for dialect in [Base, Retention] {
        let mut pico = topics(dialect).await;
        pico.snapshot().await;
        let key = "streams/v3/next".to_owned();
        pico.send(vec![Command::PutKv {
            key: key.clone(),
            value: vec![3],
        }])
        .await;
        assert_contains(&pass(&pico), "no stream is deleted");
        pico.send(vec![Command::DeleteKv { key }, register(NodeId(2))])
            .await;
        if dialect.has_senders() {
            assert_contains(&pass(&pico), "owned by live node 1");
            pico.stop().await;
        }
        assert_eq!(pico.state().await.counts().streams, 4);
        pass(&pico);
        assert_eq!(pico.stored(4), [0, 1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_take_stream_names_and_report_rules_that_cannot_act() {
    let (new, old) = (topics(Retention).await, topics(Base).await);
    new.aedile(5, "hold add stream:logs.api");
    assert_eq!(new.json("hold list")["holds"].as_array().unwrap().len(), 2);
    assert_contains(&new.aedile(0, "hold list"), "stream 1 (/logs/api)");
    assert_contains(&new.aedile(0, "explain 0"), "/logs/api");
    new.aedile(2, "hold add stream:/logs");
    new.aedile(0, "hold rm stream:/logs/api");
    assert_eq!(new.json("hold list")["holds"], json!([]));

    let ttl = "kv-prefixes = ['top']\nconfig.rules = [{ prefix = 'top', ttl = '1h' }]";
    assert_contains(
        &configured(&new, 2, "run --until-idle", "kv-ttl", ttl),
        "PicoMQ's own keys",
    );
    assert_contains(
        &configured(&old, 0, "check", "kv-ttl", ttl),
        "PicoMQ's own keys",
    );
    let rule = "config.rules = [{ streams = '/other/', max-age = '1d' }]";
    assert_contains(
        &configured(&new, 0, "check", "retention", rule),
        "cannot act",
    );
    assert_contains(
        &configured(&old, 0, "check", "retention", rule),
        "matches no stream",
    );
}

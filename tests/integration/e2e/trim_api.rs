//! Trims through a mock of PicoMQ's HTTP API. Each test scripts the requests that it expects.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_state::{Command, Dialect, NodeId, StreamId};
use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::mock_api::{Api, assert_counted, name, topic};
use aedile_tests_support::picomq::{NODE, Picomq, assert_contains};

/// The response to `HEAD` for the test's stream.
const OFFSETS: &str = "200 OK\r\nPico-Start-Seq: 0\r\nPico-Next-Seq: 5";

fn trim(new_start_offset: u64) -> Vec<Command> {
    vec![Command::TrimStream {
        node: NODE.node,
        node_epoch: NODE.epoch,
        stream: StreamId(0),
        epoch: 1,
        new_start_offset,
    }]
}

/// A cluster whose stream `/logs/api` has five records, all due for trimming.
async fn cluster(dialect: Dialect) -> Picomq {
    let mut pico = Picomq::new(Kind::Sqlite, dialect, 5).await;
    let names = if dialect.has_senders() {
        vec![
            topic("/logs.api"),
            name(&format!("log/partition/{:032}/3", 0), 0),
        ]
    } else {
        vec![name("/logs/api", 0)]
    };
    pico.send(names).await;
    let config = format!(
        "dialect = '{dialect}'\n[plugins.retention]\nenabled = true\nconfig.rules = [{{ streams = '/', max-age = '1d' }}]"
    );
    std::fs::write(pico.dir().join("aedile.toml"), config).unwrap();
    pico
}

fn pass(pico: &Picomq, api: &Api) -> Node {
    node(pico, api, "--until-idle")
}

fn node(pico: &Picomq, api: &Api, flag: &str) -> Node {
    let config = format!("--config={}/aedile.toml", pico.dir().display());
    pico.node(
        "a",
        &[
            &config,
            flag,
            "--trust-dialect",
            "--picomq-url",
            &api.url(),
            "--picomq-token=dummy-token",
        ],
    )
}

async fn start_offset(pico: &mut Picomq) -> u64 {
    pico.state().await.stream(StreamId(0)).unwrap().start_offset
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trim_reaches_the_owner_and_a_lost_reply_is_not_retried() {
    for (dialect, prefix, target) in [
        (Dialect::Base, "/", "/logs/api "),
        (Dialect::Retention, "topic/", "/logs/api?partition=3 "),
    ] {
        let (mut pico, entry, owner) = (cluster(dialect).await, Api::start(), Api::start());
        pico.send(vec![Command::RegisterNode {
            node: NodeId(2),
            node_epoch: 1,
            http_address: owner.url(),
            slots: 1,
        }])
        .await;
        let plan = pico.aedile(
            0,
            &format!(
                "plan --config DIR/aedile.toml --trust-dialect --picomq-url {}",
                entry.url()
            ),
        );
        assert_contains(&plan, "stream 0 from offset 5");

        let pass = pass(&pico, &entry);
        entry.identify(&mut pico, prefix).await;
        let redirect = format!("307 Moved\r\nLocation: {}{target}", owner.url());
        entry.expect(&["HEAD", target]).await.reply(&redirect).await;
        owner.expect(&["HEAD", target]).await.reply(OFFSETS).await;
        let request = owner.expect(&["POST", target, "pico-trim-seq: 5\r"]).await;
        pico.send(trim(5)).await;
        drop(request);
        assert_eq!(owner.finish(pass).await, Some(0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_hold_or_a_reused_name_stops_the_trim() {
    let hold = Command::PutKv {
        key: format!("{}stream/0/a", aedile_control::hold::PREFIX),
        value: Vec::new(),
    };
    for (change, reason) in [
        (hold, "is held"),
        (name("/logs/api", 9), "does not lead to stream 0"),
    ] {
        let (mut pico, api) = (cluster(Dialect::Base).await, Api::start());
        let pass = pass(&pico, &api);
        api.identify(&mut pico, "/").await;
        let head = api.expect(&["HEAD"]).await;
        pico.send(vec![change]).await;
        head.reply(OFFSETS).await;
        api.finish(pass).await;
        assert_contains(
            &std::fs::read_to_string(pico.dir().join("a.log")).unwrap(),
            reason,
        );
        assert_eq!(start_offset(&mut pico).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_trimmed_in_a_twin_cluster_or_under_a_name_prefix() {
    let (mut pico, mut twin) = (cluster(Dialect::Base).await, cluster(Dialect::Base).await);
    let api = Api::start();
    let node = pass(&pico, &api);
    api.identify(&mut twin, "/").await;
    assert_ne!(api.finish(node).await, Some(0));

    let api = Api::start();
    let node = pass(&pico, &api);
    api.identify(&mut pico, "/tenant/").await;
    assert_ne!(api.finish(node).await, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contradictory_offsets_or_a_redirect_elsewhere_stop_the_trim() {
    let mut pico = cluster(Dialect::Base).await;
    let unregistered = Api::start();
    for response in [
        OFFSETS.replace("Seq: 0", "Seq: 1"),
        format!("307 Moved\r\nLocation: {}/logs/api", unregistered.url()),
    ] {
        let api = Api::start();
        let again = pass(&pico, &api);
        api.identify(&mut pico, "/").await;
        api.expect(&["HEAD"]).await.reply(&response).await;
        api.finish(again).await;
    }
    unregistered.assert_idle();
    assert_eq!(start_offset(&mut pico).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trim_through_the_api_is_counted() {
    let (mut pico, api) = (cluster(Dialect::Base).await, Api::start());
    let node = node(&pico, &api, "--admin=127.0.0.1:0");
    api.identify(&mut pico, "/").await;
    api.expect(&["HEAD"]).await.reply(OFFSETS).await;
    let request = api.expect(&["POST"]).await;
    pico.send(trim(5)).await;
    request.reply("200 OK\r\nPico-Start-Seq: 5").await;
    assert_counted(&node, "TrimStream").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trimming_through_the_log_warns() {
    let mut pico = cluster(Dialect::Base).await;
    for command in ["check", "plan", "run --until-idle"] {
        assert_contains(
            &pico.aedile(0, &format!("{command} --config DIR/aedile.toml")),
            "set --picomq-url",
        );
    }
    assert_eq!(start_offset(&mut pico).await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_stream_is_trimmed_after_its_owner_reopens_it() {
    for (dialect, prefix) in [(Dialect::Kafka, "/"), (Dialect::Retention, "topic/")] {
        let (mut pico, api) = (cluster(dialect).await, Api::start());
        let (node, node_epoch, stream) = (NODE.node, NODE.epoch, StreamId(0));
        pico.send(vec![Command::CloseStream {
            node,
            node_epoch,
            stream,
            epoch: 1,
        }])
        .await;
        let plan = "plan --config DIR/aedile.toml --trust-dialect";
        assert_contains(&pico.aedile(0, plan), "skipped 1 closed streams");
        let plan = pico.aedile(0, &format!("{plan} --picomq-url {}", api.url()));
        assert_contains(&plan, "stream 0 from offset 5");

        let pass = pass(&pico, &api);
        api.identify(&mut pico, prefix).await;
        let head = api.expect(&["HEAD"]).await;
        let epoch = 2;
        pico.send(vec![Command::OpenStream {
            node,
            node_epoch,
            stream,
            epoch,
        }])
        .await;
        head.reply(OFFSETS).await;
        let request = api.expect(&["POST", "pico-trim-seq: 5\r"]).await;
        pico.send(vec![Command::TrimStream {
            node,
            node_epoch,
            stream,
            epoch,
            new_start_offset: 5,
        }])
        .await;
        request.reply("200 OK\r\nPico-Start-Seq: 5").await;
        assert_eq!(api.finish(pass).await, Some(0));
    }
}

//! Records, conditional deletes, file quotas, `wasi:http` and progress, on running nodes.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::sync::{Arc, LazyLock};

use aedile_control::RuntimeOptions;
use aedile_engine::{Grant, Grants, LoadError};
use aedile_ops::follow::{Event, Follower};
use aedile_ops::runs::RunFeed;
use aedile_outbound::{PicomqApi, Services};
use aedile_state::{Command, Dialect, NodeId, StreamId};
use aedile_tests_examples::{Language, Pair, build, engine};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::{Api, name, topic};
use aedile_tests_support::picomq::{NODE, Picomq, assert_contains, register};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

const NAME: &str = "capabilities";

/// A component, because core modules cannot import WASI.
pub(crate) static MODULE: LazyLock<Arc<[u8]>> = LazyLock::new(|| {
    let core = build(Language::Rust, "tests/examples/guests/capabilities", NAME);
    let mut encoder = wit_component::ComponentEncoder::default();
    encoder.module(&core).unwrap().encode().unwrap().into()
});

/// The grants that a module requests, with appends limited to `/out`.
pub(crate) fn grants(module: &[u8]) -> Vec<String> {
    let grants = engine().inspect(module).unwrap().manifest.grants;
    grants
        .iter()
        .map(|grant| grant.to_string().replace("append", "append:/out"))
        .collect()
}

/// A cluster in which `/a` is stream 0, with offsets 0 to 3 committed.
async fn cluster(dialect: Dialect) -> Picomq {
    let mut pico = Picomq::new(Kind::Sqlite, dialect, 4).await;
    pico.send(vec![name("/a", 0)]).await;
    fs::write(pico.dir().join("capabilities.wasm"), &*MODULE).unwrap();
    let grants = grants(&MODULE);
    fs::write(
        pico.dir().join("capabilities.toml"),
        format!("grants = {grants:?}"),
    )
    .unwrap();
    pico
}

async fn start(pico: &Picomq, configure: impl Fn(&mut RuntimeOptions, &mut Services)) -> Pair {
    let pair = Pair::start(&pico.url(), pico.dir(), configure).await;
    pair.wait_for_plugin(NAME).await;
    pair
}

async fn with_api(pico: &Picomq, api: &Api) -> Pair {
    let client = PicomqApi::new(&api.url(), Some("dummy-token")).unwrap();
    start(pico, |_, services| services.picomq = Some(client.clone())).await
}

async fn with_origin(pico: &Picomq, server: &Api) -> (Pair, String) {
    let secret = pico.dir().join("secret");
    fs::write(&secret, "Bearer long-secret").unwrap();
    let entry = format!(
        "{NAME}={} Authorization=file:{}",
        server.url(),
        secret.display()
    );
    let pair = start(pico, |_, services| services.http.allow(&entry).unwrap()).await;
    (pair, server.url().replace("http://", ""))
}

async fn call(pair: &Pair, input: Value) -> String {
    pair.run(NAME, &input).await.summary
}

/// Makes a call while `serve` plays the other side.
async fn served(pair: &Pair, input: Value, serve: impl Future<Output = ()>) -> String {
    tokio::join!(call(pair, input), serve).0
}

async fn head(api: &Api, end: u64) {
    let offsets = format!("200 OK\r\nPico-Start-Seq: 0\r\nPico-Next-Seq: {end}");
    api.expect(&["HEAD /a "]).await.reply(&offsets).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_read_from_the_owner_including_its_write_ahead_log() {
    let (mut pico, api) = (cluster(Dialect::Base).await, Api::start());
    let pair = with_api(&pico, &api).await;
    let ends = served(&pair, json!({"read": [0, 0, 0]}), async {
        api.identify(&mut pico, "/").await;
        head(&api, 9).await;
    });
    assert_eq!(ends.await, "Ok(([], 0, 0..9))");

    let records = r#"[{"seq":5,"timestamp":1,"body":"a"},{"seq":7,"timestamp":1,"body":"b"}]"#;
    let endless = "x".repeat(9 << 20);
    for (body, expected) in [
        (records, "Ok(([5, 7], 8, 0..9))"),
        (
            r#"[{"seq":4,"timestamp":1,"body":"a"}]"#,
            "not a batch of records",
        ),
        (&endless, "host-call-bytes limit of 1048576"),
    ] {
        let read = served(&pair, json!({"read": [0, 5, 2]}), async {
            head(&api, 9).await;
            let mut request = api.expect(&["GET /a?format=json&seq=5&count=2&"]).await;
            request
                .write(&format!(
                    "HTTP/1.1 200 OK\r\nPico-Next-Seq: 8\r\n\r\n{body}"
                ))
                .await;
        });
        assert_contains(&read.await, expected);
    }
    assert_contains(
        &served(&pair, json!({"read": [0, 10, 1]}), head(&api, 9)).await,
        "past the end",
    );
    assert_contains(
        &call(&pair, json!({"read": [7, 0, 1]})).await,
        "has no name",
    );

    let inside_batch = served(&pair, json!({"read": [0, 7, 2]}), async {
        head(&api, 9).await;
        let request = api.expect(&["seq=7&count=2&"]).await;
        request
            .reply_with("400 Bad Request", "[BUG] expect load blocks")
            .await;
        // The search begins where the last batch seemed to start.
        let request = api.expect(&["seq=5&count=4&"]).await;
        request
            .reply_with("400 Bad Request", "[BUG] expect load blocks")
            .await;
        let request = api.expect(&["seq=4&count=5&"]).await;
        request
            .reply_with("200 OK\r\nPico-Next-Seq: 8", records)
            .await;
    });
    assert_eq!(inside_batch.await, "Ok(([7], 8, 0..9))");

    let replaced = served(&pair, json!({"read": [0, 5, 2]}), async {
        head(&api, 9).await;
        let request = api.expect(&["GET /a?"]).await;
        let other = pico.stream(1).await;
        pico.send(vec![name("/a", other.0)]).await;
        request
            .reply_with("200 OK\r\nPico-Next-Seq: 8", records)
            .await;
    });
    assert_contains(&replaced.await, "has been deleted");
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_delete_seals_first_and_stops_if_the_stream_has_moved() {
    let (mut pico, api) = (cluster(Dialect::Base).await, Api::start());
    let pair = with_api(&pico, &api).await;
    for (ends, reason) in [
        (json!([[0, 3]]), "ends at offset 4 or later, not at 3"),
        (json!([]), "must list exactly"),
        (json!([[0, 9], [1, 0]]), "must list exactly"),
        (json!([[0, 9], [0, 8]]), "twice"),
    ] {
        assert_contains(
            &call(&pair, json!({"delete-at": ["/a", ends]})).await,
            reason,
        );
    }
    let delete = || json!({"delete-at": ["/a", [[0, 9]]]});
    let seal = async |status| {
        head(&api, 9).await;
        let request = api.expect(&["POST /a ", "pico-closed: true", "pico-match-seq: 9"]);
        request.await.reply(status).await;
    };
    let moved = served(&pair, delete(), async {
        api.identify(&mut pico, "/").await;
        head(&api, 10).await;
    });
    assert_contains(&moved.await, "ends at offset 10, not at 9");
    assert_contains(
        &served(&pair, delete(), seal("412 Precondition Failed")).await,
        "has received data",
    );
    assert_contains(
        &served(&pair, delete(), seal("403 Forbidden")).await,
        "answered 403",
    );
    let moved = served(&pair, delete(), async {
        seal("200 OK").await;
        head(&api, 10).await;
    });
    assert_contains(&moved.await, "ends at offset 10, not at 9");

    let deleted = served(&pair, delete(), async {
        seal("200 OK").await;
        head(&api, 9).await;
        let request = api.expect(&["DELETE /a "]).await;
        pico.send(vec![Command::DeleteKv { key: "/a".into() }])
            .await;
        request.reply("204 No Content").await;
    });
    assert_eq!(deleted.await, "Ok(Answer::Applied)");
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_delete_of_several_partitions_sends_no_seal() {
    let mut pico = cluster(Dialect::Base).await;
    let api = Api::start();
    pico.send(vec![topic("/t")]).await;
    for index in 0..2 {
        let stream = pico.stream(1).await;
        pico.send(vec![name(
            &format!("log/partition/{:032}/{index}", 0),
            stream.0,
        )])
        .await;
    }
    let pair = with_api(&pico, &api).await;
    let deleted = served(
        &pair,
        json!({"delete-at": ["/t", [[1, 9], [2, 9]]]}),
        async {
            api.identify(&mut pico, "/").await;
            for _ in 0..2 {
                let request = api.expect(&["HEAD /t?partition="]).await;
                request
                    .reply("200 OK\r\nPico-Start-Seq: 0\r\nPico-Next-Seq: 9")
                    .await;
            }
            let request = api.expect(&["DELETE /t "]).await;
            pico.send(vec![Command::DeleteKv {
                key: "topic/t".into(),
            }])
            .await;
            request.reply("204 No Content").await;
        },
    );
    assert_eq!(deleted.await, "Ok(Answer::Applied)");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_composed_within_a_quota_that_survives_a_failover() {
    let pico = cluster(Dialect::Base).await;
    let mut pair = start(&pico, |options, _| options.quotas.file_bytes = Some(12)).await;
    let over = "`bucket.put` would bring the job's files to 13 bytes, above their quota of 12";
    for (input, expected) in [
        (json!({"put": ["a", "123"]}), "Ok(())"),
        (json!({"put": ["b", "45"]}), "Ok(())"),
        (json!({"compose": [["a", "x"], "c"]}), "not in the store"),
        (
            json!({"compose": [["a", "b", "a"], "c"]}),
            "`bucket.compose` would bring",
        ),
        (json!({"compose": [["a", "b", "a"], "a"]}), "Ok(8)"),
        (json!({"put": ["c", "678"]}), over),
    ] {
        assert_contains(&call(&pair, input).await, expected);
    }
    let file = pico.dir().join("objects/aedile/data/capabilities/a");
    assert_eq!(fs::read_to_string(file).unwrap(), "12345123");

    pair.kill_leader().await;
    assert_contains(&call(&pair, json!({"put": ["c", "678"]})).await, over);
    call(&pair, json!({"delete": "b"})).await;
    assert_eq!(call(&pair, json!({"put": ["c", "678"]})).await, "Ok(())");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_lowers_readable_bytes_and_liveness_needs_a_dialect_that_records_it() {
    let mut pico = cluster(Dialect::Base).await;
    let size = |id| fs::metadata(pico.path(id)).unwrap().len();
    let (all, last) = ((0..4).map(size).sum::<u64>(), size(3));
    let pair = start(&pico, |_, _| {}).await;
    assert_eq!(
        call(&pair, json!("readable")).await,
        format!("[({all}, {all})]")
    );
    pico.send(vec![Command::TrimStream {
        node: NODE.node,
        node_epoch: NODE.epoch,
        stream: StreamId(0),
        epoch: 1,
        new_start_offset: 3,
    }])
    .await;
    assert_eq!(
        call(&pair, json!("readable")).await,
        format!("[({all}, {last})]")
    );
    assert_eq!(call(&pair, json!("nodes")).await, "[(1, None)]");

    let mut pico = cluster(Dialect::Retention).await;
    pico.send(vec![register(NodeId(2))]).await;
    pico.stop().await;
    let pair = start(&pico, |_, _| {}).await;
    assert_eq!(
        call(&pair, json!("nodes")).await,
        "[(1, Some(false)), (2, Some(true))]"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wasi_http_has_the_grant_origins_secrets_and_limits_of_http_send() {
    let grant: Grant = "http.send".parse().unwrap();
    let others: Grants = Grant::all().filter(|other| *other != grant).collect();
    let refused = engine().load(MODULE.clone(), &others).await;
    assert_eq!(refused.err(), Some(LoadError::NotGranted { grant }));

    let (pico, server, unlisted) = (cluster(Dialect::Base).await, Api::start(), Api::start());
    let (pair, authority) = with_origin(&pico, &server).await;
    let posted = served(&pair, json!({"post": [0, 200_000, authority]}), async {
        let body = "x".repeat(200_000);
        let request = server
            .receive(&[
                "POST /hook?a=1 ",
                "x-guest: yes",
                "Bearer long-secret",
                &body,
            ])
            .await;
        request
            .reply_with("201 Created\r\nX-Server: 1", "é Bearer long-secret")
            .await;
    });
    let posted = posted.await;
    assert!(
        posted.starts_with("Ok((201, 1, \"é ") && !posted.contains("long-secret"),
        "{posted}"
    );

    let run = pair
        .run(
            NAME,
            &json!({"post": [0, 0, unlisted.url().replace("http://", "")]}),
        )
        .await;
    assert_contains(&run.summary, "HttpRequestDenied");
    assert_contains(&run.detail["log"].to_string(), "--http-allow capabilities=");
    assert_contains(
        &call(&pair, json!({"post": [0, 2 << 20, authority]})).await,
        "host-call-bytes limit",
    );
    let hoarded = served(&pair, json!({"hoard": [17, authority]}), async {
        for _ in 0..16 {
            server
                .receive(&["POST"])
                .await
                .reply_with("200 OK", "body")
                .await;
        }
    });
    assert_contains(&hoarded.await, "16 requests are open");
    server.assert_idle();
    unlisted.assert_idle();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_tick_and_all_its_lines_can_be_followed() {
    let (pico, server) = (cluster(Dialect::Base).await, Api::start());
    let (pair, authority) = with_origin(&pico, &server).await;
    let mut feed = RunFeed::open(&pair.cluster(), NAME).await.unwrap();
    let (mut follower, mut events) = (Follower::default(), Vec::new());
    let mut follow = async |wanted: fn(&Event) -> bool| {
        until("an event", BOUND, async || {
            events.extend(follower.poll(&mut feed).await.unwrap());
            events.iter().any(wanted).then_some(())
        })
        .await;
    };
    served(&pair, json!({"post": [50, 0, authority]}), async {
        let request = server.receive(&["POST"]).await;
        follow(|event| matches!(event, Event::Running(run) if run.latest == "line 49")).await;
        request.reply("200 OK").await;
    })
    .await;
    follow(|event| matches!(event, Event::Ended(_))).await;
    let lines = events.iter().filter_map(|event| match event {
        Event::Line(line) => Some(line.text.clone()),
        Event::Omitted(count) => panic!("{count} lines are missing"),
        _ => None,
    });
    assert_eq!(
        Vec::from_iter(lines),
        (0..50)
            .map(|line| format!("line {line}"))
            .collect::<Vec<_>>()
    );
}

//! A plugin's HTTP requests, against scripted servers on loopback.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_state::{Command, Dialect, NodeId};
use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::logged;
use aedile_tests_support::mock_api::{Api, admin_url, assert_counted};
use aedile_tests_support::picomq::{Picomq, assert_contains};

// Discriminants of `error-kind`.
const INVALID: u16 = 0;
const UNAVAILABLE: u16 = 1;
const TIMEOUT: u16 = 2;
const DENIED: u16 = 3;
const LIMIT: u16 = 4;
const UNLISTED: u16 = 8;
const TOO_LARGE: u16 = 9;

/// Every secret in these tests contains this text.
const SECRET: &str = "s3cret";

/// `$check` logs the error, or the header values and the body, of the result at 2048. It traps
/// unless the error kind or status is the expected one.
const PRELUDE: &str = r#";; grants: http.send
(import "aedile:maintenance/http@0.1.0" "send"
    (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32)))
(import "aedile:maintenance/logging@0.1.0" "log" (func $log (param i32 i32 i32)))
(func $show (param $at i32)
    (call $log (i32.const 1) (i32.load (local.get $at)) (i32.load offset=4 (local.get $at))))
(func $check (param $expected i32) (local $header i32)
    (if (i32.load8_u (i32.const 2048)) (then
        (call $show (i32.const 2056))
        (br_if 1 (i32.eq (i32.load8_u (i32.const 2052)) (local.get $expected)))
        (unreachable)))
    (loop $next (if (i32.lt_u (local.get $header) (i32.load (i32.const 2060))) (then
        (call $show (i32.add (i32.load (i32.const 2056))
            (i32.add (i32.const 8) (i32.mul (local.get $header) (i32.const 16)))))
        (local.set $header (i32.add (local.get $header) (i32.const 1)))
        (br $next))))
    (call $show (i32.const 2064))
    (br_if 0 (i32.eq (i32.load16_u (i32.const 2052)) (local.get $expected)))
    (unreachable))"#;

/// A request of the plugin, and the status or error kind that it expects.
struct Call {
    method: &'static str,
    url: String,
    header: (&'static str, &'static str),
    expected: u16,
}

fn post(server: &Api, expected: u16) -> Call {
    Call {
        method: "POST",
        url: format!("{}/{SECRET}?key={SECRET}", server.url()),
        header: ("Authorization", "from-plugin"),
        expected,
    }
}

/// A cluster with the plugin `hook`, which makes these calls in each tick.
async fn cluster(calls: &[Call]) -> Picomq {
    const DATA: usize = 4096;
    let (mut data, mut code) = (Vec::new(), String::new());
    let mut allocate = |bytes: &[u8]| {
        data.resize(data.len().next_multiple_of(4), 0);
        let slice = [DATA + data.len(), bytes.len()].map(|word| u32::try_from(word).unwrap());
        data.extend_from_slice(bytes);
        slice
    };
    for call in calls {
        let texts = [call.method, &call.url, call.header.0, call.header.1, "ping"];
        let [method, url, name, value, body] = texts.map(|text| allocate(text.as_bytes()));
        let header: Vec<u8> = name
            .into_iter()
            .chain(value)
            .flat_map(u32::to_le_bytes)
            .collect();
        let headers = [allocate(&header)[0], 1];
        let timeout = if call.expected == TIMEOUT {
            2000
        } else {
            u32::MAX
        };
        for argument in [method, url, headers, body, [timeout, 2048]].concat() {
            code += &format!("(i32.const {argument})");
        }
        code += &format!("(call $send) (call $check (i32.const {}))", call.expected);
    }
    let data: String = data.iter().map(|byte| format!("\\{byte:02x}")).collect();
    let text = format!(
        r#"{PRELUDE} (data (i32.const {DATA}) "{data}")
        (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
            {code} (i32.const 1024))"#
    );
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    write(
        &pico,
        "hook.wasm",
        aedile_tests_support::guests::module("hook", &text),
    );
    write(
        &pico,
        "hook.toml",
        "grants = ['http.send']\nschedule.interval = '1h'",
    );
    pico
}

fn write(pico: &Picomq, file: &str, content: impl AsRef<[u8]>) {
    std::fs::write(pico.dir().join(file), content).unwrap();
}

fn allow(server: &Api) -> String {
    format!("--http-allow=hook={}", server.url())
}

fn pass(pico: &Picomq, flags: &[&str]) -> Node {
    let dir = pico.dir().to_str().unwrap();
    let (url, storage) = (pico.url(), format!("file://{dir}/objects"));
    let cluster_flags = [
        "--meta-url",
        &url,
        "--storage",
        &storage,
        "--plugin-dir",
        dir,
    ];
    let flags = [
        &cluster_flags[..],
        &["--until-idle", "--log-level=trace"],
        flags,
    ]
    .concat();
    Node::start_with("a", pico.dir(), &flags, &[("HOOK_KEY", "s3cret-env")])
}

/// Asserts that the pass succeeds and reveals no secret. Returns its log.
async fn finish(pico: &Picomq, server: Api, pass: Node) -> String {
    let code = server.finish(pass).await;
    let log = std::fs::read_to_string(pico.dir().join("a.log")).unwrap();
    assert_eq!(code, Some(0), "{log}");
    let listed = pico.json("runs");
    let show = |run: &serde_json::Value| pico.aedile(0, &format!("runs show {} --json", run["id"]));
    let runs: String = listed["runs"]
        .as_array()
        .unwrap()
        .iter()
        .map(show)
        .collect();
    assert_contains(&runs, "HttpRequest");
    assert!(
        !log.contains(SECRET) && !runs.contains(SECRET),
        "{log}{runs}"
    );
    log
}

fn redirect(status: u16, location: &str) -> String {
    format!("{status} Moved\r\nLocation: {location}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_headers_are_added_reread_and_hidden_from_the_plugin() {
    let server = Api::start();
    let mut calls =
        [INVALID, 401, DENIED, 204, UNAVAILABLE].map(|expected| post(&server, expected));
    calls[0].header = ("Range", "bytes=0-3");
    let pico = cluster(&calls).await;
    let (url, dir) = (server.url(), pico.dir().display());
    let entry = format!("hook={url} Authorization=file:{dir}/token X-Key=env:HOOK_KEY");
    write(
        &pico,
        "config",
        format!("http-allow = ['other={url}', '{entry}']"),
    );
    let check = pico.aedile(0, "check --config DIR/config");
    assert_contains(&check, "secret header `authorization`");
    assert!(!check.contains("HOOK_KEY"), "{check}");

    write(&pico, "token", "Bearer s3cret-one\n");
    let pass = pass(&pico, &[&format!("--config={dir}/config")]);
    let request = server
        .receive(&[
            "POST /s3cret?key=s3cret ",
            "authorization: Bearer s3cret-one\r",
            "x-key: s3cret-env\r",
            "\r\n\r\nping",
        ])
        .await;
    assert!(!request.text.contains("from-plugin"));
    write(&pico, "token", "Bearer s3cret-two");
    request
        .reply_with("401 No\r\nEcho: key s3cret-env", "bad token s3cret-one!")
        .await;
    let request = server.receive(&["Bearer s3cret-two\r"]).await;
    write(&pico, "token", "s3cret\nInjected: 1");
    request.reply("200 OK\r\nContent-Encoding: gzip").await;
    // An invalid value leaves the previous one in place, but a removed file does not.
    let request = server.receive(&["Bearer s3cret-two\r"]).await;
    std::fs::remove_file(pico.dir().join("token")).unwrap();
    request.reply("204 No Content").await;
    let log = finish(&pico, server, pass).await;
    assert_contains(&log, "key **********");
    assert_contains(&log, "bad token **********!");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redirects_are_checked_and_carry_no_secret_to_another_origin() {
    let (first, second, unlisted) = (Api::start(), Api::start(), Api::start());
    let pico =
        cluster(&[204, UNLISTED, DENIED, LIMIT].map(|expected| post(&first, expected))).await;
    let [a, b] = [&first, &second].map(|server| format!("{} X-Key=env:HOOK_KEY", allow(server)));
    let pass = pass(&pico, &[&a, &b]);

    first
        .receive(&[])
        .await
        .reply(&redirect(308, "/next"))
        .await;
    let request = first
        .receive(&["POST /next", "s3cret-env", "from-plugin"])
        .await;
    request.reply(&redirect(307, &second.url())).await;
    let request = second.receive(&["POST / ", "ping"]).await;
    assert!(!request.text.contains(SECRET) && !request.text.contains("from-plugin"));
    request.reply(&redirect(303, &first.url())).await;
    let request = first.receive(&["GET / "]).await;
    assert!(!request.text.contains(SECRET) && !request.text.contains("ping"));
    request.reply("204 No Content").await;

    for location in [unlisted.url(), format!("{}/?s3cret%2Denv", second.url())] {
        first
            .receive(&[])
            .await
            .reply(&redirect(307, &location))
            .await;
    }
    for _ in 0..6 {
        first
            .receive(&[])
            .await
            .reply(&redirect(307, "/again"))
            .await;
    }
    finish(&pico, first, pass).await;
    second.assert_idle();
    unlisted.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_endless_stalled_and_missing_responses_are_typed_errors() {
    let server = Api::start();
    let expected = [TOO_LARGE, TOO_LARGE, TIMEOUT, UNAVAILABLE];
    let pico = cluster(&expected.map(|expected| post(&server, expected))).await;
    let pass = pass(&pico, &[&allow(&server)]);
    let mut oversized = server.receive(&[]).await;
    oversized
        .write("HTTP/1.1 200 OK\r\nContent-Length: 9999999\r\n\r\n")
        .await;
    let mut endless = server.receive(&[]).await;
    endless.write("HTTP/1.1 200 OK\r\n\r\n").await;
    while endless.write(&"x".repeat(65_536)).await {}
    let mut stalled = server.receive(&[]).await;
    stalled.write("HTTP/1.1 200 OK\r\n\r\nx").await;
    drop(server.receive(&[]).await);
    finish(&pico, server, pass).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_unlisted_and_picomq_requests_are_not_sent() {
    let (server, unlisted) = (Api::start(), Api::start());
    let (api, node) = (Api::start(), Api::start());
    let mut calls = vec![
        post(&unlisted, UNLISTED),
        post(&api, DENIED),
        post(&node, DENIED),
    ];
    let invalid = || post(&server, INVALID);
    let headers = [
        ("Host", "other"),
        ("Content-Length", "1"),
        ("TRANSFER_ENCODING", "chunked"),
        ("A", "s3cret\r\nB: 1"),
        ("A: s3cret\r\nB", "1"),
    ];
    calls.extend(headers.map(|header| Call {
        header,
        ..invalid()
    }));
    calls.extend(["TRACE", "CONNECT", ""].map(|method| Call {
        method,
        ..invalid()
    }));
    let url = server.url();
    let urls = [
        "/s3cret".to_owned(),
        format!("{url}/\r\nB: 1"),
        url.replace("//", "//u:s3cret@"),
    ];
    calls.extend(urls.map(|url| Call { url, ..invalid() }));
    let mut pico = cluster(&calls).await;
    pico.send(vec![Command::RegisterNode {
        node: NodeId(2),
        node_epoch: 1,
        http_address: node.url().replace("127.0.0.1", "localhost"),
        slots: 1,
    }])
    .await;
    let [a, b, c] = [&server, &api, &node].map(allow);
    let pass = pass(&pico, &[&a, &b, &c, "--picomq-url", &api.url()]);
    finish(&pico, server, pass).await;
    [unlisted, api, node].into_iter().for_each(Api::assert_idle);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_runs_report_the_request_and_send_nothing() {
    let (server, other) = (Api::start(), Api::start());
    let pico = cluster(&[post(&server, 200)]).await;
    let (plan, test) = ("plan --plugin-dir DIR", "plugin test DIR/hook.wasm");
    for command in [&format!("{plan} {}", allow(&server)), test] {
        let output = pico.aedile(0, command);
        assert_contains(&output, &format!("POST {} (4 bytes)", server.url()));
        assert!(!output.contains(SECRET), "{output}");
    }
    for command in [plan, &format!("{test} {}", allow(&other))] {
        assert_contains(
            &pico.aedile(6, &format!("{command} --log-level=info")),
            "is not listed",
        );
    }
    server.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_listener_is_refused_and_a_request_ends_with_the_lease() {
    let server = Api::start();
    let pico = cluster(&[DENIED, 200, 200].map(|expected| post(&server, expected))).await;
    write(
        &pico,
        "hook.toml",
        "grants = ['http.send']\nidempotent = true\nlimits.wall = '10m'",
    );
    let dir = pico.dir().to_str().unwrap();
    let flags = ["--plugin-dir", dir, "--admin=127.0.0.1:0", &allow(&server)];
    let leader = pico.node("a", &flags);
    let request = server.receive(&[]).await;
    let _standby = pico.node("b", &flags);
    request.reply(&redirect(307, &admin_url(&leader))).await;
    server.receive(&[]).await.reply("200 OK").await;
    let unanswered = server.receive(&[]).await;
    assert_counted(&leader, "HttpRequest").await;
    pico.aedile(0, "lease step-down");
    unanswered.closed().await;
    // The next leader repeats the interrupted tick.
    server.receive(&["ping"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn origins_are_reloaded_unless_the_file_is_invalid() {
    let server = Api::start();
    let call = Call {
        url: server.url(),
        ..post(&server, 200)
    };
    let pico = cluster(&[call]).await;
    write(&pico, "url", format!("{}/hooks/{SECRET}-T0", server.url()));
    std::fs::create_dir(pico.dir().join("etc")).unwrap();
    write(&pico, "etc/aedile.toml", "");
    let dir = pico.dir().to_str().unwrap();
    let config = format!("{dir}/etc/aedile.toml");
    let node = pico.node(
        "a",
        &["--config", &config, "--plugin-dir", dir, "--admin", "off"],
    );
    logged(&node, "is not listed").await;

    let entry = format!("http-allow = ['hook={} @url=file:{dir}/url']", server.url());
    write(&pico, "etc/aedile.toml", entry);
    logged(&node, "reloaded http-allow").await;
    write(&pico, "etc/aedile.toml", "http-allow = ['hook']");
    node.signal(nix::sys::signal::Signal::SIGHUP);
    logged(&node, "keeping the allowed origins").await;
    pico.aedile(0, "plugin run hook");
    server
        .receive(&["POST /hooks/s3cret-T0 "])
        .await
        .reply("200 OK")
        .await;
    assert!(!node.log().contains(SECRET));
}

//! Each example runs with its own settings file on two nodes, and loses its leader.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use aedile_engine::{Grants, Limits, Plugin};
use aedile_ops::Author;
use aedile_ops::runs::{RunTarget, follow_request};
use aedile_outbound::{PicomqApi, Services};
use aedile_state::{Command, Dialect, ObjectId};
use aedile_storage::object_key;
use aedile_tests_examples::{Language, Pair, build, engine, root};
use aedile_tests_support::captured::Captured;
use aedile_tests_support::catalog::commit_at;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::inspect;
use aedile_tests_support::mock_api::{Api, name};
use aedile_tests_support::picomq::{NODE, Picomq};
use aedile_tests_support::wait::{clock, until};
use serde_json::{Value, json};

/// Builds an example into `dir`, with a short interval and `edits` applied to its settings.
/// Also checks that it rejects the configuration `invalid`.
///
/// Keep the result until the nodes have loaded the module, or the engine compiles it again.
#[must_use]
async fn install(
    dir: &Path,
    language: Language,
    example: &str,
    edits: &[(&str, &str)],
    invalid: &str,
) -> Plugin {
    let (_, name) = example.split_once('-').unwrap();
    let project = format!("examples/{example}");
    let bytes = build(language, &project, name);
    let plugin = engine().load(bytes.clone(), &Grants::all()).await.unwrap();
    let mut requested = plugin.manifest().grants.clone();
    requested.sort_unstable();
    assert_eq!(plugin.imports(), requested);
    let verdict = plugin.validate_config(invalid, &Limits::default()).await;
    assert!(matches!(verdict, Ok(Err(_))), "{verdict:?}");

    let file = format!("{name}.toml");
    let mut settings = fs::read_to_string(root().join(project).join(&file)).unwrap();
    for (from, to) in edits {
        settings = settings.replace(from, to);
    }
    fs::write(
        dir.join(file),
        settings + "\n[schedule]\ninterval = '500ms'",
    )
    .unwrap();
    fs::write(dir.join(format!("{name}.wasm")), bytes).unwrap();
    plugin
}

/// A cluster in which stream `n` has the `n`th name and object `n`, committed in 1970.
async fn cluster(names: &[&str]) -> Picomq {
    let mut pico = Picomq::empty(Kind::Sqlite, Dialect::Base).await;
    pico.start().await;
    for text in names {
        let stream = pico.stream(1).await;
        pico.send(vec![name(text, stream.0)]).await;
    }
    pico
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_report() {
    let mut pico = cluster(&["/logs/a", "/logs/b", "/a,\"ß\"\n=1/x"]).await;
    let (partition, _unnamed) = (pico.stream(1).await, pico.stream(1).await);
    let topic = Command::PutKv {
        key: "topic/=1+1".to_owned(),
        value: [&[3][..], &[0; 16], b"\0\0\0\x04=1+1"].concat(),
    };
    pico.send(vec![
        topic,
        name(&format!("log/partition/{:032}/0", 0), partition.0),
    ])
    .await;
    let _compiled = install(
        pico.dir(),
        Language::Python,
        "python-usage-report",
        &[],
        r#"{"depth":0}"#,
    )
    .await;
    let sizes: Vec<_> = (0..5)
        .map(|id| fs::metadata(pico.path(id)).unwrap().len())
        .collect();
    let folder = pico.dir().join("objects/aedile/data/usage-report");
    let report = || {
        let (newest, _) = inspect::files(&folder).pop_last().unwrap();
        fs::read_to_string(folder.join(newest)).unwrap()
    };
    let header = "\"prefix\",\"streams\",\"bytes\",\"estimated\"\r\n";
    let row = |cell: &str, streams, bytes| format!("\"{cell}\",{streams},{bytes},False\r\n");
    let quoted = row("/a,\"\"ß\"\"\n=1", 1, sizes[2]);
    // The slash of the canonical name keeps a spreadsheet from evaluating it.
    let formula = row("/=1+1", 1, sizes[3]);

    let mut pair = Pair::start(&pico.url(), pico.dir(), |_, _| {}).await;
    pair.wait_for_run("wrote 4 prefixes").await;
    let unnamed = row("(unnamed)", 1, sizes[4]);
    let logs = row("/logs", 2, sizes[0] + sizes[1]);
    assert_eq!(
        report(),
        format!("{header}{unnamed}{formula}{quoted}{logs}")
    );

    pair.kill_leader().await;
    pico.send(vec![name("/logs/c", 4)]).await;
    pair.wait_for_run("wrote 3 prefixes").await;
    let logs = row("/logs", 3, sizes[0] + sizes[1] + sizes[4]);
    assert_eq!(report(), format!("{header}{formula}{quoted}{logs}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_webhook() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 4).await;
    pico.destroy(&[0, 1, 2]).await;
    let hook = Api::start();
    let origin = hook.url();
    let edits = [
        ("https://hooks.example.com", origin.as_str()),
        ("10000", "2"),
    ];
    let _compiled = install(
        pico.dir(),
        Language::JavaScript,
        "js-backlog-webhook",
        &edits,
        "{}",
    )
    .await;
    let services = |_: &mut _, services: &mut Services| {
        services
            .http
            .allow(&format!("backlog-webhook={origin}"))
            .unwrap();
    };
    let mut pair = Pair::start(&pico.url(), pico.dir(), services).await;

    // The event survives a server error, and the death of the node that is sending it.
    let firing = [
        "POST /aedile ",
        r#"{"sequence":1,"status":"firing","backlog":3,"#,
    ];
    hook.receive(&firing).await.reply("503 Unavailable").await;
    let unanswered = hook.receive(&firing).await;
    pair.kill_leader().await;
    unanswered.closed().await;
    hook.receive(&firing).await.reply("200 OK").await;
    pair.wait_for_run("firing: 3 objects").await;

    let objects = vec![ObjectId(0)];
    pico.send(vec![Command::CleanDestroyedObjects { objects }])
        .await;
    let resolved = [r#"{"sequence":2,"status":"resolved","backlog":2,"#];
    hook.receive(&resolved).await.reply("200 OK").await;
    pair.wait_for_run("resolved: 2 objects").await;
    hook.assert_idle();
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_reaper() {
    let names = [
        "/tmp/active",
        "/tmp/a",
        "/tmp/b/c",
        "/tmp/held",
        "/tmpfs",
        "/x/tmp/a",
    ];
    let mut pico = cluster(&names).await;
    let (node, node_epoch) = (NODE.node, NODE.epoch);
    let mut recent = commit_at(&[6], 1);
    if let Command::CommitStreamSetObject { now_ms, .. } = &mut recent {
        *now_ms = clock().unix().0;
    }
    pico.send(vec![
        Command::PrepareObject {
            node,
            node_epoch,
            count: 1,
            ttl_ms: i64::MAX,
            now_ms: 0,
        },
        recent,
        Command::CreateStream { node, node_epoch },
        name("/tmp/empty", 6),
        Command::PutKv {
            key: format!("{}stream/3/a", aedile_control::hold::PREFIX),
            value: Vec::new(),
        },
    ])
    .await;
    let everything = r#"{"pattern":"/*","idle":"1d"}"#;
    let _compiled = install(
        pico.dir(),
        Language::Rust,
        "rust-stream-reaper",
        &[],
        everything,
    )
    .await;
    let api = Api::start();
    let services = |_: &mut _, services: &mut Services| {
        services.picomq = Some(PicomqApi::new(&api.url(), Some("dummy-token")).unwrap());
    };
    let mut pair = Pair::start(&pico.url(), pico.dir(), services).await;
    let mut delete = async |name: &str| {
        api.identify(&mut pico, "/").await;
        let head = api.expect(&[&format!("HEAD {name} ")]).await;
        head.reply("200 OK\r\nPico-Start-Seq: 0\r\nPico-Next-Seq: 1")
            .await;
        let request = api.expect(&[&format!("DELETE {name} ")]).await;
        pico.send(vec![Command::DeleteKv { key: name.into() }])
            .await;
        request
    };

    // The leader dies before it learns that its first delete succeeded.
    let unanswered = delete("/tmp/a").await;
    pair.kill_leader().await;
    unanswered.closed().await;
    delete("/tmp/b/c").await.reply("204 No Content").await;
    pair.wait_for_run("streams deleted: 1, refused: 1").await;
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_export() {
    let mut pico = cluster(&["/orders"]).await;
    let _compiled = install(
        pico.dir(),
        Language::Rust,
        "rust-stream-export",
        &[],
        r#"{"a":1}"#,
    )
    .await;
    let api = Api::start();
    let services = |_: &mut _, services: &mut Services| {
        services.picomq = Some(PicomqApi::new(&api.url(), Some("dummy-token")).unwrap());
    };
    let mut pair = Pair::start(&pico.url(), pico.dir(), services).await;
    pair.wait_for_plugin("stream-export").await;
    let (cluster, author) = (pair.cluster(), Author::new("test", ""));
    let input = Some(r#"{"stream":"/orders"}"#);
    follow_request(
        &cluster,
        RunTarget::New {
            plugin: "stream-export",
            input,
            author: &author,
            force: false,
        },
        Duration::ZERO,
        &|_| {},
    )
    .await
    .unwrap();

    let head = async |end: u64| {
        let offsets = format!("200 OK\r\nPico-Start-Seq: 0\r\nPico-Next-Seq: {end}");
        api.expect(&["HEAD /orders "]).await.reply(&offsets).await;
    };
    let read = async |offset: u64, end: u64, fields: &str| {
        head(end).await;
        let request = api.expect(&[&format!("&seq={offset}&")]).await;
        let record = format!(r#"[{{"seq":{offset},"timestamp":7,{fields}}}]"#);
        request
            .reply_with(&format!("200 OK\r\nPico-Next-Seq: {}", offset + 1), &record)
            .await;
    };
    // Escaped, the first record needs several files.
    let large = "\\u0001".repeat(200_000);
    api.identify(&mut pico, "/").await;
    read(0, 2, &format!(r#""body":"{large}""#)).await;
    let unanswered = api.expect(&["HEAD"]).await;
    pair.kill_leader().await;
    unanswered.closed().await;

    api.identify(&mut pico, "/").await;
    read(1, 2, r#""key":"k","body_b64":"/w==""#).await;
    // A record arrives just before the seal.
    head(2).await;
    api.expect(&["pico-match-seq: 2"])
        .await
        .reply("412 Precondition Failed")
        .await;
    head(3).await;
    read(
        2,
        3,
        r#""headers":[{"name":"h","value":"a\nb"}],"body":null"#,
    )
    .await;
    head(3).await;
    api.expect(&["pico-match-seq: 3"])
        .await
        .reply("200 OK")
        .await;
    head(3).await;
    let delete = api.expect(&["DELETE /orders "]).await;
    pico.send(vec![Command::DeleteKv {
        key: "/orders".into(),
    }])
    .await;
    delete.reply("204 No Content").await;
    pair.wait_for_run("exported and deleted /orders").await;

    let folder = pico.dir().join("objects/aedile/data/stream-export");
    assert_eq!(
        inspect::files(&folder).into_keys().collect::<Vec<_>>(),
        ["streams/orders/0-3.jsonl"]
    );
    let text = fs::read_to_string(folder.join("streams/orders/0-3.jsonl")).unwrap();
    let lines: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();
    let expected = [
        json!({"offset": 0, "timestamp": 7, "body": "\u{1}".repeat(200_000)}),
        json!({"offset": 1, "timestamp": 7, "key": "k", "body_base64": "/w=="}),
        json!({"offset": 2, "timestamp": 7, "headers": [{"name": "h", "value": "a\nb"}], "body": null}),
    ];
    assert!(
        lines == expected,
        "the export has {} lines, which differ",
        lines.len()
    );
    api.assert_idle();
}

/// In the capture, streams 0, 3 and 4 each have one composite of three parts.
#[tokio::test(flavor = "multi_thread")]
async fn archive() {
    let captured = Captured::unpack("store-c");
    let edits = [("[config]", "[config]\nobjects-per-tick = 1")];
    let _compiled = install(captured.dir(), Language::C, "c-archive", &edits, "{}").await;
    let folder = captured.objects().join("aedile/data/archive");
    let assert_archived = async |stream: u64, composite: u64, name: &str, objects: &[u64]| {
        let index = folder.join(format!("index/{stream:020}/{composite:020}.txt"));
        let (line, _) = until(name, BOUND, async || fs::read_to_string(&index).ok()).await;
        assert!(
            line.starts_with("0 ") && line.ends_with(&format!(" {name}\n")),
            "{line}"
        );
        let originals = objects.iter().map(|&id| {
            (
                object_key(id),
                inspect::hash(&captured.objects().join(object_key(id))),
            )
        });
        assert_eq!(inspect::files(&folder.join("objects")), originals.collect());
    };

    let mut pair = Pair::start(&captured.meta_url(), captured.dir(), |_, _| {}).await;
    let log = pair.operator.log().clone();
    log.propose(vec![name("/audit/a", 0), name("/auditor", 3)])
        .await
        .unwrap();
    assert_archived(0, 3, "/audit/a", &[0, 1, 2, 3]).await;

    // With one object per tick, stream 4 is reached only if stream 0 is skipped.
    pair.kill_leader().await;
    log.propose(vec![name("/audit/b", 4)]).await.unwrap();
    assert_archived(4, 20, "/audit/b", &[0, 1, 2, 3, 17, 18, 19, 20]).await;
    pair.wait_for_run("objects archived: 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_continues_past_a_missing_object() {
    let pico = cluster(&["/audit/a", "/audit/b", "/audit/c", "/other/a", "/other/b"]).await;
    let _compiled = install(pico.dir(), Language::C, "c-archive", &[], "{}").await;
    fs::remove_file(pico.path(0)).unwrap();
    let pair = Pair::start(&pico.url(), pico.dir(), |_, _| {}).await;
    pair.wait_for_run("objects archived: 2, failed: 1").await;
}

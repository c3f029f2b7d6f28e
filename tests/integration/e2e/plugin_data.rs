//! A plugin's files in the bucket, stream usage and labeled metrics.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use aedile_state::{Command, CommitRange, CommitRequest, Dialect, ObjectId};
use aedile_storage::{CopySource, FileError, FileKey, object_key};
use aedile_tests_support::binary;
use aedile_tests_support::captured::Captured;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::mock_api::admin_url;
use aedile_tests_support::moto::Moto;
use aedile_tests_support::picomq::{NODE, Picomq, assert_contains};
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::stores::{open, options};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use self::Arg::{Code, Text};

// Discriminants of `error-kind`.
const DENIED: u8 = 3;
const NOT_FOUND: u8 = 5;
const OUTSIDE: u8 = 10;

enum Arg<'a> {
    Text(&'a str),
    Code(&'a str),
}

/// Builds the plugin `job`. It stores each result at 2048 and traps on an unexpected one.
#[derive(Default)]
struct Guest {
    grants: BTreeSet<&'static str>,
    data: String,
    code: String,
}

impl Guest {
    fn emit(&mut self, args: &[Arg<'_>]) {
        for arg in args {
            match arg {
                Code(code) => self.code += code,
                Text(text) => {
                    self.code += &format!(
                        "(i32.const {}) (i32.const {})",
                        4096 + self.data.len(),
                        text.len()
                    );
                    self.data += text;
                }
            }
        }
    }

    fn call(&mut self, function: &'static str, args: &[Arg<'_>], error: Option<u8>) {
        self.grants.insert(function);
        self.emit(args);
        self.code += &format!("(call ${function} (i32.const 2048))");
        self.expect_byte(2048, error.is_some().into());
        if let Some(kind) = error {
            let at = if function == "bucket.copy-object" {
                2056
            } else {
                2052
            };
            self.expect_byte(at, kind);
        }
    }

    fn expect_byte(&mut self, at: u32, byte: u8) {
        self.code += &format!(
            "(if (i32.ne (i32.load8_u (i32.const {at})) (i32.const {byte})) (then unreachable))"
        );
    }

    fn put(&mut self, key: &str, contents: &str, error: Option<u8>) {
        self.call("bucket.put", &[Text(key), Text(contents)], error);
    }

    fn archive(&mut self, id: u64, folder: &str, error: Option<u8>) {
        self.call(
            "bucket.copy-object",
            &[Code(&format!("(i64.const {id})")), Text(folder)],
            error,
        );
    }

    /// Writes the module and its settings to a plugin directory.
    fn write(&self, dir: &std::path::Path) {
        let grants: Vec<_> = self.grants.iter().copied().collect();
        let mut text = format!(";; grants: {}\n", grants.join(", "));
        for import in aedile_tests_support::guests::imports() {
            let name = format!("{}.{}", import.interface, import.function);
            if self.grants.contains(name.as_str()) {
                text += &import.field(&format!("${name}"));
            }
        }
        text += &format!(
            r#"(data (i32.const 4096) {:?})
            (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
                (local $at i32) {} (i32.const 1024))"#,
            self.data, self.code
        );
        fs::write(
            dir.join("job.wasm"),
            aedile_tests_support::guests::module("job", &text),
        )
        .unwrap();
        fs::write(dir.join("job.toml"), format!("grants = {grants:?}")).unwrap();
    }
}

fn commands(report: &Value) -> Vec<String> {
    let line = |entry: &Value| {
        ["command", "detail"]
            .map(|field| entry[field].as_str().unwrap())
            .join(" ")
    };
    report["commands"]
        .as_array()
        .unwrap()
        .iter()
        .map(line)
        .collect()
}

#[tokio::test]
async fn dry_runs_report_the_writes_that_a_pass_performs() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let mut guest = Guest::default();
    guest.put("tmp/a", "hello world", None);
    guest.call("bucket.copy", &[Text("tmp/a"), Text("b")], None);
    guest.call("bucket.delete", &[Text("tmp/a")], None);
    guest.call("bucket.copy", &[Text("tmp/a"), Text("b")], Some(NOT_FOUND));
    guest.call(
        "bucket.get",
        &[Text("b"), Code("(i64.const 6) (i32.const 99)")],
        None,
    );
    let read = "(i32.load (i32.const 2056)) (i32.load (i32.const 2060))";
    guest.call("bucket.put", &[Text("c"), Code(read)], None);
    guest.call(
        "bucket.entries",
        &[
            Text(""),
            Code("(i32.const 0)"),
            Text(""),
            Code("(i32.const 9)"),
        ],
        None,
    );
    guest.expect_byte(2056, 2);
    guest.write(pico.dir());

    let expected = [
        "PutFile aedile/data/job/tmp/a (11 bytes)",
        "CopyFile aedile/data/job/b (11 bytes)",
        "DeleteFile aedile/data/job/tmp/a",
        "PutFile aedile/data/job/c (5 bytes)",
    ];
    assert_eq!(commands(&pico.json("plan --plugin-dir DIR")), expected);
    let test = format!("plugin test DIR/job.wasm --state {}", pico.url());
    assert_eq!(commands(&pico.json(&test))[..4], expected);
    assert_contains(&pico.aedile(0, &test), "aedile/data/job/c (5 bytes)");
    assert_contains(
        &pico.aedile(0, "plugin deploy DIR/job.wasm --dry-run"),
        "4 other commands",
    );
    let files = pico.dir().join("objects/aedile/data/job");
    assert!(!files.exists());

    pico.aedile(0, "run --until-idle --plugin-dir DIR");
    assert_eq!(fs::read(files.join("b")).unwrap(), b"hello world");
    assert_eq!(fs::read(files.join("c")).unwrap(), b"world");
    assert!(!files.join("tmp").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_canary_compares_file_contents_without_writing_them() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let deploy = |contents, flags| {
        let mut guest = Guest::default();
        guest.put("report", contents, None);
        guest.write(pico.dir());
        pico.aedile(
            0,
            &format!("plugin deploy DIR/job.wasm --grant bucket.put {flags}"),
        );
    };
    let report = pico.dir().join("objects/aedile/data/job/report");
    deploy("one", "");
    let _node = pico.node("a", &["--admin=127.0.0.1:0", "--heartbeat=1s"]);
    until("the report", BOUND, async || fs::read(&report).ok()).await;
    deploy("two", "--canary 1000");
    until("a difference", BOUND, async || {
        let shown = pico.json("plugin show job").to_string();
        shown
            .contains("1 more (PutFile aedile/data/job/report (3 bytes)")
            .then_some(())
    })
    .await;
    assert_eq!(fs::read(&report).unwrap(), b"one");
}

#[tokio::test]
async fn neither_keys_nor_links_reach_a_data_object() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let (before, files) = (
        fs::read(pico.path(0)).unwrap(),
        pico.dir().join("objects/aedile/data/job"),
    );
    fs::create_dir_all(&files).unwrap();
    let key = object_key(0);
    symlink("../../..", files.join("root")).unwrap();
    symlink(format!("../../../{key}"), files.join("link")).unwrap();
    let mut guest = Guest::default();
    guest.put("own", "x", None);
    for key in [
        format!("../../../{key}"),
        format!("/{key}"),
        format!("root/{key}"),
    ] {
        guest.put(&key, "x", Some(OUTSIDE));
        guest.call("bucket.delete", &[Text(&key)], Some(OUTSIDE));
        guest.call("bucket.copy", &[Text("own"), Text(&key)], Some(OUTSIDE));
        guest.call("bucket.copy", &[Text(&key), Text("own")], Some(OUTSIDE));
        guest.archive(0, &key, Some(OUTSIDE));
    }
    guest.call(
        "bucket.get",
        &[Text("link"), Code("(i64.const 0) (i32.const 9)")],
        Some(OUTSIDE),
    );
    guest.put("link", "x", None);
    // A different file is never mistaken for the object's copy.
    guest.put(&format!("old/{key}"), "x", None);
    guest.archive(0, "old", Some(DENIED));
    guest.write(pico.dir());
    pico.aedile(0, "run --until-idle --plugin-dir DIR");
    assert_eq!(fs::read(files.join("link")).unwrap(), b"x");
    assert_eq!(fs::read(pico.path(0)).unwrap(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_composite_is_copied_after_its_parts_and_only_once() {
    let cluster = Captured::unpack("store-c");
    let server = S3Server::start("records").await.unwrap();
    let original = |id| fs::read(cluster.objects().join(object_key(id))).unwrap();
    for id in 0..=20 {
        server.put(&object_key(id), &original(id)).unwrap();
    }
    let mut guest = Guest::default();
    guest.archive(3, "cold", None);
    guest.archive(7, "cold", Some(NOT_FOUND));
    guest.write(cluster.dir());
    for (storage, root) in [
        (cluster.storage(), cluster.objects()),
        (server.uri(), server.folder()),
    ] {
        // A database is bound to the first store that it is used with.
        let database = Captured::unpack("store-c");
        let run = |command: &[&str]| {
            let cluster_flags = [
                "--json",
                "--meta-url",
                &database.meta_url(),
                "--storage",
                &storage,
                "--plugin-dir",
                cluster.dir().to_str().unwrap(),
            ];
            binary::json_with(
                0,
                &[command, &cluster_flags].concat(),
                &server.environment(),
            )
        };
        let copy = |id| format!("aedile/data/job/cold/{}", object_key(id));
        let planned = [0, 1, 2, 3].map(|id| {
            format!(
                "CopyFile {} ({} bytes) from {}",
                copy(id),
                original(id).len(),
                object_key(id)
            )
        });
        assert_eq!(commands(&run(&["plan"])), planned);
        run(&["run", "--until-idle"]);
        for id in 0..=3 {
            assert_eq!(fs::read(root.join(copy(id))).unwrap(), original(id));
        }
        fs::remove_file(root.join(copy(1))).unwrap();
        assert_eq!(commands(&run(&["plan"])), planned[1..2]);
    }
}

#[tokio::test]
async fn both_stores_keep_keys_exact_obey_the_gate_and_omit_files_from_samples() {
    let dir = tempfile::tempdir().unwrap();
    let server = S3Server::start("records").await.unwrap();
    for (uri, root) in [
        (
            format!("file://{}", dir.path().display()),
            dir.path().to_owned(),
        ),
        (server.uri(), server.folder()),
    ] {
        let store = open(&uri, options());
        let gate = || Some(Duration::from_secs(60));
        let names = ["a b#?%41+&ü", "z/copy"];
        let [first, second] = names.map(|name| FileKey::new("job", name).unwrap());
        let source = CopySource::File(first.clone());
        store.put_file(&first, "one".into(), &gate).await.unwrap();
        for refused in [
            store.put_file(&first, "two".into(), &|| None).await,
            store.copy_file(source.clone(), &second, &|| None).await,
            store.delete_file(&first, &|| None).await,
        ] {
            assert!(matches!(refused, Err(FileError::NotSent)), "{refused:?}");
        }
        assert_eq!(fs::read(root.join(first.as_str())).unwrap(), b"one");
        assert_eq!(store.file_size(&second).await.unwrap(), None);
        store.copy_file(source, &second, &gate).await.unwrap();
        for (offset, expected) in [(1, "ne"), (3, ""), (u64::MAX, "")] {
            assert_eq!(
                store.read_file(&second, offset, 9).await.unwrap().unwrap(),
                expected
            );
        }
        let list = async |plugin, after| {
            let page = store.list_files(plugin, "", after, 9).await.unwrap();
            page.into_iter().map(|file| file.key).collect::<Vec<_>>()
        };
        assert_eq!(list("job", None).await, names);
        assert_eq!(list("job", Some(names[0])).await, names[1..]);
        assert!(list("jo", None).await.is_empty());

        assert_eq!(store.sample(2).await.unwrap(), []);
        fs::write(root.join("later"), "x").unwrap();
        assert_eq!(store.sample(2).await.unwrap()[0].key, "later");

        store.delete_file(&first, &gate).await.unwrap();
        assert_eq!(list("job", None).await, names[1..]);
    }
}

#[tokio::test]
async fn an_independent_s3_server_copies_and_lists_unusual_keys() {
    let server = Moto::start(None).await;
    server.put(&object_key(1), b"records").await;
    let (store, gate) = (open(&server.uri(), options()), || Some(BOUND));
    let names = ["a b#%41+&ü", "b <c>+%2F"];
    let [first, second] = names.map(|name| FileKey::new("job", name).unwrap());
    let missing = store.copy_file(CopySource::Object(2), &first, &gate).await;
    assert!(
        matches!(missing, Err(FileError::NotFound(_))),
        "{missing:?}"
    );
    store
        .copy_file(CopySource::Object(1), &first, &gate)
        .await
        .unwrap();
    store
        .copy_file(CopySource::File(first), &second, &gate)
        .await
        .unwrap();
    assert_eq!(
        store.read_file(&second, 0, 99).await.unwrap().unwrap(),
        "records"
    );
    let listed = store.list_files("job", "", None, 9).await.unwrap();
    assert_eq!(
        listed.into_iter().map(|file| file.key).collect::<Vec<_>>(),
        names
    );
}

/// Publishes `metric{stream=<name>}` with the bytes of the first two streams.
fn usage_guest(metric: &str) -> Guest {
    let mut guest = Guest {
        data: "stream".to_owned(),
        grants: ["labeled-metrics.gauge", "labeled-metrics.count"].into(),
        ..Guest::default()
    };
    let page = "(i32.const 0) (i64.const 0) (i32.const 9)";
    guest.call(
        "streams.extents",
        &[Code("(i64.const 1)"), Code(page)],
        None,
    );
    guest.expect_byte(2056, 2);
    guest.call("streams.usage", &[Code(page)], None);
    for offset in [0, 72] {
        let publish = format!(
            "(local.set $at (i32.add (i32.load (i32.const 2052)) (i32.const {offset})))
            (i32.store (i32.const 3000) (i32.const 4096))
            (i32.store (i32.const 3004) (i32.const 6))
            (i64.store (i32.const 3008) (i64.load offset=12 (local.get $at)))
            (call $labeled-metrics.gauge (i32.const 3000) (i32.const 1)
                (f64.convert_i64_u (i64.load offset=24 (local.get $at))))"
        );
        guest.emit(&[Text(metric), Code(&publish)]);
    }
    // Unlike a labeled gauge, a counter outlives the ticks that do not set it.
    let count = "(call $labeled-metrics.count (i32.const 3000) (i32.const 1) (i64.const 1))";
    guest.emit(&[Text(&format!("{metric}_ticks")), Code(count)]);
    guest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_bytes_are_exported_by_stream_name_until_the_version_is_replaced() {
    let mut pico = Picomq::empty(Kind::Sqlite, Dialect::Base).await;
    pico.start().await;
    let mut ranges = Vec::new();
    for (name, end_offset) in [("/a", 2), ("/b\"} 1\n\\", 4)] {
        let stream = pico.stream(1).await;
        let value = [&[1], &stream.0.to_be_bytes()[..]].concat();
        pico.send(vec![Command::PutKv {
            key: name.to_owned(),
            value,
        }])
        .await;
        ranges.push(CommitRange {
            epoch: 1,
            size: 0,
            stream,
            start_offset: 1,
            end_offset,
        });
    }
    let (node, node_epoch) = (NODE.node, NODE.epoch);
    let request = CommitRequest {
        object: ObjectId(2),
        object_size: 4000,
        attributes: 0,
        ranges,
        stream_objects: Vec::new(),
        compacted: Vec::new(),
    };
    pico.upload(2, &[0; 4000]);
    pico.send(vec![
        Command::PrepareObject {
            node,
            node_epoch,
            count: 1,
            ttl_ms: i64::MAX,
            now_ms: 0,
        },
        Command::CommitStreamSetObject {
            node,
            node_epoch,
            now_ms: 0,
            request,
        },
    ])
    .await;
    let own = fs::read(pico.path(0)).unwrap().len() as f64;

    usage_guest("old").write(pico.dir());
    let report = pico.json(&format!("plugin test DIR/job.wasm --state {}", pico.url()));
    assert_eq!(
        report["ticks"][0]["gauges"][r#"old{stream="/a"}"#],
        json!(own + 1000.0)
    );

    let node = pico.node(
        "a",
        &[
            "--admin=127.0.0.1:0",
            "--plugin-dir",
            pico.dir().to_str().unwrap(),
        ],
    );
    logged(&node, "API at").await;
    let address = admin_url(&node).replace("http://", "");
    let exported = async |name: &str| {
        let line = format!(
            r#"{{plugin="job",name="{name}",stream="/b\"}} 1\n\\"}} {}"#,
            own + 3000.0
        );
        let scrape = async || {
            let mut stream = tokio::net::TcpStream::connect(&address).await.ok()?;
            let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
            stream.write_all(request.as_bytes()).await.ok()?;
            let mut page = String::new();
            stream.read_to_string(&mut page).await.ok()?;
            page.contains(&line).then_some(page)
        };
        until(&line, BOUND, scrape).await.0
    };
    assert!(exported("old").await.contains("old_ticks"));
    usage_guest("newer").write(pico.dir());
    assert!(!exported("newer").await.contains(r#"name="old"#));
}

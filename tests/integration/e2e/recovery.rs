//! Backup, restore and undelete through the command line.
//!
//! The fixture `lost-database` is the store of a real node whose database was lost.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use aedile_state::{Command, Dialect, NodeId, Registry, State, StreamId, StreamState};
use aedile_storage::object_key;
use aedile_tests_support::captured::{Captured, fixture};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::moto::Moto;
use aedile_tests_support::picomq::{NODE, Picomq, assert_contains};
use aedile_tests_support::{binary, catalog, inspect, records};
use serde_json::{Value, json};

const PASS: &str = "run --until-idle";

/// Each stream's id, the name in its records, the number that were acknowledged, and how many of
/// those are only in the write-ahead log.
const ACKNOWLEDGED: [(u64, &str, u64, u64); 6] = [
    (0, "/a", 600, 50),
    (1, "/b", 550, 50),
    (2, "/c", 510, 10),
    (4, "/gone", 250, 0),
    (5, "/new", 310, 10),
    (6, "/walonly", 40, 40),
];

/// An empty database beside the store in a tar fixture.
async fn beside(kind: Kind, dialect: Dialect, objects: &str) -> Picomq {
    let cluster = Picomq::empty(kind, dialect).await;
    tar::Archive::new(&fixture(objects)[..])
        .unpack(cluster.dir())
        .unwrap();
    cluster
}

pub(crate) async fn lost(kind: Kind) -> Picomq {
    beside(kind, Dialect::Base, "upgrade/lost-database-objects.tar").await
}

fn archive(cluster: &Picomq) -> PathBuf {
    cluster.dir().join("objects/aedile/backup")
}

/// The files of the archive, in the order of their replay.
fn archived(cluster: &Picomq) -> Vec<PathBuf> {
    let keys = inspect::files(&archive(cluster)).into_keys();
    keys.map(|key| archive(cluster).join(key)).collect()
}

pub(crate) fn read(cluster: &Picomq, state: &State, stream: StreamId) -> Vec<records::Batch> {
    records::read(state, stream, 0, &|id| fs::read(cluster.path(id)).ok())
}

/// Registers the fixture's node again, as a starting PicoMQ does.
pub(crate) async fn restart(cluster: &mut Picomq) {
    let node = NodeId(1);
    let node_epoch = cluster.state().await.node(node).unwrap().epoch + 1;
    cluster
        .send(vec![Command::RegisterNode {
            node,
            node_epoch,
            http_address: String::new(),
            slots: 1,
        }])
        .await;
}

/// Checks the restored fixture with the independent reader.
pub(crate) async fn assert_nothing_is_lost(cluster: &mut Picomq, report: &Value) {
    let state = cluster.state().await;
    for (id, name, count, in_wal) in ACKNOWLEDGED {
        let mut streams = report["streams"].as_array().unwrap().iter();
        let reported = streams.find(|stream| stream["id"] == id).unwrap();
        let totals = json!([reported["readable"], reported["in_wal"], reported["gaps"]]);
        assert_eq!(
            totals,
            json!([{"start": 0, "end": count}, in_wal, []]),
            "{name}"
        );
        let row = state.stream(StreamId(id)).unwrap();
        assert_eq!(row.end_offset, count - in_wal, "{name}");
        if in_wal > 0 {
            assert_eq!(
                (row.state, row.node),
                (StreamState::Opened, NodeId(1)),
                "{name}"
            );
        }
        for batch in read(cluster, &state, row.id) {
            let text = String::from_utf8_lossy(&batch.payload);
            assert!(
                batch
                    .offsets
                    .clone()
                    .all(|at| text.contains(&format!("rec{name}-{at}-end"))),
                "{name}"
            );
        }
    }
    let next = state.next_object_id().0;
    assert_eq!(cluster.stored(next), cluster.stored(next + 100));
}

#[tokio::test]
async fn archive_is_restored_into_any_database() {
    for kind in [Kind::Sqlite, Kind::Postgres] {
        let mut cluster = lost(kind).await;
        let before = inspect::files(&cluster.dir().join("objects"));
        assert_contains(&cluster.aedile(5, "check"), "do not start PicoMQ");
        assert_contains(&cluster.aedile(0, "backup verify"), "every chain replays");
        assert_eq!(
            cluster.json("restore")["next_command"],
            "aedile restore --yes"
        );
        assert_eq!(cluster.last().await, 0);

        let report = cluster.json("restore --yes");
        assert_eq!(
            json!([report["outcome"], report["base"]["source"]]),
            json!(["restored", "archive"])
        );
        assert_nothing_is_lost(&mut cluster, &report).await;
        let state = cluster.state().await;
        let registry = Registry::of(&state);
        let names = [0, 3, 4, 5].map(|id| registry.name(StreamId(id)));
        assert_eq!(
            names,
            [Some("/a"), None, Some("/gone"), Some("/recovered/5")]
        );
        // The node refuses appends to a stream of any other type.
        let record = String::from_utf8_lossy(state.kv_get("/recovered/5").unwrap());
        assert!(record.contains("application/x-picomq"), "{record}");

        assert_eq!(cluster.json("restore --yes")["outcome"], "unchanged");
        assert_contains(&cluster.aedile(0, "check"), "may be a rehearsal");
        cluster.aedile(0, "run --until-idle --enable scrub");
        assert_eq!(inspect::files(&cluster.dir().join("objects")), before);
        restart(&mut cluster).await;
        cluster.aedile(0, "run --until-idle --enable scrub");
        assert_eq!(cluster.json("backup verify")["chains"][0]["generation"], 1);
    }
}

#[tokio::test]
async fn bucket_alone_is_restored_once_the_dialect_is_named() {
    let mut cluster = lost(Kind::Sqlite).await;
    fs::remove_dir_all(archive(&cluster)).unwrap();
    cluster.aedile(5, "backup verify");
    assert_contains(&cluster.aedile(2, "restore --yes"), "pass --dialect");
    cluster.aedile(2, "restore --yes --dialect newest");
    cluster.upload(u64::MAX - 5, b"left by a benchmark");
    let report = cluster.json("restore --yes --dialect base");
    assert!(report["next_object_id"].as_u64() < Some(20_000));
    assert_nothing_is_lost(&mut cluster, &report).await;
}

#[tokio::test]
async fn damaged_or_missing_segment_ends_the_replay_with_a_report() {
    for (remove, expected) in [(false, "checksum does not match"), (true, "is missing")] {
        let mut cluster = lost(Kind::Sqlite).await;
        let segment = &archived(&cluster)[1];
        let mut bytes = fs::read(segment).unwrap();
        *bytes.iter_mut().nth_back(40).unwrap() ^= 1;
        fs::write(segment, bytes).unwrap();
        if remove {
            fs::remove_file(segment).unwrap();
        }
        assert_contains(&cluster.aedile(5, "backup verify"), expected);
        let report = cluster.json("restore --yes");
        assert_contains(&report["warnings"].to_string(), expected);
        assert_nothing_is_lost(&mut cluster, &report).await;
    }
}

#[tokio::test]
async fn missing_object_is_reported_as_a_gap() {
    let mut whole = lost(Kind::Sqlite).await;
    whole.aedile(0, "restore --yes");
    let state = whole.state().await;
    let object = state
        .objects_after(None)
        .find(|object| object.ranges[0].stream.0 == 0)
        .unwrap();
    let cluster = lost(Kind::Sqlite).await;
    fs::remove_file(cluster.path(object.id.0)).unwrap();
    assert_contains(&cluster.aedile(0, "restore"), "the store lacks records");
    let range = &object.ranges[0];
    let gap = json!([{"start": range.start_offset, "end": range.end_offset}]);
    assert_eq!(cluster.json("restore")["streams"][0]["gaps"], gap);
}

#[tokio::test]
async fn gap_is_filled_until_its_object_turns_up() {
    let mut cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    let state = cluster.state().await;
    let mut ranges = state
        .objects_after(None)
        .flat_map(|object| object.ranges.to_vec());
    let stream = ranges.find(|range| range.start_offset > 0).unwrap().stream;
    let whole = read(&cluster, &state, stream);
    let end = state.stream(stream).unwrap().end_offset;
    let mut objects = state.objects_after(None);
    let last = objects.find(|object| {
        object
            .ranges
            .iter()
            .any(|range| (range.stream, range.end_offset) == (stream, end))
    });
    let (path, away) = (cluster.path(last.unwrap().id.0), cluster.dir().join("away"));
    fs::rename(&path, &away).unwrap();

    assert_contains(&cluster.aedile(2, "restore --yes"), "--accept-loss");
    let report = cluster.json("restore --yes --accept-loss");
    let reported = report["streams"]
        .as_array()
        .unwrap()
        .iter()
        .find(|entry| entry["id"] == stream.0);
    assert_eq!(reported.unwrap()["gaps"][0]["end"], end);
    let state = cluster.state().await;
    let filler = read(&cluster, &state, stream).pop().unwrap();
    assert_contains(&String::from_utf8_lossy(&filler.payload), "aedile-lost");
    assert_eq!(cluster.json("restore --yes")["outcome"], "unchanged");

    fs::rename(&away, &path).unwrap();
    cluster.aedile(0, "restore --yes");
    let state = cluster.state().await;
    assert_eq!(read(&cluster, &state, stream), whole);
}

#[tokio::test]
async fn recovered_stream_gets_its_name_without_causing_a_fork() {
    let mut cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    restart(&mut cluster).await;
    cluster.aedile(0, "backup now");
    let rows = cluster.last().await;
    for (code, line, expected) in [
        (0, "5 /new", "pass --yes"),
        (2, "5 /a --yes", "is in use"),
        (2, "/a /z --yes", "only the streams below"),
        (2, "99 /z --yes", "no stream has that name"),
        (2, "5 /_sys/z --yes", "not a valid name"),
        (2, "5 /z --content-type json --yes", "media type"),
    ] {
        assert_contains(&cluster.aedile(code, &format!("rename {line}")), expected);
    }
    assert_eq!(cluster.last().await, rows);
    cluster.aedile(0, "rename /recovered/5 new --content-type text/csv --yes");
    let state = cluster.state().await;
    assert_contains(
        &String::from_utf8_lossy(state.kv_get("/new").unwrap()),
        "ct=text/csv",
    );
    assert_eq!(state.kv_get("/recovered/5"), None);
    cluster.aedile(0, "backup now");
}

#[tokio::test]
async fn invalid_time_or_chain_changes_nothing() {
    let mut cluster = lost(Kind::Sqlite).await;
    for (flags, expected) in [
        ("--at yesterday", "is not a time"),
        ("--at 2999-01-01T00:00:00Z", "in the future"),
        (
            "--at 2001-01-01T02:00:00+02:00",
            "2001-01-01T00:00:00Z or earlier",
        ),
        ("--at 1h --until 2h", "not be earlier"),
        ("--chain 77", "names no chain"),
    ] {
        assert_contains(
            &cluster.aedile(2, &format!("restore --yes {flags}")),
            expected,
        );
    }
    assert_eq!(cluster.last().await, 0);
}

#[tokio::test]
async fn rehearsal_that_production_has_overtaken_cannot_be_confirmed() {
    let mut cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    cluster.aedile(0, "backup now");
    let scratch = "--meta-url sqlite:DIR/rehearsal.db";
    cluster.aedile(0, &format!("restore --yes {scratch}"));
    cluster.stream(2).await;
    cluster.aedile(0, "backup now");
    for command in ["restore --yes", "store confirm", "backup now", "check"] {
        assert_contains(
            &cluster.aedile(5, &format!("{command} {scratch}")),
            "never put to use",
        );
    }
    cluster.aedile(0, "check");
}

#[tokio::test]
async fn tables_that_an_administrator_restores_belong_to_the_service() {
    let cluster = lost(Kind::Sqlite).await;
    let database = Database::create(Kind::Postgres).await.unwrap();
    let service = database.role(&["CREATE ON SCHEMA public"]).await.unwrap();
    let role = inspect::connect(&service)
        .await
        .texts("SELECT current_user::text")
        .await
        .unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.run(&format!("ALTER SCHEMA public OWNER TO {}", role[0]))
        .await
        .unwrap();
    cluster.aedile(0, &format!("restore --yes --meta-url {}", database.url()));
    let owners =
        raw.texts("SELECT DISTINCT tableowner::text FROM pg_tables WHERE schemaname = 'public'");
    assert_eq!(owners.await.unwrap(), role);
}

/// Only root can create files for another user. Anyone else owns the directories already.
#[tokio::test]
async fn new_files_belong_to_the_owner_of_their_directory() {
    let cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    let owner = |path: &Path| path.metadata().unwrap().uid();
    if owner(cluster.dir()) == 0 {
        for directory in [cluster.dir(), &cluster.dir().join("objects")] {
            chown(directory, Some(65_532), None).unwrap();
        }
    }
    cluster.aedile(0, "backup now");
    cluster.aedile(0, "restore --yes --meta-url sqlite:DIR/new.db");
    let backup = archived(&cluster).remove(0);
    for path in backup
        .ancestors()
        .take(4)
        .chain([&*cluster.dir().join("new.db")])
    {
        assert_eq!(owner(path), owner(cluster.dir()), "{path:?}");
    }
}

/// Version 0.1.1 archived a fork as if it were the same history.
#[tokio::test]
async fn archived_fork_needs_a_choice() {
    let mut clusters = Vec::new();
    for key in ["first", "second"] {
        let mut cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
        cluster
            .send(vec![Command::PutKv {
                key: key.to_owned(),
                value: vec![1],
            }])
            .await;
        cluster.aedile(0, "backup now");
        clusters.push(cluster);
    }
    let [first, second] = &clusters[..] else {
        unreachable!()
    };
    let chain = |cluster| archived(cluster)[0].parent().unwrap().to_owned();
    fs::rename(chain(second), archive(first).join("0000000002-0-0")).unwrap();
    assert_contains(&first.aedile(5, "backup verify"), "does not continue");

    for (number, key) in [(1, "first"), (2, "second")] {
        let mut new = Picomq::empty(Kind::Sqlite, Dialect::Base).await;
        let restore = format!("restore --yes --meta-url {}", new.url());
        assert_contains(&first.aedile(5, &restore), "two histories");
        first.aedile(0, &format!("{restore} --chain {number}"));
        assert!(new.state().await.kv_get(key).is_some());
    }
}

#[tokio::test]
async fn stream_is_undeleted_from_a_compacted_object() {
    let mut cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    restart(&mut cluster).await;
    cluster.aedile(0, PASS);
    let state = cluster.state().await;
    let before = read(&cluster, &state, StreamId(2));
    crate::restore_procedure::delete_stream(&mut cluster).await;
    assert_contains(
        &cluster.aedile(0, "undelete /c --yes"),
        "500 of 500 records",
    );
    let restored = cluster.state().await;
    assert_eq!(read(&cluster, &restored, state.next_stream_id()), before);
}

#[tokio::test]
async fn concurrent_undeletes_agree_on_one_copy_and_one_name() {
    for names in [["/c", "/c"], ["/x", "/y"]] {
        let mut cluster = lost(Kind::Sqlite).await;
        cluster.aedile(0, "restore --yes");
        restart(&mut cluster).await;
        cluster.aedile(0, PASS);
        crate::restore_procedure::delete_stream(&mut cluster).await;
        let (url, storage) = (cluster.url(), cluster.storage());
        let variables = [("AEDILE_META_URL", &*url), ("AEDILE_STORAGE", &*storage)];
        let undelete = |name| {
            let words = ["undelete", "/c", "--as", name, "--yes", "--json"];
            let output = binary::run_with(&words, &variables);
            serde_json::from_slice::<Value>(&output.stdout).ok()
        };
        let reports = std::thread::scope(|scope| {
            let commands = names.map(|name| scope.spawn(move || undelete(name)));
            commands.map(|command| command.join().unwrap())
        });
        // Both may have failed, but then one of them can be repeated.
        let repeats = names.map(undelete);
        let restored = reports.iter().chain(&repeats).flatten();
        let restored = BTreeSet::from_iter(
            restored.map(|stream| json!([stream["name"], stream["streams"]]).to_string()),
        );
        assert_eq!(restored.len(), 1, "{restored:?}");
        let holds = aedile_control::hold::holds(&cluster.state().await);
        assert!(holds.iter().all(|hold| hold.who != "undelete"), "{holds:?}");
    }
}

#[tokio::test]
async fn captured_catalog_is_rebuilt_from_its_objects() {
    let original = Captured::unpack("node-a");
    let before = inspect::state(&mut inspect::connect(&original.meta_url()).await).await;
    let mut cluster = beside(Kind::Sqlite, Dialect::Base, "node-a-objects.tar").await;
    cluster.aedile(0, "restore --yes --dialect base");
    let after = cluster.state().await;
    assert_eq!(before.counts().streams, 8);
    for stream in before.streams_after(None) {
        assert_eq!(
            read(&cluster, &after, stream.id),
            read(&cluster, &before, stream.id)
        );
    }
}

#[tokio::test]
async fn every_dialect_is_archived_in_one_pass_and_restored() {
    for dialect in [Dialect::Kafka, Dialect::Proposer, Dialect::Retention] {
        let (mut cluster, _) = Picomq::fixture(Kind::Sqlite, dialect, "snap").await;
        cluster.aedile(0, PASS);
        let (rows, files) = (cluster.last().await, archived(&cluster));
        cluster.aedile(0, PASS);
        assert_eq!(
            (cluster.last().await, archived(&cluster)),
            (rows, files),
            "{dialect}"
        );

        let mut new = Picomq::empty(Kind::Postgres, dialect).await;
        let report = cluster.json(&format!("restore --yes --meta-url {}", new.url()));
        assert_eq!(report["dialect"], dialect.name());
        let (lost, restored) = (cluster.state().await, new.state().await);
        assert_eq!(inspect::live(&restored), inspect::live(&lost), "{dialect}");
        assert!(restored.next_producer_id() > lost.next_producer_id());
        let keys = |state: &State| {
            let keys = state
                .kv_scan("", None)
                .filter(|(key, _)| !key.starts_with("aedile/"));
            keys.map(|(key, value)| (key.to_owned(), value.to_vec()))
                .collect::<Vec<_>>()
        };
        assert!(
            keys(&lost)
                .iter()
                .all(|entry| keys(&restored).contains(entry)),
            "{dialect}"
        );
    }
}

#[tokio::test]
async fn outdated_database_fails_the_check_and_is_saved_before_it_is_replaced() {
    let mut cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    let mut old = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    let put = Command::PutKv {
        key: "later".to_owned(),
        value: vec![1],
    };
    cluster.send(vec![put]).await;
    cluster.aedile(0, PASS);
    let use_old = format!("--meta-url {}", old.url());
    let text = cluster.aedile(5, &format!("check {use_old}"));
    assert_contains(&text, "the database is outdated: ");
    assert_contains(&text, "do not start PicoMQ");

    let report = cluster.json(&format!("restore --yes {use_old}"));
    assert!(
        cluster
            .dir()
            .join("objects")
            .join(report["saved"].as_str().unwrap())
            .is_file()
    );
    assert!(old.state().await.kv_get("later").is_some());
    cluster.aedile(0, &format!("check {use_old}"));
}

#[tokio::test]
async fn restore_refuses_a_foreign_archive() {
    let cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    cluster.aedile(0, PASS);

    let mut other = lost(Kind::Sqlite).await;
    fs::remove_dir_all(archive(&other)).unwrap();
    fs::rename(archive(&cluster), archive(&other)).unwrap();
    // These objects are too old to have replaced those of the archive.
    for id in other.stored(100) {
        fs::File::open(other.path(id))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
    }
    assert_contains(&other.aedile(5, "restore --yes"), "another cluster");
    assert_eq!(other.last().await, 0);
}

#[tokio::test]
async fn topic_is_undeleted_from_noncurrent_versions() {
    const TOPIC: &str = "0000000000000000000000000000002a";
    let server = Moto::start(None).await;
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    server.put("?versioning", versioning.as_bytes()).await;
    let mut cluster = Picomq::empty(Kind::Sqlite, Dialect::Retention).await;
    cluster.start().await;
    // Stream 0 stays, and streams 1 and 2 are the partitions.
    let (node, node_epoch) = (NODE.node, NODE.epoch);
    let head = [
        &[3][..],
        &42_u128.to_be_bytes(),
        b"\0\0\0\x07/orders\0\0\0\x02",
        &[0; 50],
    ]
    .concat();
    let mut keys = vec![("topic/orders".to_owned(), head)];
    let mut deletion = Vec::new();
    for id in 0..3 {
        let (stream, bytes) = (StreamId(id), records::object(&[(id, 0..1)], &[]));
        let mut commit = catalog::commit_at(&[id], 0);
        if let Command::CommitStreamSetObject { request, .. } = &mut commit {
            let object = &mut request.stream_objects[0];
            (object.stream, object.object_size) = (stream, bytes.len() as u64);
        }
        cluster
            .send(vec![
                Command::CreateStream { node, node_epoch },
                Command::OpenStream {
                    node,
                    node_epoch,
                    stream,
                    epoch: 1,
                },
                Command::PrepareObject {
                    node,
                    node_epoch,
                    count: 1,
                    ttl_ms: 1000,
                    now_ms: 0,
                },
                commit,
                Command::CloseStream {
                    node,
                    node_epoch,
                    stream,
                    epoch: 1,
                },
            ])
            .await;
        server.put(&object_key(id), &bytes).await;
        if id > 0 {
            keys.push((
                format!("log/partition/{TOPIC}/{}", id - 1),
                [&[1][..], &id.to_be_bytes()].concat(),
            ));
            deletion.push(Command::DeleteStream {
                node,
                node_epoch,
                stream,
                epoch: 1,
            });
        }
    }
    let (put, delete) = (
        |(key, value)| Command::PutKv { key, value },
        |(key, _)| Command::DeleteKv { key },
    );
    cluster.send(keys.iter().cloned().map(put).collect()).await;
    cluster
        .send(keys.into_iter().map(delete).chain(deletion).collect())
        .await;

    let (url, storage) = (cluster.url(), server.uri());
    let variables = [
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AEDILE_META_URL", &url),
        ("AEDILE_STORAGE", &storage),
    ];
    let aedile = |line: &str| {
        binary::json_with(
            0,
            &line.split(' ').chain(["--json"]).collect::<Vec<_>>(),
            &variables,
        )
    };
    let unverified = binary::run_with(&["undelete", "orders", "--yes"], &variables);
    assert_contains(&String::from_utf8_lossy(&unverified.stderr), "not verified");
    let trusted = "--dialect retention --trust-dialect";
    aedile(&format!("{PASS} {trusted}"));
    assert_eq!(cluster.state().await.counts().marks, 0);

    let listed = &aedile("undelete")["streams"][0];
    assert_eq!(
        json!([listed["name"], listed["records"], listed["recoverable"]]),
        json!(["/orders", 2, 2])
    );
    assert_eq!(
        aedile(&format!("undelete orders --yes {trusted}"))["streams"],
        json!([3, 4])
    );
    let state = cluster.state().await;
    for (partition, id) in [(0, 3), (1, 4)] {
        let key = format!("log/partition/{TOPIC}/{partition}");
        assert_eq!(state.kv_get(&key).unwrap()[1..], u64::to_be_bytes(id));
        assert_eq!(state.kv_get(&format!("idx/sid/{id}")), Some(key.as_bytes()));
        let bytes = server.get(&object_key(id)).await;
        let batches = records::read(&state, StreamId(id), 0, &|_| Some(bytes.clone()));
        assert_eq!(batches[0].payload, records::payload(partition + 1, 0));
    }
    assert!(state.kv_get("topic/orders").is_some());
}

#[tokio::test]
async fn leftover_benchmark_objects_do_not_make_the_store_foreign() {
    let mut cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    cluster.destroy(&[0]).await;
    cluster.upload(u64::MAX - 5, b"left by a benchmark");
    cluster.aedile(0, PASS);
    assert_eq!(cluster.stored(3), [1, 2]);
}

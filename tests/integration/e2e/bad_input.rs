//! Invalid input: the message, the exit code, and that nothing changes.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::Path;

use aedile_tests_support::binary;
use aedile_tests_support::captured::Captured;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::inspect;
use aedile_tests_support::port::closed_port;
use aedile_tests_support::s3::{self, S3Server};

const PICO_META: &str = "CREATE TABLE pico_meta (id INTEGER PRIMARY KEY, version BIGINT NOT NULL)";

/// Runs a command, and checks its exit code and that its output has each part.
fn refused(code: i32, args: &[&str], parts: &[&str]) {
    refused_with(code, args, &[], parts);
}

fn refused_with(code: i32, args: &[&str], variables: &[(&str, &str)], parts: &[&str]) {
    let output = binary::run_with(args, variables);
    let text = [&output.stdout, &output.stderr]
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        .join("");
    assert_eq!(output.status.code(), Some(code), "aedile {args:?}: {text}");
    for part in parts {
        assert!(
            text.contains(part),
            "aedile {args:?} does not say {part:?}: {text}"
        );
    }
    assert!(!text.contains("panicked"), "aedile {args:?}: {text}");
}

/// A captured cluster, and both commands that open everything.
struct Fixture {
    captured: Captured,
}

impl Fixture {
    fn new() -> Self {
        Self {
            captured: Captured::unpack("node-a"),
        }
    }

    /// The looking command and the working one are refused alike, and neither
    /// changes a file.
    fn refuses(&self, code: i32, more: &[&str], parts: &[&str]) {
        self.refuses_with(code, more, &[], parts);
    }

    fn refuses_with(&self, code: i32, more: &[&str], variables: &[(&str, &str)], parts: &[&str]) {
        let before = inspect::files(self.captured.dir());
        for command in [
            &["check"][..],
            &["plan"],
            &["run", "--until-idle", "--wait", "20s"],
        ] {
            refused_with(code, &[command, more].concat(), variables, parts);
            assert!(
                inspect::files(self.captured.dir()) == before,
                "{command:?} {more:?} changed something"
            );
        }
    }
}

#[test]
fn invalid_url_lists_the_valid_forms() {
    let fixture = Fixture::new();
    let storage = fixture.captured.storage();
    for (url, part) in [
        ("oracle://localhost/pico", "sqlite:PATH"),
        ("sqlite::memory:", "give a file"),
        ("pico.db", "sqlite:"),
    ] {
        let at = ["--meta-url", url, "--storage", &storage];
        fixture.refuses(2, &at, &["--meta-url", url, part]);
    }
    let url = fixture.captured.meta_url();
    for (storage, part) in [
        ("-2@ftp://host/path", "file://"),
        ("70000@file:///tmp", "70000"),
    ] {
        fixture.refuses(
            2,
            &["--meta-url", &url, "--storage", storage],
            &["--storage", part],
        );
    }
}

#[test]
fn misspelt_key_is_reported_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("aedile.toml");
    std::fs::write(&file, "# ours\nmeta-ulr = \"sqlite:pico.db\"\n").unwrap();
    let file = file.display().to_string();
    refused(
        2,
        &["check", "--config", &file],
        &["aedile.toml:2", "meta-ulr", "meta-url"],
    );
    refused(
        2,
        &["run", "--meta-ulr", "x"],
        &["--meta-ulr", "--meta-url"],
    );
    let at = [
        "--meta-url",
        "sqlite:pico.db",
        "--storage",
        "-2@file:///tmp",
    ];
    refused(
        2,
        &[&["run", "--ttl", "10"][..], &at].concat(),
        &["--ttl", "10s"],
    );
    refused(
        2,
        &["run", "--config", "/nowhere/aedile.toml"],
        &["/nowhere/aedile.toml"],
    );
}

#[test]
fn unreachable_database_is_reported_with_its_address() {
    let fixture = Fixture::new();
    let storage = fixture.captured.storage();
    let port = closed_port();
    let url = format!("postgres://pico:secret@127.0.0.1:{port}/pico");
    let at = ["--meta-url", &url, "--storage", &storage];
    fixture.refuses(3, &at, &["cannot be reached", &port.to_string(), "refused"]);
    for command in [&["check"][..], &["plan"], &["run", "--until-idle"]] {
        let output = binary::run(&[command, &at].concat());
        let text = String::from_utf8_lossy(&output.stderr).into_owned()
            + &String::from_utf8_lossy(&output.stdout);
        assert!(
            !text.contains("secret"),
            "{command:?} shows the password: {text}"
        );
    }
}

#[test]
fn plan_does_not_create_a_sqlite_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("none.db");
    let url = format!("sqlite:{}", file.display());
    let storage = format!("-2@file://{}", dir.path().display());
    refused(
        3,
        &["plan", "--meta-url", &url, "--storage", &storage],
        &["none.db"],
    );
    assert!(!file.exists(), "it made the file");
}

#[tokio::test]
async fn read_only_role_is_reported() {
    let postgres = [
        "USAGE ON SCHEMA public",
        "SELECT ON ALL TABLES IN SCHEMA public",
    ];
    for (kind, grants) in [
        (Kind::Postgres, &postgres[..]),
        (Kind::Mariadb, &["SELECT ON *"]),
    ] {
        let database = Database::create(kind).await.unwrap();
        let mut raw = database.raw().await.unwrap();
        raw.make_tables().await.unwrap();
        let url = database.role(grants).await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let storage = format!("-2@file://{}", dir.path().display());
        let at = ["--meta-url", &url, "--storage", &storage];
        for command in [&["check"][..], &["run", "--until-idle", "--wait", "20s"]] {
            refused(3, &[command, &at].concat(), &["writ"]);
        }
        assert_eq!(raw.tables().await.unwrap().len(), 3, "{kind:?}");
    }
}

#[tokio::test]
async fn a_foreign_table_is_named_with_its_columns() {
    let fixture = Fixture::new();
    let storage = fixture.captured.storage();
    for kind in [Kind::Sqlite, Kind::Postgres, Kind::Mariadb] {
        let database = Database::create(kind).await.unwrap();
        let mut raw = database.raw().await.unwrap();
        raw.run("CREATE TABLE meta_log (name TEXT, at INTEGER)")
            .await
            .unwrap();
        raw.close().await.unwrap();
        let url = database.url();
        fixture.refuses(
            4,
            &["--meta-url", &url, "--storage", &storage],
            &["meta_log", "name", "idx", "right database"],
        );
        let mut raw = database.raw().await.unwrap();
        assert_eq!(raw.tables().await.unwrap(), ["meta_log"], "{kind:?}");
    }
}

#[tokio::test]
async fn a_database_of_a_picomq_without_a_log_is_refused() {
    let fixture = Fixture::new();
    let storage = fixture.captured.storage();
    for kind in [Kind::Sqlite, Kind::Postgres] {
        let database = Database::create(kind).await.unwrap();
        let mut raw = database.raw().await.unwrap();
        raw.run(PICO_META).await.unwrap();
        let at = ["--meta-url", &database.url(), "--storage", &storage];
        fixture.refuses(4, &at, &["pico_meta"]);
        let standalone = [&["run", "--until-idle", "--standalone"], &at[..]].concat();
        refused(4, &standalone, &["pico_meta"]);
        assert_eq!(raw.tables().await.unwrap(), ["pico_meta"], "{kind:?}");
    }
}

#[tokio::test]
async fn only_a_standalone_log_runs_beside_such_a_picomq() {
    for (mode, code) in [(&["--standalone"][..], 0), (&[], 4)] {
        let directory = tempfile::tempdir().unwrap();
        let storage = format!("file://{}", directory.path().display());
        let database = Database::create(Kind::Postgres).await.unwrap();
        let url = database.url();
        let pass = [
            "run",
            "--until-idle",
            "--meta-url",
            &url,
            "--storage",
            &storage,
        ];
        let first = binary::run_with(&[&pass, mode].concat(), &[]);
        assert_eq!(first.status.code(), Some(0), "{first:?}");
        database.raw().await.unwrap().run(PICO_META).await.unwrap();
        let second = binary::run_with(&pass, &[]);
        assert_eq!(second.status.code(), Some(code), "{second:?}");
    }
}

/// With a mistyped URL a change would be reported as done, and no node would see it.
#[tokio::test]
async fn change_to_an_uninitialized_database_is_refused() {
    let fixture = Fixture::new();
    let storage = fixture.captured.storage();
    let module =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../host/builtins/modules/kv_ttl.wasm");
    let module = module.display().to_string();
    let changes = [
        &["plugin", "disable", "cleaner"][..],
        &["plugin", "set", "cleaner", "--every", "5s"],
        &["plugin", "rollback", "cleaner"],
        &["plugin", "run", "cleaner"],
        &["plugin", "deploy", &module, "--storage", &storage],
        &["hold", "add", "1"],
        &["hold", "rm", "1"],
        &["parked", "retry", "1"],
        &["lease", "step-down"],
        &["lease", "freeze"],
        &["log", "clear-divergence", "--node", "a"],
    ];
    for kind in [Kind::Sqlite, Kind::Postgres, Kind::Mariadb] {
        let database = Database::create(kind).await.unwrap();
        // A SQLite file is there from now on.
        let mut raw = database.raw().await.unwrap();
        let url = database.url();
        for change in changes {
            let code = if change == ["lease", "freeze"] { 2 } else { 4 };
            refused(code, &[change, &["--meta-url", &url]].concat(), &["no"]);
            assert!(
                raw.tables().await.unwrap().is_empty(),
                "{kind:?}: {change:?}"
            );
        }
        // Whoever sets up a new system is told that it is one.
        let new = tempfile::tempdir().unwrap();
        let new = format!("-2@file://{}", new.path().display());
        let check = |storage| ["check", "--meta-url", &url, "--storage", storage];
        refused(
            0,
            &check(&new),
            &["warn  database", "`aedile run` initializes"],
        );
        refused(5, &check(&storage), &["do not start PicoMQ"]);
        assert!(raw.tables().await.unwrap().is_empty(), "{kind:?}: check");
    }
    let dir = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}/typo.db", dir.path().display());
    for change in changes {
        refused(3, &[change, &["--meta-url", &url]].concat(), &["typo.db"]);
        assert!(inspect::files(dir.path()).is_empty(), "{change:?}");
    }
}

/// Put a payload behind the end of the log.
async fn append(fixture: &Fixture, payload: &[u8]) -> i64 {
    let mut raw = inspect::connect(&fixture.captured.meta_url()).await;
    let index = raw.last().await.unwrap() + 1;
    assert!(raw.append(index, payload).await.unwrap());
    raw.close().await.unwrap();
    index
}

#[tokio::test]
async fn a_row_that_cannot_be_read_is_named_by_its_index() {
    for (payload, part) in [
        // An unknown version; an unknown command; a count that nothing follows.
        (&b"\x09\x00\x00\x00\x00"[..], "version byte 9"),
        (b"\x00\x01\x00\x00\x00\xfa", "250"),
        (b"\x00\xff\xff\xff\x7f", ""),
    ] {
        let fixture = Fixture::new();
        let index = append(&fixture, payload).await;
        let (url, storage) = (fixture.captured.meta_url(), fixture.captured.storage());
        fixture.refuses(
            4,
            &["--meta-url", &url, "--storage", &storage],
            &[&format!("row {index}"), part],
        );
    }
}

#[tokio::test]
async fn a_snapshot_of_an_unknown_version_is_named() {
    let fixture = Fixture::new();
    let mut raw = inspect::connect(&fixture.captured.meta_url()).await;
    let index = raw.last().await.unwrap();
    assert!(raw.store_snapshot(index, &[9, 0, 0, 0]).await.unwrap());
    raw.close().await.unwrap();
    let (url, storage) = (fixture.captured.meta_url(), fixture.captured.storage());
    fixture.refuses(
        4,
        &["--meta-url", &url, "--storage", &storage],
        &["snapshot", &index.to_string(), "version"],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_and_denied_stores_are_distinguished() {
    let fixture = Fixture::new();
    let url = fixture.captured.meta_url();
    let nowhere = format!("-2@file://{}/nowhere", fixture.captured.dir().display());
    fixture.refuses(
        5,
        &["--meta-url", &url, "--storage", &nowhere],
        &["nowhere", "--storage"],
    );

    let server = S3Server::start("records").await.unwrap();
    let credentials = server.environment();
    let missing = server.uri_of("no-such-bucket");
    let at = ["--meta-url", url.as_str(), "--storage", missing.as_str()];
    tokio::task::block_in_place(|| {
        fixture.refuses_with(5, &at, &credentials, &["no-such-bucket"]);
    });
    let uri = server.uri();
    let at = ["--meta-url", url.as_str(), "--storage", uri.as_str()];
    let wrong = [
        ("AWS_ACCESS_KEY_ID", s3::ACCESS_KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", "not the secret"),
    ];
    tokio::task::block_in_place(|| {
        fixture.refuses_with(5, &at, &wrong, &["records", "denied access", "credentials"]);
    });
}

/// A file that holds these bytes.
fn file(dir: &Path, name: &str, bytes: &[u8]) -> String {
    let path = dir.join(name);
    std::fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

#[test]
fn invalid_module_is_refused_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let text = file(dir.path(), "text.wasm", b"hello");
    refused(
        6,
        &["plugin", "inspect", &text],
        &["text.wasm", "not a Wasm module"],
    );
    // A component that is of no world.
    let empty = file(dir.path(), "empty.wasm", b"\0asm\x0d\0\x01\0");
    refused(
        6,
        &["plugin", "inspect", &empty],
        &["empty.wasm", "aedile:"],
    );
    // A module of WASI preview 1: it imports `fd_write` of it.
    let preview1 = file(dir.path(), "preview1.wasm", &preview1());
    refused(
        6,
        &["plugin", "inspect", &preview1],
        &["preview1.wasm", "preview 1", "cargo build", "wasm32-"],
    );
    refused(
        2,
        &["plugin", "inspect", "/nowhere.wasm"],
        &["/nowhere.wasm"],
    );
}

/// `(module (type (func)) (import "wasi_snapshot_preview1" "fd_write" (func (type 0))))`
fn preview1() -> Vec<u8> {
    let (module, name) = (b"wasi_snapshot_preview1", b"fd_write");
    let mut import = vec![1, module.len() as u8];
    import.extend_from_slice(module);
    import.push(name.len() as u8);
    import.extend_from_slice(name);
    import.extend_from_slice(&[0, 0]);
    let mut bytes = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x02".to_vec();
    bytes.push(import.len() as u8);
    bytes.extend_from_slice(&import);
    bytes
}

#[test]
fn a_plugin_without_its_grants_fails_check_with_the_line_to_add() {
    let fixture = Fixture::new();
    let (url, storage) = (fixture.captured.meta_url(), fixture.captured.storage());
    let dir = tempfile::tempdir().unwrap();
    let module =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../host/builtins/modules/kv_ttl.wasm");
    std::fs::copy(module, dir.path().join("kv_ttl.wasm")).unwrap();
    let plugins = dir.path().display().to_string();
    let at = [
        "check",
        "--meta-url",
        &url,
        "--storage",
        &storage,
        "--plugin-dir",
        &plugins,
    ];
    refused(6, &at, &["kv_ttl.wasm", "commands.delete-kv", "`grants`"]);
    std::fs::write(dir.path().join("kv_ttl.toml"), "grnats = []\n").unwrap();
    refused(6, &at, &["kv_ttl.toml", "grnats", "grants"]);
}

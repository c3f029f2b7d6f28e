//! Bad input gets a specific message and exit code, and changes nothing.

use std::path::Path;

use crate::cluster::{self, Cluster, Ran};

fn bare(arguments: &[&str]) -> Ran {
    let directory = tempfile::tempdir().unwrap();
    cluster::run(directory.path(), arguments)
}

#[test]
fn an_unknown_command_names_the_one_that_does_its_work() {
    for (typed, expected) in [
        (&["jobs"][..], "aedile status"),
        (&["plugin", "pause", "nightly"], "aedile plugin disable"),
        (&["job", "pause", "nightly"], "aedile plugin disable"),
        (&["pause"], "aedile lease freeze"),
        (&["rollback", "nightly"], "aedile plugin rollback"),
        (&["plugin", "shwo"], "'show'"),
    ] {
        let ran = bare(typed).exits(2).assert_prints(&[expected]);
        assert!(!ran.stderr.contains("prune"), "{ran:?}");
    }
}

#[test]
fn a_wrong_url() {
    for (url, expect) in [
        ("http://host/db", "expected sqlite:PATH or postgres://"),
        ("sqlite::memory:", "cannot be shared between nodes"),
        ("sqlite:", "the path is missing"),
    ] {
        bare(&["state", "--meta-url", url])
            .exits(2)
            .assert_prints(&["--meta-url", expect]);
    }
}

#[test]
fn a_wrong_storage() {
    for (uri, expect) in [
        ("-2@gs://bucket", "unknown scheme `gs`"),
        ("x@file:///o", "must be an integer"),
        ("-2@s3://b?regoin=x", "did you mean `region`?"),
    ] {
        bare(&["plan", "--meta-url=sqlite:x.db", "--storage", uri])
            .exits(2)
            .assert_prints(&["--storage", expect]);
    }
}

#[test]
fn a_misspelt_flag_or_command() {
    bare(&["run", "--take-ovr"])
        .exits(2)
        .assert_prints(&["--take-over"]);
    bare(&["pln"]).exits(2).assert_prints(&["plan"]);
}

#[test]
fn a_misspelt_key() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(
        directory.path().join("aedile.toml"),
        "ttl = \"10s\"\nmeta_url = \"sqlite:x.db\"\n",
    )
    .unwrap();
    cluster::run(directory.path(), &["status"])
        .exits(2)
        .assert_prints(&["aedile.toml:2: unknown key `meta_url`; did you mean `meta-url`?"]);
}

#[test]
fn a_configuration_file_that_is_not_there() {
    bare(&["status", "--config", "nowhere.toml"])
        .exits(2)
        .assert_prints(&["nowhere.toml", "cannot be read"]);
}

#[test]
fn a_database_that_is_not_there() {
    bare(&["state", "--meta-url=sqlite:/nowhere/at/all.db"])
        .exits(3)
        .assert_prints(&["/nowhere", "cannot be reached"]);
}

/// Lets an operator check a new system before its first start.
#[test]
fn check_reports_a_missing_database_without_creating_it() {
    let directory = tempfile::tempdir().unwrap();
    let check = |url: &str| {
        let storage = format!("--storage=-2@file://{}", directory.path().display());
        cluster::run(directory.path(), &["check", url, &storage])
    };
    check("--meta-url=sqlite:new.db")
        .exits(0)
        .assert_prints(&["warn  database", "`aedile run` initializes"]);
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    check("--meta-url=sqlite:folder/new.db")
        .exits(3)
        .assert_prints(&["FAIL  database", "cannot be reached"]);
}

#[test]
fn a_database_that_refuses_connections_keeps_its_password_secret() {
    let ran = bare(&[
        "state",
        "--meta-url=postgres://pico:hunter2zz@127.0.0.1:1/pico",
    ])
    .exits(3);
    let ran = ran.assert_prints(&["cannot be reached", "pico:***@127.0.0.1:1"]);
    assert!(!ran.stderr.contains("hunter2zz"), "{ran:#?}");
}

#[test]
fn a_read_only_database() {
    let cluster = Cluster::unpack("node-a");
    let mut permissions = std::fs::metadata(cluster.database()).unwrap().permissions();
    permissions.set_readonly(true);
    std::fs::set_permissions(cluster.database(), permissions).unwrap();
    // Root can write regardless of the mode, and `check` reports the current user's access.
    let mut append = std::fs::OpenOptions::new();
    if append.append(true).open(cluster.database()).is_ok() {
        cluster
            .run(&["check"])
            .exits(0)
            .assert_prints(&["this user may write"]);
        return;
    }
    cluster
        .run(&["check"])
        .exits(3)
        .assert_prints(&["FAIL  database", "read-only"]);
}

#[test]
fn a_foreign_table_of_the_same_name() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("foreign.db");
    cluster::sql(&file, "CREATE TABLE meta_log (id INTEGER, line TEXT)");
    std::fs::create_dir(directory.path().join("objects")).unwrap();
    let before = std::fs::read(&file).unwrap();
    let flags = ["--meta-url=sqlite:foreign.db", "--storage=file://objects"];
    for command in [
        &["plan"][..],
        &["check"],
        &["run"],
        &["run", "--until-idle"],
    ] {
        let arguments: Vec<&str> = command.iter().chain(&flags).copied().collect();
        cluster::run(directory.path(), &arguments)
            .exits(4)
            .assert_prints(&["meta_log", "line TEXT", "is this the right database?"]);
        assert!(
            std::fs::read(&file).unwrap() == before,
            "{command:?} changed a foreign database"
        );
    }
}

#[test]
fn a_row_that_cannot_be_read_is_named() {
    for (payload, expect) in [
        ("x'09'", "version"),
        ("x'0001000000ff'", "row 184"),
        ("x'00010000'", "row 184"),
    ] {
        let cluster = Cluster::unpack("node-a");
        let statement = format!("INSERT INTO meta_log (idx, payload) VALUES (184, {payload})");
        cluster.sql(Box::leak(statement.into_boxed_str()));
        for command in [
            &["plan"][..],
            &["check"],
            &["run", "--until-idle", "--wait", "1s"],
        ] {
            let before = std::fs::read(cluster.database()).unwrap();
            cluster
                .run(command)
                .exits(4)
                .assert_prints(&["184", expect]);
            if command[0] != "run" {
                assert!(std::fs::read(cluster.database()).unwrap() == before);
            }
        }
    }
}

#[test]
fn a_snapshot_of_an_unknown_version() {
    let cluster = Cluster::unpack("store-b");
    cluster.sql("UPDATE meta_snapshot SET payload = x'07'");
    cluster
        .run(&["plan"])
        .exits(4)
        .assert_prints(&["snapshot at index 1803", "version"]);
}

#[test]
fn a_store_path_that_is_missing_or_not_a_directory() {
    let cluster = Cluster::unpack("node-a");
    let before = std::fs::read(cluster.database()).unwrap();
    let meta = cluster.meta();
    for (storage, expect) in [
        ("--storage=file://nowhere", "does not exist"),
        ("--storage=file://node-a.db", "is not a directory"),
    ] {
        for command in ["plan", "check", "run"] {
            cluster::run(cluster.path(), &[command, &meta, storage])
                .exits(5)
                .assert_prints(&[expect]);
        }
    }
    assert!(
        std::fs::read(cluster.database()).unwrap() == before,
        "the database was changed"
    );
}

#[test]
fn the_wrong_bucket() {
    let cluster = Cluster::unpack("store-b");
    let wrong = cluster.path().join("wrong");
    std::fs::create_dir(&wrong).unwrap();
    std::fs::write(wrong.join("something"), b"else").unwrap();
    let meta = cluster.meta();
    let state = || {
        cluster::run(cluster.path(), &["state", "--json", &meta])
            .exits(0)
            .json()
    };
    let before = state();
    let storage = "--storage=file://wrong";
    cluster::run(cluster.path(), &["check", &meta, storage])
        .exits(5)
        .assert_prints(&["wrong bucket", "correct --storage"]);
    cluster::run(cluster.path(), &["plan", &meta, storage]).exits(5);
    cluster::run(cluster.path(), &["run", "--until-idle", &meta, storage]).exits(5);
    let after = state();
    assert_eq!(
        after["destroyed_delete"], before["destroyed_delete"],
        "the catalog forgot bytes that exist elsewhere"
    );
}

#[test]
fn a_file_that_is_no_plugin() {
    let directory = tempfile::tempdir().unwrap();
    let write =
        |name: &str, bytes: &[u8]| std::fs::write(directory.path().join(name), bytes).unwrap();
    write("text.wasm", b"hello");
    write("bare.wasm", &wat::parse_str("(module)").unwrap());
    write(
        "preview1.wasm",
        &wat::parse_str(
            r#"(module (import "wasi_snapshot_preview1" "fd_write" (func (param i32 i32 i32 i32) (result i32))))"#,
        )
        .unwrap(),
    );
    write(
        "other.wasm",
        &wat::parse_str(r#"(component (import "a:b/c" (instance)))"#).unwrap(),
    );
    for (file, expect) in [
        ("text.wasm", "not a Wasm module or component"),
        ("bare.wasm", "aedile:maintenance/plugin"),
        (
            "preview1.wasm",
            "cargo build --release --target wasm32-unknown-unknown",
        ),
        ("other.wasm", "a:b/c"),
    ] {
        cluster::run(directory.path(), &["plugin", "inspect", file])
            .exits(6)
            .assert_prints(&[file, "is refused", expect]);
    }
    cluster::run(directory.path(), &["plugin", "inspect", "gone.wasm"])
        .exits(2)
        .assert_prints(&["gone.wasm"]);
}

#[test]
fn an_import_that_is_not_granted() {
    let cluster = Cluster::unpack("node-a");
    let plugins = cluster.path().join("plugins");
    std::fs::create_dir(&plugins).unwrap();
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../builtins/modules/kv_ttl.wasm");
    std::fs::copy(module, plugins.join("kv_ttl.wasm")).unwrap();
    cluster
        .run(&["check", "--plugin-dir", "plugins"])
        .exits(6)
        .assert_prints(&["kv_ttl.wasm", "which is not granted; add \"commands."]);
    std::fs::write(plugins.join("kv_ttl.toml"), "grant = []").unwrap();
    cluster
        .run(&["check", "--plugin-dir", "plugins"])
        .exits(6)
        .assert_prints(&["kv_ttl.toml", "did you mean `grants`?"]);
}

#[test]
fn a_built_in_plugin_that_refuses_its_settings() {
    let cluster = Cluster::unpack("node-a");
    for (plugin, setting, reason) in [
        ("kv-ttl", "enabled = true", "missing field `rules`"),
        ("cleaner", "lease = \"x\"", "must use the shared lease"),
    ] {
        let text = format!("[plugins.{plugin}]\n{setting}\n");
        std::fs::write(cluster.path().join("aedile.toml"), text).unwrap();
        for command in [&["check"][..], &["run", "--admin=off"], &["plan"]] {
            cluster
                .run(command)
                .exits(2)
                .assert_prints(&[plugin, reason]);
        }
    }
}

#[test]
fn a_built_in_plugin_without_its_required_configuration() {
    let cluster = Cluster::unpack("node-a");
    for action in ["enable", "run"] {
        cluster::run(
            cluster.path(),
            &["plugin", action, "retention", &cluster.meta()],
        )
        .exits(2)
        .assert_prints(&["is built in", "[plugins.retention]"]);
    }
}

/// The filter would read the word as a module name and silence the node.
#[test]
fn an_invalid_log_level() {
    let cluster = Cluster::unpack("node-a");
    for command in ["check", "run", "status"] {
        let level = "--log-level=info,warning";
        cluster::run(cluster.path(), &[command, &cluster.meta(), level])
            .exits(2)
            .assert_prints(&[
                "--log-level",
                "`warning` is not a log level; use error, warn",
            ]);
    }
    std::fs::write(cluster.path().join("aedile.toml"), "log-level = \"loud\"").unwrap();
    cluster
        .run(&["check"])
        .exits(2)
        .assert_prints(&["aedile.toml:1", "`loud` is not a log level"]);
}

#[test]
fn a_full_disk_is_an_error_but_a_closed_pipe_is_not() {
    let cluster = Cluster::unpack("node-a");
    let meta = cluster.meta();
    for arguments in [
        &["state", "--json", &meta][..],
        &["plugin", "list", &meta],
        &["completions", "bash"],
        &["--help"],
    ] {
        let full = std::fs::File::options()
            .write(true)
            .open("/dev/full")
            .unwrap();
        cluster::run_into(cluster.path(), arguments, full.into())
            .exits(1)
            .assert_prints(&["standard output cannot be written"]);
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let ran = cluster::run_into(cluster.path(), arguments, writer.into()).exits(0);
        assert_eq!(ran.stderr, "");
    }
}

#[test]
fn a_file_of_any_size_is_refused_without_being_read_whole() {
    let directory = tempfile::tempdir().unwrap();
    let sparse = std::fs::File::create(directory.path().join("huge")).unwrap();
    sparse.set_len(1 << 40).unwrap();
    for file in ["huge", "/dev/zero"] {
        for (command, code, reason) in [
            ("plugin inspect FILE", 6, "the limit is"),
            ("plugin check FILE", 6, "the limit is"),
            ("status --config FILE", 2, "the limit is"),
            (
                "run --meta-url sqlite:x --storage file://x --admin-token-file FILE",
                2,
                "the limit is",
            ),
            (
                "plugin test expiry --state FILE",
                2,
                "not a file written by",
            ),
        ] {
            let command = command.replace("FILE", file);
            let arguments: Vec<&str> = command.split(' ').collect();
            cluster::run(directory.path(), &arguments)
                .exits(code)
                .assert_prints(&[reason]);
        }
    }
}

#[test]
fn control_characters_never_reach_the_terminal() {
    const HOSTILE: &str = "a\x1b]0;b\x07\u{9b}2J\r";
    let directory = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{HOSTILE}/x.db");
    for arguments in [
        &[HOSTILE][..],
        &["status", "--config", HOSTILE],
        &["check", "--meta-url", &url],
        &["check", "--json", "--meta-url", &url],
        &[
            "run",
            "--until-idle",
            "--meta-url",
            &url,
            "--storage",
            "file://x",
        ],
    ] {
        let ran = cluster::run(directory.path(), arguments);
        let output = format!("{}{}", ran.stdout, ran.stderr);
        assert!(output.contains("\\u009b"), "{ran:?}");
        assert!(
            !output.contains(|c: char| c.is_control() && c != '\n'),
            "{ran:?}"
        );
    }
}

#[test]
fn an_unreadable_composite_is_reported_as_blocking_only_some_deletes() {
    let cluster = Cluster::unpack("store-c");
    std::fs::write(cluster.objects().join("30000000/DEFAULT/3"), b"damaged").unwrap();
    cluster
        .run(&["plan"])
        .assert_prints(&["Some deletes would be blocked"]);
    cluster
        .run(&["run", "--until-idle"])
        .exits(5)
        .assert_prints(&["some deletes are blocked: the links of live composite 3"]);
}

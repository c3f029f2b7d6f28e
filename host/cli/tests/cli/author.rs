//! The commands for plugin authors.

use std::path::Path;

use crate::cluster::{self, Cluster};

fn files(folder: &Path) -> Vec<String> {
    let mut found: Vec<String> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    found.sort();
    found
}

#[test]
fn plugin_new_creates_a_project_and_prints_next_steps() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    cluster::run(root, &["plugin", "new", "night-watch"])
        .exits(0)
        .assert_prints(&[
            "aedile run --standalone",
            "aedile plugin build night-watch",
            "aedile plugin test night-watch/night_watch.wasm",
            "aedile plugin deploy night-watch/night_watch.wasm",
        ]);
    let project = root.join("night-watch");
    assert_eq!(
        files(&project),
        [
            ".gitignore",
            "Cargo.lock",
            "Cargo.toml",
            "README.md",
            "manifest.json",
            "night-watch.toml",
            "src",
            "vendor"
        ]
    );
    let manifest = std::fs::read_to_string(project.join("manifest.json")).unwrap();
    assert!(manifest.contains(r#""name": "night-watch""#), "{manifest}");
    assert!(project.join("vendor/aedile-plugin/wit/world.wit").is_file());
}

#[test]
fn a_cluster_in_a_parent_directory_is_named_but_not_used() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    let start = ["run", "--standalone", "--until-idle", "--admin=off"];
    cluster::run(&root, &start).exits(0);
    let below = root.join("job/src");
    std::fs::create_dir_all(&below).unwrap();
    let advice = format!("`cd {}`", root.display());
    for command in [&["status"][..], &["plugin", "disable", "backup"]] {
        cluster::run(&below, command)
            .exits(2)
            .assert_prints(&["aedile-data", &advice]);
    }
    cluster::run(&below, &start)
        .exits(0)
        .assert_prints(&[&advice]);
    assert_eq!(files(&below), ["aedile-data"]);
}

#[test]
fn nothing_is_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    std::fs::create_dir(root.join("mine")).unwrap();
    std::fs::write(root.join("mine/README.md"), "mine").unwrap();
    cluster::run(root, &["plugin", "new", "watch", "--dir", "mine"])
        .exits(2)
        .assert_prints(&["mine: the directory is not empty", "--dir"]);
    assert_eq!(files(&root.join("mine")), ["README.md"]);
    std::fs::write(root.join("file"), "").unwrap();
    cluster::run(root, &["plugin", "new", "watch", "--dir", "file"])
        .exits(2)
        .assert_prints(&["file: cannot create the project"]);
    std::fs::create_dir(root.join("empty")).unwrap();
    let ran = cluster::run(root, &["plugin", "new", "watch", "--dir=empty", "--json"]);
    let report = ran.exits(0).json();
    assert_eq!(report["folder"], "empty");
    assert!(root.join("empty/src/lib.rs").is_file());
}

#[test]
fn a_wrong_name_and_an_unknown_language_write_nothing() {
    let directory = tempfile::tempdir().unwrap();
    for (arguments, expect) in [
        (&["plugin", "new", "Night"][..], "starts with a letter"),
        (&["plugin", "new", "../night"], "starts with a letter"),
        (
            &["plugin", "new", "cleaner"],
            "would replace the built-in plugin",
        ),
        (
            &["plugin", "new", "night", "--lang", "cobol"],
            "no template for `cobol`",
        ),
        (
            &["plugin", "new", "night", "--lang=go"],
            "Go is not supported yet",
        ),
    ] {
        cluster::run(directory.path(), arguments)
            .exits(2)
            .assert_prints(&[expect]);
    }
    assert_eq!(files(directory.path()), [""; 0]);
}

fn module_path(module: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../builtins/modules");
    path.join(module).display().to_string()
}

#[test]
fn an_exported_state_tests_the_same_as_its_database() {
    let cluster = Cluster::unpack("store-b");
    let before = cluster.bytes();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.state").display().to_string();
    let export = ["state", "export", &file, &cluster.meta()];
    cluster::run(folder.path(), &export)
        .exits(0)
        .assert_prints(&["the state at log index"]);
    cluster::run(folder.path(), &export)
        .exits(2)
        .assert_prints(&["the file already exists"]);
    // The built-in cleaner passes every idempotency check on data written by PicoMQ.
    let objects = cluster.objects().display().to_string();
    let database = cluster.database().display().to_string();
    let try_on = |state: &str| {
        let state = format!("--state={state}");
        let arguments = [
            "plugin",
            "test",
            "cleaner",
            &state,
            "--json",
            "--attacks=40",
        ];
        let storage = ["--storage", &objects];
        let ran = cluster::run(folder.path(), &[&arguments[..], &storage].concat());
        ran.exits(0).json()
    };
    let mut trials = [try_on(&file), try_on(&database)];
    for trial in &mut trials {
        trial["now"] = 0.into();
    }
    assert_eq!(trials[0], trials[1]);
    assert_eq!(trials[0]["passed"], true);
    assert!(!trials[0]["deletes"].as_array().unwrap().is_empty());
    assert_eq!(trials[0]["divergences"].as_array().unwrap().len(), 0);
    assert!(trials[0]["tried"].as_u64().unwrap() > 3);
    assert_eq!(cluster.bytes(), before, "nothing was written");
}

#[test]
fn expectations_match_a_subset_of_the_report() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let expect = |text: &str| {
        std::fs::write(root.join("expect.json"), text).unwrap();
        let arguments = ["plugin", "test", "expiry", "--expect", "expect.json"];
        cluster::run(root, &arguments)
    };
    expect(r#"{"ticks": [{"outcome": "done"}], "deletes": []}"#)
        .exits(0)
        .assert_prints(&["all reached the same final state", "nothing was written"]);
    expect(r#"{"deletes": [{"id": 7}]}"#)
        .exits(6)
        .assert_prints(&["expectation failed: deletes: 1 expected, 0 found"]);
    expect("[]")
        .exits(2)
        .assert_prints(&["--expect", "expected a JSON object"]);
    expect("{").exits(2).assert_prints(&["invalid JSON"]);
}

#[test]
fn an_invalid_state_file_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    std::fs::write(root.join("a.txt"), "hello").unwrap();
    std::fs::write(root.join("newer.state"), "{\"aedile-state\":2}\n").unwrap();
    for (state, expect) in [
        (
            "a.txt",
            "not a file written by `aedile state export`, nor a SQLite database",
        ),
        (
            "newer.state",
            "format version 2, but this release reads version 1",
        ),
        ("missing.state", "cannot be read"),
        ("http://host/db", "expected sqlite:PATH or postgres://"),
    ] {
        cluster::run(root, &["plugin", "test", "expiry", "--state", state])
            .exits(2)
            .assert_prints(&["--state", expect]);
    }
    cluster::run(root, &["plugin", "test", "expiry", "--at", "soon"])
        .exits(2)
        .assert_prints(&["--at", "write 2026-12-31T23:59:59Z"]);
    cluster::run(root, &["plugin", "test", "cleaner"])
        .exits(2)
        .assert_prints(&["`storage` is not set"]);
}

#[test]
fn a_module_is_checked_without_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let module = module_path("kv_ttl.wasm");
    cluster::run(root, &["plugin", "check", &module])
        .exits(6)
        .assert_prints(&["FAIL", "rejected its configuration", "rules"]);
    let rules = "grants = [\"state\", \"metrics\", \"commands.put-kv\", \"commands.delete-kv\"]\n\
                 kv-prefixes = [\"tmp/\"]\n[config]\nrules = [{ prefix = \"tmp/\", ttl = \"1h\" }]\n";
    std::fs::write(root.join("kv.toml"), rules).unwrap();
    let ran = cluster::run(
        root,
        &["plugin", "check", &module, "--settings=kv.toml", "--json"],
    );
    let report = ran.exits(0).json();
    assert_eq!(
        (&report["ok"], &report["name"]),
        (&true.into(), &"kv-ttl".into())
    );
    std::fs::write(
        root.join("kv.toml"),
        format!("{rules}[limits]\nmemory = \"64KiB\"\n"),
    )
    .unwrap();
    cluster::run(root, &["plugin", "check", &module, "--settings=kv.toml"])
        .exits(6)
        .assert_prints(&["FAIL memory"]);
    std::fs::write(root.join("bad.wasm"), "(module)").unwrap();
    cluster::run(root, &["plugin", "check", "bad.wasm"])
        .exits(6)
        .assert_prints(&["bad.wasm is refused"]);
}

#[test]
fn plugin_bench_reports_usage_and_limits() {
    let folder = tempfile::tempdir().unwrap();
    let arguments = ["plugin", "bench", "expiry", "--runs=5"];
    cluster::run(folder.path(), &arguments)
        .exits(0)
        .assert_prints(&["fuel", "memory", "host-call-bytes", "64.0 MiB"]);
    let json = [&arguments[..], &["--json"]].concat();
    let fuel = || cluster::run(folder.path(), &json).exits(0).json()["fuel"].clone();
    assert_eq!(fuel(), fuel());
    assert!(fuel().as_u64().unwrap() > 100);
}

//! A standalone cluster on a disk, a database server or a store that others use too.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use aedile_storage::{CLUSTER_ID_KEY, wal_prefix};
use aedile_tests_support::binary;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use aedile_tests_support::privilege::NOBODY;
use aedile_tests_support::tools::{passes, program};
use serde_json::Value;

use crate::standalone::Shell;

const CREATE: &str = "run --standalone --until-idle";
const DEPLOY: &str = "plugin deploy job.wasm --grant commands.put-kv";

fn shell() -> Shell {
    Shell::new(&Module::noter("job", "1.0.0", "key", "value"))
}

fn cluster_at(url: &str) -> Shell {
    let mut shell = shell();
    shell.connect(url.to_owned());
    shell.aedile(0, CREATE);
    shell
}

fn states<'a>(report: &'a Value, topic: &str) -> Vec<&'a str> {
    let findings = report["items"].as_array().unwrap().iter();
    let found = findings.filter(|finding| finding["what"] == topic);
    found
        .map(|finding| finding["state"].as_str().unwrap())
        .collect()
}

#[track_caller]
fn assert_access(shell: &Shell, expected: &[&str]) {
    let report = shell.json("check");
    assert_eq!(states(&report, "access"), expected, "{report:#}");
}

fn tree(path: &Path) -> Vec<PathBuf> {
    let children = fs::read_dir(path).into_iter().flatten();
    let below = children.flat_map(|child| tree(&child.unwrap().path()));
    below.chain([path.to_owned()]).collect()
}

#[cfg(target_os = "linux")]
#[test]
fn check_warns_of_a_disk_that_takes_no_more_writes() {
    let shell = shell();
    shell.aedile(0, CREATE);
    for (change, warnings) in [
        ("true", 0),
        ("head -c 15M /dev/zero > filler", 2),
        ("cat /dev/zero > filler", 2),
        ("seq 100 | xargs touch", 2),
        ("mount -o remount,bind,ro .", 2),
    ] {
        let script = format!(
            "mkdir -p disk && mount -t tmpfs -o size=16m,nr_inodes=100 none disk && \
             cp -R aedile-data disk && cd disk && {{ {change}; \"$0\" check --json; }}"
        );
        let mut command = binary::unconfigured(program("unshare").get_program());
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c", &script]);
        command.arg(binary::path()).current_dir(shell.dir.path());
        let output = command.output().unwrap();
        let report =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        assert_eq!(states(&report, "disk"), vec!["warn"; warnings], "{change}");
    }
}

#[test]
fn check_warns_of_files_that_every_user_can_reach_and_write() {
    let mut shell = shell();
    // Unlike $TMPDIR, every user can reach it.
    shell.dir = tempfile::tempdir_in("/tmp").unwrap();
    shell.connect("sqlite:meta.db".to_owned());
    shell.aedile(0, CREATE);
    for (name, mode, warnings) in [
        (".", 0o755, 0),
        ("meta.db", 0o666, 1),
        ("store", 0o777, 2),
        (".", 0o700, 0),
    ] {
        fs::set_permissions(shell.dir.path().join(name), Permissions::from_mode(mode)).unwrap();
        assert_access(&shell, &vec!["warn"; warnings]);
    }
}

/// Creates a login that may read the log, and returns its name.
async fn reader_of(database: &Database) -> String {
    let url = database.role(&["SELECT ON meta_log"]).await.unwrap();
    url.split(':').nth(1).unwrap().replace("//", "")
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_other_roles_on_postgres() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let shell = cluster_at(&database.url());
    assert_access(&shell, &[]);
    let role = reader_of(&database).await;
    let mut raw = database.raw().await.unwrap();
    for (statement, expected) in [
        ("GRANT SELECT ON meta_snapshot TO other", &["ok"][..]),
        ("ALTER ROLE other NOLOGIN", &["warn"]),
        ("ALTER ROLE other LOGIN", &["ok"]),
        (
            "GRANT UPDATE (payload) ON meta_log TO other",
            &["warn", "ok"],
        ),
        ("ALTER TABLE meta_log ENABLE ROW LEVEL SECURITY", &["ok"]),
        ("GRANT SELECT ON meta_snapshot TO PUBLIC", &["warn"]),
        ("CREATE POLICY open ON meta_log USING (true)", &["warn"; 2]),
        ("REVOKE USAGE ON SCHEMA public FROM PUBLIC", &[]),
    ] {
        raw.run(&statement.replace("other", &role)).await.unwrap();
        assert_access(&shell, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_other_roles_on_mariadb() {
    let database = Database::create(Kind::Mariadb).await.unwrap();
    let mut shell = cluster_at(&database.url());
    assert_access(&shell, &[]);
    reader_of(&database).await;
    assert_access(&shell, &["ok"]);
    let service = database.role(&["ALL ON *"]).await.unwrap();
    assert_access(&shell, &["warn", "ok"]);

    // This login cannot see the others, and the report says so.
    shell.connect(service);
    assert_access(&shell, &["ok"]);
    let mut raw = database.raw().await.unwrap();
    raw.run("GRANT INSERT ON meta_log TO PUBLIC").await.unwrap();
    let report = shell.aedile(0, "check");
    raw.run("REVOKE INSERT ON meta_log FROM PUBLIC")
        .await
        .unwrap();
    assert_contains(&report, "PUBLIC");
}

#[test]
fn an_applications_keys_hide_nothing_that_a_cluster_has_left() {
    let mut shell = shell();
    shell.connect("sqlite:new.db".to_owned());
    let store = shell.dir.path().join("store");
    for number in 0..102_000 {
        fs::write(store.join(format!("2026-{number}.jpg")), "").unwrap();
    }
    let log_object = format!("{}_kafka_pico/1/1/wal/0-10", wal_prefix(1));
    for key in [
        "aedile/modules/one",
        CLUSTER_ID_KEY,
        "aedile/backup/one",
        &log_object,
    ] {
        let file = store.join(key);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "").unwrap();
        assert_contains(&shell.aedile(5, CREATE), key);
        fs::remove_file(file).unwrap();
    }
    assert!(!shell.dir.path().join("new.db").exists());
}

/// Only root can create files for another user. Anyone else owns the directory already.
#[test]
fn whatever_root_creates_belongs_to_the_owner_of_the_directory() {
    let shell = shell();
    let home = shell.dir.path();
    let owner = |path: &Path| path.metadata().unwrap().uid();
    let operator = owner(home);
    let give = |path: &Path, user| {
        for entry in tree(path) {
            chown(entry, Some(user), None).unwrap();
        }
    };
    let service = if operator == 0 { NOBODY } else { operator };
    give(home, service);
    let run = |line: &str| {
        let mut command = binary::unconfigured("sh");
        command.args(["-c", &format!("umask 077 && \"$0\" {line}")]);
        command.env("AEDILE_CACHE_DIR", home.join(".cache/aedile"));
        passes(command.arg(binary::path()).current_dir(home));
        for entry in tree(home) {
            assert_eq!(owner(&entry), service, "{line}: {entry:?}");
        }
    };
    for line in [CREATE, DEPLOY, "backup now"] {
        run(line);
    }
    // As release 0.1.3 left them.
    give(&home.join("aedile-data/store/aedile/modules"), operator);
    run(DEPLOY);
    run("restore --yes --meta-url sqlite:new.db --storage file://./aedile-data/store");
}

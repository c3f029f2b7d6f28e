//! Operators' commands on an old dump, on a copy, and with the wrong store.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use aedile_storage::CLUSTER_ID_KEY;
use aedile_tests_support::environment::logged;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};

use crate::standalone::Shell;

const DEPLOY: &str = "plugin deploy job.wasm --grant commands.put-kv";
const NEW_CLUSTER: &str = "store confirm --new-cluster";
const DELETIONS: [&str; 3] = [
    "plugin prune job --modules",
    "plugin prune job --purge --yes",
    "uninstall --purge --yes",
];

/// A stopped cluster with a job, in the folders `original` and `store`.
fn cluster() -> Shell {
    let mut shell = Shell::new(&Module::noter("job", "1.0.0", "key", "value"));
    select(&mut shell, "original", "store");
    for line in ["run --standalone --until-idle", DEPLOY, "backup now"] {
        shell.aedile(0, line);
    }
    shell
}

fn select(shell: &mut Shell, database: &str, store: &str) {
    for folder in [database, store] {
        fs::create_dir_all(shell.dir.path().join(folder)).unwrap();
    }
    shell.variables = vec![
        ("AEDILE_META_URL", format!("sqlite:{database}/meta.db")),
        ("AEDILE_STORAGE", format!("file://./{store}")),
    ];
}

/// Backs up these changes, and selects a database from before them.
fn outdate(shell: &mut Shell, changes: &[&str]) {
    shell.copy("original", "dump");
    for line in changes.iter().chain(&["backup now"]) {
        shell.aedile(0, line);
    }
    select(shell, "dump", "store");
}

fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| {
        if path.is_dir() {
            files(&path)
        } else {
            [(path.clone(), fs::read(path).unwrap())].into()
        }
    };
    paths.flat_map(read).collect()
}

/// Asserts that each command exits with `code`, and changes neither the log nor the store.
#[track_caller]
fn assert_refused(shell: &Shell, store: &str, code: i32, lines: &[&str]) {
    let observe = || {
        let index = shell.json("status")["state"]["index"].take();
        (index, files(&shell.dir.path().join(store)))
    };
    let before = observe();
    for line in lines {
        shell.aedile(code, line);
    }
    assert!(observe() == before, "{lines:?} changed something");
}

fn refusal(shell: &Shell) -> Value {
    shell.json("status")["refusal"]["kind"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_status_of_an_old_dump_names_both_remedies_until_it_is_restored() {
    let mut shell = cluster();
    outdate(&mut shell, &["plugin disable job"]);
    let assert_reported = |shell: &Shell| {
        for line in ["status", "plugin list", "plugin show job"] {
            assert_eq!(shell.json(line)["refusal"]["kind"], "outdated", "{line}");
            let text = shell.aedile(0, line);
            assert_contains(&text, "restore --yes");
            assert_contains(&text, "store confirm");
        }
    };
    assert_reported(&shell);
    assert_contains(&shell.aedile(5, "check --json"), "restore --yes");
    let mut node = shell.node("a", "");
    logged(&node, "restore --yes").await;
    assert_eq!(node.stop(), Some(0));
    let storage = shell.variables.pop().unwrap();
    assert_reported(&shell);

    shell.variables.push(storage);
    for line in ["restore --yes", "store confirm", "backup now", "check"] {
        shell.aedile(0, line);
    }
    shell.variables.pop();
    assert!(!shell.aedile(0, "status").contains("restore --yes"));
    assert_eq!(shell.json("plugin show job")["newest"]["enabled"], false);
}

#[test]
fn changes_to_an_old_dump_work_and_warn_even_once_it_has_outgrown_the_archive() {
    let mut shell = cluster();
    outdate(&mut shell, &["plugin disable job"]);
    for line in [
        "plugin keys set job a 1",
        "plugin run job",
        "plugin set job --every 1h",
        &format!("{DEPLOY} --instance second"),
        "plugin remove job",
    ] {
        let text = shell.aedile(0, line);
        assert_contains(&text, "store confirm");
        assert!(!text.contains("backup now"), "{text}");
    }
    assert_refused(&shell, "store", 5, &DELETIONS);
}

#[test]
fn a_preview_lists_every_difference_between_the_plugins() {
    let mut shell = cluster();
    for instance in ["gone", "same", "tried"] {
        shell.aedile(0, &format!("{DEPLOY} --instance {instance}"));
    }
    let next = Module::noter("job", "2.0.0", "key", "value");
    fs::write(shell.dir.path().join("next.wasm"), &next.bytes).unwrap();
    let changes = [
        "plugin disable job",
        "plugin remove job.gone",
        &format!("{DEPLOY} --instance new"),
        "plugin deploy next.wasm --instance tried --canary 5",
    ];
    outdate(&mut shell, &changes);
    let plugins = shell.json("restore")["changes"]["plugins"].take();
    let kinds = plugins.as_array().unwrap().iter();
    let kinds: Vec<_> = kinds
        .map(|wait| json!([wait["plugin"], wait["kind"]]))
        .collect();
    let expected = [
        ["job", "changed"],
        ["job.gone", "removed"],
        ["job.new", "added"],
        ["job.tried", "changed"],
    ];
    assert_eq!(json!(kinds), json!(expected));
    let disabled = json!([{"key": "enabled", "before": true, "after": false}]);
    assert_eq!(plugins[0]["live"], disabled);
    assert_eq!(plugins[3]["live"], json!([]));
    let text = shell.aedile(0, "restore");
    for [name, _] in expected {
        assert_contains(&text, name);
    }
}

#[test]
fn a_wrong_or_stale_store_is_left_as_it_is() {
    let mut shell = cluster();
    shell.copy("store", "stale");
    shell.aedile(0, "plugin remove job");
    shell.aedile(0, "backup now");
    select(&mut shell, "other", "foreign");
    shell.aedile(0, "run --standalone --until-idle");
    for (store, kind, deletions) in [
        ("empty", "wrong-store", &DELETIONS[..2]),
        ("stale", "stale-store", &DELETIONS),
        ("foreign", "wrong-store", &DELETIONS),
    ] {
        select(&mut shell, "original", store);
        assert_eq!(refusal(&shell), kind);
        assert_refused(&shell, store, 5, &[deletions, &[DEPLOY, "check"]].concat());
    }
    let restores = ["restore --yes", "restore --yes --chain 1 --accept-loss"];
    assert_refused(&shell, "foreign", 5, &restores);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_superseded_database_leaves_its_successors_store_as_it_is() {
    let mut shell = cluster();
    shell.aedile(0, "plugin remove job");
    shell.aedile(0, "backup now");
    select(&mut shell, "successor", "store");
    assert_eq!(shell.json("restore --yes")["warnings"], json!([]));
    shell.aedile(0, "store confirm");
    select(&mut shell, "original", "store");
    assert_eq!(refusal(&shell), "superseded");
    assert_refused(&shell, "store", 5, &DELETIONS);
    assert_refused(&shell, "store", 5, &[DEPLOY, "check"]);

    select(&mut shell, "successor", "store");
    let _node = shell.node("a", "");
    shell.aedile(0, "plugin run backup --wait 2m");
    select(&mut shell, "third", "store");
    assert_ne!(shell.json("restore --yes")["warnings"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_has_fallen_behind_fails_its_check_without_advice_to_take_over() {
    let mut shell = cluster();
    shell.copy("original", "copy");
    let _node = shell.node("a", "");
    shell.aedile(0, "plugin run backup --wait 2m");
    select(&mut shell, "copy", "store");
    assert_eq!(refusal(&shell), "copy");
    let text = shell.aedile(5, "check") + &shell.aedile(0, "plugin disable job");
    for advice in ["store confirm", "aedile restore", "backup now"] {
        assert!(!text.contains(advice), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_directory_leads_once_it_is_confirmed_or_its_original_has_gone() {
    const PASS: &str = "run --until-idle";
    let mut shell = Shell::new(&Module::noter("job", "1.0.0", "key", "value"));
    let enter = |shell: &mut Shell, name: &str| select(shell, name, &format!("{name}/store"));
    enter(&mut shell, "original");
    shell.aedile(0, "run --standalone --until-idle");
    let mut node = shell.node("a", "");
    logged(&node, "leading").await;
    assert_eq!(node.stop(), Some(0));
    for name in ["confirmed", "waiting"] {
        shell.copy("original", name);
        enter(&mut shell, name);
        assert_eq!(refusal(&shell), "stale-store");
        shell.aedile(5, PASS);
    }
    let waiting = shell.node("b", "");
    logged(&waiting, "still in place").await;

    enter(&mut shell, "confirmed");
    for line in ["store confirm", PASS, "check"] {
        shell.aedile(0, line);
    }
    shell.copy("confirmed", "second-hand");
    enter(&mut shell, "second-hand");
    shell.aedile(5, PASS);

    let root = shell.dir.path().to_owned();
    fs::rename(root.join("original"), root.join("moved")).unwrap();
    logged(&waiting, "leading").await;
    // Another cluster in its former place is no original.
    enter(&mut shell, "original");
    shell.aedile(0, "run --standalone --until-idle");
    enter(&mut shell, "moved");
    shell.aedile(0, PASS);
}

#[test]
fn a_copied_database_with_the_same_store_leads_once_it_is_confirmed() {
    let mut shell = cluster();
    shell.copy("original", "copy");
    select(&mut shell, "copy", "store");
    assert_eq!(refusal(&shell), "copy");
    shell.aedile(5, "run --until-idle");
    shell.aedile(0, "store confirm");
    shell.aedile(0, "run --until-idle");
    select(&mut shell, "original", "store");
    assert_eq!(refusal(&shell), "superseded");
}

#[test]
fn an_interrupted_uninstall_is_finished_and_frees_the_store() {
    let shell = cluster();
    let store = shell.dir.path().join("store");
    let usage = shell.json("usage");
    assert_eq!(usage["categories"]["aedile"]["bytes"], usage["total_bytes"]);
    fs::remove_dir_all(store.join("aedile/backup")).unwrap();
    shell.aedile(0, "uninstall --purge --yes");
    assert_eq!(files(&store).len(), 0);
    shell.aedile(0, "run --standalone --until-idle");
}

#[test]
fn a_store_without_data_needs_no_purge_before_it_is_used_again() {
    let shell = cluster();
    for folder in ["backup", "modules"] {
        fs::remove_dir_all(shell.dir.path().join("store/aedile").join(folder)).unwrap();
    }
    shell.aedile(0, "uninstall --yes");
    shell.aedile(0, "run --standalone --until-idle");
}

#[test]
fn only_a_rehearsal_with_a_new_store_becomes_a_new_cluster() {
    let mut shell = cluster();
    let root = shell.dir.path().to_owned();
    shell.aedile(0, "plugin run job");
    shell.aedile(0, "backup now");
    for (store, folders) in [
        ("new", &["modules"][..]),
        ("released", &["modules", "backup"]),
    ] {
        fs::create_dir_all(root.join(store).join("aedile")).unwrap();
        for folder in folders {
            shell.copy(
                &format!("store/aedile/{folder}"),
                &format!("{store}/aedile"),
            );
        }
    }
    select(&mut shell, "staging", "store");
    shell.aedile(0, "restore --yes --rehearsal");
    for (database, store, code) in [
        ("original", "store", 2),
        ("original", "new", 2),
        ("staging", "store", 5),
        ("staging", "released", 5),
        ("staging", "empty", 5),
    ] {
        select(&mut shell, database, store);
        assert_refused(&shell, store, code, &[NEW_CLUSTER]);
    }

    select(&mut shell, "staging", "new");
    let created = shell.json(NEW_CLUSTER);
    assert_eq!(created["disabled"], json!(["job"]));
    assert_eq!(created["cancelled_runs"].as_array().unwrap().len(), 1);
    // As after an interruption, with and without the last write.
    shell.aedile(0, NEW_CLUSTER);
    fs::remove_file(root.join("new").join(CLUSTER_ID_KEY)).unwrap();
    for line in [NEW_CLUSTER, "run --until-idle", "check"] {
        shell.aedile(0, line);
    }
    assert_eq!(shell.json("plugin keys list job")["keys"], json!([]));
    assert_refused(&shell, "new", 5, &[NEW_CLUSTER]);

    for (database, store) in [("original", "new"), ("staging", "store")] {
        select(&mut shell, database, store);
        assert_eq!(refusal(&shell), "wrong-store");
        let restores = ["restore --yes", "restore --yes --chain 1"];
        assert_refused(&shell, store, 5, &restores);
    }
}

#[test]
fn store_moves_without_a_confirmation_after_failed_backups() {
    let mut shell = cluster();
    // A file in place of the staging folder fails every write, also for root.
    let staging = shell.dir.path().join("store/aedile/backup/.aedile-staging");
    let _ = fs::remove_dir_all(&staging);
    fs::write(&staging, "").unwrap();
    shell.aedile(0, "plugin disable job");
    for _ in 0..2 {
        shell.aedile(5, "backup now");
    }
    fs::remove_file(staging).unwrap();
    let [store, moved] = ["store", "moved"].map(|name| shell.dir.path().join(name));
    fs::rename(store, moved).unwrap();
    select(&mut shell, "original", "moved");
    shell.aedile(0, "run --until-idle");
    shell.aedile(0, "check");
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_stops_while_an_empty_directory_has_its_stores_place() {
    let shell = cluster();
    let node = shell.node("a", "");
    logged(&node, "leading").await;
    let [store, aside] = ["store", "aside"].map(|name| shell.dir.path().join(name));
    fs::rename(&store, &aside).unwrap();
    fs::create_dir(&store).unwrap();
    logged(&node, "no longer leading").await;
    assert_eq!(shell.json("status")["refusal"]["kind"], "wrong-store");
    // This fails unless it is still empty.
    fs::remove_dir(&store).unwrap();
    fs::rename(aside, store).unwrap();
    logged(&node, "epoch=3").await;
}

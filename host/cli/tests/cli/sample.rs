//! `aedile sample`. The test of the README runs its job.

use std::fs;

use crate::cluster::{run, sql};

#[test]
fn the_sample_has_a_session_for_each_day_in_any_directory() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::write(root.join("aedile.toml"), "not read").unwrap();
    fs::create_dir(root.join("empty")).unwrap();
    for name in ["empty", "new/first job", "file:é?mode=memory"] {
        run(root, &["sample", name]).exits(0);
        sql(
            &root.join(name).join("app.db"),
            "CREATE TABLE counted (days CHECK (days IS 100), expired CHECK (expired IS 70));
             INSERT INTO counted
             SELECT count(DISTINCT date(last_seen)), sum(last_seen < datetime('now', '-30 days'))
             FROM sessions",
        );
    }
}

#[test]
fn the_sample_leaves_existing_files_alone() {
    for existing in ["app.db", "aedile.toml", "notes.txt"] {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        fs::write(root.join(existing), "mine").unwrap();
        run(root, &["sample", "."]).exits(2);
        run(root, &["sample", existing]).exits(2);
        assert_eq!(fs::read_dir(root).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(root.join(existing)).unwrap(), "mine");
    }
}

#[test]
fn check_before_the_first_node_tries_the_databases_and_names_standalone() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), &["sample", "."]).exits(0);
    let report = run(directory.path(), &["check", "--json"]).exits(2).json();
    let items = report["items"].as_array().unwrap();
    let has = |what: &str, state: &str, text: &str| {
        items.iter().any(|item| {
            item["what"] == what && item["state"] == state && item.to_string().contains(text)
        })
    };
    assert!(has("configuration", "fail", "--standalone"), "{report:#}");
    assert!(has("sql", "ok", "`app`"), "{report:#}");
    assert!(!directory.path().join("aedile-data").exists());
}

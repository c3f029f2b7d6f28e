//! An older backup of the database is restored with the commands that
//! docs/reference/restore.md gives; what is lost then, and what Aedile does with it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;

use aedile_storage::object_key;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::tools::{passes, program, text};
use aedile_tests_support::{binary, catalog, inspect};

/// Run the command of the page that begins so, on this environment.
fn as_written(env: &Environment, begins: &str) {
    let page = text("docs/reference/restore.md");
    let line = page.lines().find(|line| line.starts_with(begins)).unwrap();
    let line = line.replace("postgres://pico@db/pico", env.url());
    passes(program("sh").args(["-ec", &line]).current_dir(env.dir()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_backup_brings_back_marks_and_loses_what_was_deleted_since() {
    let env = Environment::new(Kind::Postgres, 12, 4).await;
    as_written(&env, "pg_dump ");
    let lost: BTreeSet<u64> = env.catalog.live[..3].iter().copied().collect();
    let mut raw = env.raw().await;
    catalog::destroyed(&mut raw, &env.catalog.live[..3]).await;
    let storage = env.storage();
    let cluster_flags = ["--meta-url", env.url(), "--storage", &storage];
    binary::run_for(0, &[&["run", "--until-idle"], &cluster_flags[..]].concat());
    raw.close().await.unwrap();
    let there = |id: &u64| env.objects().join(object_key(*id)).exists();
    assert!(!lost.iter().any(there));

    as_written(&env, "pg_restore ");
    let mut raw = env.raw().await;
    let restored = inspect::state(&mut raw).await;
    assert_eq!(inspect::marks(&restored).len(), 4);
    assert!(lost.is_subset(&inspect::live(&restored)));
    // The archive shows that the database is outdated, so an operator has to accept it.
    binary::run_for(5, &[&["run", "--until-idle"], &cluster_flags[..]].concat());
    assert_eq!(inspect::marks(&inspect::state(&mut raw).await).len(), 4);
    binary::run_for(0, &[&["store", "confirm"], &cluster_flags[..]].concat());
    // The marks that came back find no bytes and go; nothing else does.
    let pass = ["run", "--until-idle", "--enable", "scrub"];
    let output = binary::run(&[&pass[..], &cluster_flags].concat());
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(6), "{errors}");
    let after = inspect::state(&mut raw).await;
    assert_eq!(inspect::marks(&after), BTreeSet::new());
    assert_eq!(inspect::live(&after), inspect::live(&restored));
    assert!(env.catalog.live[3..].iter().all(there));
    // What is lost is named.
    let missing: BTreeSet<u64> = after
        .kv_scan("aedile/kv/scrub/found/", None)
        .filter(|(_, value)| String::from_utf8_lossy(value).contains("missing"))
        .map(|(key, _)| key.rsplit('/').next().unwrap().parse().unwrap())
        .collect();
    assert_eq!(missing, lost);
    assert!(errors.contains("missing"), "{errors}");
}

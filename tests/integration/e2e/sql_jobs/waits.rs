//! Runs that wait for a connection or a migration, and runs whose commit gets no reply.

use std::time::Duration;

use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::ledger::{Ledger, Site};
use aedile_tests_support::proxy::{Lose, Proxy};
use aedile_tests_support::wait::{clock, until};
use serde_json::{Value, json};

aedile_tests_support::for_each_server!(retries_settle_a_run_whose_commit_got_no_reply);
aedile_tests_support::for_each_database!(a_run_outlasts_a_migration_but_not_a_table_that_is_gone);

const NEVER: &str = "0 3 29 2 *";
const ENTRIES: &str = "SELECT count(*) FROM entry";

fn database_entry(url: &str) -> String {
    format!("[databases.app]\nurl = {url:?}\nplugins = ['sql.*']\n")
}

/// A daily schedule that is next due after this time.
fn cron_in(delay: Duration) -> String {
    let second = clock().unix().0 / 1000 + delay.as_secs() as i64;
    format!(
        "{} {} {} * * *",
        second % 60,
        second / 60 % 60,
        second / 3600 % 24
    )
}

/// Deploys jobs that each insert their number, and then run the further statements.
fn apply(site: &Site, jobs: i64, schedule: &str, further: &[&str]) {
    let mut text = String::new();
    for number in 0..jobs {
        let insert = format!("INSERT INTO entry (step) VALUES ({number})");
        let statements = json!([&[insert.as_str()], further].concat());
        text += &format!(
            "[[job]]\nname = 'sql.job{number}'\nschedule = {{ {schedule} }}\n\
             config = {{ database = 'app', statements = {statements} }}\n"
        );
    }
    let file = tempfile::NamedTempFile::with_suffix(".toml").unwrap();
    std::fs::write(&file, text).unwrap();
    let path = file.path().to_str().unwrap();
    site.command(
        0,
        &["apply", path, "--yes", "--grant=sql.execute", "--wait=2m"],
    );
}

fn history(site: &Site) -> Vec<Value> {
    let runs = site.command(0, &["runs", "--all"]);
    let mut runs = runs["runs"].as_array().unwrap().clone();
    runs.retain(|run| run["plugin"].as_str().unwrap().starts_with("sql."));
    runs
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn forty_jobs_share_four_connections_through_a_crash() {
    const JOBS: i64 = 40;
    const SLEEP: &str = "SELECT pg_sleep(3)";
    let target = Database::create(Kind::Postgres).await.unwrap();
    let mut ledger = Ledger::create(&target.url()).await;
    // The server has only one login.
    let config = database_entry(&target.url()) + "trusted = true";
    let site = Site::new(Kind::Postgres, &config).await;
    let mut leader = site.leader("a").await;
    let _standby = site.node("b");
    // The first deploy shows how long the second may take.
    let began = clock().boot();
    apply(&site, JOBS, &format!("cron = {NEVER:?}"), &[SLEEP]);
    let cron = cron_in(clock().boot().since(began) + Duration::from_secs(10));
    apply(&site, JOBS, &format!("cron = {cron:?}"), &[SLEEP]);

    // Each job has a bound of its own, so that the whole queue may take any time.
    for count in 1..=JOBS {
        let applied = "SELECT count(DISTINCT step) FROM entry";
        let is_reached = async || (ledger.number(applied).await >= count).then_some(());
        until(&format!("job {count} commits"), BOUND * 2, is_reached).await;
        if count == JOBS / 4 {
            leader.crash();
        }
    }
    let have_ended = async || {
        let runs = history(&site);
        let done = runs.iter().filter(|run| run["outcome"] == "done").count();
        // The crash may lose the entries of the jobs that have just committed.
        (done >= JOBS as usize - 4).then_some(runs)
    };
    let (runs, _) = until("the runs are recorded", BOUND, have_ended).await;
    assert_eq!(ledger.number(ENTRIES).await, JOBS);
    let failures: Vec<_> = runs.iter().filter(|run| run["failed"] != false).collect();
    assert!(failures.is_empty(), "{failures:?}");
}

async fn retries_settle_a_run_whose_commit_got_no_reply(kind: Kind) {
    let target = Database::create(kind).await.unwrap();
    let mut ledger = Ledger::create(&target.url()).await;
    let (proxy, url) = Proxy::of_commits(&target).await.unwrap();
    let site = Site::new(Kind::Sqlite, &database_entry(&url)).await;
    let _leader = site.leader("a").await;
    apply(&site, 1, "on-demand = true, attempts = 1", &[]);
    // The first run creates the table of keys, and the second has only its own commit.
    let run = ["plugin", "run", "sql.job0", "--wait"];
    site.command(0, &run);
    proxy.lose(Lose::Reply, 1);
    let failed = site.command(6, &run)["request"].take();
    assert_eq!(ledger.number(ENTRIES).await, 2);

    let run_id = failed["run_id"].as_str().unwrap();
    let change = |command: &str, mode: &str| {
        let statements = ["INSERT INTO entry (step) VALUES (0)"];
        let config = json!({"database": "app", "mode": mode, "statements": statements});
        let config = format!("--plugin-config={config}");
        let words: Vec<&str> = command.split(' ').chain([config.as_str()]).collect();
        site.command(0, &words);
    };
    let canary = "plugin deploy sql --instance=job0 --canary=100";
    change("plugin set sql.job0 --yes --wait", "autocommit");
    site.command(6, &["runs", "retry", run_id, "--wait"]);
    change(canary, "repeat");
    site.command(0, &["plugin", "promote", "sql.job0", "--wait"]);
    site.command(6, &["runs", "retry", run_id, "--wait"]);

    // The live version serves the retry, whatever the canary would write.
    apply(&site, 1, "on-demand = true", &[]);
    change(canary, "autocommit");
    let retry = || site.command(0, &["runs", "retry", run_id, "--wait"]);
    let retries = std::thread::scope(|scope| {
        [scope.spawn(retry), scope.spawn(retry)].map(|thread| thread.join().unwrap())
    });
    for retried in retries {
        assert_eq!(retried["request"]["run_id"], run_id);
        assert_eq!(retried["request"]["state"], "succeeded");
    }
    assert_eq!(ledger.number(ENTRIES).await, 2);
    let shown = site.command(0, &["plugin", "show", "sql.job0"]);
    assert_eq!(shown["health"]["state"], "ok");
}

async fn a_run_outlasts_a_migration_but_not_a_table_that_is_gone(kind: Kind) {
    let target = Database::create(kind).await.unwrap();
    let mut ledger = Ledger::create(&target.url()).await;
    let mut migrator = target.raw().await.unwrap();
    let site = Site::new(Kind::Sqlite, &database_entry(&target.url())).await;
    let _leader = site.leader("a").await;
    apply(&site, 1, "on-demand = true", &[]);
    let steps = [
        ("entry RENAME TO hidden", "hidden RENAME TO entry"),
        (
            "entry RENAME COLUMN step TO hidden",
            "entry RENAME COLUMN hidden TO step",
        ),
    ];
    for (runs, (first, second)) in (1..).zip(steps) {
        migrator.run(&format!("ALTER TABLE {first}")).await.unwrap();
        let queued = site.command(0, &["plugin", "run", "sql.job0"]);
        let has_failed = async || {
            let latest = history(&site).into_iter().next()?;
            (latest["outcome"] == "retry").then_some(())
        };
        until("an attempt fails", BOUND, has_failed).await;
        migrator
            .run(&format!("ALTER TABLE {second}"))
            .await
            .unwrap();
        let id = queued["request"]["id"].as_str().unwrap();
        site.command(0, &["runs", "show", id, "--wait=2m"]);
        assert_eq!(ledger.number(ENTRIES).await, runs);
    }
    migrator.run("DROP TABLE entry").await.unwrap();
    let failed = site.command(6, &["plugin", "run", "sql.job0", "--wait=2m"]);
    assert_eq!(failed["run"]["outcome"], "reject");
}

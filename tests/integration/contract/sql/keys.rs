//! A keyed transaction is applied exactly once.

use std::collections::BTreeMap;

use aedile_app_db::KEY_TABLE;
use aedile_tests_support::cut::at_every_await;
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::{for_each_database, for_each_server};
use futures_util::future::join_all;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;

use super::*;

for_each_database!(
    keys_are_exact_and_belong_to_one_plugin,
    misused_keys_are_refused,
    a_run_finds_its_own_keys_and_leaves_none,
    competing_leaders_apply_each_key_once,
    a_tick_may_end_at_any_point,
    random_histories_expire_only_finished_runs,
);
for_each_server!(
    a_lost_reply_is_unknown_and_then_redundant,
    the_error_has_the_statements_for_the_table,
    changing_the_schema_does_not_move_the_keys,
    a_search_for_keys_waits_for_a_commit_and_needs_no_right,
);

async fn keys_are_exact_and_belong_to_one_plugin(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    tick.begin().await;
    tick.execute(ADD).await.unwrap();
    tick.commit().await.unwrap();
    assert_eq!(app.raw.tables().await.unwrap(), ["account"]);
    for is_first in [true, false] {
        for (cluster, plugin) in [("a", "job"), ("a", "job.eu"), ("b", "job")] {
            let mut tick = app.tick();
            tick.scope = KeyScope::new(cluster, plugin, &is_first.to_string());
            for key in ["e", "E", "e ", "é", "1", "01", "'\\", &"🦀".repeat(128)] {
                assert_eq!(tick.add_once(key).await, Ok(is_first), "{key}");
            }
        }
    }
    assert_eq!(app.balance().await, 25);
}

async fn misused_keys_are_refused(kind: Kind) {
    let mut app = App::new(kind).await;
    for mut tick in [app.tick(), app.tick()] {
        tick.add_once("used").await.unwrap();
        for key in ["used", "", "\0", &"x".repeat(513)] {
            fails(tick.claim(key).await, ErrorKind::InvalidArgument);
        }
        assert_eq!(tick.claim("large").await, Ok(Reply::Started));
        tick.execute(ADD).await.unwrap();
        fails(
            tick.call(Call::Commit(vec![0; 16_385])).await,
            ErrorKind::InvalidArgument,
        );
    }
    assert_eq!(app.balance().await, 1);
}

async fn has_committed(tick: &mut Tick) -> Result<bool, Error> {
    let scope = tick.scope.clone();
    tick.session.has_committed(scope, tick.budget).await
}

async fn a_run_finds_its_own_keys_and_leaves_none(kind: Kind) {
    let mut app = App::new(kind).await;
    assert_eq!(has_committed(&mut app.tick()).await, Ok(false));
    assert_eq!(app.raw.tables().await.unwrap(), ["account"]);
    app.tick().add_once("batch 1").await.unwrap();
    for (plugin, run, expected) in [
        ("job", "run", true),
        ("job", "next", false),
        ("other", "run", false),
    ] {
        let mut tick = app.tick();
        tick.scope = KeyScope::new("cluster", plugin, run);
        assert_eq!(has_committed(&mut tick).await, Ok(expected));
        tick.autocommit(ADD).await.unwrap();
    }
    let keys = format!("SELECT count(*) FROM {KEY_TABLE}");
    assert_eq!((app.number(&keys).await, app.balance().await), (1, 4));
}

async fn a_search_for_keys_waits_for_a_commit_and_needs_no_right(kind: Kind) {
    let mut app = App::new(kind).await;
    let (mut earlier, mut later) = (app.tick(), app.tick());
    assert_eq!(earlier.claim("run").await, Ok(Reply::Started));
    let (found, committed) = tokio::join!(has_committed(&mut later), async {
        app.until_running("INSERT", 1).await;
        earlier.commit().await
    });
    assert_eq!(committed.and(found), Ok(true));

    let url = app.database.role(&["SELECT, UPDATE ON account"]).await;
    let mut stranger = Tick::at(&url.unwrap());
    assert_eq!(has_committed(&mut stranger).await, Ok(false));
    stranger.autocommit(ADD).await.unwrap();
}

async fn competing_leaders_apply_each_key_once(kind: Kind) {
    let mut app = App::new(kind).await;
    let leaders = [app.tick(), app.tick(), app.tick()].map(async |mut tick| {
        let (mut key, mut applied) = (0, 0);
        while key < 100 {
            match tick.add_once(&key.to_string()).await {
                Ok(added) => (key, applied) = (key + 1, applied + i64::from(added)),
                failed => drop(fails(failed, ErrorKind::Conflict)),
            }
        }
        applied
    });
    assert_eq!(join_all(leaders).await.iter().sum::<i64>(), 100);
    assert_eq!(app.balance().await, 100);
}

async fn a_tick_may_end_at_any_point(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut keys = 0;
    at_every_await(async |cut| {
        keys += 1;
        let (mut tick, key) = (app.tick(), keys.to_string());
        tick.query("SELECT 1").await.unwrap();
        let finished = cut.off(tick.add_once(&key)).await;
        tick.end().await;
        app.tick().add_once(&key).await.unwrap();
        assert_eq!(app.balance().await, keys, "{cut:?}");
        finished.is_some()
    })
    .await;
}

async fn random_histories_expire_only_finished_runs(kind: Kind) {
    const RETENTION_DAYS: u32 = 100;
    let mut app = App::new(kind).await;
    let steps = (0..2_u8, 0..6_u8, 0..4_u8, 0..4_u8, 0..3_u32);
    let mut runner = TestRunner::deterministic();
    // The run and the age in days of each plugin's keys.
    let mut model = BTreeMap::new();
    let mut expired = 0;
    for _ in 0..80 {
        let (plugin, key, run, resumable, months) = steps.new_tree(&mut runner).unwrap().current();
        let mut tick = app.tick();
        tick.scope = KeyScope::new("cluster", &plugin.to_string(), &run.to_string());
        tick.scope.resumable_runs.push(resumable.to_string());
        let is_new = !model.contains_key(&(plugin, key));
        assert_eq!(tick.add_once(&key.to_string()).await, Ok(is_new));
        tick.end().await;
        model.entry((plugin, key)).or_insert((run, 0));
        model.retain(|&(owner, name), (its_run, age)| {
            let is_kept = owner != plugin
                || name == key
                || *age < RETENTION_DAYS
                || [run, resumable].contains(its_run);
            expired += usize::from(!is_kept);
            *age += months * 30;
            is_kept
        });
        assert_eq!(
            app.number(&format!("SELECT count(*) FROM {KEY_TABLE}"))
                .await,
            model.len() as i64
        );
        app.run(&format!(
            "UPDATE {KEY_TABLE} SET created_at = created_at - {months} * 30 * 86400"
        ))
        .await;
    }
    assert!(expired > 10, "{expired}");
}

async fn a_lost_reply_is_unknown_and_then_redundant(kind: Kind) {
    let mut app = App::new(kind).await;
    let (proxy, url) = Proxy::distant(&app.database, Duration::ZERO).await.unwrap();
    let mut tick = Tick::at(&url);
    tick.claim("key").await.unwrap();
    tick.execute(ADD).await.unwrap();
    proxy.mute();
    let (committed, ()) = tokio::join!(tick.commit(), async {
        until("the commit", PATIENCE, async || {
            (app.balance().await == 1).then_some(())
        })
        .await;
        proxy.shut();
    });
    fails(committed, ErrorKind::OutcomeUnknown);
    proxy.open();
    assert_eq!(tick.claim("key").await, Ok(Reply::Redundant(Vec::new())));
}

async fn the_error_has_the_statements_for_the_table(kind: Kind) {
    let mut app = App::new(kind).await;
    // The second login finds the table, but may not use it.
    for key in ["first", "second"] {
        let url = app
            .database
            .role(&["SELECT, UPDATE ON account"])
            .await
            .unwrap();
        let database = entry(&url, |_| {});
        fails(
            database.check(&clock()).await.unwrap().keys,
            ErrorKind::Denied,
        );
        let message = fails(Tick::at(&url).add_once(key).await, ErrorKind::Denied).message;
        app.run(&message[message.find("CREATE TABLE").unwrap()..])
            .await;
        assert_eq!(database.check(&clock()).await.unwrap().keys, Ok(()));
        assert_eq!(Tick::at(&url).add_once(key).await, Ok(true));
    }
}

async fn changing_the_schema_does_not_move_the_keys(kind: Kind) {
    let app = App::new(kind).await;
    app.tick().add_once("key").await.unwrap();
    let mut tick = app.tick();
    let change = if kind == Kind::Postgres {
        "SET search_path ="
    } else {
        "USE"
    };
    tick.query("SELECT id FROM account").await.unwrap();
    tick.autocommit(&format!("{change} information_schema"))
        .await
        .unwrap();
    fails(
        tick.query("SELECT id FROM account").await,
        ErrorKind::Statement,
    );
    assert_eq!(tick.add_once("key").await, Ok(false));
}

#[tokio::test]
async fn a_stored_key_is_found_by_every_release() {
    let mut app = App::new(Kind::Sqlite).await;
    app.run(
        "CREATE TABLE aedile_transaction_key (id TEXT PRIMARY KEY, owner, run_id, created_at, result); \
         INSERT INTO aedile_transaction_key VALUES ('cluster/job/a/b', 'cluster/job', 'old', 0, x'2a')",
    )
    .await;
    assert_eq!(
        app.tick().claim("a/b").await,
        Ok(Reply::Redundant(vec![42]))
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn expiry_reads_only_its_batch() {
    let mut app = App::new(Kind::Mariadb).await;
    app.tick().add_once("first").await.unwrap();
    app.run("INSERT INTO aedile_transaction_key SELECT md5(seq), 'cluster/job', seq, seq, NULL FROM seq_1_to_30000").await;
    let mut tick = app.tick();
    tick.add_once("second").await.unwrap();
    let few_reads = "SELECT variable_value < 2000 FROM information_schema.session_status \
        WHERE variable_name = 'ROWS_READ'";
    assert_eq!(tick.value(few_reads).await, Value::Integer(1));
    assert_eq!(
        app.number("SELECT count(*) FROM aedile_transaction_key")
            .await,
        29_002
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn stalled_expiry_does_not_stop_the_job() {
    let mut app = App::new(Kind::Postgres).await;
    app.tick().add_once("first").await.unwrap();
    app.run("UPDATE aedile_transaction_key SET created_at = 0, run_id = 'old'")
        .await;
    app.run("BEGIN; SELECT FROM aedile_transaction_key FOR UPDATE")
        .await;
    let mut tick = app.tick();
    tick.budget.time = PATIENCE / 2;
    assert_eq!(tick.add_once("second").await, Ok(true));
}

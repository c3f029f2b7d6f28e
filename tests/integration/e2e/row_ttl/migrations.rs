//! Runs that meet a migration in progress.

use aedile_tests_support::databases::{Cluster, Kind, Raw};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use serde_json::json;

use super::fixture::{Fixture, OLD, REFUSED};

aedile_tests_support::for_each_database!(
    a_run_outlasts_each_step_of_a_migration,
    a_table_that_is_gone_fails_the_run,
);

/// A job with an archive and a child.
async fn deploy_with_family(fixture: &mut Fixture) {
    fixture
        .sql(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen LOCAL_TIME);
             CREATE TABLE old (n bigint, seen LOCAL_TIME);
             CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n))",
        )
        .await;
    let job = json!({"archive": "old", "children": ["child"]});
    fixture.deploy(0, &job, &["--on-demand"]).await;
}

async fn add_family(fixture: &mut Fixture, number: i64) {
    let rows = format!(
        "INSERT INTO t (n, seen) VALUES ({number}, {OLD}); INSERT INTO child VALUES ({number})"
    );
    fixture.sql(&rows).await;
}

async fn a_run_outlasts_each_step_of_a_migration(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    deploy_with_family(&mut fixture).await;
    let steps = [
        ("ALTER TABLE t RENAME TO u", "ALTER TABLE u RENAME TO t"),
        (
            "ALTER TABLE child RENAME TO u",
            "ALTER TABLE u RENAME TO child",
        ),
        (
            "DROP TABLE old",
            "CREATE TABLE old (n bigint, seen LOCAL_TIME)",
        ),
        ("ALTER TABLE t ADD note int", "ALTER TABLE old ADD note int"),
    ];
    for (number, (first, second)) in (1..).zip(steps) {
        add_family(&mut fixture, number).await;
        fixture.sql(first).await;
        let request = fixture.request();
        let is_refused = async || fixture.key("refused-since");
        until("an attempt is refused", BOUND, is_refused).await;
        fixture.sql(second).await;
        fixture.finish(0, &request);
        assert!(fixture.rows("t").await.is_empty(), "{first}");
        assert_eq!(fixture.rows("old").await.last(), Some(&number));
    }
}

async fn a_table_that_is_gone_fails_the_run(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(1, "n > 0").await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    fixture.sql("DROP TABLE t").await;
    let report = fixture.json(REFUSED, &["plugin", "run", &fixture.job(), "--wait=3m"]);
    assert_eq!(report["run"]["outcome"], "reject", "{report}");
    fixture.assert_refused(&json!({}), "table").await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_table_that_a_waiting_rename_has_locked_is_not_missing() {
    const WAITING: &str = "SELECT count(*) FROM information_schema.processlist \
        WHERE state = 'Waiting for table metadata lock' AND info LIKE 'RENAME%'";
    // The lock would also hold up the jobs of other tests.
    let server = Cluster::mariadb().await.unwrap();
    let mut fixture = Fixture::on(&server, Kind::Mariadb).await;
    deploy_with_family(&mut fixture).await;
    fixture.sql("CREATE TABLE z (n int)").await;
    for (number, table) in (1..).zip(["t", "child", "old"]) {
        add_family(&mut fixture, number).await;
        fixture.sql("BEGIN; SELECT * FROM z").await;
        let mut migrator = Raw::connect(&fixture.url).await.unwrap();
        let rename = format!("RENAME TABLE {table} TO u, u TO {table}, z TO u, u TO z");
        let migration = async { migrator.run(&rename).await.unwrap() };
        let attempt = async {
            let is_waiting = async || (fixture.number(WAITING).await == 1).then_some(());
            until("the migration waits", BOUND, is_waiting).await;
            let request = fixture.request();
            fixture.until_failing().await;
            assert_eq!(fixture.key("refused-since"), None, "{table}");
            fixture.sql("COMMIT").await;
            request
        };
        let ((), request) = tokio::join!(migration, attempt);
        fixture.finish(0, &request);
        assert!(fixture.rows("t").await.is_empty(), "{table}");
    }
}

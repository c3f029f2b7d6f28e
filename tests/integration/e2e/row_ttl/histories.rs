//! Tables whose deletes only move rows to a history.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::Fixture;

aedile_tests_support::for_each_database!(a_trigger_may_keep_an_audit_log_but_no_history);

async fn a_trigger_may_keep_an_audit_log_but_no_history(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n < 6").await;
    let copy_to = |table: &str| {
        let insert = format!("INSERT INTO {table} VALUES (OLD.n, OLD.seen)");
        let trigger = format!("CREATE TRIGGER to_{table} AFTER DELETE ON t FOR EACH ROW");
        let trigger = match kind {
            Kind::Postgres => format!(
                "CREATE FUNCTION to_{table}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                     {insert}; RETURN OLD; END $$;
                 {trigger} EXECUTE FUNCTION to_{table}()"
            ),
            _ => format!("{trigger} BEGIN {insert}; END"),
        };
        format!("CREATE TABLE {table} (n bigint, seen LOCAL_TIME); {trigger}")
    };
    fixture.sql(&copy_to("audit")).await;
    assert_eq!(fixture.expire(&json!({})).await, 5);
    fixture.sql(&copy_to("t_history")).await;
    (fixture.assert_refused_for(&json!({}), "table", "t_history")).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn system_versioning_is_refused_except_in_an_archive() {
    let mut fixture = Fixture::new(Kind::Mariadb).await;
    fixture.fill(10, "n < 6").await;
    fixture
        .sql(
            "CREATE TABLE child (n bigint, FOREIGN KEY (n) REFERENCES t (n)) WITH SYSTEM VERSIONING;
             CREATE TABLE old (n bigint, seen datetime) WITH SYSTEM VERSIONING",
        )
        .await;
    (fixture.assert_refused(&json!({"children": ["child"]}), "children")).await;
    assert_eq!(fixture.expire(&json!({"archive": "old"})).await, 5);
    fixture
        .sql("UPDATE t SET seen = '2001-01-01'; ALTER TABLE t ADD SYSTEM VERSIONING")
        .await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await.len(), 5);
    fixture.assert_refused(&json!({}), "table").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_versioning_trigger_or_a_rule_needs_a_condition() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(10, "n < 6").await;
    let trigger = |condition: &str| {
        format!(
            "CREATE OR REPLACE TRIGGER keep BEFORE DELETE ON t FOR EACH ROW {condition}
             EXECUTE FUNCTION versioning('sys_period', 'past', true)"
        )
    };
    fixture
        .sql(
            "CREATE FUNCTION versioning() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END';
             CREATE TABLE t_history (LIKE t);
             CREATE RULE keep AS ON DELETE TO t DO ALSO INSERT INTO t_history VALUES (OLD.*)",
        )
        .await;
    fixture.assert_refused(&json!({}), "table").await;
    (fixture.sql(&format!("DROP RULE keep ON t; {}", trigger("")))).await;
    fixture.assert_refused(&json!({}), "table").await;
    fixture.sql(&trigger("WHEN (session_user = 'app')")).await;
    assert_eq!(fixture.expire(&json!({})).await, 5);
}

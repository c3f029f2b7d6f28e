//! PostgreSQL tables whose reported size is not that of their rows.

use aedile_tests_support::databases::{Cluster, Kind};
use serde_json::json;

use super::fixture::Fixture;

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_beyond_the_reported_size_expire() {
    let server = Cluster::start().await.unwrap();
    let mut fixture = Fixture::on(&server, Kind::Postgres).await;
    fixture.fill(40_000, "n % 2 = 0").await;
    fixture
        .sql(
            "CREATE OR REPLACE FUNCTION pg_catalog.pg_relation_size(regclass) RETURNS bigint
             LANGUAGE sql STRICT AS $$ SELECT least(pg_relation_size($1, 'main'), 110 * 8192) $$",
        )
        .await;
    assert_eq!(fixture.expire(&json!({})).await, 20_000);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn only_a_table_that_no_extension_manages_is_read_by_page() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(20, "n <= 10").await;
    fixture.pad("t").await;
    fixture
        .sql(
            "CREATE SCHEMA _timescaledb_catalog;
             CREATE TABLE _timescaledb_catalog.hypertable (schema_name name, table_name name);
             CREATE TABLE reads (n bigint, by_page bool);
             CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 INSERT INTO reads VALUES (OLD.n, current_query() LIKE '%ctid%'); RETURN OLD; END $$;
             CREATE TRIGGER note AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION note()",
        )
        .await;
    assert_eq!(fixture.expire(&json!({})).await, 10);
    fixture
        .sql(
            "INSERT INTO _timescaledb_catalog.hypertable VALUES (current_schema, 't');
             UPDATE t SET seen = '2001-01-01'",
        )
        .await;
    assert_eq!(fixture.run()["request"]["done_items"], 10);
    let by_page = fixture.rows("reads WHERE by_page").await;
    assert_eq!(by_page, Vec::from_iter(1..=10));
}

//! The SDKs' SQL helpers and the row archive, on a real node with real databases.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::path::Path;

use aedile_tests_examples::{Language, build};
use aedile_tests_support::databases::{Database, Kind};
use serde_json::{Value, json};

use crate::site::Site;

const LEDGER: &str = r#"
    CREATE TABLE "all ""types""" AS SELECT
        NULL::text AS nothing, true AS flag, '-9223372036854775808'::bigint AS least, -7 AS small,
        0.1::float8 AS ratio, 12345678901234567890.50 AS price, 'straße 😀' AS label,
        '\x00ff'::bytea AS bytes, date '2027-01-15' AS day, time '08:00:00.5' AS clock,
        timestamp '2027-01-15 08:00:00.123456' AS naive,
        timestamptz '2027-01-15 10:00:00.123456+02' AS at,
        uuid '00000000-0000-0000-0000-000000000001' AS id,
        jsonb '{"a": [18446744073709551617, 0.1, 0.12345678901234567891]}' AS document,
        ARRAY[1, 2] AS list;
    CREATE TABLE account (credit numeric CHECK (credit >= 0));
    INSERT INTO account VALUES (10.50);
    CREATE SEQUENCE attempt"#;

const CONFLICTS_ONCE: &str =
    "DO $$ BEGIN IF nextval('attempt') = 1 THEN RAISE serialization_failure; END IF; END $$";

async fn start(plugin: &'static str, module: &[u8], databases: &[(&str, Database)]) -> Site {
    let mut settings = String::new();
    for (name, database) in databases {
        let url = database.url();
        settings += &format!("[databases.{name}]\nurl = '{url}'\nplugins = ['{plugin}']\n");
    }
    Site::start(plugin, module, &settings).await
}

async fn check_sdk(language: Language) {
    let module = build(language, "tests/examples/guests/sql", "ledger");
    let database = Database::create(Kind::Postgres).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.run(LEDGER).await.unwrap();
    let databases = [("app", database)];
    let site = start("ledger", &module, &databases).await;
    site.deploy("sql.query,sql.execute,run.input", &json!({}));

    // The guest checks the types of the row, and inserts it again.
    assert_eq!(site.request(0, "copy")["run"]["summary"], "copied 1");
    let rows = raw
        .texts(r#"SELECT t::text FROM "all ""types""" t"#)
        .await
        .unwrap();
    assert_eq!(rows[0], rows[1]);

    // It takes 1 under a fixed key, and checks the result.
    assert_eq!(
        site.request(0, "charge")["run"]["summary"],
        "redundant false"
    );
    assert_eq!(
        site.request(0, "charge")["run"]["summary"],
        "redundant true"
    );
    // It catches the error of a transaction's second statement.
    assert_eq!(site.request(0, "overdraw")["run"]["summary"], "23514");
    let credit = raw.texts("SELECT credit::text FROM account").await;
    assert_eq!(credit.unwrap(), ["9.50"]);

    // Any other input is a statement, whose error it does not catch.
    assert_eq!(site.request(0, CONFLICTS_ONCE)["request"]["attempts"], 2);
    let rejected = site.request(6, "VACUUM missing");
    assert_eq!(rejected["request"]["attempts"], 1);
    assert!(
        rejected.to_string().contains("SQLSTATE 42P01"),
        "{rejected}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_sdk_uses_postgres() {
    check_sdk(Language::Rust).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_python_sdk_uses_postgres() {
    check_sdk(Language::Python).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_javascript_sdk_uses_postgres() {
    check_sdk(Language::JavaScript).await;
}

/// The ids in the files of a folder, sorted.
fn archived(folder: &Path) -> Vec<i64> {
    let mut ids = Vec::new();
    for file in fs::read_dir(folder).unwrap() {
        for line in fs::read_to_string(file.unwrap().path()).unwrap().lines() {
            ids.push(line.parse::<Value>().unwrap()["id"].as_i64().unwrap());
        }
    }
    ids.sort_unstable();
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn the_row_archive_moves_old_rows_to_files() {
    let module = build(
        Language::Python,
        "examples/python-row-archive",
        "row-archive",
    );
    let mut databases = Vec::new();
    for (name, kind, time) in [
        ("postgres", Kind::Postgres, "timestamptz"),
        ("mariadb", Kind::Mariadb, "datetime"),
        ("sqlite", Kind::Sqlite, "text"),
    ] {
        let database = Database::create(kind).await.unwrap();
        let old: Vec<_> = (1..=25)
            .map(|id| format!("({id}, '2001-01-01 00:00:00')"))
            .collect();
        let statements = format!(
            "CREATE TABLE {name} (id bigint PRIMARY KEY, at {time});
             INSERT INTO {name} VALUES {}, (26, CURRENT_TIMESTAMP), (27, NULL)",
            old.join(", ")
        );
        database
            .raw()
            .await
            .unwrap()
            .run(&statements)
            .await
            .unwrap();
        databases.push((name, database));
    }
    let site = start("row-archive", &module, &databases).await;
    let files = site
        .folder
        .path()
        .join("aedile-data/store/aedile/data/row-archive");
    for (name, database) in &databases {
        let config =
            json!({"database": name, "table": name, "column": "at", "days": 1, "batch": 10});
        site.deploy("sql.query,sql.execute,bucket.put", &config);
        site.command(0, &["run", site.plugin]);
        let mut raw = database.raw().await.unwrap();
        let left = raw
            .integers(&format!("SELECT id FROM {name} ORDER BY id"))
            .await;
        assert_eq!(left.unwrap(), [26, 27], "{name}");
        assert_eq!(archived(&files.join(name)), Vec::from_iter(1..=25));
    }
}

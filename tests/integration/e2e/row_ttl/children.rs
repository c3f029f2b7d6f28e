//! The key `children`.

use aedile_tests_support::databases::Kind;
use serde_json::{Value, json};

use super::cascades::suggested;
use super::fixture::{FRESH, Fixture, OLD};

aedile_tests_support::for_each_database!(
    children_go_with_their_parent_and_only_then,
    a_preview_prints_the_setting_that_releases_rows,
    a_table_without_a_single_parent_is_refused,
    where_sees_the_children_before_any_is_deleted,
    keys_and_names_of_any_form_are_followed,
    a_parent_that_a_trigger_keeps_has_all_its_children,
);
aedile_tests_support::for_each_server!(
    a_parent_that_is_refreshed_during_its_batch_keeps_its_children,
    a_child_that_moves_to_a_live_parent_keeps_its_own,
    a_locked_child_keeps_its_family,
    a_key_that_is_dropped_during_a_tick_is_not_followed,
    a_missing_privilege_is_refused,
);

/// Each child has the number of the row of `t` that it descends from.
const FAMILY: &str = "
    CREATE TABLE child (n bigint PRIMARY KEY, up bigint, FOREIGN KEY (up) REFERENCES t (n));
    CREATE TABLE grandchild (n bigint PRIMARY KEY, CONSTRAINT to_child FOREIGN KEY (n) REFERENCES child (n));
    CREATE INDEX by_parent ON child (up);
    INSERT INTO child SELECT n, n FROM t;
    INSERT INTO grandchild SELECT n FROM t";

fn family() -> Value {
    json!({"children": ["grandchild", "child"]})
}

async fn with_family(kind: Kind, rows: u64, is_old: &str) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(rows, is_old).await;
    fixture.sql(FAMILY).await;
    fixture
}

async fn assert_families(fixture: &mut Fixture, expected: &[i64]) {
    for table in ["t", "child", "grandchild"] {
        assert_eq!(fixture.rows(table).await, expected, "{table}");
    }
}

fn deleting(tables: &[&str]) -> Vec<String> {
    let grant = |table| format!("SELECT, DELETE ON {table}");
    tables.iter().map(grant).collect()
}

async fn children_go_with_their_parent_and_only_then(kind: Kind) {
    let mut fixture = with_family(kind, 3000, "n % 3 > 0").await;
    fixture
        .sql(
            "CREATE TABLE part (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             CREATE TABLE piece (n bigint, FOREIGN KEY (n) REFERENCES part (n));
             CREATE TABLE keeper (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES grandchild (n));
             CREATE INDEX by_part ON piece (n);
             INSERT INTO part SELECT n FROM t;
             INSERT INTO piece SELECT n FROM t WHERE n < 100 UNION ALL SELECT n FROM t WHERE n < 10;
             INSERT INTO child VALUES (-1, NULL);
             INSERT INTO keeper VALUES (1), (2000)",
        )
        .await;
    let mut grants = deleting(&["t", "child", "grandchild", "part", "piece"]);
    grants.push("SELECT ON keeper".to_owned());
    fixture.restrict(&grants).await;

    let job = json!({"children": ["grandchild", "piece", "child"], "max-delete": 1998});
    let preview = fixture.preview(&job).await;
    assert_eq!(fixture.rows("t").await.len(), 3000);
    fixture.deploy(0, &job, &["--on-demand"]).await;
    let report = fixture.run();
    assert_eq!(report["request"]["done_items"], 1998);
    for summary in [&preview, report["run"]["summary"].as_str().unwrap()] {
        for (table, rows) in [("child", 1998), ("grandchild", 1998), ("piece", 70)] {
            let mut counts = summary.split([',', ';']);
            let count = counts.find(|count| count.ends_with(&format!(".{table}")));
            assert!(
                count.unwrap().contains(&format!(" {rows} rows")),
                "{summary}"
            );
        }
    }
    let remains = |n: &i64| n % 3 == 0 || [1, 2000].contains(n);
    let remaining: Vec<_> = (1..=3000).filter(remains).collect();
    fixture.sql("DELETE FROM child WHERE n = -1").await;
    assert_families(&mut fixture, &remaining).await;
    assert_eq!(fixture.rows("part").await, remaining);
    assert_eq!(fixture.rows("piece").await.len(), 33 + 3 + 2);
    assert_eq!(fixture.kept().await.protected, 2);
}

async fn a_preview_prints_the_setting_that_releases_rows(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n > 3").await;
    (fixture.sql(&FAMILY.replace("up bigint", "up bigint NOT NULL"))).await;
    fixture
        .sql(
            "CREATE TABLE pair (a bigint NOT NULL, b bigint NOT NULL,
                 FOREIGN KEY (a) REFERENCES t (n), FOREIGN KEY (b) REFERENCES t (n))",
        )
        .await;
    let preview = fixture.preview(&json!({})).await;
    let children = suggested(&preview);
    assert_eq!(children, json!(["child", "grandchild"]));

    let job = json!({"children": children});
    assert!(!fixture.preview(&job).await.contains("children = "));
    assert_eq!(fixture.expire(&job).await, 7);
    assert_families(&mut fixture, &[1, 2, 3]).await;
}

async fn a_table_without_a_single_parent_is_refused(kind: Kind) {
    let mut fixture = with_family(kind, 5, "true").await;
    fixture
        .sql(
            "CREATE TABLE loose (n bigint);
             CREATE VIEW seen AS SELECT * FROM child;
             CREATE TABLE pair (a bigint, b bigint,
                 FOREIGN KEY (a) REFERENCES t (n), FOREIGN KEY (b) REFERENCES t (n));
             CREATE TABLE tree (n bigint PRIMARY KEY, up bigint,
                 FOREIGN KEY (n) REFERENCES t (n), FOREIGN KEY (up) REFERENCES tree (n))",
        )
        .await;
    for (table, cause) in [
        ("missing", "no table"),
        ("child; DROP TABLE t", "no table"),
        ("seen", "not a table"),
        ("loose", "no foreign key"),
        ("grandchild", "no foreign key"),
        ("pair", "several"),
        ("tree", "cycle"),
        ("t", "own table"),
    ] {
        (fixture.assert_refused_for(&json!({"children": [table]}), "children", cause)).await;
    }

    // A later migration is noticed too.
    fixture.deploy(0, &family(), &["--on-demand"]).await;
    let second_key = match kind {
        Kind::Mariadb => "other bigint, ADD FOREIGN KEY (other) REFERENCES t (n)",
        _ => "other bigint REFERENCES t (n)",
    };
    (fixture.sql(&format!("ALTER TABLE grandchild ADD {second_key}"))).await;
    assert!(fixture.fail().await.contains("several"));
    assert_families(&mut fixture, &[1, 2, 3, 4, 5]).await;
}

async fn where_sees_the_children_before_any_is_deleted(kind: Kind) {
    let mut fixture = with_family(kind, 40, "true").await;
    let mut job = family();
    job["where"] = json!("EXISTS (SELECT 1 FROM child WHERE up = t.n AND child.n > 2)");
    assert_eq!(fixture.expire(&job).await, 38);
    assert_families(&mut fixture, &[1, 2]).await;
}

async fn keys_and_names_of_any_form_are_followed(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let (numbers, options) = match kind {
        Kind::Sqlite => (fixture.numbers(2500), "WITHOUT ROWID"),
        _ => (fixture.numbers(2500), ""),
    };
    fixture
        .sql(&format!(
            r#"CREATE TABLE t (tenant varchar(9), n bigint, code bigint UNIQUE, seen LOCAL_TIME,
                   PRIMARY KEY (tenant, n)) {options};
               CREATE TABLE "order; x" (n bigint, "from" varchar(9), PRIMARY KEY (n, "from"),
                   FOREIGN KEY ("from", n) REFERENCES t (tenant, n)) {options};
               CREATE TABLE "a.b" (n bigint, code bigint PRIMARY KEY, FOREIGN KEY (code) REFERENCES t (code));
               INSERT INTO t SELECT 'old', n, n, {OLD} FROM {numbers};
               INSERT INTO t SELECT 'live', n, -n, {FRESH} FROM t WHERE n <= 2;
               INSERT INTO "order; x" SELECT n, tenant FROM t;
               INSERT INTO "a.b" SELECT n, code FROM t"#
        ))
        .await;
    let job = json!({"children": ["order; x", "a.b"], "batch-size": 100_000});
    assert_eq!(fixture.expire(&job).await, 2500);
    for table in ["t", r#""order; x""#, r#""a.b""#] {
        assert_eq!(fixture.rows(table).await, [1, 2]);
    }
}

async fn a_parent_that_a_trigger_keeps_has_all_its_children(kind: Kind) {
    let mut fixture = with_family(kind, 30, "true").await;
    fixture.add_trigger("OLD.n = 7", "OLD.n = 20").await;
    let silent = match kind {
        Kind::Postgres => {
            "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
             CREATE TRIGGER skip BEFORE DELETE ON t FOR EACH ROW WHEN (OLD.n = 25) EXECUTE FUNCTION skip()"
        }
        // It also updates the parent, as a counter would.
        Kind::Mariadb => {
            "CREATE TRIGGER skip BEFORE DELETE ON child FOR EACH ROW BEGIN
                 UPDATE t SET seen = seen WHERE n = OLD.up;
                 IF OLD.n = 25 THEN SIGNAL SQLSTATE '45000'; END IF; END"
        }
        Kind::Sqlite => {
            "CREATE TRIGGER skip BEFORE DELETE ON t WHEN OLD.n = 25 BEGIN SELECT RAISE(IGNORE); END"
        }
    };
    fixture.sql(silent).await;
    assert_eq!(fixture.expire(&family()).await, 27);
    assert_families(&mut fixture, &[7, 20, 25]).await;
    assert_eq!(fixture.kept().await.protected, 2);
}

async fn race(kind: Kind, job: &Value, statements: &str) -> Fixture {
    let mut fixture = with_family(kind, 6, "n < 6").await;
    fixture.race(job, statements).await;
    fixture
}

async fn a_parent_that_is_refreshed_during_its_batch_keeps_its_children(kind: Kind) {
    let refresh = format!("UPDATE t SET seen = {FRESH} WHERE n = 3");
    assert_families(&mut race(kind, &family(), &refresh).await, &[3, 6]).await;

    let mut job = family();
    job["where"] = json!("NOT EXISTS (SELECT 1 FROM child WHERE up = t.n AND child.n < 0)");
    let mut fixture = race(kind, &job, "INSERT INTO child VALUES (-3, 3)").await;
    assert_eq!(fixture.rows("child").await, [-3, 3, 6]);
    assert_eq!(fixture.rows("grandchild").await, [3, 6]);
}

async fn a_child_that_moves_to_a_live_parent_keeps_its_own(kind: Kind) {
    let mut fixture = race(kind, &family(), "UPDATE child SET up = 6 WHERE n = 3").await;
    assert_eq!(fixture.rows("t").await, [6]);
    assert_eq!(fixture.rows("child").await, [3, 6]);
    assert_eq!(fixture.rows("grandchild").await, [3, 6]);
}

async fn a_locked_child_keeps_its_family(kind: Kind) {
    let mut fixture = with_family(kind, 40, "n < 40").await;
    fixture.configure("", &fixture.app.url(), "lock-timeout = '200ms'");
    fixture
        .sql("BEGIN; SELECT n FROM grandchild WHERE n = 25 FOR UPDATE")
        .await;
    assert_eq!(fixture.expire(&family()).await, 38);
    assert_eq!(fixture.kept().await.locked, 1);
    fixture.sql("COMMIT").await;
    assert_families(&mut fixture, &[25, 40]).await;
}

async fn a_key_that_is_dropped_during_a_tick_is_not_followed(kind: Kind) {
    let mut fixture = with_family(kind, 3, "true").await;
    let migration = "ALTER TABLE grandchild DROP CONSTRAINT to_child";
    let summary = fixture.fail_through(family(), migration).await;
    assert!(summary.contains("no foreign key"), "{summary}");
    assert_families(&mut fixture, &[1, 2, 3]).await;
}

async fn a_missing_privilege_is_refused(kind: Kind) {
    for partial in ["SELECT ON grandchild", "DELETE ON grandchild"] {
        let mut fixture = with_family(kind, 5, "false").await;
        let grants = [deleting(&["t", "child"]), vec![partial.to_owned()]];
        fixture.restrict(&grants.concat()).await;
        (fixture.assert_refused_for(&family(), "children", "grandchild")).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn batches_shrink_if_their_children_make_them_slow() {
    let mut fixture = with_family(Kind::Postgres, 400, "true").await;
    fixture
        .sql(
            "CREATE TABLE batches (n bigint, id bigint);
             CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 PERFORM pg_sleep(0.02) WHERE OLD.n > 200;
                 INSERT INTO batches VALUES (OLD.n, txid_current()); RETURN OLD; END $$;
             CREATE TRIGGER slow BEFORE DELETE ON grandchild FOR EACH ROW EXECUTE FUNCTION slow()",
        )
        .await;
    let mut job = family();
    job["batch-size"] = json!(100);
    assert_eq!(fixture.expire(&job).await, 400);
    let largest =
        |rows| format!("SELECT count(*) FROM batches WHERE {rows} GROUP BY id ORDER BY 1 DESC");
    assert!(fixture.number(&largest("true")).await <= 100);
    assert!(fixture.number(&largest("n > 300")).await <= 50);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn partitions_are_followed_unless_a_key_covers_only_one() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (n bigint, area int, seen timestamp, PRIMARY KEY (n, area)) PARTITION BY LIST (area);
             CREATE TABLE one PARTITION OF t (UNIQUE (n)) FOR VALUES IN (1);
             CREATE TABLE two PARTITION OF t FOR VALUES IN (2);
             CREATE TABLE child (n bigint, area int, FOREIGN KEY (n, area) REFERENCES t) PARTITION BY HASH (n);
             CREATE TABLE all_children PARTITION OF child FOR VALUES WITH (MODULUS 1, REMAINDER 0);
             CREATE TABLE of_one (n bigint REFERENCES one (n));
             CREATE TABLE hidden (LIKE child, FOREIGN KEY (n, area) REFERENCES t);
             ALTER TABLE hidden ENABLE ROW LEVEL SECURITY;
             INSERT INTO t VALUES (1, 1, {FRESH}), (1, 2, {OLD}), (2, 1, {OLD});
             INSERT INTO child SELECT n, area FROM t;
             INSERT INTO of_one VALUES (1)"
        ))
        .await;
    (fixture.restrict(&deleting(&["t", "child", "of_one", "hidden"]))).await;
    for (table, cause) in [("of_one", "only a part"), ("hidden", "row security")] {
        (fixture.assert_refused_for(&json!({"children": [table]}), "children", cause)).await;
    }
    assert_eq!(fixture.expire(&json!({"children": ["child"]})).await, 2);
    assert_eq!(fixture.rows("child").await, [1]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_key_whose_collation_equates_other_values_is_refused() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture
        .sql(&format!(
            r#"CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
               CREATE TABLE t (n int, code text PRIMARY KEY, seen timestamp);
               CREATE TABLE exact (n bigint, code text COLLATE "C" REFERENCES t);
               INSERT INTO t VALUES (1, 'a', {OLD}), (2, 'A', {FRESH});
               INSERT INTO exact SELECT n, code FROM t"#
        ))
        .await;
    let loose = "CREATE TABLE word (code text COLLATE loose REFERENCES t)";
    match fixture.raw.run(loose).await {
        Ok(()) => {
            let job = json!({"children": ["word"]});
            (fixture.assert_refused_for(&job, "children", "collation")).await;
        }
        // PostgreSQL 18 refuses such a key itself.
        Err(error) => assert_eq!(error.as_database_error().unwrap().code().unwrap(), "42P21"),
    }
    fixture.expire(&json!({"children": ["exact"]})).await;
    assert_eq!(fixture.rows("exact").await, [2]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_key_to_columns_that_are_not_unique_is_refused() {
    let mut fixture = Fixture::new(Kind::Mariadb).await;
    fixture.fill(5, "true").await;
    fixture
        .sql(
            "ALTER TABLE t ADD class int, ADD INDEX (class);
             CREATE TABLE shared (class int, FOREIGN KEY (class) REFERENCES t (class))",
        )
        .await;
    (fixture.assert_refused_for(&json!({"children": ["shared"]}), "children", "not unique")).await;
}

#[tokio::test]
async fn sqlite_compares_a_key_as_its_parent_does() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (n int, code text PRIMARY KEY, seen datetime);
             CREATE TABLE word (n int, code text COLLATE NOCASE REFERENCES t);
             CREATE TABLE number (n int, code int REFERENCES t);
             INSERT INTO t VALUES (1, 'a', {OLD}), (2, 'A', {FRESH}), (3, '01', {OLD}), (4, '1', {FRESH});
             INSERT INTO word VALUES (1, 'a'), (2, 'A');
             INSERT INTO number VALUES (4, 1)"
        ))
        .await;
    fixture
        .expire(&json!({"children": ["word", "number"]}))
        .await;
    assert_eq!(fixture.rows("word").await, [2]);
    assert_eq!(fixture.rows("number").await, [4]);
}

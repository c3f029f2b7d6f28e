//! The key `archive`.

use aedile_tests_support::databases::{Cluster, Kind, Pooler};
use aedile_tests_support::tools;
use serde_json::{Value, json};

use super::fixture::{FRESH, Fixture, OLD, documented};

aedile_tests_support::for_each_database!(
    rows_arrive_whole_and_by_column_name,
    an_archive_that_could_lose_data_is_refused,
    a_trigger_that_would_bypass_the_archive_is_refused,
    other_triggers_and_keys_leave_the_archive_complete,
    a_row_that_cannot_be_copied_stays,
    a_migration_fails_the_run_until_the_archive_follows,
    the_documented_statements_archive_rows_and_put_them_back,
);
aedile_tests_support::for_each_server!(
    a_column_that_arrives_during_a_tick_is_not_lost,
    a_row_is_archived_as_its_last_writer_left_it,
    a_login_must_read_every_column_and_insert,
    privileges_on_columns_are_enough,
);

const CREATE: &str = "CREATE TABLE old (n bigint PRIMARY KEY, seen LOCAL_TIME)";

fn job() -> Value {
    json!({"archive": "old"})
}

async fn with_archive(kind: Kind, rows: u64, is_old: &str) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(rows, is_old).await;
    fixture.sql(CREATE).await;
    fixture
}

/// Gives the login these privileges, and on MariaDB those that show it keys and triggers.
async fn restrict(fixture: &mut Fixture, grants: &[&str]) {
    let seeing = (fixture.kind() == Kind::Mariadb).then_some("SELECT, TRIGGER ON *");
    let grants = grants.iter().copied().chain(seeing).map(String::from);
    fixture.restrict(&Vec::from_iter(grants)).await;
}

async fn rows_arrive_whole_and_by_column_name(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let (key, bytes, value) = match kind {
        Kind::Postgres => ("bigint GENERATED ALWAYS AS IDENTITY", "bytea", r"'\xff00'"),
        Kind::Mariadb => ("bigint AUTO_INCREMENT", "blob", "x'ff00'"),
        Kind::Sqlite => ("integer", "blob", "x'ff00'"),
    };
    let (numbers, twice) = (
        fixture.numbers(3000),
        "twice int GENERATED ALWAYS AS (small * 2) STORED",
    );
    fixture
        .sql(&format!(
            r#"CREATE TABLE t (n bigint NOT NULL PRIMARY KEY, seen LOCAL_TIME, "select" varchar(9), small smallint,
                   price decimal(30, 10), data {bytes}, sent timestamp NULL DEFAULT {OLD}, {twice});
               CREATE TABLE old (moved int NOT NULL DEFAULT 7, data {bytes}, price decimal(30, 10), small int,
                   "select" text, sent timestamp NULL, {twice}, seen LOCAL_TIME, n {key} PRIMARY KEY);
               INSERT INTO t (n, seen, "select", small, price, data)
                   SELECT n - 1, {OLD}, 'é ''; ', n, 12345678901234567890.0123456789, {value} FROM {numbers};
               UPDATE t SET seen = {FRESH} WHERE n % 3 = 1;
               CREATE TABLE expected AS SELECT * FROM t WHERE n % 3 <> 1"#
        ))
        .await;
    restrict(&mut fixture, &["SELECT, DELETE ON t", "INSERT ON old"]).await;
    fixture.preview(&job()).await;
    assert!(fixture.rows("old").await.is_empty());

    assert_eq!(fixture.expire(&job()).await, 2000);
    assert_eq!(fixture.rows("t").await.len(), 1000);
    let same = r#"old JOIN expected USING (n, seen, "select", small, price, data, sent, twice) WHERE moved = 7"#;
    assert_eq!(fixture.rows(same).await, fixture.rows("expected").await);
    assert_eq!(fixture.rows("old").await.len(), 2000);
}

/// Each archive's definition, with the cause of its refusal.
fn lossy_archives(kind: Kind) -> Vec<(&'static str, &'static str)> {
    let common = [
        ("TABLE old (n bigint)", "no column `seen`"),
        ("TABLE old (n real, seen LOCAL_TIME)", "could lose"),
        (
            "TABLE old (n bigint, seen LOCAL_TIME, why int NOT NULL)",
            "needs a value",
        ),
        (
            "TABLE old (m bigint DEFAULT 1, n bigint GENERATED ALWAYS AS (m) STORED, seen LOCAL_TIME)",
            "generated",
        ),
        (
            "TABLE old (n bigint, seen LOCAL_TIME, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE)",
            "foreign key",
        ),
    ];
    let own = match kind {
        Kind::Postgres => &[
            ("TABLE old (n int, seen timestamp)", "could lose"),
            ("TABLE old (n bigint, seen timestamp(0))", "could lose"),
            (
                "DOMAIN day AS date; CREATE TABLE old (n bigint, seen day)",
                "could lose",
            ),
            ("TABLE old () INHERITS (t)", "inheritance"),
            ("UNLOGGED TABLE old (LIKE t)", "unlogged"),
            (
                "TABLE old (LIKE t); CREATE RULE lose AS ON INSERT TO old DO INSTEAD NOTHING",
                "rule",
            ),
            (
                "TABLE old (LIKE t); CREATE TABLE heir (more int) INHERITS (t)",
                "further columns",
            ),
        ][..],
        Kind::Mariadb => &[
            ("TABLE old (n bigint unsigned, seen datetime)", "could lose"),
            ("TABLE old (n bigint, seen date)", "could lose"),
            (
                "TABLE old (n bigint, seen datetime) ENGINE = MyISAM",
                "transaction",
            ),
            (
                "TABLE old (n bigint, seen datetime) ENGINE = Aria",
                "transaction",
            ),
        ],
        Kind::Sqlite => &[("TABLE old (n text, seen datetime)", "could lose")],
    };
    [&common, own].concat()
}

async fn an_archive_that_could_lose_data_is_refused(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(5, "true").await;
    fixture.sql("CREATE VIEW seen AS SELECT * FROM t").await;
    for (name, cause) in [
        ("old", "no table"),
        ("seen", "not a table"),
        ("t", "own table"),
    ] {
        (fixture.assert_refused_for(&json!({"archive": name}), "archive", cause)).await;
    }
    for (definition, cause) in lossy_archives(kind) {
        fixture.sql(&format!("CREATE {definition}")).await;
        fixture.assert_refused_for(&job(), "archive", cause).await;
        fixture.sql("DROP TABLE old").await;
    }
    assert_eq!(fixture.rows("t").await.len(), 5);

    fixture
        .sql(
            "CREATE TABLE tree (n bigint PRIMARY KEY, seen LOCAL_TIME, up bigint,
                 FOREIGN KEY (up) REFERENCES tree (n) ON DELETE CASCADE);
             CREATE TABLE old AS SELECT * FROM tree",
        )
        .await;
    let job = json!({"table": "tree", "archive": "old"});
    (fixture.assert_refused_for(&job, "archive", "its own rows")).await;
}

/// A trigger called `name` that runs a statement upon an event such as `DELETE ON t`.
pub(super) fn trigger(kind: Kind, name: &str, event: &str, statement: &str) -> String {
    let trigger = format!("CREATE TRIGGER {name} AFTER {event} FOR EACH ROW");
    match kind {
        Kind::Postgres => format!(
            "CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql
                 AS $$ BEGIN {statement}; RETURN NULL; END $$;
             {trigger} EXECUTE FUNCTION {name}()"
        ),
        _ => format!("{trigger} BEGIN {statement}; END"),
    }
}

fn thread_job() -> Value {
    json!({"archive": "old", "children": ["child"]})
}

/// The first of three rows has expired. Each belongs to the one row of `thread`, and has a child.
async fn with_thread(kind: Kind) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture
        .sql(&format!(
            "CREATE TABLE thread (n bigint PRIMARY KEY, size int);
             CREATE TABLE t (n bigint PRIMARY KEY, seen LOCAL_TIME, up bigint,
                 FOREIGN KEY (up) REFERENCES thread (n) ON DELETE CASCADE);
             CREATE TABLE child (n bigint PRIMARY KEY, t int, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             CREATE TABLE old AS SELECT * FROM t;
             INSERT INTO thread VALUES (1, 3);
             INSERT INTO t VALUES (1, {OLD}, 1), (2, {FRESH}, 1), (3, {FRESH}, 1);
             INSERT INTO child (n) SELECT n FROM t"
        ))
        .await;
    fixture
}

const DELETES_NEXT: &str = "DELETE FROM t WHERE n = OLD.n + 1";
const SHRINKS_THREAD: &str = "UPDATE thread SET size = size - 1";

/// Triggers whose delete takes more than one step.
fn indirect_triggers(kind: Kind) -> Vec<String> {
    vec![
        trigger(kind, "one", "DELETE ON t", "DELETE FROM thread"),
        [
            trigger(kind, "one", "DELETE ON t", SHRINKS_THREAD),
            trigger(kind, "two", "UPDATE ON thread", DELETES_NEXT),
        ]
        .join("; "),
    ]
}

async fn a_trigger_that_would_bypass_the_archive_is_refused(kind: Kind) {
    let mut triggers = vec![
        trigger(kind, "one", "DELETE ON t", DELETES_NEXT),
        trigger(kind, "one", "DELETE ON t", "DELETE FROM old"),
        trigger(kind, "one", "DELETE ON child", DELETES_NEXT),
        trigger(kind, "one", "INSERT ON old", "DELETE FROM t"),
    ];
    if kind != Kind::Postgres {
        triggers.extend(indirect_triggers(kind));
    }
    let statements = match kind {
        Kind::Postgres => &["TRUNCATE old", "EXECUTE $q$ DELETE FROM t $q$"][..],
        Kind::Mariadb => &[
            "REPLACE INTO old (n) VALUES (1)",
            "DELETE x FROM child c JOIN old x ON c.n = x.n",
            "DELETE FROM x USING thread AS x",
        ],
        Kind::Sqlite => &[
            "INSERT OR REPLACE INTO t (n) VALUES (2)",
            "UPDATE OR REPLACE t SET n = 2",
        ],
    };
    let on_delete = |statement| trigger(kind, "one", "DELETE ON t", statement);
    triggers.extend(statements.iter().copied().map(on_delete));
    if kind == Kind::Sqlite {
        let old = "DROP TABLE old; CREATE TABLE old (n bigint UNIQUE ON CONFLICT REPLACE, seen LOCAL_TIME, up bigint)";
        triggers.push(format!("{old}; {}", on_delete("UPDATE old SET n = 0")));
    }
    for trigger in triggers {
        let mut fixture = with_thread(kind).await;
        fixture.sql(&trigger).await;
        (fixture.assert_refused_for(&thread_job(), "archive", "a trigger")).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_batch_with_a_hidden_delete_is_rolled_back() {
    let kind = Kind::Postgres;
    let hidden = |statement| {
        trigger(
            kind,
            "one",
            "DELETE ON t",
            &format!("EXECUTE '{statement}'"),
        )
    };
    let deferred = hidden("DELETE FROM t")
        .replace("CREATE TRIGGER", "CREATE CONSTRAINT TRIGGER")
        .replace("FOR EACH", "INITIALLY DEFERRED FOR EACH");
    let truncating = deferred.replace("DELETE FROM t", "TRUNCATE old");
    let own = [
        hidden("DELETE FROM t"),
        hidden("DELETE FROM old"),
        deferred,
        truncating,
    ];
    for trigger in own.into_iter().chain(indirect_triggers(kind)) {
        let mut fixture = with_thread(kind).await;
        fixture.sql(&trigger).await;
        // A request would wait for its further attempts.
        (fixture.deploy(0, &thread_job(), &["--every=1h", "--attempts=1"])).await;
        let reason = fixture.until_failing().await;
        assert!(reason.contains("rolled back"), "{reason}");
        assert_eq!(fixture.rows("t").await, [1, 2, 3]);
        assert!(fixture.rows("old").await.is_empty());
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_statement_trigger_deletes_nothing_while_a_fault_is_examined() {
    let kind = Kind::Postgres;
    let mut fixture = with_thread(kind).await;
    let hidden = "EXECUTE 'DELETE FROM t WHERE n = 2 AND NOT EXISTS (SELECT FROM old)'";
    let trigger = trigger(kind, "one", "DELETE ON t", hidden).replace("EACH ROW", "EACH STATEMENT");
    (fixture.sql(&format!("{trigger}; ALTER TABLE old ADD CHECK (n <> 1)"))).await;
    fixture.deploy(0, &thread_job(), &["--on-demand"]).await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await, [1, 2, 3]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_server_that_counts_no_deletes_is_refused() {
    let mut fixture = with_archive(Kind::Postgres, 1, "true").await;
    let alter = "format('ALTER DATABASE %I SET track_counts = off', current_database())";
    (fixture.sql(&format!("DO $$ BEGIN EXECUTE {alter}; END $$"))).await;
    (fixture.assert_refused_for(&job(), "archive", "track_counts")).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_hidden_trigger_of_a_child_cannot_delete_from_the_table() {
    let kind = Kind::Mariadb;
    let mut fixture = with_thread(kind).await;
    let view = "CREATE VIEW v AS SELECT * FROM t";
    let delete = "DELETE FROM v WHERE n = OLD.n + 1";
    let trigger = trigger(kind, "one", "DELETE ON child", delete);
    fixture.sql(&format!("{view}; {trigger}")).await;
    fixture.deploy(0, &thread_job(), &["--on-demand"]).await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await, [1, 2, 3]);
    assert!(fixture.rows("old").await.is_empty());
}

async fn other_triggers_and_keys_leave_the_archive_complete(kind: Kind) {
    let mut fixture = with_thread(kind).await;
    let statements = [
        trigger(kind, "one", "DELETE ON t", SHRINKS_THREAD),
        trigger(kind, "two", "DELETE ON thread", "DELETE FROM t"),
        trigger(kind, "three", "INSERT ON t", "DELETE FROM old"),
        trigger(kind, "four", "DELETE ON t", "DELETE FROM child WHERE t = 0"),
        "CREATE TABLE tree (n bigint PRIMARY KEY, seen LOCAL_TIME, up bigint,
             FOREIGN KEY (up) REFERENCES tree (n) ON DELETE SET NULL)"
            .to_owned(),
    ];
    fixture.sql(&statements.join("; ")).await;
    let tree = json!({"table": "tree", "archive": "old"});
    assert!(fixture.preview(&tree).await.contains("lost that reference"));
    assert_eq!(fixture.expire(&thread_job()).await, 1);
    assert_eq!(fixture.rows("t").await, [2, 3]);
    assert_eq!(fixture.rows("old").await, [1]);
}

async fn a_row_that_cannot_be_copied_stays(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(60, "true").await;
    let (on_conflict, skip) = match kind {
        Kind::Postgres => (
            "",
            "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
             CREATE TRIGGER skip BEFORE INSERT ON old FOR EACH ROW WHEN (NEW.n = 50) EXECUTE FUNCTION skip()",
        ),
        Kind::Mariadb => ("", "ALTER TABLE old ADD CHECK (n <> 50)"),
        Kind::Sqlite => (
            "ON CONFLICT REPLACE",
            "CREATE TRIGGER skip BEFORE INSERT ON old WHEN NEW.n = 50 BEGIN SELECT RAISE(IGNORE); END",
        ),
    };
    fixture
        .sql(&format!(
            "ALTER TABLE t ADD note int;
             UPDATE t SET note = 1 WHERE n <> 30;
             CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO child SELECT n FROM t;
             CREATE TABLE old (n bigint PRIMARY KEY {on_conflict}, seen LOCAL_TIME, note int NOT NULL);
             INSERT INTO old VALUES (10, {FRESH}, 2); {skip}"
        ))
        .await;
    let job = json!({"archive": "old", "children": ["child"]});
    assert_eq!(fixture.expire(&job).await, 57);
    assert_eq!(fixture.rows("t").await, [10, 30, 50]);
    assert_eq!(fixture.rows("child").await, [10, 30, 50]);
    assert_eq!(fixture.rows("old WHERE note = 2").await, [10]);
    assert_eq!(fixture.rows("old").await.len(), 58);
    // Nothing else is left, so the faults fail a run once no deletion is recent.
    fixture.run();
    fixture.json(
        0,
        &["plugin", "keys", "delete", &fixture.job(), "last-deletion"],
    );
    fixture.fail().await;
}

async fn a_migration_fails_the_run_until_the_archive_follows(kind: Kind) {
    let mut fixture = with_archive(kind, 5, "true").await;
    fixture.deploy(0, &job(), &["--on-demand"]).await;
    fixture.sql("ALTER TABLE t ADD note int DEFAULT 3").await;
    assert!(fixture.fail().await.contains("`note`"));
    assert_eq!(fixture.rows("t").await.len(), 5);
    fixture.sql("ALTER TABLE old ADD note int").await;
    fixture.run();
    assert_eq!(fixture.rows("old WHERE note = 3").await.len(), 5);
}

async fn a_column_that_arrives_during_a_tick_is_not_lost(kind: Kind) {
    let mut migrations = vec![("ALTER TABLE t ADD note int DEFAULT 3", "`note`")];
    if kind == Kind::Mariadb {
        migrations.push(("ALTER TABLE old ENGINE = MyISAM", "transaction"));
    }
    for (migration, cause) in migrations {
        let mut fixture = with_archive(kind, 50, "true").await;
        let summary = fixture.fail_through(job(), migration).await;
        assert!(summary.contains(cause), "{summary}");
        assert_eq!(fixture.rows("t").await.len(), 50);
        assert!(fixture.rows("old").await.is_empty());
    }
}

async fn race_with_a_writer(mut fixture: Fixture) {
    fixture.fill(6, "true").await;
    (fixture.sql("ALTER TABLE t ADD note int; CREATE TABLE old AS SELECT * FROM t LIMIT 0")).await;
    let updates =
        format!("UPDATE t SET note = 1 WHERE n = 3; UPDATE t SET seen = {FRESH} WHERE n = 4");
    fixture.race(&job(), &updates).await;
    assert_eq!(fixture.rows("t").await, [4]);
    assert_eq!(fixture.rows("old").await, [1, 2, 3, 5, 6]);
    assert_eq!(fixture.rows("old WHERE note = 1").await, [3]);
}

async fn a_row_is_archived_as_its_last_writer_left_it(kind: Kind) {
    race_with_a_writer(Fixture::new(kind).await).await;
    if kind == Kind::Mariadb {
        // At this level, a plain `INSERT … SELECT` locks nothing.
        let (_server, fixture) = Fixture::on_mariadb_with("tx_isolation = 'READ-COMMITTED'").await;
        race_with_a_writer(fixture).await;
    }
}

async fn a_login_must_read_every_column_and_insert(kind: Kind) {
    let mut lacking = vec![["SELECT, DELETE ON t", "SELECT ON old"]];
    // On MariaDB, the login reads the whole database in any case.
    if kind == Kind::Postgres {
        lacking.push(["SELECT (n, seen), DELETE ON t", "INSERT ON old"]);
    }
    for grants in lacking {
        let mut fixture = with_archive(kind, 5, "true").await;
        (fixture.sql("ALTER TABLE t ADD secret int; ALTER TABLE old ADD secret int")).await;
        restrict(&mut fixture, &grants).await;
        fixture
            .assert_refused_for(&job(), "archive", "denied")
            .await;
    }
}

async fn privileges_on_columns_are_enough(kind: Kind) {
    let mut fixture = with_archive(kind, 5, "true").await;
    let grants = ["SELECT (n, seen), DELETE ON t", "INSERT (n, seen) ON old"];
    restrict(&mut fixture, &grants).await;
    assert_eq!(fixture.expire(&job()).await, 5);
    assert_eq!(fixture.rows("old").await.len(), 5);
}

async fn the_documented_statements_archive_rows_and_put_them_back(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let (id, row, block) = match kind {
        Kind::Postgres => ("GENERATED ALWAYS AS IDENTITY", "or later | `CREATE", 0),
        Kind::Mariadb => ("AUTO_INCREMENT", "SQLite | `CREATE", 1),
        Kind::Sqlite => ("", "SQLite | `CREATE", 1),
    };
    let page = tools::text("docs/reference/row-ttl.md");
    let line = page.lines().find(|line| line.contains(row)).unwrap();
    fixture
        .sql(&format!(
            "CREATE TABLE emails (id integer {id} PRIMARY KEY, created LOCAL_TIME, subject text);
             INSERT INTO emails (created, subject)
                 VALUES ('2026-09-01 00:00:00', 'old'), ('2026-10-02 00:00:00', 'wanted'); {}",
            line.split('`').nth(1).unwrap()
        ))
        .await;
    let job = json!({"table": "emails", "column": "created", "archive": "emails_archive"});
    assert_eq!(fixture.expire(&job).await, 2);

    fixture.sql(&documented("Putting rows back")[block]).await;
    for (table, id, subject) in [("emails", 2, "wanted"), ("emails_archive", 1, "old")] {
        let query = format!("SELECT subject FROM {table} WHERE id = {id}");
        assert_eq!(fixture.raw.texts(&query).await.unwrap(), [subject]);
        assert_eq!(
            fixture
                .number(&format!("SELECT count(*) FROM {table}"))
                .await,
            1
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_backlog_is_archived_by_page() {
    let mut fixture = with_archive(Kind::Postgres, 60_000, "n % 2 = 0").await;
    assert_eq!(fixture.expire(&job()).await, 30_000);
    assert!(
        fixture
            .rows("t")
            .await
            .into_iter()
            .eq((1..60_000).step_by(2))
    );
    assert!(
        fixture
            .rows("old")
            .await
            .into_iter()
            .eq((2..=60_000).step_by(2))
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_table_without_a_key_is_archived_unless_it_has_a_condition() {
    let mut fixture = with_archive(Kind::Mariadb, 3000, "n > 5").await;
    fixture
        .sql("UPDATE t SET seen = seen + INTERVAL n DIV 7 SECOND; ALTER TABLE t DROP PRIMARY KEY, ADD INDEX (seen)")
        .await;
    let narrowed = json!({"archive": "old", "where": "n > 9"});
    (fixture.assert_refused_for(&narrowed, "archive", "primary key")).await;
    assert_eq!(fixture.expire(&job()).await, 2995);
    assert!(fixture.rows("old").await.into_iter().eq(6..=3000));
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_lax_server_changes_no_value() {
    let (_server, mut fixture) = Fixture::on_mariadb_with("sql_mode = ''").await;
    fixture.fill(20, "true").await;
    fixture
        .sql(
            "ALTER TABLE t ADD note varchar(9) CHARACTER SET utf8mb4;
             UPDATE t SET note = 'ж' WHERE n <> 5;
             CREATE TABLE old (n bigint, seen datetime, note varchar(9) CHARACTER SET latin1 NOT NULL)",
        )
        .await;
    fixture
        .assert_refused_for(&job(), "archive", "latin1")
        .await;
    (fixture.sql("ALTER TABLE old CONVERT TO CHARACTER SET utf8mb4")).await;
    assert_eq!(fixture.expire(&job()).await, 19);
    assert_eq!(fixture.rows("t").await, [5]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_cascade_from_a_hidden_table_is_refused() {
    let mut fixture = with_archive(Kind::Mariadb, 5, "true").await;
    fixture
        .sql(
            "CREATE TABLE part (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             ALTER TABLE old ADD FOREIGN KEY (n) REFERENCES part (n) ON DELETE CASCADE",
        )
        .await;
    (fixture.restrict(&["SELECT, DELETE ON t", "INSERT ON old"].map(String::from))).await;
    (fixture.assert_refused_for(&job(), "archive", "foreign key")).await;
}

async fn archive_a_family(mut fixture: Fixture) {
    fixture.fill(50, "n > 1").await;
    let child = "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n))";
    (fixture.sql(&format!(
        "{CREATE}; {child}; INSERT INTO child SELECT n FROM t"
    )))
    .await;
    let job = json!({"archive": "old", "children": ["child"], "pause-while": "SELECT 1 = 0"});
    assert_eq!(fixture.expire(&job).await, 49);
    assert_eq!(fixture.rows("child").await, [1]);
    assert_eq!(fixture.rows("old").await.len(), 49);
}

#[tokio::test]
#[ignore = "needs Galera"]
async fn all_keys_work_on_galera() {
    let mut server = Cluster::mariadb().await.unwrap();
    server.enable_galera().await.unwrap();
    archive_a_family(Fixture::on(&server, Kind::Mariadb).await).await;
}

#[tokio::test]
#[ignore = "needs PgBouncer"]
async fn all_keys_work_behind_a_pooler() {
    let server = Cluster::start().await.unwrap();
    let fixture = Fixture::on(&server, Kind::Postgres).await;
    let pooler = Pooler::start(&server, 2).await.unwrap();
    fixture.configure("", &pooler.url("app"), "");
    archive_a_family(fixture).await;
}

//! What a delete may take along, and what a preview says of it.

use std::fs;

use aedile_tests_support::databases::Kind;
use serde_json::{Value, json};
use url::Url;

use super::archive::trigger;
use super::fixture::{FRESH, Fixture, OLD, REFUSED};

aedile_tests_support::for_each_database!(
    a_thread_stays_while_any_reply_must,
    a_key_that_resets_cannot_be_listed,
    only_a_required_key_without_a_veto_is_suggested,
    a_preview_counts_every_table_that_loses_rows,
    an_archive_needs_its_cascades_named,
    a_job_for_each_table_archives_all_rows_in_any_order,
    a_trigger_may_delete_only_rows_that_need_not_stay,
);
aedile_tests_support::for_each_server!(a_hidden_way_back_needs_the_printed_grants);

async fn a_thread_stays_while_any_reply_must(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let numbers = fixture.numbers(90);
    // Three threads, each deeper than a condition looks and than MySQL cascades.
    fixture
        .sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen LOCAL_TIME, up bigint,
                 FOREIGN KEY (up) REFERENCES t (n) ON DELETE CASCADE);
             CREATE INDEX by_parent ON t (up);
             INSERT INTO t SELECT n, {OLD}, NULL FROM {numbers};
             UPDATE t SET up = n - 1 WHERE n % 30 <> 1;
             UPDATE t SET seen = {FRESH} WHERE n = 25"
        ))
        .await;
    fixture.expire(&json!({"where": "t.n <> 40"})).await;
    let remaining: Vec<_> = (1..=25).chain(31..=40).collect();
    assert_eq!(fixture.rows("t").await, remaining);
    assert_eq!(fixture.kept().await.protected, 24 + 9);
}

/// Gives the job a login with these privileges. Then runs the `GRANT` in the error of each of this
/// many deploys, and returns those statements.
async fn follow_grants(
    fixture: &mut Fixture,
    privileges: &[&str],
    job: &Value,
    refusals: usize,
) -> Vec<String> {
    let url = fixture.app.role(privileges).await.unwrap();
    fixture.configure("", &url, "");
    let login = Url::parse(&url).unwrap().username().to_owned();
    let mut grants = Vec::new();
    for _ in 0..refusals {
        let errors = fixture.deploy(REFUSED, job, &[]).await;
        let (_, rest) = errors.split_once("run GRANT ").expect(&errors);
        // The login's name is masked, because it is also its password.
        let grant = format!("GRANT {}", rest.lines().next().unwrap()).replace("***", &login);
        fixture.raw.run(&grant).await.expect(&grant);
        grants.push(grant);
    }
    grants
}

async fn a_hidden_way_back_needs_the_printed_grants(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n <= 2").await;
    fixture
        .sql(
            "CREATE TABLE part (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             CREATE TABLE piece (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES part (n) ON DELETE CASCADE);
             CREATE TABLE unrelated (n bigint, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             ALTER TABLE t ADD link bigint, ADD FOREIGN KEY (link) REFERENCES piece (n) ON DELETE CASCADE;
             INSERT INTO part VALUES (1), (2); INSERT INTO piece VALUES (1), (2);
             UPDATE t SET link = 1 WHERE n = 10",
        )
        .await;
    let grants = follow_grants(&mut fixture, &["SELECT, DELETE ON t"], &json!({}), 2)
        .await
        .concat();
    assert!(
        !grants.contains('*') && !grants.contains("unrelated"),
        "{grants}"
    );
    assert_eq!(fixture.expire(&json!({})).await, 1);
    assert_eq!(fixture.rows("t WHERE n IN (1, 2, 10)").await, [1, 10]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_cascade_to_rows_that_a_policy_hides_is_refused() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(2, "n = 1").await;
    fixture
        .sql(
            "ALTER TABLE t ADD up bigint REFERENCES t ON DELETE CASCADE, ENABLE ROW LEVEL SECURITY;
             UPDATE t SET up = 1 WHERE n = 2;
             CREATE POLICY own ON t USING (n = 1)",
        )
        .await;
    fixture.restrict(&["SELECT, DELETE ON t".to_owned()]).await;
    (fixture.assert_refused_for(&json!({}), "table", "row security")).await;
    (fixture.sql("CREATE POLICY reading ON t FOR SELECT USING (true)")).await;
    assert_eq!(fixture.expire(&json!({})).await, 0);
    assert_eq!(fixture.rows("t").await, [1, 2]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_statement_that_follows_cascades_is_compiled() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(10, "n <= 5").await;
    (fixture
        .sql("ALTER TABLE t ADD up bigint REFERENCES t ON DELETE CASCADE; CREATE INDEX ON t (up)"))
    .await;
    let job = json!({"where": "current_setting('jit') = 'off'"});
    let preview = fixture.preview(&job).await;
    assert!(preview.starts_with("would delete 5 rows"), "{preview}");
    let check = "ASSERT current_setting('jit') = 'off'";
    (fixture.sql(&trigger(Kind::Postgres, "one", "DELETE ON t", check))).await;
    assert_eq!(fixture.expire(&json!({})).await, 5);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_key_that_is_not_enforced_keeps_what_the_preview_kept() {
    for index in ["", "CREATE INDEX ON keeper (n)"] {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        fixture.fill(100, "true").await;
        fixture
            .sql(&format!(
                "CREATE TABLE keeper (n bigint REFERENCES t); INSERT INTO keeper SELECT n FROM t WHERE n > 10;
                 ALTER TABLE t DISABLE TRIGGER ALL; {index}"
            ))
            .await;
        let preview = fixture.preview(&json!({})).await;
        assert!(preview.starts_with("would delete 10 rows"), "{preview}");
        assert_eq!(fixture.expire(&json!({})).await, 10);
        assert_eq!(fixture.kept().await.protected, 90);
    }
}

async fn a_key_that_resets_cannot_be_listed(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(3, "n = 1").await;
    fixture
        .sql(
            "CREATE TABLE payment (n bigint, up bigint, FOREIGN KEY (up) REFERENCES t (n) ON DELETE SET NULL);
             INSERT INTO payment SELECT n, n FROM t",
        )
        .await;
    (fixture.assert_refused_for(&json!({"children": ["payment"]}), "children", "SET NULL")).await;
    assert_eq!(fixture.expire(&json!({})).await, 1);
    assert_eq!(fixture.rows("payment").await, [1, 2, 3]);
}

async fn only_a_required_key_without_a_veto_is_suggested(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(3, "true").await;
    fixture
        .sql(
            "CREATE TABLE owned (n bigint NOT NULL, FOREIGN KEY (n) REFERENCES t (n));
             CREATE TABLE optional (n bigint, FOREIGN KEY (n) REFERENCES t (n));
             CREATE TABLE veto (n bigint NOT NULL, FOREIGN KEY (n) REFERENCES t (n) ON DELETE RESTRICT);
             INSERT INTO owned VALUES (1); INSERT INTO optional VALUES (2); INSERT INTO veto VALUES (3)",
        )
        .await;
    let expected = match kind {
        Kind::Mariadb => json!(["owned", "veto"]),
        _ => json!(["owned"]),
    };
    assert_eq!(suggested(&fixture.preview(&json!({})).await), expected);
}

/// The value of `children` that a text proposes.
pub(super) fn suggested(text: &str) -> Value {
    let (_, rest) = text.split_once("children = ").expect(text);
    serde_json::from_str(&rest[..=rest.find(']').unwrap()]).unwrap()
}

async fn a_preview_counts_every_table_that_loses_rows(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(100, "n <= 50").await;
    for table in 1..=15 {
        let parent = if table == 15 { "c14" } else { "t" };
        fixture
            .sql(&format!(
                "CREATE TABLE c{table} (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES {parent} (n) ON DELETE CASCADE);
                 INSERT INTO c{table} SELECT n FROM {parent} WHERE n <= {table} OR n > 90"
            ))
            .await;
    }
    let preview = fixture.preview(&json!({})).await;
    let (_, rest) = preview.split_once("would also delete ").expect(&preview);
    let losses = rest.split(';').next().unwrap().split(", ").map(|loss| {
        let (rows, table) = (loss.split(' ').next(), loss.rsplit(".c").next());
        [rows, table].map(|number| number.unwrap().parse::<u64>().unwrap())
    });
    let expected = [[14, 14], [14, 15]].into_iter();
    let expected = expected.chain((1..=13).rev().map(|table| [table, table]));
    assert!(losses.eq(expected), "{preview}");
}

/// Orders in `t` with two lines each, and an archive for either table.
async fn with_lines(kind: Kind) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n <= 5").await;
    fixture
        .sql(
            "CREATE TABLE line (n bigint PRIMARY KEY, seen LOCAL_TIME, up bigint NOT NULL,
                 FOREIGN KEY (up) REFERENCES t (n) ON DELETE CASCADE);
             INSERT INTO line SELECT n, seen, n FROM t UNION ALL SELECT n + 10, seen, n FROM t;
             CREATE TABLE old AS SELECT * FROM t LIMIT 0;
             CREATE TABLE old_line AS SELECT * FROM line LIMIT 0",
        )
        .await;
    fixture
}

async fn an_archive_needs_its_cascades_named(kind: Kind) {
    let mut fixture = with_lines(kind).await;
    fixture
        .sql(
            "CREATE TABLE note (n bigint, line bigint, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE,
                 FOREIGN KEY (line) REFERENCES line (n) ON DELETE CASCADE);
             INSERT INTO note SELECT up, n FROM line",
        )
        .await;
    let mut job = json!({"archive": "old", "children": ["line"]});
    let errors = fixture.deploy(REFUSED, &job, &[]).await;
    job["children"] = suggested(&errors);
    assert_eq!(job["children"], json!(["line", "note"]));
    assert_eq!(fixture.expire(&job).await, 5);
    assert_eq!(fixture.rows("note").await.len(), 10);

    // A later migration is noticed too.
    fixture
        .sql(&format!(
            "CREATE TABLE late (n bigint, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             INSERT INTO late VALUES (6); UPDATE t SET seen = {OLD}"
        ))
        .await;
    assert!(fixture.fail().await.contains("late"));
    assert_eq!(fixture.rows("late").await, [6]);
}

async fn a_job_for_each_table_archives_all_rows_in_any_order(kind: Kind) {
    for orders in [
        "archive = 'old'",
        "archive = 'old', children = ['line']",
        "batch-size = 9",
    ] {
        let mut fixture = with_lines(kind).await;
        (fixture.sql(&format!("UPDATE line SET seen = {FRESH} WHERE n = 15"))).await;
        let second = format!(
            "[databases.other]\nurl = {:?}\nplugins = ['row-ttl.*']",
            fixture.url
        );
        fixture.configure("", &fixture.url, &second);
        fixture.lead().await;
        let job = |table: &str, database: &str, keys: &str| {
            format!(
                "[[job]]\nname = 'row-ttl.{table}'\nschedule = {{ on-demand = true }}\nconfig = {{ \
                 database = '{database}', table = '{table}', column = 'seen', ttl = '10d', \
                 zone = 'UTC', {keys} }}\n"
            )
        };
        let path = fixture.dir.path().join("jobs.toml");
        let file = job("t", "app", orders) + &job("line", "other", "archive = 'old_line'");
        fs::write(&path, file).unwrap();
        let path = path.to_str().unwrap();
        fixture.json(0, &["apply", path, "--grant=sql.execute", "--yes"]);
        fixture.json(0, &["plugin", "disable", "row-ttl.line"]);
        fixture.json(0, &["plugin", "run", "row-ttl.t", "--wait=3m"]);
        assert_eq!(fixture.rows("line").await.len(), 20, "{orders}");

        fixture.json(0, &["plugin", "enable", "row-ttl.line"]);
        for job in ["row-ttl.line", "row-ttl.t"] {
            fixture.json(0, &["plugin", "run", job, "--wait=3m"]);
        }
        assert_eq!(
            fixture.rows("old_line").await,
            [1, 2, 3, 4, 5, 11, 12, 13, 14]
        );
        assert_eq!(fixture.rows("t").await, [5, 6, 7, 8, 9, 10], "{orders}");
        assert_eq!(fixture.rows("line").await.len(), 11);
    }
}

async fn a_trigger_may_delete_only_rows_that_need_not_stay(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n <= 5").await;
    let to_log = trigger(
        kind,
        "one",
        "DELETE ON t",
        "DELETE FROM log WHERE n = OLD.n",
    );
    fixture
        .sql(&format!(
            "CREATE TABLE log (n bigint PRIMARY KEY, seen LOCAL_TIME); CREATE TABLE old AS SELECT * FROM log;
             INSERT INTO log SELECT n, seen FROM t; {to_log}"
        ))
        .await;
    assert_eq!(fixture.expire(&json!({"where": "n = 1"})).await, 1);

    let archiving = json!({"table": "log", "archive": "old"});
    fixture.deploy(0, &archiving, &["--on-demand"]).await;
    let archiving = fixture.job();
    (fixture.assert_refused_for(&json!({}), "table", &archiving)).await;

    let to_own = trigger(kind, "two", "DELETE ON own", "DELETE FROM own WHERE n > 5");
    fixture
        .sql(&format!(
            "CREATE TABLE own (n bigint PRIMARY KEY, seen LOCAL_TIME); {to_own}"
        ))
        .await;
    (fixture.assert_refused_for(&json!({"table": "own"}), "table", "trigger")).await;
    assert_eq!(fixture.rows("log").await.len(), 9);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_batch_is_rolled_back_if_a_trigger_hides_a_delete_of_rows_that_must_stay() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(10, "n <= 5").await;
    fixture
        .sql(
            "CREATE TABLE log AS TABLE t; CREATE TABLE old (LIKE log); CREATE TABLE scratch AS TABLE t;
             CREATE INDEX ON log (seen); CREATE TABLE victim AS SELECT '' AS name;
             CREATE FUNCTION tidy() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 EXECUTE format('DELETE FROM %I WHERE n = %s', (TABLE victim), OLD.n + 5);
                 RETURN NULL; END $$;
             CREATE CONSTRAINT TRIGGER tidy AFTER DELETE ON t INITIALLY DEFERRED
                 FOR EACH ROW EXECUTE FUNCTION tidy()",
        )
        .await;
    let archiving = json!({"table": "log", "archive": "old"});
    fixture.deploy(0, &archiving, &["--on-demand"]).await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    for table in ["t", "log"] {
        (fixture.sql(&format!("UPDATE victim SET name = '{table}'"))).await;
        assert!(fixture.fail().await.contains("a trigger"));
        assert_eq!(fixture.rows(table).await.len(), 10);
    }
    fixture.sql("UPDATE victim SET name = 'scratch'").await;
    assert_eq!(fixture.run()["request"]["done_items"], 5);
    assert_eq!(fixture.rows("scratch").await, [1, 2, 3, 4, 5]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_trigger_is_followed_into_its_routines() {
    let mut fixture = Fixture::new(Kind::Mariadb).await;
    fixture.fill(10, "n <= 5").await;
    let to_note = trigger(Kind::Mariadb, "one", "DELETE ON t", "CALL note()");
    fixture
        .sql(&format!(
            "CREATE TABLE log (n bigint PRIMARY KEY, seen LOCAL_TIME); CREATE TABLE old LIKE log;
             CREATE PROCEDURE note() INSERT INTO log SELECT count(*), NULL FROM log;
             CREATE PROCEDURE tidy() DELETE FROM log;
             CREATE PROCEDURE Tidy_Up() CALL tidy; {to_note}"
        ))
        .await;
    let archiving = json!({"table": "log", "archive": "old"});
    fixture.deploy(0, &archiving, &["--on-demand"]).await;
    assert_eq!(fixture.expire(&json!({"where": "n = 1"})).await, 1);

    let to_tidy = trigger(Kind::Mariadb, "two", "DELETE ON t", "CALL tidy_UP()");
    fixture.sql(&to_tidy).await;
    (fixture.assert_refused_for(&json!({}), "table", "trigger")).await;
    assert_eq!(fixture.rows("log").await, [0]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_login_that_cannot_look_up_the_ways_to_an_archived_table_needs_a_grant() {
    let mut fixture = with_lines(Kind::Mariadb).await;
    let url = fixture.app.role(&["SELECT, DELETE ON t"]).await.unwrap();
    let other = format!(
        "[databases.other]\nurl = {:?}\nplugins = ['row-ttl.job-1']",
        fixture.url
    );
    fixture.configure("", &url, &other);
    let archiving = json!({"database": "other", "table": "line", "archive": "old_line"});
    fixture.deploy(0, &archiving, &["--on-demand"]).await;

    (fixture.assert_refused_for(&json!({}), "table", "GRANT SELECT, TRIGGER")).await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    (fixture.sql(&format!("GRANT SELECT, TRIGGER ON * TO {login}"))).await;
    assert_eq!(fixture.expire(&json!({})).await, 0);
    assert_eq!(fixture.rows("line").await.len(), 20);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_cascade_that_only_the_archiving_login_sees_needs_a_grant() {
    let mut fixture = with_lines(Kind::Mariadb).await;
    (fixture.sql("CREATE TABLE apart (n bigint PRIMARY KEY, seen LOCAL_TIME)")).await;
    let privileges = ["SELECT, DELETE ON t", "SELECT, DELETE ON apart"];
    let url = fixture.app.role(&privileges).await.unwrap();
    let other = format!(
        "[databases.other]\nurl = {:?}\nplugins = ['row-ttl.*']",
        fixture.url
    );
    fixture.configure("", &url, &other);
    let archiving = json!({"database": "other", "table": "line", "archive": "old_line"});
    fixture.deploy(0, &archiving, &["--on-demand"]).await;

    let apart = json!({"table": "apart"});
    assert_eq!(fixture.expire(&apart).await, 0);
    let to_lines = trigger(Kind::Mariadb, "one", "DELETE ON apart", "DELETE FROM line");
    fixture.sql(&to_lines).await;
    fixture.assert_refused_for(&apart, "table", "trigger").await;
    (fixture.assert_refused_for(&json!({}), "table", "`line` TO ")).await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    (fixture.sql(&format!("GRANT SELECT ON line TO {login}"))).await;
    assert_eq!(fixture.expire(&json!({})).await, 0);
    assert_eq!(fixture.rows("line").await.len(), 20);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_archive_needs_a_login_that_sees_keys_and_triggers() {
    let mut fixture = Fixture::new(Kind::Mariadb).await;
    fixture.fill(10, "n <= 5").await;
    (fixture.sql("CREATE TABLE old AS SELECT * FROM t LIMIT 0")).await;
    let privileges = ["DELETE ON t", "INSERT ON old", "SELECT ON *"];
    let job = json!({"archive": "old"});
    let grants = follow_grants(&mut fixture, &privileges, &job, 1).await;
    assert!(
        grants[0].starts_with("GRANT SELECT, TRIGGER ON "),
        "{grants:?}"
    );
    assert_eq!(fixture.expire(&job).await, 5);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn privileges_of_a_role_are_enough_for_an_archive() {
    let (server, mut fixture) = Fixture::on_mariadb_with("sql_mode = DEFAULT").await;
    fixture.fill(10, "n <= 5").await;
    fixture
        .sql(
            "CREATE TABLE old AS SELECT * FROM t LIMIT 0;
             CREATE ROLE expiry; GRANT SELECT, INSERT, DELETE, TRIGGER ON `ap%`.* TO expiry;
             CREATE USER jobs IDENTIFIED BY 'secret'; GRANT expiry TO jobs; SET DEFAULT ROLE expiry FOR jobs",
        )
        .await;
    let url = format!("mysql://jobs:secret@127.0.0.1:{}/app", server.port());
    fixture.configure("", &url, "");
    assert_eq!(fixture.expire(&json!({"archive": "old"})).await, 5);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_archive_loses_no_large_object() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(10, "n <= 5").await;
    fixture
        .sql(
            "CREATE EXTENSION lo; ALTER TABLE t ADD body lo; CREATE TABLE old (LIKE t);
             UPDATE t SET body = lo_from_bytea(0, 'contract');
             CREATE TRIGGER tidy BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION lo_manage(body)",
        )
        .await;
    let job = json!({"archive": "old"});
    (fixture.assert_refused_for(&job, "archive", "large objects")).await;

    // No trigger's own source shows this.
    fixture
        .sql(
            "CREATE FUNCTION forget(oid) RETURNS int LANGUAGE sql AS 'SELECT lo_unlink($1)';
             CREATE FUNCTION tidy() RETURNS trigger LANGUAGE plpgsql
                 AS 'BEGIN PERFORM forget(OLD.body); RETURN OLD; END';
             DROP TRIGGER tidy ON t;
             CREATE TRIGGER tidy BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION tidy()",
        )
        .await;
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.fail().await;
    fixture.sql("DROP TRIGGER tidy ON t").await;
    assert_eq!(fixture.run()["request"]["done_items"], 5);
    let objects = "SELECT count(*) FROM pg_largeobject_metadata";
    assert_eq!(fixture.number(objects).await, 10);
}

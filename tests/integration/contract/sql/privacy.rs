//! What others can learn from a job's errors, and do to its keys.

use aedile_app_db::without_quotations;
use aedile_connect::{Grantee, TableAccess};

use super::*;

aedile_tests_support::for_each_database!(an_error_marks_what_can_come_from_a_row);
aedile_tests_support::for_each_server!(a_missing_name_that_is_written_out_is_not_marked);

async fn an_error_marks_what_can_come_from_a_row(kind: Kind) {
    const DELETE: &str = "DELETE FROM person";
    let mut app = App::new(kind).await;
    app.run("CREATE TABLE person (name VARCHAR(20) PRIMARY KEY); INSERT INTO person VALUES ('jane doe')").await;
    let trigger = "CREATE TRIGGER keep BEFORE DELETE ON person FOR EACH ROW";
    let (trigger, statements) = match kind {
        Kind::Postgres => (
            format!(
                "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'keep %', OLD.name \
                 USING ERRCODE = '42501', HINT = OLD.name; END $$; {trigger} EXECUTE FUNCTION keep()"
            ),
            &[
                (DELETE, "insufficient_privilege"),
                (
                    "SELECT left(name, 4)::regclass FROM person",
                    "undefined_table",
                ),
                (
                    "SELECT current_setting(name) FROM person",
                    "undefined_object",
                ),
                (
                    "SELECT nextval(replace(name, ' ', '.')) FROM person",
                    "invalid_schema_name",
                ),
                (
                    "SELECT replace(name, ' ', '@mail.example.')::regclass FROM person",
                    "feature_not_supported",
                ),
                ("SELECT name::regtype FROM person", "syntax_error"),
                (
                    "DO $$BEGIN EXECUTE format('SELECT %I', (TABLE person)); END$$",
                    "undefined_column",
                ),
                (
                    "DO $$BEGIN EXECUTE format('SELECT %I()', (TABLE person)); END$$",
                    "undefined_function",
                ),
                (
                    "DO $$BEGIN EXECUTE format('TRUNCATE %I', (TABLE person)); END$$",
                    "undefined_table",
                ),
                (
                    "SELECT query_to_xml('SELECT ' || name, true, true, '') FROM person",
                    "undefined_column",
                ),
                ("SELECT to_tsquery(name) FROM person", "syntax_error"),
                (
                    "SELECT name::int FROM person",
                    "invalid_text_representation",
                ),
                (
                    "DO $$BEGIN ASSERT false, (TABLE person); END$$",
                    "assert_failure",
                ),
            ][..],
        ),
        Kind::Mariadb => (
            format!(
                "{trigger} SIGNAL SQLSTATE '23000' SET MESSAGE_TEXT = OLD.name, MYSQL_ERRNO = 1451; \
                 CREATE PROCEDURE built(start TEXT) BEGIN \
                 SET @text = CONCAT(start, (SELECT name FROM person)); EXECUTE IMMEDIATE @text; END"
            ),
            &[
                (DELETE, "integrity_constraint_violation"),
                ("CALL built('SELECT ')", "undefined_column"),
                ("CALL built('SELECT 1 FROM ')", "undefined_table"),
                (
                    "UPDATE account SET balance = (SELECT name FROM person)",
                    "invalid_datetime_format",
                ),
                (
                    "SET sql_mode = (SELECT name FROM person)",
                    "syntax_error_or_access_rule_violation",
                ),
            ][..],
        ),
        Kind::Sqlite => (
            format!(
                "{trigger} BEGIN SELECT RAISE(ABORT, 'jane'); END; CREATE VIRTUAL TABLE notes USING fts5(body)"
            ),
            &[
                (DELETE, "integrity_constraint_violation"),
                (
                    "SELECT * FROM notes((SELECT name || ':x' FROM person))",
                    "undefined_column",
                ),
                (
                    "SELECT json_extract('{}', name) FROM person",
                    "syntax_error_or_access_rule_violation",
                ),
            ][..],
        ),
    };
    app.run(&trigger).await;
    for (statement, name) in statements {
        let error = app.tick().autocommit(statement).await.unwrap_err();
        assert_eq!(without_quotations(&error.message), *name, "{error}");
    }
    let raised = app.tick().autocommit(DELETE).await.unwrap_err();
    assert!(raised.message.contains("jane"), "{raised}");
    for (statement, name) in [
        ("DELETE FROM missing", "missing"),
        ("DROP TABLE Missing", "issing"),
        ("SELECT missing FROM person", "missing"),
        ("SELECT 1 FROM person WHERE WHERE", "WHERE"),
        ("UPDATE account SET balance = NULL", "balance"),
    ] {
        let error = app.tick().autocommit(statement).await.unwrap_err();
        assert!(without_quotations(&error.message).contains(name), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_name_that_a_routine_passes_from_a_row_to_a_function_is_marked() {
    const QUERY: &str = "query_to_xml('SELECT ' || name, true, true, '')";
    let mut app = App::new(Kind::Postgres).await;
    app.run("CREATE TABLE person AS SELECT 'jane' AS name")
        .await;
    for (language, body) in [
        ("sql", format!("SELECT 1; SELECT {QUERY}")),
        ("plpgsql", format!("BEGIN RETURN {QUERY}; END")),
        ("plpgsql", format!("BEGIN x := {QUERY}; END")),
        ("plpgsql", format!("BEGIN PERFORM {QUERY}; END")),
        ("plpgsql", format!("BEGIN SELECT {QUERY} INTO x; END")),
        (
            "plpgsql",
            format!("BEGIN FOR x IN SELECT {QUERY} LOOP END LOOP; END"),
        ),
    ] {
        app.run(&format!(
            "CREATE OR REPLACE FUNCTION export(name text, x xml) RETURNS xml LANGUAGE {language} AS $${body}$$"
        ))
        .await;
        let statement = "SELECT export(name, NULL) FROM person";
        let error = app.tick().autocommit(statement).await.unwrap_err();
        assert!(error.message.contains("jane"), "{body}: {error}");
        let public = without_quotations(&error.message);
        assert_eq!(public, "undefined_column", "{body}");
    }
}

async fn a_missing_name_that_is_written_out_is_not_marked(kind: Kind) {
    let (routines, statements) = match kind {
        Kind::Postgres => (
            "CREATE PROCEDURE reads() LANGUAGE plpgsql AS 'BEGIN PERFORM FROM missing; END'; \
             CREATE PROCEDURE deletes() LANGUAGE plpgsql AS 'BEGIN DELETE FROM missing; END'; \
             CREATE PROCEDURE empties() LANGUAGE plpgsql AS 'BEGIN TRUNCATE missing; END'",
            &[
                "CALL reads()",
                "CALL deletes()",
                "CALL empties()",
                "TRUNCATE public.missing",
                "SELECT nextval('missing'::text)",
                "DO $$BEGIN EXECUTE 'TABLE missing'; END$$",
            ][..],
        ),
        _ => (
            "CREATE TRIGGER logs BEFORE DELETE ON account FOR EACH ROW DELETE FROM missing",
            &["DELETE FROM account", "CALL missing()"][..],
        ),
    };
    let mut app = App::new(kind).await;
    app.run(routines).await;
    for statement in statements {
        let error = app.tick().autocommit(statement).await.unwrap_err();
        assert!(
            without_quotations(&error.message).contains("missing"),
            "{error}"
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn default_privileges_give_no_other_role_a_write_to_the_keys() {
    let server = databases::Cluster::start().await.unwrap();
    let url = server.url("postgres");
    let mut raw = Raw::connect(&url).await.unwrap();
    raw.run(&format!(
        "{ACCOUNT}; CREATE ROLE anon; CREATE USER \"back up\"; \
         ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC, anon, \"back up\""
    ))
    .await
    .unwrap();
    assert_eq!(Tick::at(&url).add_once("a").await, Ok(true));
    let users = async || {
        let mut found = entry(&url, |_| {})
            .check(&clock())
            .await
            .unwrap()
            .key_users
            .unwrap()
            .grants
            .concat();
        found.sort();
        found
    };
    let (anon, backup) = (
        Grantee::Assumed("anon".into()),
        Grantee::Login("\"back up\"".into()),
    );
    assert_eq!(
        users().await,
        [
            (anon.clone(), TableAccess::Read),
            (backup.clone(), TableAccess::Read)
        ]
    );

    // What an administrator grants later stays.
    raw.run("GRANT INSERT ON aedile_transaction_key TO \"back up\"")
        .await
        .unwrap();
    assert_eq!(Tick::at(&url).add_once("b").await, Ok(true));
    assert_eq!(
        users().await,
        [(anon, TableAccess::Read), (backup, TableAccess::Write)]
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn global_privileges_count_unless_they_are_an_administrators() {
    let server = databases::Cluster::mariadb().await.unwrap();
    let mut raw = Raw::connect(&server.maintenance_url()).await.unwrap();
    raw.run(
        "CREATE DATABASE app; CREATE USER backup, boss, jobs; GRANT SELECT ON *.* TO backup; \
         GRANT ALL ON *.* TO boss; GRANT ALL ON app.* TO jobs",
    )
    .await
    .unwrap();
    let url = server.url("app");
    let url = format!("mysql://jobs@{}", url.rsplit('@').next().unwrap());
    let users = async || {
        let report = entry(&url, |_| {}).check(&clock()).await.unwrap();
        report.key_users.unwrap()
    };
    assert!(!users().await.is_complete);

    raw.run("GRANT SELECT ON mysql.* TO jobs").await.unwrap();
    let found = users().await;
    assert!(found.is_complete);
    let backup = Grantee::Login("'backup'@'%'".into());
    assert_eq!(found.grants, [[(backup, TableAccess::Read)]]);
}

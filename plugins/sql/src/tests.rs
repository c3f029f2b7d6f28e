mod one_by_one;

use std::time::Duration;

use aedile_plugin::sql::{Column, Error, ErrorKind, ResultSet, Value as SqlValue, instant};
use aedile_plugin::testing::Host;
use aedile_plugin::{Failure, Job as _, Report};
use serde_json::{Value, json};

use crate::SqlJob;

fn tick(host: &mut Host, mut config: Value) -> Result<Report, Failure> {
    config["database"] = json!("app");
    host.pin();
    host.tick::<SqlJob>(&config.to_string())
}

fn committed(host: &mut Host) -> Vec<String> {
    let statements = host.database("app").committed.iter();
    statements.map(|statement| statement.text.clone()).collect()
}

fn answer_batches(host: &mut Host, count: usize) {
    for _ in 0..count {
        host.database("app").answer_changed("DELETE", 10);
    }
}

#[test]
fn a_run_commits_once_even_if_the_reply_is_lost() {
    let mut host = Host::new("sql.totals");
    let config = json!({"statements": ["DELETE a", "INSERT b"]});
    let lost = Error::new(ErrorKind::OutcomeUnknown, "no reply");
    host.database("app").fail("COMMIT", lost);
    let first = tick(&mut host, config.clone());
    assert!(matches!(first, Err(Failure::Retry(_))), "{first:?}");
    assert_eq!(tick(&mut host, config.clone()).expect("redundant").done, 2);
    assert_eq!(committed(&mut host), ["DELETE a", "INSERT b"]);

    host.current_run.id = "next".to_owned();
    tick(&mut host, config).expect("another run");
    assert_eq!(committed(&mut host).len(), 4);
}

#[test]
fn a_failed_statement_is_named_and_only_autocommit_keeps_the_earlier_ones() {
    for (mode, kept) in [("transaction", 0), ("repeat", 0), ("autocommit", 1)] {
        let mut host = Host::new("sql.totals");
        let error = Error::new(ErrorKind::Statement, "no such table");
        host.database("app").fail("INSERT", error);
        let statements = ["DELETE a", "INSERT b", "UPDATE c"];
        let result = tick(&mut host, json!({"statements": statements, "mode": mode}));
        assert!(
            matches!(&result, Err(Failure::Reject(reason)) if reason.starts_with("statement 2")),
            "{mode}: {result:?}"
        );
        assert_eq!(committed(&mut host).len(), kept, "{mode}");
    }
}

#[test]
fn a_run_that_changes_no_row_is_reported_and_only_the_default_uses_a_key() {
    for (mode, keys) in [("transaction", 1), ("repeat", 0), ("autocommit", 0)] {
        let mut host = Host::new("sql.analyze");
        host.database("app").answer_changed("ANALYZE", 0);
        let report = tick(&mut host, json!({"statements": "ANALYZE", "mode": mode})).expect(mode);
        assert_eq!((report.done, report.more), (1, false), "{mode}");
        assert_eq!(host.database("app").keys.len(), keys, "{mode}");
    }
}

#[test]
fn batches_continue_after_a_conflict_until_one_changes_nothing() {
    let mut host = Host::new("sql.purge");
    let config = json!({"statements": "DELETE a", "mode": "repeat"});
    answer_batches(&mut host, 2);
    for _ in 0..2 {
        let conflict = Error::new(ErrorKind::Conflict, "deadlock");
        host.database("app").fail("DELETE", conflict);
    }
    answer_batches(&mut host, 1);
    assert!(tick(&mut host, config.clone()).expect("progress").more);
    let stalled = tick(&mut host, config.clone());
    assert!(matches!(stalled, Err(Failure::Retry(_))), "{stalled:?}");
    assert!(!tick(&mut host, config).expect("the end").more);
    assert_eq!(committed(&mut host).len(), 4);
}

#[test]
fn batches_rest_only_on_sqlite() {
    for (type_name, rests) in [("", 2), ("int4", 0)] {
        let mut host = Host::new("sql.purge");
        // At this time of each second, the write lock is the application's.
        host.advance(Duration::from_millis(400));
        answer_batches(&mut host, 2);
        let column = Column {
            name: "1".to_owned(),
            type_name: type_name.to_owned(),
        };
        let probe = ResultSet {
            columns: vec![column],
            ..ResultSet::default()
        };
        host.database("app").answer("SELECT 1", probe);
        tick(
            &mut host,
            json!({"statements": "DELETE a", "mode": "repeat"}),
        )
        .expect("a run");
        let statements = committed(&mut host);
        let sleeps = statements
            .iter()
            .filter(|text| *text == aedile_turns::SLEEP);
        assert_eq!(sleeps.count(), rests, "{statements:?}");
    }
}

#[test]
fn the_limit_on_batches_covers_all_ticks_of_one_run() {
    let config = json!({"statements": "DELETE a", "mode": "repeat", "max-batches": 3});
    let outcomes = |host: &mut Host, ticks: usize| {
        (0..ticks)
            .map(|_| tick(host, config.clone()).ok().map(|report| report.more))
            .collect::<Vec<_>>()
    };
    let mut host = Host::new("sql.purge");
    host.stop_after = Some(0);
    answer_batches(&mut host, 3);
    let (more, done) = (Some(true), Some(false));
    assert_eq!(outcomes(&mut host, 4), [more, more, more, done]);

    host.current_run.id = "next".to_owned();
    answer_batches(&mut host, 5);
    assert_eq!(outcomes(&mut host, 5), [more, more, more, None, more]);
}

#[test]
fn mistakes_in_the_configuration_name_their_key() {
    for (config, key) in [
        (json!({"statements": []}), "`statements`"),
        (json!({"statements": ["SELECT 1", " \n"]}), "`statements`"),
        (json!({"statements": 1}), "`statements`"),
        (
            json!({"statements": [{"sql": "A", "with": ["today"]}]}),
            "`statements`",
        ),
        (
            json!({"statements": [{"sql": "A", "wiht": []}]}),
            "`statements`",
        ),
        (
            json!({"statements": "A", "max-batches": 5}),
            "`max-batches`",
        ),
        (json!({"statements": "A", "repeat": true}), "`repeat`"),
    ] {
        let mut config = config;
        config["database"] = json!("app");
        let error = Host::validate::<SqlJob>(&config.to_string()).expect_err(key);
        assert!(error.contains(key), "{error}");
    }
}

#[test]
fn a_run_keeps_its_time_across_attempts_and_other_runs() {
    let statement = json!({"sql": "INSERT a", "with": ["run-id", "scheduled-time"]});
    let config = json!({"statements": [statement], "mode": "autocommit"});
    let mut host = Host::new("sql.rollup");
    host.database("app").answer_changed("INSERT", 1);
    let attempt = |host: &mut Host, run: &str, scheduled_at| {
        host.advance(Duration::from_secs(86_400));
        (host.current_run.id, host.current_run.scheduled_at) = (run.to_owned(), scheduled_at);
        let ticked = tick(host, config.clone());
        assert!(!matches!(ticked, Err(Failure::Reject(_))), "{ticked:?}");
        let sent = host.database("app").statements.last().expect("a statement");
        assert_eq!(sent.parameters[0], SqlValue::Text(run.to_owned()));
        sent.parameters[1].clone()
    };
    assert_eq!(attempt(&mut host, "cron", Some(60_000)), instant(60_000));

    let conflict = Error::new(ErrorKind::Conflict, "deadlock");
    host.database("app").fail("INSERT", conflict);
    let start = attempt(&mut host, "failed", None);
    assert_eq!(start, instant(host.now()));
    for number in 0..150 {
        let run = format!("other-{number}");
        let time = attempt(&mut host, &run, None);
        assert_eq!(time, instant(host.now()));
        assert_eq!(attempt(&mut host, &run, None), time);
    }
    assert_eq!(attempt(&mut host, "failed", None), start);
}

#[test]
fn a_summary_has_only_a_count_that_is_known() {
    for (statements, changed, expected) in [
        (
            vec!["SET a = 1", "-- old\n/* rows */ delete a"],
            0,
            "which changed 0 rows",
        ),
        (vec!["SELECT deleted INTO @n"], 1, "ran 1 statement"),
        (vec!["VACUUM"], 0, "ran 1 statement"),
        (vec!["delete a", "CALL b()"], 0, "ran 2 statements"),
        (
            vec!["delete a", "CALL b()"],
            5,
            "which changed at least 5 rows",
        ),
    ] {
        let mut host = Host::new("sql.job");
        host.current_run.id = "live".to_owned();
        host.database("app").answer_changed("delete", changed);
        let config = json!({"statements": statements, "mode": "autocommit"});
        let summary = tick(&mut host, config).expect("a run").summary;
        assert!(summary.ends_with(expected), "{summary}");
    }
}

fn missing_table() -> Error {
    let mut error = Error::new(ErrorKind::Statement, "no such table");
    error.sqlstate = Some("42P01".to_owned());
    error
}

#[test]
fn a_missing_table_is_temporary_only_at_first_and_repeats_no_write() {
    for mode in ["transaction", "repeat", "autocommit"] {
        let mut host = Host::new("sql.totals");
        host.current_run.id = "first".to_owned();
        let config = json!({"statements": ["DELETE a", "INSERT b"], "mode": mode});
        let refused = |host: &mut Host| {
            host.database("app").fail("INSERT", missing_table());
            tick(host, config.clone()).expect_err(mode)
        };
        assert!(matches!(refused(&mut host), Failure::Retry(_)), "{mode}");
        tick(&mut host, config.clone()).expect(mode);
        let mut writes = committed(&mut host);
        writes.retain(|text| !text.starts_with("SELECT"));
        assert_eq!(writes, ["DELETE a", "INSERT b"], "{mode}");

        host.current_run.id = "next".to_owned();
        host.advance(Duration::from_secs(20));
        assert!(matches!(refused(&mut host), Failure::Retry(_)), "{mode}");
        host.advance(Duration::from_secs(20));
        assert!(matches!(refused(&mut host), Failure::Reject(_)), "{mode}");
    }
}

#[test]
fn a_missing_table_ends_a_dry_run_or_an_incomplete_rollback_at_once() {
    for (run, code) in [("dry-run", None), ("live", Some(1196))] {
        let mut host = Host::new("sql.totals");
        host.current_run.id = run.to_owned();
        let mut error = missing_table();
        error.code = code;
        host.database("app").fail("INSERT", error);
        let result = tick(&mut host, json!({"statements": "INSERT b"}));
        assert!(matches!(result, Err(Failure::Reject(_))), "{result:?}");
    }
}

#[test]
fn batches_before_a_migration_stay_counted() {
    let mut host = Host::new("sql.purge");
    host.current_run.id = "live".to_owned();
    let config = json!({"statements": "DELETE a", "mode": "repeat"});
    answer_batches(&mut host, 2);
    host.database("app").fail("DELETE", missing_table());
    answer_batches(&mut host, 1);
    assert!(tick(&mut host, config.clone()).expect("progress").more);
    let report = tick(&mut host, config).expect("the end");
    assert!(report.summary.contains(" 30 "), "{report:?}");
}

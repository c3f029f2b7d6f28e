//! No write of `autocommit` starts twice.

use aedile_marks::digest;
use aedile_plugin::{Declaration, HostError, OperatorRetry};

use super::*;

const PROBE: &str = "SELECT 1";

/// Whether the job sends a statement of its own accord.
fn is_own(text: &str) -> bool {
    text == PROBE || text.contains("_LOCK(?") || text.contains("pg_stat_activity")
}

fn live_host() -> Host {
    let mut host = Host::new("sql.nightly");
    host.current_run.id = "run".to_owned();
    host.database("app");
    host
}

/// The result of an attempt, and the statements that it has started.
fn attempt(host: &mut Host, config: Value) -> (Result<Report, Failure>, Vec<String>) {
    let result = tick(host, config);
    let started = host.database("app").statements.drain(..);
    let texts = started.map(|statement| statement.text);
    (result, texts.filter(|text| !is_own(text)).collect())
}

fn autocommit(statements: &[&str]) -> Value {
    json!({"statements": statements, "mode": "autocommit"})
}

fn error(kind: ErrorKind, sqlstate: &str, code: Option<u32>) -> Error {
    let mut error = Error::new(kind, "a failure");
    (error.sqlstate, error.code) = (Some(sqlstate.to_owned()), code);
    error
}

fn conflict() -> Error {
    error(ErrorKind::Conflict, "55P03", None)
}

fn lost_reply() -> Error {
    error(ErrorKind::OutcomeUnknown, "08006", None)
}

fn retry(host: &mut Host, id: &str, declared: Option<Declaration>) {
    host.current_attempt.retry = Some(OperatorRetry {
        id: id.to_owned(),
        declared,
        is_lost: false,
    });
}

/// A host on which the last of these statements has failed.
fn after_failure(statements: &[&str], error: Error) -> Host {
    let mut host = live_host();
    let last = statements.last().expect("a statement");
    host.database("app").fail(last, error);
    let (result, started) = attempt(&mut host, autocommit(statements));
    assert!(result.is_err() && started == statements, "{started:?}");
    host
}

#[test]
fn an_attempt_replays_the_settings_and_continues_after_the_last_write() {
    for (statements, expected) in [
        (
            &["SET a = 1", "ANALYZE t", "UPDATE a", "USE b", "UPDATE b"][..],
            &["SET a = 1", "USE b", "UPDATE b"][..],
        ),
        (
            &["DROP INDEX IF EXISTS i", "VACUUM", "UPDATE b"],
            &["DROP INDEX IF EXISTS i", "VACUUM", "UPDATE b"],
        ),
        (
            &["UPDATE a", "SET @t = NOW()", "UPDATE b"],
            &["SET @t = NOW()", "UPDATE b"],
        ),
        (&["SET @t = NOW()", "UPDATE a", "VACUUM"], &["VACUUM"]),
        (&["SET @t = NOW()", "UPDATE a", "UPDATE b"], &[]),
        (&["CREATE TEMP TABLE t (a)", "UPDATE a", "UPDATE b"], &[]),
        (&["INSERT a", "INSERT b (LAST_INSERT_ID())"], &[]),
        (&["CALL commits()"], &[]),
        (&["DO $$ BEGIN COMMIT; END $$"], &[]),
        (&["DO $$ BEGIN NULL; END $$"], &["DO $$ BEGIN NULL; END $$"]),
    ] {
        let mut host = after_failure(statements, conflict());
        let (result, started) = attempt(&mut host, autocommit(statements));
        assert_eq!(started, expected);
        assert_eq!(result.is_ok(), !expected.is_empty(), "{result:?}");
    }
}

#[test]
fn only_what_follows_the_last_write_may_change() {
    let mut other_mode = autocommit(&["UPDATE a", "UPDATE b"]);
    other_mode["mode"] = json!("transaction");
    for (config, expected) in [
        (autocommit(&["UPDATE a", "UPDATE c"]), &["UPDATE c"][..]),
        (autocommit(&["UPDATE A", "UPDATE b"]), &[]),
        (autocommit(&["VACUUM", "UPDATE a", "UPDATE b"]), &[]),
        (autocommit(&["UPDATE b"]), &[]),
        (other_mode, &[]),
    ] {
        let mut host = after_failure(&["UPDATE a", "UPDATE b"], conflict());
        retry(&mut host, "retry", None);
        let (result, started) = attempt(&mut host, config);
        assert_eq!(started, expected);
        assert_eq!(result.is_ok(), !expected.is_empty(), "{result:?}");
    }
}

#[test]
fn a_declaration_settles_one_statement_once() {
    let config = autocommit(&["UPDATE a", "UPDATE b", "UPDATE c"]);
    for (declared, expected) in [
        (None, &[][..]),
        (Some(Declaration::Done), &["UPDATE c"]),
        (Some(Declaration::NotDone), &["UPDATE b", "UPDATE c"]),
    ] {
        let mut host = after_failure(&["UPDATE a", "UPDATE b"], lost_reply());
        host.database("app").fail("UPDATE c", lost_reply());
        retry(&mut host, "retry", declared);
        assert_eq!(attempt(&mut host, config.clone()).1, expected);
        let (again, started) = attempt(&mut host, config.clone());
        assert!(started.is_empty(), "{started:?}");
        assert!(matches!(again, Err(Failure::Reject(reason)) if reason.contains("--not-done")));
    }
    let mut host = after_failure(&["UPDATE a", "UPDATE b"], conflict());
    retry(&mut host, "retry", Some(Declaration::Done));
    let (result, started) = attempt(&mut host, config);
    assert!(result.is_err() && started.is_empty());
}

#[test]
fn an_outdated_mark_needs_a_declaration_for_the_rest_of_the_run() {
    let config = autocommit(&["UPDATE a", "UPDATE b", "UPDATE c"]);
    for (declared, expected) in [
        (Declaration::Done, &[][..]),
        (Declaration::NotDone, &["UPDATE b", "UPDATE c"]),
    ] {
        let mut host = after_failure(&["UPDATE a", "UPDATE b"], conflict());
        for (id, is_lost) in [("first", true), ("second", false)] {
            host.current_attempt.retry = Some(OperatorRetry {
                id: id.to_owned(),
                declared: None,
                is_lost,
            });
            let (result, started) = attempt(&mut host, config.clone());
            assert!(result.is_err() && started.is_empty(), "{started:?}");
        }
        retry(&mut host, "third", Some(declared));
        let (result, started) = attempt(&mut host, config.clone());
        assert_eq!(started, expected);
        assert!(result.is_ok(), "{result:?}");
    }
}

#[test]
fn a_run_with_unmarked_effects_can_be_declared_done_in_any_mode() {
    for mode in ["transaction", "repeat"] {
        for has_earlier_effects in [false, true] {
            let mut host = live_host();
            host.current_attempt.has_earlier_effects = has_earlier_effects;
            retry(&mut host, "retry", Some(Declaration::Done));
            let config = json!({"statements": ["UPDATE a"], "mode": mode});
            let (result, started) = attempt(&mut host, config);
            assert_eq!((started.len(), result.is_ok()), (0, has_earlier_effects));
        }
    }
}

#[test]
fn a_run_without_its_mark_needs_a_declaration() {
    for (declared, statements, succeeds) in [
        (None, 0, false),
        (Some(Declaration::Done), 0, true),
        (Some(Declaration::NotDone), 2, true),
    ] {
        let mut host = live_host();
        host.current_attempt.has_earlier_effects = true;
        retry(&mut host, "retry", declared);
        let (result, started) = attempt(&mut host, autocommit(&["UPDATE a", "UPDATE b"]));
        assert_eq!((started.len(), result.is_ok()), (statements, succeeds));
    }
}

#[test]
fn on_mysql_a_write_is_repeated_only_if_the_server_has_rolled_all_of_it_back() {
    for (statement, error, is_repeated) in [
        (
            "UPDATE a",
            error(ErrorKind::Conflict, "HY000", Some(1205)),
            true,
        ),
        (
            "UPDATE a",
            error(ErrorKind::Statement, "HY000", Some(1196)),
            false,
        ),
        (
            "UPDATE a",
            error(ErrorKind::Unavailable, "70100", Some(1927)),
            false,
        ),
        ("UPDATE a", error(ErrorKind::Timeout, "57014", None), false),
        (
            "UPDATE a",
            Error::new(ErrorKind::Unavailable, "not sent"),
            true,
        ),
        (
            "CALL a()",
            error(ErrorKind::Conflict, "HY000", Some(1205)),
            false,
        ),
    ] {
        let mut host = live_host();
        let column = Column {
            name: "1".to_owned(),
            type_name: "int".to_owned(),
        };
        let probe = ResultSet {
            columns: vec![column],
            ..ResultSet::default()
        };
        host.database("app").answer(PROBE, probe);
        host.database("app").fail(statement, error.clone());
        assert!(attempt(&mut host, autocommit(&[statement])).0.is_err());
        let (_, started) = attempt(&mut host, autocommit(&[statement]));
        assert_eq!(!started.is_empty(), is_repeated, "{error:?}");
    }
}

#[test]
fn no_attempt_follows_an_incomplete_rollback_in_any_mode() {
    for mode in ["transaction", "repeat", "autocommit"] {
        let (mut host, config) = (live_host(), json!({"statements": "INSERT a", "mode": mode}));
        let incomplete = error(ErrorKind::Statement, "HY000", Some(1196));
        host.database("app").fail("INSERT", incomplete);
        for (declared, started) in [(None, 1), (None, 0), (Some(Declaration::NotDone), 1)] {
            retry(&mut host, &format!("{started}{declared:?}"), declared);
            assert_eq!(
                attempt(&mut host, config.clone()).1.len(),
                started,
                "{mode}"
            );
        }
    }
}

#[test]
fn an_idempotent_job_starts_at_the_first_statement_and_stores_nothing() {
    let (mut host, statements) = (live_host(), ["UPDATE a", "UPDATE b"]);
    host.current_attempt.is_idempotent = true;
    host.database("app").fail("UPDATE b", lost_reply());
    let (first, _) = attempt(&mut host, autocommit(&statements));
    assert!(matches!(first, Err(Failure::Retry(_))), "{first:?}");
    assert_eq!(attempt(&mut host, autocommit(&statements)).1, statements);
    assert!(host.state.kv.is_empty());
}

#[test]
fn under_random_faults_a_truthful_operator_gets_each_write_once() {
    const WRITES: [&str; 3] = ["UPDATE a", "UPDATE b", "UPDATE c"];
    let config = autocommit(&["SET a = 1", WRITES[0], "VACUUM", WRITES[1], WRITES[2]]);
    for seed in 0..500_u64 {
        let mut draws =
            (0_u64..).map(|n| digest([&seed.to_le_bytes()[..], &n.to_le_bytes()]) >> 20);
        let mut draw = |below: u64| (draws.next().expect("endless") % below) as usize;
        let (mut host, mut applied) = (live_host(), [0; 3]);
        let has_succeeded = (0..200).any(|round| {
            // A crash loses every write from some point on.
            let (calls, outage) = (host.calls.len(), draw(12));
            for call in (outage..7).filter(|_| round < 20) {
                host.fail_call(calls + call, HostError::Unavailable("gone".to_owned()));
            }
            if round < 10 {
                let fault = [conflict(), lost_reply()][draw(2)].clone();
                host.database("app").fail(WRITES[draw(3)], fault);
            }
            host.stop_after = (draw(4) == 0).then(|| calls + draw(4));
            let (result, _) = attempt(&mut host, config.clone());
            let committed = std::mem::take(&mut host.database("app").committed);
            for (count, write) in applied.iter_mut().zip(WRITES) {
                *count += committed.iter().filter(|sent| sent.text == write).count();
            }
            let Err(Failure::Reject(reason)) = &result else {
                return result.is_ok_and(|report| !report.more);
            };
            let named = ["statement 2 may", "statement 4 may", "statement 5 may"];
            let write = named.iter().position(|text| reason.contains(text));
            // The database may have committed the write whose reply was lost.
            let declared = write.map(|write| {
                applied[write] += usize::from(reason.contains("08006") && draw(2) == 0);
                [Declaration::NotDone, Declaration::Done][applied[write].min(1)]
            });
            retry(&mut host, &round.to_string(), declared);
            false
        });
        assert_eq!((has_succeeded, applied), (true, [1; 3]), "seed {seed}");
    }
}

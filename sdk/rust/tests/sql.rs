//! The `sql` module, on the fake host.
#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aedile_plugin::sql::{self, Dialect, ErrorKind, FromSql, Parameters, ToSql, Value};
use aedile_plugin::testing::Host;
use aedile_plugin::{Error, Failure};
use serde_json::{Value as Json, json};

const DB: sql::Database = sql::database("app");

fn host() -> Host {
    let mut host = Host::new("job");
    host.database("app");
    host
}

#[test]
fn a_lost_reply_is_retried_and_the_repeat_gets_the_first_result() {
    let mut host = host();
    let lost = sql::Error::new(ErrorKind::OutcomeUnknown, "lost");
    host.database("app").fail("COMMIT", lost);
    host.database("app").answer_changed("UPDATE", 3);
    let mut charge = || {
        DB.once(&mut host, "key", |tx| {
            Ok::<_, Error>((tx.execute("UPDATE", ())?, sql::instant(1)))
        })
    };
    let failure = Failure::from(charge().unwrap_err());
    assert!(
        matches!(&failure, Failure::Retry(retry) if retry.reason.contains(file!())),
        "{failure}"
    );
    let repeat = charge().unwrap();
    assert_eq!(repeat.value, (3, sql::instant(1)));
    assert!(repeat.redundant);
    assert!(matches!(charge().unwrap_err().into(), Failure::Reject(_)));
    assert_eq!(host.database("app").committed.len(), 1);
}

#[test]
fn stored_numbers_stay_exact() {
    let reals = Vec::from_iter((1..200).map(|divisor| 1.0 / f64::from(divisor)));
    let stored = DB.once(&mut host(), "key", |_tx| Ok::<_, Error>(reals.clone()));
    assert_eq!(stored.unwrap().value, reals);
    let stored = DB.once(&mut host(), "key", |_tx| Ok::<_, Error>(u128::MAX));
    assert_eq!(stored.unwrap().value, u128::MAX);
}

#[test]
fn every_kind_of_failure_rolls_back() {
    let mut host = host();
    let refusal = sql::Error::new(ErrorKind::Constraint, "duplicate");
    host.database("app").fail("INSERT", refusal.clone());
    let ignored = DB.transaction(&mut host, |tx| {
        tx.execute("UPDATE", ())?;
        Ok(tx.execute("INSERT", ()).is_ok())
    });
    assert_eq!(ignored, Err(refusal));
    let own: Result<(), _> = DB.transaction(&mut host, |tx| {
        tx.execute("UPDATE", ())?;
        Err(Failure::Reject("no".to_owned()))
    });
    assert_eq!(own, Err(Failure::Reject("no".to_owned())));
    let unreadable = DB.once(&mut host, "key", |tx| {
        tx.execute("UPDATE", ()).and(Ok(f64::NAN))
    });
    assert_eq!(unreadable.unwrap_err().kind, ErrorKind::InvalidArgument);
    assert_eq!(host.database("app").statements.len(), 4);
    assert_eq!(host.database("app").committed, []);

    let done = DB.once(&mut host, "key", |tx| tx.execute("UPDATE", ()).map(drop));
    assert!(!done.unwrap().redundant);
    assert_eq!(host.database("app").keys["key"], b"");
}

#[test]
fn a_field_is_never_ambiguous_or_truncated() {
    let mut host = host();
    let fields = (1, 2, u64::MAX, Value::Null, Value::Decimal("1.50".into()));
    let columns = ["id", "id", "big", "none", "price"];
    host.database("app").answer_rows("", &columns, [fields]);
    let row = &DB.query(&host, "SELECT", ()).unwrap()[0];
    for name in ["id", "big", "none", "price", "missing"] {
        assert!(row.get::<i64>(name).unwrap_err().message.contains(name));
    }
    assert_eq!((row.get_at(0), row.get_at(1)), (Ok(true), Ok(2)));
    assert_eq!(row.get("big"), Ok(u64::MAX));
    assert_eq!(row.get("none"), Ok(None::<i64>));
    assert_eq!(row.get("price"), Ok("1.50".to_owned()));
}

#[test]
fn parameters_can_be_mixed_at_run_time() {
    let mixed: Vec<&dyn ToSql> = vec![&1, &"a", b"b"];
    let expected = [
        Value::Integer(1),
        Value::Text("a".into()),
        Value::Bytes(b"b".into()),
    ];
    assert_eq!(mixed.to_values(), expected);
}

#[test]
fn json_is_exact_or_refused() {
    let read = |text: &str| Json::from_sql(&Value::Json(text.to_owned()));
    let value = json!({"1\"-2": [u64::MAX, i64::MIN, 0.1 + 0.2, 1e300, 0.0, "é3\\", true]});
    assert_eq!(Json::from_sql(&value.to_sql()), Some(value));
    assert_eq!(read("1.50"), Some(json!(1.5)));
    for text in [
        "[18446744073709551617]",
        "0.12345678901234567891",
        "1e-999",
        "01",
        "[1",
    ] {
        assert_eq!(read(text), None, "{text}");
    }
}

#[test]
fn times_follow_the_calendar() {
    for (millis, text) in [
        (-1, "1969-12-31T23:59:59.999Z"),
        (951_782_400_000, "2000-02-29T00:00:00Z"),
        (4_107_542_400_050, "2100-03-01T00:00:00.05Z"),
        (253_402_300_799_000, "9999-12-31T23:59:59Z"),
    ] {
        assert_eq!(sql::instant(millis), Value::Instant(text.to_owned()));
    }
    let day = Duration::new(86_400, 1);
    for days in 0..150_000 {
        let time = UNIX_EPOCH - day * 40_000 + day * days;
        assert_eq!(SystemTime::from_sql(&time.to_sql()), Some(time));
    }
    let read = |text: &str| SystemTime::from_sql(&text.to_sql());
    assert_eq!(read("1970-01-01 00:00:00"), Some(UNIX_EPOCH));
    for text in [
        "0000-00-00 00:00:00",
        "2027-02-29 00:00:00",
        "2027-01-01T00:00:00-02:00",
        "infinity",
    ] {
        assert_eq!(read(text), None, "{text}");
    }
}

#[test]
fn names_and_lists_follow_the_dialect() {
    for (expected, name, list) in [
        (Dialect::Postgres, r#""a.b"."c""`""#, "$2, $3"),
        (Dialect::Mysql, r#"`a.b`.`c"```"#, "?, ?"),
        (Dialect::Sqlite, r#"`a.b`.`c"```"#, "?, ?"),
    ] {
        let mut host = host();
        host.database("app").dialect = expected;
        let dialect = DB.dialect(&host).unwrap();
        assert_eq!(dialect.quote_qualified(["a.b", "c\"`"]).unwrap(), name);
        assert_eq!(dialect.placeholders(2..=3).unwrap(), list);
        assert!(dialect.quote("a\0").is_err() && dialect.quote("").is_err());
        assert!(dialect.quote_qualified([]).is_err() && dialect.placeholders([]).is_err());
    }
}

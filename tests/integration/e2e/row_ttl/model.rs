//! Random tables, compared with a model of the rows that must remain.

use std::time::{Duration, UNIX_EPOCH};

use aedile_tests_support::databases::Kind;
use aedile_tests_support::wait::clock;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::json;

use super::fixture::{Fixture, Kept};

aedile_tests_support::for_each_database!(exactly_the_rows_of_the_model_remain);

const DAY: u64 = 24 * 3600;

/// The columns of a key, and SQL that derives their values from `n`.
struct Key {
    columns: &'static str,
    primary: &'static str,
    values: &'static str,
}

const fn key(columns: &'static str, primary: &'static str, values: &'static str) -> Key {
    Key {
        columns,
        primary,
        values,
    }
}

const THREE_INTEGERS: Key = key("a int, b int, c int", "a, b, c", "n % 3, n % 7, 1000 - n");

const POSTGRES_KEYS: &[Key] = &[
    THREE_INTEGERS,
    key("a uuid", "a", "md5(n::text)::uuid"),
    key(
        "a text COLLATE \"und-x-icu\"",
        "a",
        "substr('aAbBäÄ_ ', n::int % 8 + 1, 1) || n",
    ),
    key(
        "a bytea, b real",
        "a, b",
        "substr(sha256((n % 5)::text::bytea), 1, 3), n / 7.0",
    ),
    key(
        "a boolean, b numeric, c inet",
        "a, b, c",
        "n % 2 = 0, n % 9 / 3.0, '::1'::inet + n",
    ),
    key("a timestamptz", "a", "to_timestamp(n / 7.0)"),
];

const MARIADB_KEYS: &[Key] = &[
    THREE_INTEGERS,
    key(
        "a uuid",
        "a",
        "insert(insert(md5(n), 13, 1, '4'), 17, 1, '8')",
    ),
    key(
        "a varchar(9), b int",
        "a, b",
        "substr('aAbBäÄ_ ', n % 8 + 1, 1), n",
    ),
    key(
        "a varchar(9) COLLATE latin1_bin",
        "a",
        "concat(substr('aAäÄÿ', n % 5 + 1, 1), n)",
    ),
    key(
        "a varchar(9) CHARACTER SET latin1, b varchar(9) CHARACTER SET utf16",
        "a, b",
        "substr('aéüÿ', n % 4 + 1, 1), concat('ж', n)",
    ),
    key("a binary(16)", "a", "unhex(md5(n))"),
    key("a time", "a", "sec_to_time(n * 1234 - 9000)"),
    key(
        "a enum('z', 'a', 'm'), b bit(2), c bigint unsigned",
        "a, b, c",
        "n % 3 + 1, n % 4, 18446744073709551615 - n",
    ),
    key(
        "a timestamp(6), b float",
        "a, b",
        "from_unixtime(1000 + n % 9 / 7), n / 7",
    ),
];

const SQLITE_KEYS: &[Key] = &[
    THREE_INTEGERS,
    key(
        "a text COLLATE NOCASE, b int",
        "a, b",
        "substr('aAbBäÄ_ ', n % 8 + 1, 1), n",
    ),
    key(
        "a",
        "a",
        "CASE n % 4 WHEN 0 THEN n WHEN 1 THEN n / 7.0 + 0.01 WHEN 2 THEN 'k' || n ELSE CAST(n AS blob) END",
    ),
    key("a integer", "a", "-n"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Time {
    Null,
    Zero,
    /// Few values occur, so that many rows share one. None is near the `ttl` of 10 days.
    DaysAgo(u64),
}

#[derive(Clone, Copy, Debug)]
struct Row {
    time: Time,
    is_selected: bool,
    is_referred_to: bool,
}

impl Row {
    fn has_expired(self) -> bool {
        self.is_selected && matches!(self.time, Time::DaysAgo(days) if days > 10)
    }
}

#[derive(Clone, Copy, Debug)]
enum Column {
    Local,
    Date,
    Microseconds,
}

impl Column {
    fn type_name(self) -> &'static str {
        match self {
            Self::Local => "LOCAL_TIME",
            Self::Date => "date",
            Self::Microseconds => "bigint",
        }
    }

    fn literal(self, time: Time, now: u64) -> String {
        let second = match time {
            Time::Null => return "NULL".to_owned(),
            Time::Zero => 0,
            Time::DaysAgo(days) => now - days * DAY,
        };
        let text = humantime::format_rfc3339(UNIX_EPOCH + Duration::from_secs(second)).to_string();
        match self {
            Self::Local => format!("'{} {}'", &text[..10], &text[11..19]),
            Self::Date => format!("'{}'", &text[..10]),
            Self::Microseconds => (second * 1_000_000).to_string(),
        }
    }
}

#[derive(Debug)]
struct Case {
    rows: Vec<Row>,
    column: Column,
    batch_size: u64,
    /// Without an index on the child, the plugin finds protected rows by trial.
    child_key: &'static str,
}

fn cases() -> impl Strategy<Value = Case> {
    let time = prop_oneof![
        1 => Just(Time::Null),
        1 => Just(Time::Zero),
        6 => (0..8_u64).prop_map(Time::DaysAgo),
        4 => Just(Time::DaysAgo(20)),
        6 => (13..40_u64).prop_map(Time::DaysAgo),
    ];
    let row = (time, prop::bool::weighted(0.8), prop::bool::weighted(0.05));
    let row = row.prop_map(|(time, is_selected, is_referred_to)| Row {
        time,
        is_selected,
        is_referred_to,
    });
    (
        prop::collection::vec(row, 50..200),
        prop::sample::select(&[Column::Local, Column::Date, Column::Microseconds][..]),
        1..12_u64,
        prop::sample::select(&["", "PRIMARY KEY"][..]),
    )
        .prop_map(|(rows, column, batch_size, child_key)| Case {
            rows,
            column,
            batch_size,
            child_key,
        })
}

async fn exactly_the_rows_of_the_model_remain(kind: Kind) {
    let keys = match kind {
        Kind::Postgres => POSTGRES_KEYS,
        Kind::Mariadb => MARIADB_KEYS,
        Kind::Sqlite => SQLITE_KEYS,
    };
    let mut fixture = Fixture::new(kind).await;
    let mut runner = TestRunner::deterministic();
    for key in keys {
        for index in [None, Some("CREATE INDEX by_time ON t (seen)")] {
            let case = cases().new_tree(&mut runner).unwrap().current();
            create(&mut fixture, key, &case).await;
            if let Some(index) = index {
                fixture.sql(index).await;
            }
            check(&mut fixture, &case, &format!("{}, {index:?}", key.columns)).await;
        }
    }
}

async fn create(fixture: &mut Fixture, key: &Key, case: &Case) {
    let now = clock().unix().0 as u64 / 1000;
    let rows = (1..).zip(&case.rows).map(|(n, row): (i64, _)| {
        let time = case.column.literal(row.time, now);
        format!("({n}, {time}, {}, {})", row.is_selected, row.is_referred_to)
    });
    let rows = Vec::from_iter(rows).join(", ");
    let Key {
        columns,
        primary,
        values,
    } = key;
    let (time, child_key) = (case.column.type_name(), case.child_key);
    let options = if fixture.kind() == Kind::Sqlite {
        "WITHOUT ROWID"
    } else {
        ""
    };
    fixture
        .sql(&format!(
            "DROP TABLE IF EXISTS child; DROP TABLE IF EXISTS t; DROP TABLE IF EXISTS source;
             CREATE TABLE source (n bigint, seen {time}, selected boolean, referred boolean);
             INSERT INTO source VALUES {rows};
             CREATE TABLE t ({columns}, n bigint UNIQUE, seen {time}, selected boolean,
                 PRIMARY KEY ({primary})) {options};
             INSERT INTO t SELECT {values}, n, seen, selected FROM source;
             CREATE TABLE child (n bigint {child_key}, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO child SELECT n FROM source WHERE referred"
        ))
        .await;
}

async fn check(fixture: &mut Fixture, case: &Case, what: &str) {
    let unit = matches!(case.column, Column::Microseconds).then_some("us");
    let job = json!({"where": "selected", "unit": unit, "batch-size": case.batch_size});
    let deleted = fixture.expire(&job).await;

    let stays = |row: &Row| !row.has_expired() || row.is_referred_to;
    let remaining = (1..).zip(&case.rows).filter(|(_, row)| stays(row));
    let remaining: Vec<_> = remaining.map(|(n, _)| n).collect();
    assert_eq!(fixture.rows("t").await, remaining, "{what}");
    let count =
        |test: &dyn Fn(&Row) -> bool| case.rows.iter().filter(|row| test(row)).count() as u64;
    assert_eq!(deleted, count(&|row| !stays(row)), "{what}");
    let expected = Kept {
        protected: count(&|row| row.has_expired() && row.is_referred_to),
        locked: 0,
        slow: 0,
        unreadable: count(&|row| row.is_selected && row.time == Time::Zero),
    };
    assert_eq!(fixture.kept().await, expected, "{what}");
}

//! What a time means, and the values that mean none.

use aedile_tests_support::databases::Kind;
use serde_json::{Value, json};

use super::fixture::{Fixture, Kept};

aedile_tests_support::for_each_database!(
    a_number_needs_its_unit_and_must_fit_it,
    local_times_and_dates_never_expire_early,
);
aedile_tests_support::for_each_server!(
    a_type_that_leaves_doubt_is_refused,
    placeholders_are_kept_and_counted,
    an_instant_ignores_the_zone_of_the_session,
);

/// Recreates the table `t` with one row for each value.
pub(super) async fn store(fixture: &mut Fixture, column_type: &str, values: &[&str]) {
    let rows = (1..)
        .zip(values)
        .map(|(n, value)| format!("({n}, {value})"));
    let rows = Vec::from_iter(rows).join(", ");
    fixture
        .sql(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (n bigint PRIMARY KEY, seen {column_type} NULL); \
             INSERT INTO t VALUES {rows}"
        ))
        .await;
}

/// Requires that a run deletes the expired values and counts the unreadable ones, with and without
/// an index.
async fn assert_sorted(
    fixture: &mut Fixture,
    column_type: &str,
    job: &Value,
    [expired, live, unreadable]: [&[&str]; 3],
) {
    let values = [expired, live, unreadable].concat();
    let remaining = Vec::from_iter(expired.len() as i64 + 1..=values.len() as i64);
    for index in [None, Some("CREATE INDEX by_time ON t (seen)")] {
        store(fixture, column_type, &values).await;
        if let Some(index) = index {
            fixture.sql(index).await;
        }
        assert_eq!(fixture.expire(job).await, expired.len() as u64, "{index:?}");
        assert_eq!(fixture.rows("t").await, remaining, "{index:?}");
        let expected = Kept {
            unreadable: unreadable.len() as u64,
            ..Kept::default()
        };
        assert_eq!(fixture.kept().await, expected, "{index:?}");
    }
}

async fn a_number_needs_its_unit_and_must_fit_it(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let job = json!({"unit": "ms", "zone": null, "batch-size": 1});
    let others = ["0", "-1", "1000000000", "2100000000", "1000000000000000"];
    let values = [&["1000000000000"][..], &["2100000000000", "NULL"], &others];
    assert_sorted(&mut fixture, "bigint", &job, values).await;
    fixture.assert_refused(&json!({}), "unit").await;
    fixture
        .assert_refused(&json!({"unit": "s", "zone": "Asia/Tokyo"}), "zone")
        .await;
}

async fn local_times_and_dates_never_expire_early(kind: Kind) {
    // On this day, Berlin's clocks go back from 03:00 to 02:00 at 01:00 UTC.
    const TIMES: [&str; 3] = [
        "'2030-10-27 01:59:59'",
        "'2030-10-27 02:15:00'",
        "'2030-10-27 02:45:00'",
    ];
    const DATES: [&str; 2] = ["'2030-10-25'", "'2030-10-26'"];
    let mut fixture = Fixture::new(kind).await;
    let job = json!({"ttl": "0s", "zone": "Europe/Berlin"});
    for (column_type, values, now, expired) in [
        ("LOCAL_TIME", &TIMES[..], "2030-10-27T00:50:00Z", 1),
        ("LOCAL_TIME", &TIMES, "2030-10-27T01:30:00Z", 2),
        ("date", &DATES, "2030-10-26T21:59:59Z", 1),
        ("date", &DATES, "2030-10-26T22:00:00Z", 2),
    ] {
        store(&mut fixture, column_type, values).await;
        let report = fixture.test_at(now, &job);
        assert_eq!(report["sql"]["changed_rows"], expired, "{now}: {report}");
    }
}

async fn a_type_that_leaves_doubt_is_refused(kind: Kind) {
    let instant = if kind == Kind::Postgres {
        "timestamptz"
    } else {
        "timestamp"
    };
    let mut fixture = Fixture::new(kind).await;
    for (column_type, job, key) in [
        ("LOCAL_TIME", json!({"zone": null}), "zone"),
        ("date", json!({"zone": null}), "zone"),
        ("LOCAL_TIME", json!({"unit": "s"}), "unit"),
        (instant, json!({"zone": "+02:00"}), "zone"),
        ("varchar(30)", json!({}), "column"),
        ("time", json!({}), "column"),
    ] {
        store(&mut fixture, column_type, &["NULL"]).await;
        fixture.assert_refused(&job, key).await;
    }
}

async fn placeholders_are_kept_and_counted(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let mut unreadable = vec!["'1970-01-01 00:00:00'", "'0001-01-01 00:00:00'"];
    let mut live = vec!["NULL", "'9999-12-31 23:59:59'"];
    if kind == Kind::Postgres {
        unreadable.push("'-infinity'");
        live.push("'infinity'");
    } else {
        fixture.sql("SET sql_mode = ''").await;
        unreadable.extend(["'0000-00-00 00:00:00'", "'2002-00-00'", "'2002-03-00'"]);
    }
    let values = [&["'2001-01-01'", "'2003-01-01'"][..], &live, &unreadable];
    assert_sorted(
        &mut fixture,
        "LOCAL_TIME",
        &json!({"batch-size": 1}),
        values,
    )
    .await;
}

async fn an_instant_ignores_the_zone_of_the_session(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let values = ["'2030-06-01 11:59:59'", "'2030-06-01 12:00:00'"];
    if kind == Kind::Postgres {
        fixture
            .sql(
                "SET TIME ZONE 'UTC'; DO $$ BEGIN EXECUTE format(
                     'ALTER DATABASE %I SET timezone = ''Asia/Tokyo''', current_database()); END $$",
            )
            .await;
        store(&mut fixture, "timestamptz", &values).await;
    } else {
        // The server is shared, so the application gets the other zone.
        fixture.sql("SET time_zone = '+09:00'").await;
        store(
            &mut fixture,
            "timestamp",
            &["'2030-06-01 20:59:59'", "'2030-06-01 21:00:00'"],
        )
        .await;
    }
    fixture.sql("CREATE INDEX by_time ON t (seen)").await;
    fixture.test_at("2030-06-01T13:00:00Z", &json!({"ttl": "1h", "zone": null}));
    assert_eq!(fixture.rows("t").await, [2]);
}

#[tokio::test]
async fn sqlite_reads_only_the_forms_that_are_certain() {
    let expired = [
        "1000000000",
        "1000000000.5",
        "'2001-02-03'",
        "'2001-02-03 04:05'",
        "'2001-02-03 04:05:06'",
        "'2001-02-03T04:05:06.789Z'",
        "'2001-02-03 04:05:06.123456789-11:00'",
    ];
    let live = [
        "NULL",
        "2100000000",
        "'2037-01-01'",
        "'2037-01-01T00:00:00+14:00'",
    ];
    let unreadable = [
        "0",
        "2459000.5",
        "''",
        "'now'",
        "'12:30'",
        "'2001-02-31'",
        "'2001-02-03 24:30:00'",
        "'2001-02-03 04:05:06 PST'",
        "'2001-2-3'",
        "'0001-01-01T00:00:00Z'",
        "CAST('2001-02-03' AS blob)",
    ];
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    let job = json!({"unit": "s", "zone": null, "batch-size": 2});
    assert_sorted(
        &mut fixture,
        "datetime",
        &job,
        [&expired, &live, &unreadable],
    )
    .await;

    let texts = [&["'2001-02-03'"][..], &[], &["'2459000'", "'1000000000'"]];
    store(&mut fixture, "text", &texts.concat()).await;
    assert_eq!(fixture.expire(&json!({"zone": null})).await, 1);
    store(&mut fixture, "datetime", &["1000000000"]).await;
    fixture.assert_refused(&json!({}), "unit").await;
}

#[tokio::test]
async fn an_offset_in_sqlite_text_overrides_the_zone() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    let expired = [
        "'2030-06-02T01:59:59+14:00'",
        "'2030-06-01T11:59:59.9Z'",
        "'2030-06-01 06:59:59'",
    ];
    let live = [
        "'2030-06-01T01:00:00-11:00'",
        "'2030-06-01 12:00:00Z'",
        "'2030-06-01T07:00:00'",
    ];
    let job = json!({"ttl": "0s", "zone": "-05:00"});
    for (values, count) in [(expired, 3), (live, 0)] {
        store(&mut fixture, "text", &values).await;
        fixture.sql("CREATE INDEX by_time ON t (seen)").await;
        let report = fixture.test_at("2030-06-01T12:00:00Z", &job);
        assert_eq!(report["sql"]["changed_rows"], count, "{report}");
    }
}

#[tokio::test]
async fn months_and_years_end_no_earlier_than_on_the_calendar() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    // The last of these lacks half an hour on the clock, which has gone back meanwhile.
    for (ttl, zone, now, too_young, old) in [
        (
            "6 months",
            "UTC",
            "2028-01-01T00:00:00Z",
            "2027-07-01 00:00:01",
            "2027-06-30 23:00",
        ),
        (
            "1y",
            "UTC",
            "2028-12-31T00:00:00Z",
            "2027-12-31 00:00:01",
            "2027-12-30 23:00",
        ),
        (
            "1 month",
            "Europe/Berlin",
            "2027-11-01T11:00:00Z",
            "2027-10-01 12:30",
            "2027-10-01 11:30",
        ),
    ] {
        let values = [too_young, old].map(|time| format!("'{time}'"));
        store(&mut fixture, "text", &[&values[0], &values[1]]).await;
        let report = fixture.test_at(now, &json!({"ttl": ttl, "zone": zone}));
        assert_eq!(report["sql"]["changed_rows"], 1, "{ttl}");
    }
}

#[tokio::test]
async fn an_ambiguous_ttl_is_refused_even_without_a_preview() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(3, "true").await;
    for ttl in ["1y6m", "1.095 days"] {
        let job = json!({"ttl": ttl});
        fixture.assert_refused_for(&job, "ttl", "ambiguous").await;
        fixture.deploy(0, &job, &["--on-demand", "--force"]).await;
        fixture.fail().await;
    }
    assert_eq!(fixture.expire(&json!({"ttl": "1.5h"})).await, 3);
}

#[tokio::test]
async fn sqlite_text_needs_a_zone_where_utc_is_in_doubt() {
    const NAIVE: &str = "'2001-02-03 04:05:06'";
    const EXACT: &str = "'2001-02-03T04:05:06Z'";
    const LONDON: &str = "GMT0BST,M3.5.0/1,M10.5.0";
    let local_default = "text DEFAULT (datetime('now', 'localtime'))";
    for (machine, column_type, value, is_refused) in [
        ("UTC0", "text", NAIVE, false),
        ("UTC0", local_default, NAIVE, true),
        ("PST8", "datetime", NAIVE, true),
        (LONDON, "text", "'2001-02-03'", true),
        ("PST8", "text", EXACT, false),
    ] {
        let mut fixture = Fixture::new(Kind::Sqlite).await;
        fixture.set_zone(machine);
        store(&mut fixture, column_type, &[value]).await;
        let mut job = json!({"zone": null});
        if is_refused {
            fixture.assert_refused(&job, "zone").await;
            job["zone"] = json!("UTC");
        }
        assert_eq!(fixture.expire(&job).await, 1, "{machine} {column_type}");
    }

    // One that no sample shows is kept.
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.set_zone("PST8");
    store(
        &mut fixture,
        "text",
        &[vec![EXACT; 2000], vec![NAIVE]].concat(),
    )
    .await;
    assert_eq!(fixture.expire(&json!({"zone": null})).await, 2000);
    assert_eq!(fixture.rows("t").await, [2001]);
}

//! Values are parameters, and stay exact.

use aedile_app_db::Value::*;
use aedile_tests_support::{for_each_database, for_each_server};

use super::*;

for_each_database!(
    values_survive_a_round_trip,
    malformed_parameters_are_refused
);
for_each_server!(decimal_arithmetic_is_exact, instants_ignore_the_time_zone);

async fn values_survive_a_round_trip(kind: Kind) {
    let mut cases = vec![
        ("BIGINT", Integer(i64::MIN)),
        ("BIGINT", Integer(i64::MAX)),
        ("SMALLINT", Integer(-7)),
        ("DATE", Null),
        ("DOUBLE PRECISION", Real(0.1 + 0.2)),
        ("TEXT", Text("'); DROP TABLE account; -- \\ ? $1 🦀".into())),
        ("TEXT", Text(String::new())),
        (
            if kind == Kind::Postgres {
                "BYTEA"
            } else {
                "BLOB"
            },
            Bytes(vec![0, 255, b'\\']),
        ),
    ];
    let on_servers = [
        (
            "DECIMAL(50, 10)",
            Decimal("-123456789012345678901234567890.0123456780".into()),
        ),
        ("DATE", Date("2027-01-31".into())),
        ("TIME(6)", Time("23:59:59.000001".into())),
        ("TIME", Time("00:00:00".into())),
    ];
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    match kind {
        Kind::Sqlite => {}
        Kind::Postgres => {
            app.run("CREATE TYPE mood AS ENUM ('calm')").await;
            cases.extend(on_servers);
            cases.extend([
                ("BOOL", Boolean(true)),
                ("FLOAT8", Real(f64::NEG_INFINITY)),
                ("TIMESTAMP", DateTime("2027-01-31T01:02:03.5".into())),
                ("TIMESTAMPTZ", Instant("9999-12-31T23:59:59.999999Z".into())),
                ("JSONB", Json("{\"n\": 12345678901234567890}".into())),
            ]);
            let as_text = [
                ("UUID", "123e4567-e89b-12d3-a456-426614174000"),
                ("mood", "calm"),
                ("INT[]", "{1,NULL}"),
                ("INTERVAL", "1 mon"),
                ("INT4RANGE", "[1,3)"),
                ("TIMESTAMPTZ", "infinity"),
                ("DATE", "0044-03-15 BC"),
                ("NUMERIC", "NaN"),
                ("TIME", "24:00:00"),
            ];
            cases.extend(as_text.map(|(name, text)| (name, text.into())));
        }
        Kind::Mariadb => {
            tick.autocommit("ALTER DATABASE CHARACTER SET utf8mb4")
                .await
                .unwrap();
            tick.autocommit("SET sql_mode = ''").await.unwrap();
            cases.extend(on_servers);
            cases.extend([
                ("BIGINT UNSIGNED", Decimal(u64::MAX.to_string())),
                ("TINYINT(1) UNSIGNED", Integer(200)),
                ("MEDIUMINT", Integer(-1)),
                ("BIT(12)", Integer(258)),
                ("YEAR", Integer(2027)),
                ("FLOAT", Real(0.5)),
                ("DATETIME(6)", DateTime("2027-01-31T01:02:03.5".into())),
                (
                    "TIMESTAMP(6) NULL",
                    Instant("2027-01-31T00:00:00.000001Z".into()),
                ),
                ("VARBINARY(9)", Bytes(b"ascii".into())),
            ]);
            let as_text = [
                ("VARCHAR(9) COLLATE utf8mb4_bin", "é"),
                ("ENUM('calm')", "calm"),
                ("SET('a', 'b')", "a,b"),
                ("TIME", "-838:59:59"),
                ("DATETIME", "0000-00-00 00:00:00"),
                ("DATE", "2027-00-00"),
            ];
            cases.extend(as_text.map(|(name, text)| (name, text.into())));
        }
    }
    for (name, value) in cases {
        let row = [value];
        tick.autocommit(&format!("CREATE TABLE t (v {name})"))
            .await
            .unwrap();
        tick.with(
            Call::Autocommit,
            &native(kind, "INSERT INTO t VALUES ($1)"),
            &row,
        )
        .await
        .unwrap();
        assert_eq!(
            tick.query("SELECT v FROM t").await.unwrap().rows,
            [row],
            "{name}"
        );
        tick.autocommit("DROP TABLE t").await.unwrap();
    }
}

async fn malformed_parameters_are_refused(kind: Kind) {
    let app = App::new(kind).await;
    let mut tick = app.tick();
    for value in [
        Decimal("1,5".into()),
        Date("2027-02-30".into()),
        Time("10:00+01:00".into()),
        DateTime("2027-01-31T10:00:00+01:00".into()),
        Instant("2027-01-31T10:00:00".into()),
    ] {
        fails(
            tick.with(Call::Query, &native(kind, "SELECT $1"), &[value])
                .await,
            ErrorKind::InvalidArgument,
        );
    }
}

async fn decimal_arithmetic_is_exact(kind: Kind) {
    let app = App::new(kind).await;
    let sum = native(
        kind,
        "SELECT CAST(12345678901234567890.01 + $1 AS DECIMAL(30, 2))",
    );
    let sum = app
        .tick()
        .with(Call::Query, &sum, &[Decimal("1E-2".into())])
        .await;
    assert_eq!(
        sum.unwrap().rows,
        [[Decimal("12345678901234567890.02".into())]]
    );
    let update = native(kind, "UPDATE account SET balance = $1");
    fails(
        app.tick()
            .with(Call::Autocommit, &update, &["many".into()])
            .await,
        ErrorKind::Statement,
    );
}

async fn instants_ignore_the_time_zone(kind: Kind) {
    let app = App::new(kind).await;
    let [column, zone] = match kind {
        Kind::Postgres => ["TIMESTAMPTZ", "SET TIME ZONE 'Asia/Kolkata'"],
        _ => ["TIMESTAMP NULL", "SET time_zone = '+05:30'"],
    };
    let mut tick = app.tick();
    tick.autocommit(&format!("CREATE TABLE t (v {column})"))
        .await
        .unwrap();
    tick.autocommit(zone).await.unwrap();
    let time = [Instant("2027-01-31T23:00:00-02:00".into())];
    tick.with(
        Call::Autocommit,
        &native(kind, "INSERT INTO t VALUES ($1)"),
        &time,
    )
    .await
    .unwrap();
    for mut tick in [tick, app.tick()] {
        assert_eq!(
            tick.value("SELECT v FROM t").await,
            Instant("2027-02-01T01:00:00Z".into())
        );
    }
}

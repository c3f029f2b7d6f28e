//! Measures memory usage, snapshots and cold starts with a large catalog.

use aedile_state::Dialect;
use sqlx::Connection as _;
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};

use crate::child::{self, Task};
use crate::measure::alternate;
use crate::{Bar, Context, Measurement, Samples, Unit, database, world};

pub(super) const ABOUT: &str = "A SQLite snapshot holds 1 000 000 objects in 100 000 streams: \
half stream objects, and half stream-set objects with three ranges. Each run is a new process, \
with memory as reported by the operating system. Decoding and cold starts include dialect \
detection. The baseline reads the snapshot without decoding it.";

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut all = Vec::new();
    for dialect in [Dialect::Base, Dialect::NEWEST] {
        for mut measurement in measure(context, dialect).await? {
            measurement.what = format!("{dialect}: {}", measurement.what);
            all.push(measurement);
        }
    }
    Ok(all)
}

async fn measure(context: &Context, dialect: Dialect) -> anyhow::Result<Vec<Measurement>> {
    let objects = context.size(1_000_000, 200_000, 800);
    let streams = context.size(100_000, 20_000, 80);
    let state = world::catalog(dialect, streams, objects);

    let mut encode = Samples::default();
    for _ in 0..context.rounds {
        let began = context.now();
        let payload = state.encode_snapshot();
        encode.push(context.since(began).as_secs_f64());
        drop(payload);
    }
    let payload = state.encode_snapshot();
    drop(state);

    let dir = tempfile::tempdir()?;
    let file = dir.path().join("snapshot");
    std::fs::write(&file, &payload)?;
    let path = dir.path().join("meta.db");
    let url = database::with_snapshot(&path, &payload)
        .await?
        .expose()
        .to_owned();
    let megabytes = payload.len() as f64 / 1e6;
    drop(payload);

    let mut decode = Samples::default();
    let mut resident = Samples::default();
    for _ in 0..context.rounds {
        let input = file.to_string_lossy();
        let report = child::spawn(&context.binary, Task::Decode, &input).await?;
        anyhow::ensure!(report.objects == objects, "{} objects", report.objects);
        decode.push(report.seconds);
        resident.push(report.resident as f64 / objects as f64);
    }

    let what = format!("encoding the snapshot, {megabytes:.0} MB");
    let mut encoding = Measurement::new(what, Unit::Seconds, encode);
    // PicoMQ's own time is known only for the smaller `base` snapshot.
    if dialect == Dialect::Base {
        encoding = encoding.must(Bar::AtMost(0.15, "PicoMQ: 0.18"));
    }
    let mut measurements = vec![
        encoding,
        Measurement::new("decoding the snapshot", Unit::Seconds, decode)
            .must(Bar::AtMost(0.35, "PicoMQ: 0.7")),
        Measurement::new("resident memory", Unit::Bytes("object"), resident)
            .must(Bar::AtMost(200.0, "PicoMQ: 362")),
    ];
    for (what, task) in [
        ("cold start of a node", Task::Open),
        ("reading the state for `aedile status`", Task::Read),
    ] {
        let mut peak = Samples::default();
        let (product, baseline) = alternate(
            context.rounds,
            async || {
                let report = child::spawn(&context.binary, task, &url).await?;
                anyhow::ensure!(report.objects == objects, "{} objects", report.objects);
                peak.push(report.peak as f64 / f64::from(1 << 20));
                Ok(report.seconds)
            },
            async || read_bytes(context, &path).await,
        )
        .await?;
        measurements.push(
            Measurement::new(what, Unit::Seconds, product)
                .beside("read only", baseline)
                .must(Bar::AtMost(2.0, "")),
        );
        measurements.push(Measurement::new(
            format!("{what}: peak memory"),
            Unit::Mebibytes,
            peak,
        ));
    }
    Ok(measurements)
}

async fn read_bytes(context: &Context, path: &std::path::Path) -> anyhow::Result<f64> {
    let began = context.now();
    let options = SqliteConnectOptions::new().filename(path);
    let mut connection = SqliteConnection::connect_with(&options).await?;
    let payload: Vec<u8> = sqlx::query_scalar("SELECT payload FROM meta_snapshot WHERE id = 0")
        .fetch_one(&mut connection)
        .await?;
    let took = context.since(began).as_secs_f64();
    anyhow::ensure!(!payload.is_empty(), "a snapshot");
    connection.close().await?;
    Ok(took)
}

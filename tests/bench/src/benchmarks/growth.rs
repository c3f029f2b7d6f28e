//! Measures how costs grow with catalog size.

use std::sync::Arc;

use aedile_state::StreamId;

use super::replay;
use crate::child::{self, Task};
use crate::{Context, Measurement, Samples, Unit, world};

pub(super) const ABOUT: &str = "Shows how costs scale with the size of the `catalog` workload; \
use that section for absolute snapshot and memory costs. Each baseline is ten times smaller, so a \
ratio of 1 means no growth. Commands prepare and commit four objects.";

/// The smallest catalog that gives meaningful results.
const LEAST: usize = 10_000;
/// The number of views created per measurement.
const VIEWS: usize = 10_000;

/// Commits that are replayed on a catalog.
const COMMITS: usize = 5_000;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let largest = context.size(10_000_000, 200_000, 80_000);
    let mut measurements = Vec::new();
    let mut smaller: Option<[Samples; 5]> = None;
    let sizes = [1000, 100, 10, 1].map(|part| largest / part);
    for objects in sizes
        .into_iter()
        .filter(|size| *size >= LEAST.min(largest / 100))
    {
        let measured = measure(context, objects).await?;
        for (at, (what, unit)) in [
            ("prepare + commit", Unit::Microseconds),
            ("encoding per object", Unit::Microseconds),
            ("decoding per object", Unit::Microseconds),
            ("resident memory", Unit::Bytes("object")),
            ("publishing a view", Unit::Microseconds),
        ]
        .into_iter()
        .enumerate()
        {
            let samples = measured[at].clone();
            let measurement = Measurement::new(format!("{what}, {objects} objects"), unit, samples);
            measurements.push(match &smaller {
                Some(smaller) => measurement.beside("previous size", smaller[at].clone()),
                None => measurement,
            });
        }
        smaller = Some(measured);
    }
    Ok(measurements)
}

/// Returns samples of command, encoding and decoding time (µs), memory (bytes) and view
/// creation time (µs).
async fn measure(context: &Context, objects: usize) -> anyhow::Result<[Samples; 5]> {
    let (mut world, streams) = world::grown(objects / 10, objects);
    let start = world.state.clone();
    let commits = COMMITS.min(objects);
    // Spread the commits across streams, like real uploads.
    let stream = |at: usize| -> StreamId { streams[at * 7919 % streams.len()] };
    for commit in 0..commits {
        let of: Vec<StreamId> = (0..4).map(|at| stream(commit * 4 + at)).collect();
        world.stream_objects(&of);
    }
    let rows = world.rows();
    drop(world);
    let [
        mut commands,
        mut encode,
        mut decode,
        mut resident,
        mut views,
    ] = [(); 5].map(|()| Samples::default());
    let each = 1e6 / objects as f64;
    for _ in 0..context.rounds {
        let rate = replay::replay(context, &start, &rows, false)?;
        commands.push(1e6 / rate);
        let began = context.now();
        let payload = start.encode_snapshot();
        encode.push(context.since(began).as_secs_f64() * each);
        drop(payload);
        let began = context.now();
        for _ in 0..VIEWS {
            std::hint::black_box(Arc::new(start.clone()));
        }
        views.push(context.since(began).as_secs_f64() * 1e6 / VIEWS as f64);
    }
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("snapshot");
    std::fs::write(&file, start.encode_snapshot())?;
    drop(start);
    for _ in 0..context.rounds {
        let input = file.to_string_lossy();
        let report = child::spawn(&context.binary, Task::Decode, &input).await?;
        decode.push(report.seconds * each);
        resident.push(report.resident as f64 / objects as f64);
    }
    Ok([commands, encode, decode, resident, views])
}

//! Measures an orphan sweep and `aedile usage` over many keys.

use std::time::Duration;

use crate::child::{self, Report, Task};
use crate::node::Endpoints;
use crate::numbers::Numbers;
use crate::{Bar, Context, Measurement, Samples, Unit, database, world};

pub(super) const ABOUT: &str = "In a sweep, a new leader lists every key, checks it against two \
views and records the result, through the host functions that the plugin calls. All but 16 objects \
are orphans, which is its worst case. The first sweep also reads the indexes of up to 1,250,000 \
orphans, with one request each; later ones read only new orphans. The last sweep of the smaller \
store has no grace period and deletes them all. The first and last run once. \
`usage` runs on that catalog, where it reads 2000 indexes, and on one in which every \
object is live. It lists eight key ranges at a time, while the sweep and the baseline list one \
page after another. Its memory is the peak above that of a process that only loads the catalog. \
The catalogs have no composites and do not change. A simulated S3 service without latency shares \
the cores. Each run is a new process and includes loading the catalog, which the baseline does \
not need. That must end before the listing begins, or an object deleted meanwhile would look \
orphaned.";

/// The time target of the sweep, and that of `usage` relative to a listing.
const SECONDS: f64 = 60.0;
const RATIO: f64 = 1.2;
/// The memory target of both.
const MIB: f64 = 256.0;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let some = context.size(1_000_000, 100_000, 2_000);
    let many = context.size(10_000_000, 1_000_000, 3_000);
    let rounds = context.rounds.div_ceil(2);
    let mut measurements = measure(context, some, rounds, true).await?;
    measurements.extend(measure(context, many, rounds, false).await?);
    Ok(measurements)
}

async fn measure(
    context: &Context,
    keys: usize,
    rounds: usize,
    deletes: bool,
) -> anyhow::Result<Vec<Measurement>> {
    let numbers = Numbers::start(keys as u64, Duration::ZERO, None, &context.clock).await?;
    let dir = tempfile::tempdir()?;
    let create = async |name: &str, payload: &[u8]| {
        anyhow::Ok(
            database::with_snapshot(&dir.path().join(name), payload)
                .await?
                .expose(),
        )
    };
    let live = create("live", &world::committed(keys).encode_snapshot()).await?;
    let payload = world::abandoned(keys).encode_snapshot();
    let orphaned = create("orphaned", &payload).await?;

    // A sweep writes its result, so it needs its own database.
    let fresh = create("swept", &payload).await?;

    let spawn = async |task, url: &String| {
        let endpoints = Endpoints {
            url: url.clone(),
            storage: numbers.uri(),
            rate: None,
        };
        let report =
            child::spawn(&context.binary, task, &serde_json::to_string(&endpoints)?).await?;
        anyhow::ensure!(report.objects == keys, "{} keys", report.objects);
        Ok(report)
    };

    let mut sweeps = vec![("first sweep", vec![spawn(Task::Sweep, &fresh).await?])];
    let mut reports: [Vec<Report>; 4] = Default::default();
    for round in 0..rounds {
        let tasks = [
            (Task::Sweep, &fresh),
            (Task::Usage, &orphaned),
            (Task::List, &orphaned),
            (Task::Usage, &live),
        ];
        let mut order: Vec<_> = tasks.into_iter().zip(&mut reports).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for ((task, url), reports) in order {
            reports.push(spawn(task, url).await?);
        }
    }
    let last = if deletes {
        Some(spawn(Task::DeleteOrphans, &fresh).await?)
    } else {
        None
    };

    let [later, of_orphaned, listing, of_live] = reports;
    sweeps.push(("later sweep", later));
    sweeps.extend(last.map(|report| ("sweep and delete", vec![report])));
    let seconds = |reports: &[Report]| {
        reports
            .iter()
            .map(|report| report.seconds)
            .collect::<Samples>()
    };
    let time = |what, reports: &[Report], bar| {
        Measurement::new(what, Unit::Seconds, seconds(reports))
            .beside("listing only", seconds(&listing))
            .must(bar)
    };
    let memory = |what, reports: &[Report], base| {
        let above = |report: &Report| report.peak.saturating_sub(base) as f64 / f64::from(1 << 20);
        Measurement::new(what, Unit::Mebibytes, reports.iter().map(above).collect())
            .must(Bar::AtMost(MIB, ""))
    };
    let mut measurements = Vec::new();
    for (which, reports) in &sweeps {
        let what = format!("{which}, {keys} keys");
        measurements.push(time(what.clone(), reports, Bar::AtMost(SECONDS, "")));
        measurements.push(memory(format!("{what}: peak memory"), reports, 0));
    }
    for (kind, url, reports) in [
        ("orphaned", &orphaned, &of_orphaned),
        ("live", &live, &of_live),
    ] {
        let catalog = child::spawn(&context.binary, Task::Read, url).await?.peak;
        let what = format!("usage, {keys} {kind} keys");
        measurements.push(time(what.clone(), reports, Bar::RatioAtMost(RATIO)));
        measurements.push(memory(
            format!("{what}: memory beyond the catalog"),
            reports,
            catalog,
        ));
    }
    Ok(measurements)
}

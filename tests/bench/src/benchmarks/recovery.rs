//! Measures the backup of a large catalog, and its restore.

use std::time::Duration;

use crate::child::{self, Task};
use crate::node::Endpoints;
use crate::numbers::Numbers;
use crate::{Bar, Context, Measurement, Samples, Unit, database, world};

pub(super) const ABOUT: &str = "A leader archives a snapshot, while its lease is due for renewal \
every 2.5 s. Its memory is the peak above that of a process that only loads the catalog. Another \
process then restores that archive into a new SQLite database, and must read no data object. The \
baseline lists one page after another and then opens the original database. A simulated S3 service \
without latency shares the cores.";

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let objects = context.size(1_000_000, 100_000, 2_000);
    let (dir, payload) = (
        tempfile::tempdir()?,
        world::committed(objects).encode_snapshot(),
    );
    let [
        mut archive,
        mut renewal,
        mut memory,
        mut restore,
        mut baseline,
    ]: [Samples; 5] = Default::default();
    for round in 0..context.rounds.div_ceil(2) {
        let numbers = Numbers::start(objects as u64, Duration::ZERO, None, &context.clock).await?;
        let path = dir.path().join(round.to_string());
        let url = database::with_snapshot(&path, &payload).await?.expose();
        let run = async |task, url: &str| {
            let endpoints = Endpoints {
                url: url.to_owned(),
                storage: numbers.uri(),
                rate: None,
            };
            child::spawn(&context.binary, task, &serde_json::to_string(&endpoints)?).await
        };
        let opened = child::spawn(&context.binary, Task::Open, &url).await?;
        let archived = run(Task::Archive, &url).await?;
        archive.push(archived.seconds);
        renewal.push(archived.renewal);
        memory.push(archived.peak.saturating_sub(opened.peak) as f64 / f64::from(1 << 20));

        numbers.reads();
        let restored = run(Task::Restore, &format!("{url}-restored")).await?;
        anyhow::ensure!(
            restored.objects == objects / 1000,
            "{} streams",
            restored.objects
        );
        anyhow::ensure!(numbers.reads() == 0, "the restore read known objects");
        restore.push(restored.seconds);
        baseline.push(run(Task::List, &url).await?.seconds + opened.seconds);
    }
    let what = |text| format!("{objects} objects: {text}");
    Ok(vec![
        Measurement::new(what("archive a snapshot"), Unit::Seconds, archive)
            .must(Bar::AtMost(10.0, "")),
        Measurement::new(
            what("longest time between renewals"),
            Unit::Seconds,
            renewal,
        )
        .must(Bar::P99AtMost(3.0, "none is missed")),
        Measurement::new(what("memory beyond the catalog"), Unit::Mebibytes, memory)
            .must(Bar::AtMost(256.0, "")),
        Measurement::new(what("restore"), Unit::Seconds, restore)
            .beside("listing and cold start", baseline)
            .must(Bar::RatioAtMost(2.0)),
    ])
}

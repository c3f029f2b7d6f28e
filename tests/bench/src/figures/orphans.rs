//! Measures an orphan sweep over many keys.

use std::time::Duration;

use crate::child::{self, Report, Task};
use crate::measure::alternate;
use crate::node::Place;
use crate::numbers::Numbers;
use crate::{Bar, Context, Figure, Samples, Unit, database, world};

pub(super) const ABOUT: &str = "A new leader lists every key, checks it against two views and \
records the result, through the host functions that the plugin calls. All but 16 objects are \
orphans, which is the worst case. A simulated S3 service shares the cores. Each run is a new \
process and includes its startup.";

/// The time target for the larger sweep, followed by the memory target.
const SECONDS: f64 = 60.0;
const MIB: f64 = 256.0;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Figure>> {
    let many = context.size(10_000_000, 1_000_000, 3_000);
    let some = context.size(1_000_000, 100_000, 1_500);
    let payload = world::abandoned(many).encode_snapshot();
    let mut figures = Vec::new();
    for (keys, rounds) in [(some, context.rounds), (many, context.rounds.div_ceil(2))] {
        let numbers = Numbers::start(keys as u64, Duration::ZERO, None, &context.clock).await?;
        let run = async |task| -> anyhow::Result<Report> {
            let dir = tempfile::tempdir()?;
            let url = database::with_snapshot(&dir.path().join("meta.db"), &payload).await?;
            let place = Place {
                url: url.expose(),
                storage: numbers.uri(),
                rate: None,
            };
            let input = serde_json::to_string(&place)?;
            let report = child::spawn(&context.binary, task, &input).await?;
            anyhow::ensure!(report.objects == keys, "{} keys", report.objects);
            Ok(report)
        };
        let mut peak = Samples::default();
        let (swept, listed) = alternate(
            rounds,
            async || {
                let report = run(Task::Sweep).await?;
                peak.push(report.peak as f64 / f64::from(1 << 20));
                Ok(report.seconds)
            },
            async || Ok(run(Task::List).await?.seconds),
        )
        .await?;
        figures.push(
            Figure::new(format!("{keys} keys"), Unit::Seconds, swept)
                .beside("listing only", listed)
                .must(Bar::AtMost(SECONDS, "")),
        );
        figures.push(
            Figure::new(format!("{keys} keys: peak memory"), Unit::Mebibytes, peak)
                .must(Bar::AtMost(MIB, "")),
        );
    }
    Ok(figures)
}

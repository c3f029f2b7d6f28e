//! The cost of applying a jobs file, and of repeating that, as the file grows.

use std::time::Duration;

use aedile_tests_support::wait::clock;
use anyhow::Context as _;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

use super::installation::{Installation, loaded_jobs};
use super::until;
use crate::{Bar, Context, Measurement, Unit};

pub(crate) const ABOUT: &str = "`aedile apply --prune` deploys a file of `sql` jobs, with their \
preflights, to a running standalone node on PostgreSQL. It is then repeated, and changes nothing. The \
modules' compiled code is cached. The node's and the database's time lasts until the node has loaded \
every job.";

/// Ten times the jobs may cost this many times as much.
const MAX_RATIO: f64 = 12.0;
/// Never due during a run, except at new year.
const SCHEDULE: &str = "0 3 1 1 *";

/// CPU times in milliseconds.
struct Round {
    first: f64,
    cluster: f64,
    repeat: f64,
}

pub(crate) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let many = context.size(1000, 1000, 10);
    let few = many / 10;
    let (mut large, mut small) = (Vec::new(), Vec::new());
    for _ in 0..context.size(3, 1, 1) {
        small.push(round(few).await?);
        large.push(round(many).await?);
    }
    let row = |what: &str, cost: fn(&Round) -> f64| {
        let samples = |rounds: &[Round]| rounds.iter().map(cost).collect();
        let what = format!("{what}, {many} jobs against {few}");
        Measurement::new(what, Unit::Milliseconds, samples(&large))
            .beside("fewer jobs", samples(&small))
            .must(Bar::RatioAtMost(MAX_RATIO))
    };
    Ok(vec![
        row("CPU of the command", |round| round.first),
        row("with the node and the database", |round| {
            round.first + round.cluster
        }),
        row("CPU of a repeat", |round| round.repeat),
    ])
}

async fn round(jobs: usize) -> anyhow::Result<Round> {
    // The first job fills the cache.
    let mut cluster = Installation::for_statements(jobs).await?;
    cluster.write_jobs_file(1, SCHEDULE)?;
    apply(&cluster, "written", 1)?;
    cluster.jobs = 1;
    cluster.start_node().await?;
    let meter = cluster.meter();
    meter.settle().await?;

    cluster.write_jobs_file(jobs, SCHEDULE)?;
    let mut first = 0.0;
    let deploy = async {
        first = apply(&cluster, "written", jobs - 1)?;
        until("the node has loaded every job", async || {
            // Each answer costs the node time.
            clock().sleep(Duration::from_secs(1)).await;
            Ok(loaded_jobs(&cluster.leader().status().await?).count() == jobs)
        })
        .await
    };
    let others = meter.during(1, deploy).await?.total();
    meter.settle().await?;
    Ok(Round {
        first,
        cluster: others,
        repeat: apply(&cluster, "unchanged", jobs)?,
    })
}

/// The CPU time of one command, which must give this many jobs the `outcome`.
fn apply(cluster: &Installation, outcome: &str, expected: usize) -> anyhow::Result<f64> {
    let children_ms = || {
        let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
        anyhow::Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e3)
    };
    let before = children_ms()?;
    let report = cluster.apply(&["--prune"])?;
    let spent = children_ms()? - before;
    let jobs = report["jobs"].as_array().context("the jobs")?.iter();
    let found = jobs.filter(|job| job["outcome"] == outcome).count();
    anyhow::ensure!(
        found == expected,
        "{found} of {expected} jobs are {outcome}"
    );
    Ok(spent)
}

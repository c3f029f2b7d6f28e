//! Clean handovers between real nodes, again and again: no tick of one runs while
//! one of the other does. `AEDILE_HANDOVERS` makes it as many as wanted.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use aedile_tests_support::binary::Node;
use aedile_tests_support::chaos::registers::{UNFENCED, module};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, leader};
use aedile_tests_support::evidence::{LongRun, Outcome};
use aedile_tests_support::operator::Operator;
use aedile_tests_support::runs::{self, Run};
use aedile_tests_support::wait::until;

/// How many, unless more are asked for.
const COUNT: usize = 8;

/// From how many on a run is worth noting.
const LONG: usize = 300;

/// Stop every plugin of a node by its stop file: it gives up the lease.
fn rest(file: &Path) {
    // Complete before it has its name, and nobody else's to write.
    let apart = file.with_extension("new");
    std::fs::write(&apart, "*\n").expect("a stop file");
    let mode = std::fs::Permissions::from_mode(0o600);
    std::fs::set_permissions(&apart, mode).expect("its mode");
    std::fs::rename(&apart, file).expect("its name");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_tick_of_two_terms_overlaps() {
    let count = match std::env::var("AEDILE_HANDOVERS") {
        Ok(text) => text.parse().expect("AEDILE_HANDOVERS is a number"),
        Err(_) => COUNT,
    };
    let long_run = (count >= LONG).then(|| {
        let test = "cargo test --workspace --test e2e -- no_tick_of_two_terms_overlaps";
        LongRun::start(
            "handovers",
            "Ticks do not overlap in a clean handover between real nodes",
            format!("AEDILE_HANDOVERS={count} {test}"),
        )
    });
    let env = Environment::new(Kind::Postgres, 4, 0).await;
    let files: Vec<PathBuf> = ["a", "b"].map(|name| env.dir().join(name)).into();
    let nodes: Vec<Node> = files
        .iter()
        .zip(["a", "b"])
        .map(|(file, name)| {
            let file = file.display().to_string();
            env.node(name, &["--heartbeat", "1s", "--stop-file", &file])
        })
        .collect();
    let operator = Operator::new(&env).await;
    operator.deploy(&module(UNFENCED), |_| {}).await;
    let mut raw = env.raw().await;
    let both: Vec<&Node> = nodes.iter().collect();
    let (mut leads, mut lease, _) = leader(&mut raw, &both, BOUND).await;
    let mut ticks: Vec<Run> = Vec::new();
    let mut epochs = 0;
    while epochs <= count {
        // Each term has a tick that wrote something.
        until("a tick of this term", BOUND, async || {
            let last = ticks.last().map_or(0, |run| run.id);
            ticks.extend(runs::after(&mut raw, last).await);
            let now = |run: &&Run| run.epoch == lease.epoch && run.plugin == UNFENCED;
            ticks.iter().rev().find(now).map(drop)
        })
        .await;
        epochs += 1;
        rest(&files[leads]);
        let other = 1 - leads;
        let (_, next, _) = leader(&mut raw, &[both[other]], BOUND).await;
        assert!(next.epoch > lease.epoch, "{next:?} follows {lease:?}");
        std::fs::remove_file(&files[leads]).expect("the stop file");
        (leads, lease) = (other, next);
    }
    let mut gaps: Vec<i64> = Vec::new();
    let counted: Vec<&Run> = ticks.iter().filter(|run| run.plugin == UNFENCED).collect();
    for pair in counted.windows(2) {
        if pair[0].epoch != pair[1].epoch {
            gaps.push(pair[1].began - pair[0].ended);
        }
    }
    gaps.sort_unstable();
    let overlaps = runs::overlaps(&ticks);
    let figure = format!(
        "{} clean handovers, {} ticks: {} overlapped; the gap between leaders was \
         {} ms at the median, {} ms at the 99th percentile, {} ms at most",
        gaps.len(),
        ticks.len(),
        overlaps.len(),
        gaps[gaps.len() / 2],
        gaps[gaps.len() * 99 / 100],
        gaps[gaps.len() - 1],
    );
    println!("{figure}");
    assert!(gaps.len() >= count, "{} handovers", gaps.len());
    if let Some(long_run) = long_run {
        let outcome = if overlaps.is_empty() {
            Outcome::Passed
        } else {
            Outcome::Failed
        };
        long_run.finish(outcome, &figure).expect("written");
    }
    assert!(overlaps.is_empty(), "{overlaps:?}");
    operator.close().await;
}

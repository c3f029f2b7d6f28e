//! Hostile plugins in a real node on a real database. The built-in plugins and the lease
//! must survive each of them, and all of them at once.

mod environment;
mod guests;

use std::time::Duration;

use aedile_clock::{Clock as _, SystemClock};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::evidence::{LongRun, Outcome};
use aedile_tests_support::guests::{Peak, resident};

use environment::{TestEnvironment, ended};
use guests::{Expected, GUESTS};

/// The plugin's memory limit plus an allowance for the host.
const MEMORY: usize = (16 << 20) + (8 << 20);

/// For how many seconds rounds are repeated; unset: one round.
const LONGER: &str = "AEDILE_BESIDE_SECONDS";

/// Runs of at least this length are recorded as evidence.
const LONG: Duration = Duration::from_secs(300);

#[test]
fn no_guest_is_left_out() {
    let named: Vec<&str> = GUESTS.iter().map(|(name, _)| *name).collect();
    assert_eq!(named, aedile_tests_support::guests::guests());
}

async fn one(environment: &TestEnvironment, name: &str, expected: Expected) {
    let before = environment.status();
    environment.put(name, expected);
    environment
        .until(name, |status| ended(status, name, expected).is_some())
        .await;
    environment.goes_on(name, &before).await;
    environment.remove(name).await;
}

/// Runs one guest at a time, so that memory use can be attributed. Returns what it measured.
async fn in_turn(longer: Duration) -> String {
    let environment = TestEnvironment::start(Kind::Sqlite).await;
    // Warm up, to exclude one-time allocations from the measurement.
    one(&environment, "well_behaved", Expected::Ends("done", "")).await;
    let until = SystemClock.boot() + longer;
    let (base, peak) = (resident(), Peak::start());
    let mut rounds = 0;
    while rounds == 0 || SystemClock.boot() < until {
        for (name, expected) in GUESTS {
            one(&environment, name, expected).await;
        }
        rounds += 1;
        // The peak spans all rounds, so a leak would accumulate.
        let more = peak.more();
        println!(
            "round {rounds}: {} MiB at first, at most {} MiB more",
            base >> 20,
            more >> 20
        );
        assert!(more <= MEMORY, "{more} bytes more in {rounds} rounds");
    }
    environment.end().await;
    format!(
        "{} plugins in {rounds} rounds, one term, at most {} MiB of growth against a limit of {}",
        GUESTS.len(),
        peak.more() >> 20,
        MEMORY >> 20
    )
}

/// All of them in one directory.
async fn at_once() {
    let environment = TestEnvironment::start(Kind::Postgres).await;
    let before = environment.status();
    for (name, expected) in GUESTS {
        environment.put(name, expected);
    }
    environment
        .until("each has ended", |status| {
            let ended = |(name, expected)| ended(status, name, expected).is_some();
            GUESTS.into_iter().all(ended)
        })
        .await;
    environment.goes_on("all", &before).await;
    environment
        .goes_on("what is left of them", &environment.status())
        .await;
    environment.end().await;
}

/// A single sequential test, because it measures process memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_built_in_plugins_and_the_lease_go_on_beside_every_hostile_one() {
    let longer = match std::env::var(LONGER) {
        Ok(seconds) => Duration::from_secs(seconds.parse().expect("a number of seconds")),
        Err(_) => Duration::ZERO,
    };
    let long_run = (longer >= LONG).then(|| {
        let seconds = longer.as_secs();
        LongRun::start(
            "hostile-plugins",
            "Built-in plugins, the lease and live data survive every hostile plugin; memory grows \
             by at most a plugin's limit plus 8 MiB",
            format!("{LONGER}={seconds} cargo test --workspace --test isolation"),
        )
    });
    let figure = in_turn(longer).await;
    at_once().await;
    if let Some(long_run) = long_run {
        long_run.finish(Outcome::Passed, &figure).expect("written");
    }
}

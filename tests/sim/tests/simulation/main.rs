//! Simulated clusters: random seeds, and scripted scenarios.

mod deletes;
mod parking;
mod parts;
mod protections;
mod recovery;
mod rollout;
mod schedules;
mod seeds;
mod takeover;

use std::time::Duration;

use aedile_state::Dialect;
use aedile_tests_sim::plan::Plan;
use aedile_tests_sim::script::Sim;

/// The formats of PicoMQ's releases, and the one before them.
const DIALECTS: [Dialect; 4] = [
    Dialect::Base,
    Dialect::Kafka,
    Dialect::Proposer,
    Dialect::Retention,
];

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Three nodes alongside the newest PicoMQ.
fn cluster() -> Sim {
    Sim::start(Plan::quiet(Dialect::NEWEST))
}

/// Three nodes that have taken over from PicoMQ's cleaner.
fn sole_cleaner() -> Plan {
    Plan::quiet(Dialect::Kafka)
}

/// The full name of a key in a plugin's namespace.
fn key(plugin: &str, key: &str) -> String {
    format!("aedile/kv/{plugin}/{key}")
}

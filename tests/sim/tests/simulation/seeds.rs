//! Runs the cluster simulation over a range of seeds.

use std::path::Path;
use std::time::Duration;

use aedile_tests_sim::campaign::{Campaign, Ended, Suite, number};
use aedile_tests_sim::plan::{Fault, Plan};
use aedile_tests_sim::run::run;
use aedile_tests_support::evidence::Found;

/// The default number of seeds, chosen to keep an unoptimised `cargo test` short.
const SEEDS: u64 = 4;

/// The results of runs with at least this many seeds are recorded.
const LONG: u64 = 2000;

/// Runs a suite's seeds. For a long run, also returns the evidence for `claim`.
fn campaign(suite: Suite, claim: &str) -> Option<(Ended, Found)> {
    let campaign = Campaign::from_environment(suite, SEEDS);
    let ended = campaign.run(Path::new(env!("CARGO_BIN_EXE_aedile-tests-sim")));
    println!("{ended}");
    assert!(ended.failures.is_empty(), "{}", ended.advice());
    let lacking = ended.lacking();
    assert!(lacking.is_empty(), "this never happened: {lacking:?}");
    if ended.seeds < LONG {
        return None;
    }
    let from = match campaign.first {
        1 => String::new(),
        first => format!("AEDILE_SIM_SEED={first} "),
    };
    let found = Found::today(
        claim,
        format!(
            "{from}AEDILE_SIM_SEEDS={} make simulation SUITE={}",
            ended.seeds,
            suite.name()
        ),
        format!(
            "{} seeds, 0 violations, {} s",
            ended.seeds,
            ended.took.as_secs()
        ),
    );
    Some((ended, found))
}

#[test]
fn random_commands_do_what_the_operator_asked() {
    if let Some((_, found)) = campaign(
        Suite::Commands,
        "Simulated clusters do what their operator asked",
    ) {
        aedile_tests_support::evidence::write("operator", &[found]).expect("written");
    }
}

#[test]
fn random_deletions_stay_recoverable_and_are_then_reclaimed() {
    let claim = "Simulated deletions can be undone while protected, and are then reclaimed";
    if let Some((_, found)) = campaign(Suite::Trash, claim) {
        aedile_tests_support::evidence::write("trash", &[found]).expect("written");
    }
}

#[test]
fn random_disasters_lose_no_acknowledged_record_unreported() {
    let claim = "Simulated restores return every acknowledged record or report its loss";
    if let Some((_, found)) = campaign(Suite::Disasters, claim) {
        aedile_tests_support::evidence::write("disasters", &[found]).expect("written");
    }
}

#[test]
fn random_standalone_clusters_keep_their_jobs_and_a_bounded_log() {
    let claim = "Simulated standalone clusters keep their jobs and keys, with a bounded log";
    if let Some((_, found)) = campaign(Suite::Standalone, claim) {
        aedile_tests_support::evidence::write("standalone", &[found]).expect("written");
    }
}

#[test]
fn a_seed_with_commands_repeats() {
    let plan = Plan::with_commands(number("AEDILE_SIM_SEED").unwrap_or(1));
    assert_eq!(run(&plan, false), run(&plan, false));
}

#[test]
fn random_faults_violate_no_invariant() {
    if let Some((ended, found)) = campaign(Suite::Faults, "Simulated clusters keep every invariant")
    {
        let handed = ended.fired.get("a lease was handed over");
        let handovers = Found::today(
            "Simulated ticks start under a valid lease and end before its release",
            found.command.clone(),
            format!("{} clean handovers, 0 overlaps", handed.unwrap_or(&0)),
        );
        aedile_tests_support::evidence::write("simulation", &[found, handovers]).expect("written");
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn a_seed_repeats() {
    let first = number("AEDILE_SIM_SEED").unwrap_or(1);
    for seed in first..first + 10 {
        let plan = Plan::of(seed);
        let (one, two) = (run(&plan, false), run(&plan, false));
        assert_eq!(one, two, "seed {seed}");
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn a_wrong_bucket_or_a_clock_jump_loses_nothing() {
    let long = Duration::from_secs(15);
    let mut foreign_requests = 0;
    for seed in 1..=20 {
        for fault in [Fault::WrongBucket(long), Fault::ClockJump(long)] {
            let plan = Plan {
                fault_period: long * 2,
                ..Plan::of(seed).keep(&[])
            };
            let outcome = run(&plan.with(Duration::from_millis(400 * seed), fault), false);
            assert_eq!(outcome.violation, None, "seed {seed}, {fault:?}");
            foreign_requests += outcome
                .fired
                .get("a node used a foreign bucket")
                .unwrap_or(&0);
        }
    }
    assert!(foreign_requests > 0);
}

#[test]
#[ignore = "slow without optimisation"]
fn run_requested_just_after_a_removal_is_refused() {
    for seed in [202, 779] {
        assert_eq!(run(&Plan::with_commands(seed), false).violation, None);
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn lost_read_of_the_dialect_verification_does_not_stop_reclamation() {
    for seed in [720, 996] {
        assert_eq!(
            Suite::Trash.run(&Suite::Trash.plan(seed), false).violation,
            None
        );
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn undecided_node_continues_an_archive_of_one_dialect() {
    let plan = Suite::Disasters.plan(482);
    assert_eq!(Suite::Disasters.run(&plan, false).violation, None);
}

#[test]
#[ignore = "slow without optimisation"]
fn lost_read_of_a_snapshot_does_not_stall_the_next_leader() {
    assert_eq!(run(&Plan::with_commands(1950), false).violation, None);
}

#[test]
#[ignore = "slow without optimisation"]
fn compacting_an_object_that_a_later_restore_reused_raises_no_alarm() {
    let plan = Suite::Disasters.plan(147);
    assert_eq!(Suite::Disasters.run(&plan, false).violation, None);
}

#[test]
#[ignore = "slow without optimisation"]
fn held_object_that_a_second_fork_deletes_is_a_cause_for_an_alarm() {
    let plan = Suite::Disasters.plan(1249);
    assert_eq!(Suite::Disasters.run(&plan, false).violation, None);
}

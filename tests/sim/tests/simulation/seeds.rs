//! Runs the cluster simulation over a range of seeds.

use std::path::Path;
use std::time::Duration;

use aedile_tests_sim::campaign::{Campaign, Ended, KINDS, Suite, number};
use aedile_tests_sim::plan::{Fault, Plan};
use aedile_tests_sim::run::run;
use aedile_tests_sim::script::first_run_ids;
use aedile_tests_support::evidence::{LongRun, Outcome};

/// The default number of seeds, chosen to keep an unoptimised `cargo test` short.
const SEEDS: u64 = 4;

/// The results of runs with at least this many seeds are recorded.
const LONG: u64 = 2000;

/// Runs a suite's seeds. A long run is recorded under `name`, whether or not it passes.
fn campaign(suite: Suite, name: &str, claim: &str) {
    let campaign = Campaign::from_environment(suite, SEEDS);
    let from = match campaign.first {
        1 => String::new(),
        first => format!("AEDILE_SIM_SEED={first} "),
    };
    let command = format!(
        "{from}AEDILE_SIM_SEEDS={} make simulation SUITE={}",
        campaign.seeds,
        suite.name()
    );
    let long_run = (campaign.seeds >= LONG).then(|| LongRun::start(name, claim, command));
    let ended = campaign.run(Path::new(env!("CARGO_BIN_EXE_aedile-tests-sim")));
    println!("{ended}");
    let (outcome, figure) = ended.evidence(campaign.seeds);
    if let Some(mut long_run) = long_run {
        if (suite, outcome) == (Suite::Faults, Outcome::Passed) {
            let handovers = ended.fired["a lease was handed over"];
            long_run.add_claim(
                "Simulated ticks start under a valid lease and end before its release",
                format!("{handovers} clean handovers, 0 overlaps"),
            );
        }
        long_run.finish(outcome, &figure).expect("written");
    }
    assert!(ended.failures.is_empty(), "{}", ended.advice());
    assert_eq!(outcome, Outcome::Passed, "{figure}");
}

#[test]
fn evidence_names_failed_seeds_missing_seeds_and_missing_events() {
    let mut ended = Ended::default();
    ended.seeds = 2000;
    ended.fired.extend(KINDS.map(|kind| (kind.to_owned(), 1)));
    let all = "2000 of 2000 seeds passed in 0 s";
    assert_eq!(ended.evidence(2000), (Outcome::Passed, all.to_owned()));

    let failed = |figure: &str| (Outcome::Failed, figure.to_owned());
    let unfinished = "2000 of 3000 seeds passed in 0 s; 1000 did not run";
    assert_eq!(ended.evidence(3000), failed(unfinished));

    ended
        .failures
        .extend([1249, 1880].map(|seed| (seed, Default::default())));
    let violated = "1998 of 2000 seeds passed in 0 s; failed seeds: 1249, 1880";
    assert_eq!(ended.evidence(2000), failed(violated));

    ended.failures.clear();
    ended.fired.remove("crash");
    let unexercised = format!("{all}; never happened: crash");
    assert_eq!(ended.evidence(2000), failed(&unexercised));
}

#[test]
fn random_commands_do_what_the_operator_asked() {
    let claim = "Simulated clusters do what their operator asked";
    campaign(Suite::Commands, "operator", claim);
}

#[test]
fn random_deletions_stay_recoverable_and_are_then_reclaimed() {
    let claim = "Simulated deletions can be undone while protected, and are then reclaimed";
    campaign(Suite::Trash, "trash", claim);
}

#[test]
fn random_disasters_lose_no_acknowledged_record_unreported() {
    let claim = "Simulated restores return every acknowledged record or report its loss";
    campaign(Suite::Disasters, "disasters", claim);
}

#[test]
fn random_standalone_clusters_keep_their_jobs_and_a_bounded_log() {
    let claim = "Simulated standalone clusters keep their jobs and keys, with a bounded log";
    campaign(Suite::Standalone, "standalone", claim);
}

#[test]
fn random_jobs_keep_their_settings_and_their_runs() {
    let claim = "Simulated jobs keep their settings, writes, run ids, attempts and deadlines";
    campaign(Suite::Jobs, "jobs", claim);
}

#[test]
fn random_files_of_jobs_are_deployed_and_undo_no_decision() {
    let claim = "Simulated files of jobs are deployed, and undo no decision of an operator";
    campaign(Suite::Apply, "apply", claim);
}

#[test]
fn random_health_agrees_with_the_trace_of_ticks() {
    let claim = "Simulated jobs show the health that their ticks imply";
    campaign(Suite::Health, "health", claim);
}

#[test]
fn random_waits_use_no_attempt_and_apply_each_run_once() {
    let claim = "Simulated SQL jobs wait without failing, and apply each run once";
    campaign(Suite::Waits, "waits", claim);
}

#[test]
fn random_repeats_need_an_operator() {
    let claim = "Simulated jobs repeat no request or statement unasked, and skip no run in silence";
    campaign(Suite::Repeats, "repeats", claim);
}

#[test]
fn clusters_with_the_same_jobs_share_no_run_id() {
    let [one, two] = [1, 2].map(first_run_ids);
    assert_eq!((one.len(), two.len()), (6, 6));
    assert!(one.is_disjoint(&two), "{one:?} and {two:?}");
}

#[test]
fn a_seed_with_jobs_repeats() {
    let plan = Suite::Jobs.plan(number("AEDILE_SIM_SEED").unwrap_or(1));
    assert_eq!(Suite::Jobs.run(&plan, false), Suite::Jobs.run(&plan, false));
}

#[test]
fn a_standalone_seed_repeats() {
    let suite = Suite::Standalone;
    let plan = suite.plan(number("AEDILE_SIM_SEED").unwrap_or(1));
    assert_eq!(suite.run(&plan, false), suite.run(&plan, false));
}

#[test]
fn a_seed_with_commands_repeats() {
    let plan = Plan::with_commands(number("AEDILE_SIM_SEED").unwrap_or(1));
    assert_eq!(run(&plan, false), run(&plan, false));
}

#[test]
fn random_faults_violate_no_invariant() {
    let claim = "Simulated clusters keep every invariant";
    campaign(Suite::Faults, "simulation", claim);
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

#[test]
#[ignore = "slow without optimisation"]
fn first_backup_after_a_restore_is_reported_with_the_next_heartbeat() {
    let plan = Suite::Disasters.plan(457);
    assert_eq!(Suite::Disasters.run(&plan, false).violation, None);
}

#[test]
#[ignore = "slow without optimisation"]
fn request_that_succeeded_before_a_restore_can_be_cancelled_after_it() {
    for seed in [1564, 1787] {
        let plan = Suite::Disasters.plan(seed);
        assert_eq!(Suite::Disasters.run(&plan, false).violation, None);
    }
}

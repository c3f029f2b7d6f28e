//! Checks that the simulation catches injected bugs. For each invariant, a test breaks one
//! line of the host and expects a specific violation message. Without
//! `AEDILE_FAULT_INJECTION=1`, each test checks instead that its bug cannot be enabled.

use std::time::Duration;

use aedile_clock::{Mutant, choose};
use aedile_tests_sim::campaign::{Suite, number};
use aedile_tests_sim::commands::{Command, Conduct, Job, Plugin, Right, Schedule, Timing};
use aedile_tests_sim::plan::{Fault, Module, Plan};
use aedile_tests_sim::world::Server;

/// A mutant must be caught within this many seeds.
const SEEDS: u64 = 200;

/// Enables a mutant and runs seeds until a violation occurs, which must match `words`.
fn caught(mutant: Mutant, change: impl Fn(Plan) -> Plan, words: &[&str]) {
    caught_by(Suite::Faults, mutant, change, words);
}

fn caught_by(suite: Suite, mutant: Mutant, change: impl Fn(Plan) -> Plan, words: &[&str]) {
    if !aedile_clock::FAULT_INJECTION {
        choose(Some(mutant));
        assert!(
            !aedile_clock::mutant(mutant),
            "the feature alone enabled it"
        );
        println!("{mutant:?} is inert in this build; `make simulation` injects it");
        return;
    }
    let seeds = number("AEDILE_SIM_SEEDS").unwrap_or(SEEDS);
    for seed in 1..=seeds {
        let plan = change(suite.plan(seed));
        assert_eq!(
            suite.run(&plan, false).violation,
            None,
            "seed {seed}, nothing broken"
        );
        choose(Some(mutant));
        let outcome = suite.run(&plan, false);
        choose(None);
        if let Some((_, what)) = outcome.violation {
            println!("{mutant:?}, seed {seed}: {what}");
            let named = words.iter().any(|words| what.contains(words));
            assert!(named, "{mutant:?} was noticed as {what}, not as {words:?}");
            return;
        }
    }
    panic!("{mutant:?} was not noticed in {seeds} seeds");
}

fn as_it_is(plan: Plan) -> Plan {
    plan
}

fn deployed(module: Module) -> impl Fn(Plan) -> Plan {
    move |plan| plan.with(Duration::from_secs(2), Fault::Deploy(module))
}

#[test]
fn live_data_is_deleted() {
    let words = ["live data was deleted"];
    caught(Mutant::DeletesLive, deployed(Module::Liar), &words);
}

#[test]
fn a_mark_goes_before_its_bytes() {
    let words = ["bytes before catalog"];
    caught(Mutant::CleansFirst, deployed(Module::Liar), &words);
}

#[test]
fn a_command_is_left_out() {
    let words = ["another state", "has diverged", "is not the log's state"];
    caught(Mutant::SkipsCommands, as_it_is, &words);
}

#[test]
fn a_term_goes_on_past_its_end() {
    let words = ["past its authority"];
    caught(Mutant::OutlivesItsLease, as_it_is, &words);
}

#[test]
fn nobody_takes_over() {
    let words = ["nobody", "Aedile holds PicoMQ's lease: false"];
    caught(Mutant::NeverTakesOver, as_it_is, &words);
}

#[test]
fn a_plugin_writes_what_is_not_its_own() {
    let words = ["writes the key"];
    caught(Mutant::WritesForeignKeys, deployed(Module::Liar), &words);
}

#[test]
fn a_broken_revision_stays() {
    let words = ["wait to be cleaned", "nobody leads"];
    caught(
        Mutant::KeepsBadRevisions,
        deployed(Module::BrokenCleaner),
        &words,
    );
}

#[test]
fn a_successor_does_not_go_on() {
    let words = ["wait to be cleaned"];
    caught(Mutant::ForgetsTheQueue, as_it_is, &words);
}

#[test]
fn an_idle_holder_writes() {
    let words = ["changes nothing"];
    caught(Mutant::WritesWhenIdle, deployed(Module::Flood), &words);
}

#[test]
fn a_holder_renews_too_late() {
    let words = ["nothing was wrong"];
    caught(Mutant::RenewsLate, as_it_is, &words);
}

#[test]
fn a_composite_leaves_its_parts() {
    let words = ["stays for ever"];
    caught(Mutant::LeavesParts, as_it_is, &words);
}

#[test]
fn a_lease_is_released_while_a_tick_runs() {
    let words = ["released its lease while"];
    let stopped = |plan: Plan| {
        let stops = (0..plan.nodes * 8).map(|position| {
            let at = Duration::from_millis(3000 + 1100 * position as u64);
            (at, Fault::Stop(position % plan.nodes, Duration::ZERO))
        });
        stops.fold(plan.clone(), |plan, (at, fault)| plan.with(at, fault))
    };
    caught(Mutant::ReleasesEarly, stopped, &words);
}

#[test]
fn a_row_is_appended_twice() {
    let words = ["twice"];
    let lossy = |plan: Plan| {
        let long = Duration::from_secs(40);
        let lossy = |machine| Fault::Lossy(machine, Server::Database, long);
        let faults = (0..plan.nodes).map(lossy);
        faults.fold(plan, |plan, fault| plan.with(Duration::from_secs(1), fault))
    };
    caught(Mutant::AppendsTwice, lossy, &words);
}

/// Replaces a plan's faults with a single fault that lasts 15 s.
fn only(fault: fn(Duration) -> Fault) -> impl Fn(Plan) -> Plan {
    let long = Duration::from_secs(15);
    move |plan| Plan {
        fault_period: long * 2,
        ..plan.keep(&[]).with(Duration::from_secs(2), fault(long))
    }
}

#[test]
fn a_foreign_bucket_is_trusted() {
    let words = ["another cluster's bucket"];
    caught(Mutant::TrustsAnyStore, only(Fault::WrongBucket), &words);
}

#[test]
fn a_clock_jump_is_ignored() {
    let words = ["a clock that jumped"];
    caught(Mutant::IgnoresClockJumps, only(Fault::ClockJump), &words);
}

/// A plan without faults that deploys the timed probe after 3 s, issues `commands` at their
/// seconds, and lasts at least 30 s.
fn timed(timing: Timing, commands: &[(u64, Command)]) -> impl Fn(Plan) -> Plan {
    move |plan| {
        let mut plan = Plan::with_commands(plan.seed).keep(&[]);
        plan.fault_period = Duration::from_secs(30);
        let deploy = [(3, Command::DeployWith(1, timing))];
        let commands = deploy.iter().chain(commands);
        commands.fold(plan, |plan, &(at, command)| {
            plan.with(
                Duration::from_secs(at),
                Fault::Command(Plugin::Timed, command),
            )
        })
    }
}

#[test]
fn later_ticks_of_a_request_get_no_input() {
    let commands = [(6, Command::Run(Job::Long))];
    let plan = timed(Timing::working(Schedule::OnDemand), &commands);
    caught(Mutant::DropsInput, plan, &["T1: a requested run"]);
}

#[test]
fn a_deploy_starts_a_run_on_a_cron_schedule() {
    let commands = [(10, Command::Deploy(2))];
    let plan = timed(Timing::working(Schedule::YearlyCron), &commands);
    caught(Mutant::RunsOnDeploy, plan, &["T2: "]);
}

#[test]
fn an_on_demand_plugin_runs_unasked() {
    let commands = [(10, Command::Deploy(2)), (15, Command::StepDown)];
    let plan = timed(Timing::working(Schedule::OnDemand), &commands);
    caught(Mutant::RunsOnDemandUnasked, plan, &["T3: "]);
}

#[test]
fn a_request_with_an_input_moves_the_schedule() {
    let commands = [(11, Command::Run(Job::Succeeds))];
    let plan = timed(Timing::working(Schedule::MediumInterval), &commands);
    caught(Mutant::InputMovesSchedule, plan, &["T4: "]);
}

#[test]
fn requests_starve_the_schedule() {
    let commands = [(8, Command::Run(Job::Slow)); 6];
    let plan = timed(Timing::working(Schedule::ShortInterval), &commands);
    caught(Mutant::StarvesSchedule, plan, &["T5: requests starve"]);
}

#[test]
fn the_schedule_starves_a_request() {
    let backlog = Timing {
        schedule: Schedule::ShortInterval,
        conduct: Conduct::InSpells(Job::Long),
    };
    let commands = [10, 18].map(|at| (at, Command::Run(Job::Succeeds)));
    let words = ["T5: the schedule starves"];
    caught(Mutant::StarvesRequests, timed(backlog, &commands), &words);
}

#[test]
fn a_failed_request_makes_the_schedule_due() {
    let commands = [
        (10, Command::Run(Job::Traps)),
        (15, Command::Run(Job::Rejects)),
    ];
    let plan = timed(Timing::working(Schedule::LongInterval), &commands);
    caught(Mutant::RetriesEndedRequest, plan, &["T6: "]);
}

#[test]
fn a_handover_uses_up_an_attempt() {
    let commands = [(6, Command::Run(Job::Stalls)), (8, Command::StepDown)];
    let plan = timed(Timing::working(Schedule::OnDemand), &commands);
    caught(Mutant::HandoverSpendsAttempt, plan, &["T7: "]);
}

#[test]
fn a_run_whose_items_all_failed_succeeds() {
    let commands = [(6, Command::Run(Job::FailsAll))];
    let plan = timed(Timing::working(Schedule::OnDemand), &commands);
    let words = ["T8: a request succeeded"];
    caught(Mutant::HidesFailedItems, plan, &words);
}

/// A plan without faults that deploys version 2 of a probe after 3 s, issues `commands` at their
/// seconds, and lasts at least 30 s.
fn operated(commands: &[(u64, Command)]) -> impl Fn(Plan) -> Plan {
    operated_on(Plugin::Deployed, commands)
}

fn operated_on(plugin: Plugin, commands: &[(u64, Command)]) -> impl Fn(Plan) -> Plan {
    move |plan| {
        let mut plan = Plan::with_commands(plan.seed).keep(&[]);
        plan.fault_period = Duration::from_secs(30);
        let commands = [(3, Command::Deploy(2))]
            .into_iter()
            .chain(commands.iter().copied());
        commands.fold(plan, |plan, (at, command)| {
            plan.with(Duration::from_secs(at), Fault::Command(plugin, command))
        })
    }
}

#[test]
fn a_canary_is_promoted_although_its_effects_differ() {
    let plan = operated(&[(10, Command::Canary(3))]);
    caught(Mutant::PromotesUnproven, plan, &["D10: "]);
}

#[test]
fn a_canary_goes_live_at_once() {
    let plan = operated(&[(10, Command::Canary(3))]);
    caught(
        Mutant::CanaryGoesLive,
        plan,
        &["but the operator wants", "D5: "],
    );
}

#[test]
fn a_revocation_misses_the_live_version() {
    for right in [Right::Function, Right::Keys, Right::Streams] {
        let commands = [
            (6, Command::Grant(right)),
            (10, Command::Canary(3)),
            (11, Command::Revoke(right)),
        ];
        let words = [
            "but the operator wants",
            "is disabled or removed",
            "D5: ",
            "D9: ",
        ];
        caught(Mutant::RevokesOnlyCandidate, operated(&commands), &words);
    }
}

#[test]
fn a_change_of_settings_misses_the_live_version() {
    let plan = operated(&[(10, Command::Canary(3)), (11, Command::Set)]);
    caught(
        Mutant::SetsOnlyCandidate,
        plan,
        &["but the operator wants", "D5: "],
    );
}

#[test]
fn a_deploy_inherits_from_a_candidate() {
    let plan = operated(&[(10, Command::CanaryWith(3)), (11, Command::Deploy(2))]);
    caught(
        Mutant::InheritsFromCandidate,
        plan,
        &["but the operator wants", "D5: "],
    );
}

#[test]
fn a_change_hides_what_it_alters() {
    caught(
        Mutant::HidesLiveChanges,
        operated(&[(10, Command::Set)]),
        &["D5: "],
    );
}

#[test]
fn a_canary_gets_no_input() {
    let commands = [(10, Command::Canary(5)), (11, Command::Run(Job::Succeeds))];
    let plan = operated_on(Plugin::Builtin, &commands);
    caught(Mutant::CanaryLacksInput, plan, &["D6: "]);
}

#[test]
fn a_rollback_restores_a_version_that_cannot_run() {
    let plan = operated(&[
        (10, Command::Revoke(Right::Function)),
        (12, Command::Deploy(4)),
    ]);
    caught(Mutant::RollsBackBlindly, plan, &["D7: "]);
}

#[test]
fn a_revocation_that_misses_by_a_slash_succeeds() {
    let plan = operated(&[
        (6, Command::Grant(Right::Keys)),
        (10, Command::NearlyRevoke(Right::Keys)),
    ]);
    caught(Mutant::IgnoresNearMiss, plan, &["D8: "]);
}

#[test]
fn a_wait_returns_during_a_forbidden_tick() {
    let commands = [
        (10, Command::Run(Job::Slow)),
        (10, Command::Run(Job::Slow)),
        (11, Command::Disable),
    ];
    let plan = timed(Timing::working(Schedule::OnDemand), &commands);
    caught(Mutant::IgnoresForbiddenTick, plan, &["D9: "]);
}

#[test]
fn restore_sets_a_decision_back() {
    caught_by(
        Suite::Disasters,
        Mutant::RestoresOldDecisions,
        as_it_is,
        &["R1"],
    );
}

#[test]
fn suspended_request_runs() {
    caught_by(Suite::Disasters, Mutant::RunsSuspended, as_it_is, &["R2"]);
}

#[test]
fn truncation_does_not_wait_for_the_archive() {
    caught_by(
        Suite::Standalone,
        Mutant::TruncatesUnarchived,
        as_it_is,
        &["unarchived rows"],
    );
}

#[test]
fn repeated_restore_drops_new_writes() {
    caught_by(
        Suite::Disasters,
        Mutant::RepeatsRestore,
        as_it_is,
        &["R5", "has lost"],
    );
}

#[test]
fn refused_records_are_restored() {
    caught_by(
        Suite::Disasters,
        Mutant::RestoresRefusedRecords,
        as_it_is,
        &["R6", "has lost"],
    );
}

#[test]
fn a_job_with_effects_gets_its_old_configuration() {
    let words = ["J1: "];
    caught_by(
        Suite::Jobs,
        Mutant::RollsBackConfiguration,
        as_it_is,
        &words,
    );
}

#[test]
fn a_job_starts_again_after_a_withdrawal() {
    let words = ["J2: "];
    caught_by(
        Suite::Jobs,
        Mutant::RestartsUnchangedVersion,
        as_it_is,
        &words,
    );
}

#[test]
fn a_job_writes_under_its_old_lease() {
    let words = ["J3: "];
    caught_by(Suite::Jobs, Mutant::WritesUnderOldLease, as_it_is, &words);
}

#[test]
fn a_job_loses_its_run_to_a_new_leader() {
    let words = ["J4: ", "J6: ", "J8: "];
    caught_by(Suite::Jobs, Mutant::ForgetsOpenRun, as_it_is, &words);
}

#[test]
fn a_job_starts_after_its_deadline() {
    let words = ["J7: "];
    caught_by(Suite::Jobs, Mutant::IgnoresDeadline, as_it_is, &words);
}

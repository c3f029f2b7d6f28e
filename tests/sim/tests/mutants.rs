//! Checks that the simulation catches injected bugs. For each invariant, a test breaks one
//! line of the host and expects a specific violation message. Without `--cfg
//! aedile_fault_injection`, each test checks instead that its bug cannot be enabled.

use std::time::Duration;

use aedile_clock::{Mutant, choose};
use aedile_tests_sim::campaign::number;
use aedile_tests_sim::plan::{Fault, Module, Plan};
use aedile_tests_sim::run::run;
use aedile_tests_sim::world::Server;

/// A mutant must be caught within this many seeds.
const SEEDS: u64 = 200;

/// Enables a mutant and runs seeds until a violation occurs, which must match `words`.
fn caught(mutant: Mutant, change: impl Fn(Plan) -> Plan, words: &[&str]) {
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
        let plan = change(Plan::of(seed));
        assert_eq!(
            run(&plan, false).violation,
            None,
            "seed {seed}, nothing broken"
        );
        choose(Some(mutant));
        let outcome = run(&plan, false);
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
    let words = ["nobody"];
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

//! When plugins tick.

use aedile_runtime::control::{Action, run_now, run_requests};
use aedile_tests_engine::modules::Module;
use aedile_tests_sim::script::{OPERATOR, Sim};

use crate::{cluster, key, secs, sole_cleaner};

fn ticks(sim: &Sim) -> u64 {
    sim.plugin("noter").iter().map(|plugin| plugin.ticks).sum()
}

/// A cluster with a plugin that ticks only on request.
fn on_demand() -> Sim {
    let mut sim = cluster();
    let module = Module::noter("noter", "0.1.0", "asked", "1");
    sim.deploy(&module, |record| record.schedule.on_demand = true);
    let plugins = sim.wait_for_module(&module);
    assert!(plugins.iter().all(|plugin| plugin.schedule == "on demand"));
    sim.advance(secs(10));
    assert_eq!(ticks(&sim), 0);
    sim
}

fn request_tick(sim: &mut Sim) {
    let command = run_now("noter", OPERATOR, sim.now().0, 0);
    let request = async move |log: aedile_log::Log, _| log.propose(vec![command]).await;
    sim.operate(request).expect("a request");
}

fn assert_ticked_once(sim: &mut Sim) {
    sim.wait_for_key(&key("noter", "asked"));
    sim.advance(secs(10));
    assert!(run_requests(&sim.state()).is_empty());
    assert_eq!(ticks(sim), 1);
    let run = sim.runs().into_iter().find(|run| run.plugin == "noter");
    assert_eq!(run.expect("a run").detail["asked_by"][0], OPERATOR);
}

#[test]
fn request_causes_one_tick() {
    let mut sim = on_demand();
    request_tick(&mut sim);
    assert_ticked_once(&mut sim);
}

#[test]
fn request_survives_the_leader() {
    let mut sim = on_demand();
    let leader = sim.leader();
    sim.crash(leader);
    request_tick(&mut sim);
    assert_ticked_once(&mut sim);
}

#[test]
fn cron_schedule_ticks_once_per_time() {
    let mut sim = on_demand();
    sim.revise("noter", Action::Set, |record| {
        record.schedule.on_demand = false;
        record.schedule.cron = Some("* * * * * *".to_owned());
    });
    sim.wait_for_key("aedile/plugin-cron/noter");
    sim.wait_for_plugin("noter", |plugin| plugin.schedule.starts_with("cron"));
    sim.wait_for_key(&key("noter", "asked"));
    let before = ticks(&sim);
    sim.advance(secs(20));
    assert_eq!(ticks(&sim) - before, 20);
}

#[test]
fn idle_cluster_writes_no_rows_and_no_runs() {
    let mut sim = Sim::start(sole_cleaner());
    let (stream, ids) = sim.commit(4);
    sim.destroy(stream, &ids[..2]);
    sim.drain();
    sim.advance(secs(1));
    let before = (sim.rows().len(), sim.runs());
    assert!(before.1.iter().any(|run| run.plugin == "cleaner"));
    sim.advance(secs(120));
    assert_eq!((sim.rows().len(), sim.runs()), before);
}

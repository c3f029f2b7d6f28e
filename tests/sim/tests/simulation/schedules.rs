//! When plugins tick.

use aedile_runtime::control::{Action, run_now, run_requests};
use aedile_tests_sim::script::{OPERATOR, Sim};
use aedile_tests_support::guests::modules::Module;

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
    sim.propose(vec![command]);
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

fn put(sim: &mut Sim, key: &str, value: String) {
    let (key, value) = (key.to_owned(), value.into_bytes());
    sim.propose(vec![aedile_state::Command::PutKv { key, value }]);
}

#[test]
fn long_intervals_survive_a_leader_crash() {
    const DAY_MS: i64 = 86_400_000;
    let record = |name| format!("aedile/plugin-interval/{name}");
    let mut sim = cluster();
    for name in ["daily", "overdue", "future"] {
        let module = Module::noter(name, "1.0.0", "ran", "1");
        sim.deploy(&module, |it| it.schedule.interval_ms = Some(DAY_MS as u64));
        sim.wait_for_key(&record(name));
    }
    let (leader, now) = (sim.leader(), sim.now().0);
    sim.crash(leader);
    for (name, time) in [("overdue", now - DAY_MS), ("future", now + 365 * DAY_MS)] {
        let value = sim
            .state()
            .kv_get(&record(name))
            .expect("a record")
            .to_vec();
        let value = String::from_utf8(value).expect("text");
        let (_, version) = value.split_once(' ').expect("two fields");
        put(&mut sim, &record(name), format!("{time} {version}"));
    }
    sim.advance(secs(60));
    let ticks = |name| sim.plugin(name).iter().map(|it| it.ticks).sum::<u64>();
    assert_eq!(["daily", "overdue", "future"].map(ticks), [0, 1, 1]);
    assert!(ticks("cleaner") > 0 && !sim.has_key(&record("cleaner")));
}

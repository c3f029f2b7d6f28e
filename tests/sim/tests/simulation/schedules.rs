//! When plugins tick.

use aedile_control as control;
use aedile_control::{Action, run_now, run_requests};
use aedile_state::Command;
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
    sim.deploy(&module, |record| record.spec.schedule.on_demand = true);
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
        record.spec.schedule.on_demand = false;
        record.spec.schedule.cron = Some("* * * * * *".to_owned());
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
        sim.deploy(&module, |record| {
            record.spec.schedule.interval_ms = Some(DAY_MS as u64)
        });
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
    let ticks = |name| {
        sim.plugin(name)
            .iter()
            .map(|plugin| plugin.ticks)
            .sum::<u64>()
    };
    assert_eq!(["daily", "overdue", "future"].map(ticks), [0, 1, 1]);
    assert!(ticks("cleaner") > 0 && !sim.has_key(&record("cleaner")));
}

#[test]
fn more_is_honoured_without_a_busy_loop() {
    for (done, on_demand, expected) in [
        (1, true, 400..=600),
        (1, false, 400..=600),
        (0, true, 1..=1),
        (0, false, 5..=12),
    ] {
        let tick = format!(
            r#"(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
                (i64.store (i32.const 1040) (i64.const {done}))
                (i32.store8 (i32.const 1056) (i32.const 1))
                (i32.const 1024))"#
        );
        let (mut sim, module) = (cluster(), Module::of("noter", "0.1.0", &[], &tick));
        sim.deploy(&module, |record| {
            record.spec.schedule.on_demand = on_demand;
            record.spec.schedule.interval_ms = (!on_demand).then_some(3_600_000);
        });
        sim.wait_for_module(&module);
        if on_demand {
            request_tick(&mut sim);
        }
        sim.advance(secs(60));
        assert!(expected.contains(&ticks(&sim)), "{done}: {}", ticks(&sim));
    }
}

#[test]
fn input_reaches_every_tick_of_its_run_across_a_failover() {
    // Reports its input, and continues for as long as its key `go` exists.
    let source = r#"(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
        (import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
        (data (i32.const 0) "aedile/kv/noter/go")
        (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
            (call $input (i32.const 2048))
            (if (i32.load8_u (i32.const 2048)) (then (i64.store (i32.const 1032) (i64.load (i32.const 2052)))))
            (call $get (i32.const 0) (i32.const 18) (i32.const 2064))
            (i64.store (i32.const 1040) (i64.const 1))
            (i32.store8 (i32.const 1056) (i32.load8_u (i32.const 2064)))
            (i32.const 1024))"#;
    let (mut sim, module) = (
        cluster(),
        Module::of("noter", "0.1.0", &["run.input", "state"], source),
    );
    sim.deploy(&module, |record| record.spec.schedule.on_demand = true);
    sim.wait_for_module(&module);
    sim.propose(vec![Command::PutKv {
        key: "aedile/kv/noter/go".to_owned(),
        value: Vec::new(),
    }]);
    for input in [Some("[1]"), Some("[2]"), None] {
        sim.operate(async move |log: aedile_log::Log, clock| {
            let current = control::current(&log.view().state, "noter", || {
                Ok::<_, control::ChangeError>(None)
            })
            .expect("a revision");
            control::ask_for_run(&log, &clock, &current, "noter", OPERATOR, input)
                .await
                .expect("a request");
        });
    }
    sim.advance(secs(2));
    let leader = sim.leader();
    sim.crash(leader);
    sim.advance(secs(15));
    assert_eq!(run_requests(&sim.state()).len(), 3);
    sim.propose(vec![Command::DeleteKv {
        key: "aedile/kv/noter/go".to_owned(),
    }]);
    sim.advance(secs(5));
    assert!(run_requests(&sim.state()).is_empty());
    let runs = sim.runs().into_iter().filter(|run| run.plugin == "noter");
    let mut inputs: Vec<_> = runs
        .map(|run| {
            ["[1]", "[2]"]
                .into_iter()
                .find(|input| run.summary.contains(input))
        })
        .collect();
    inputs.dedup();
    assert_eq!(inputs, [Some("[1]"), Some("[2]"), None]);
}

/// A daily schedule for the time that is `offset` seconds from now.
fn daily(sim: &Sim, offset: i64) -> Option<String> {
    let at = sim.now().0 / 1000 + offset;
    Some(format!(
        "{} {} {} * * *",
        at % 60,
        at / 60 % 60,
        at / 3600 % 24
    ))
}

#[test]
fn only_a_new_schedule_cancels_a_run_that_is_due() {
    for (moved, expected) in [(false, 1), (true, 0)] {
        let mut sim = on_demand();
        let cron = daily(&sim, 30);
        sim.revise("noter", Action::Set, |record| {
            (record.spec.schedule.on_demand, record.spec.schedule.cron) = (false, cron)
        });
        sim.wait_for_key("aedile/plugin-cron-schedule/noter");
        (0..3).for_each(|node| sim.crash(node));
        sim.advance(secs(60));
        let cron = daily(&sim, -10);
        sim.revise("noter", Action::Set, |record| {
            record.spec.config.insert("fixed".to_owned(), true.into());
            if moved {
                record.spec.schedule.cron = cron;
            }
        });
        (0..3).for_each(|node| sim.boot(node));
        sim.advance(secs(40));
        assert_eq!(ticks(&sim), expected, "{moved}");
    }
}

#[test]
fn an_idempotent_destructive_plugin_ticks_as_soon_as_the_dialect_is_verified() {
    let mut sim = crate::cluster();
    sim.stall_picomq();
    sim.commit(3);
    let grants = ["commands.put-kv", "storage.delete-orphan"];
    let code = aedile_tests_support::guests::modules::noter("sweeper", "ran", "yes");
    let module = aedile_tests_support::guests::modules::Module::idempotent(
        "sweeper", "1.0.0", &grants, &code,
    );
    sim.deploy(&module, |record| {
        record.spec.schedule.interval_ms = Some(3_600_000)
    });
    let key = crate::key("sweeper", "ran");
    sim.wait_for_key(&key);
    sim.propose(vec![aedile_state::Command::DeleteKv { key: key.clone() }]);
    sim.advance(secs(60));
    assert!(!sim.has_key(&key));
    sim.verify_dialect();
    sim.wait_for_key(&key);
}

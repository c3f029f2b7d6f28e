//! Replacing a plugin while it works.

use std::time::Duration;

use aedile_control::{JobState, WantedState};
use aedile_state::Dialect::Base;
use aedile_state::{Command, codec};
use aedile_tests_sim::random::Random;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::{Module, noter};

use crate::cluster::{Cluster, key};

#[test]
fn traefik_11119_random_swaps_with_kills_lose_and_repeat_nothing() {
    const SWAPS: u64 = 100;
    let (mut cluster, mut random) = (Cluster::new(Base, 10 + 3 * SWAPS as u32), Random::new(1));
    let steady = cluster.leading("steady", "--ttl 2s --stop-file DIR/stop");
    let mut others = ["a", "b"].map(|name| (name, cluster.node(name, "--ttl 2s")));
    let cleaner = Module {
        name: "cleaner".to_owned(),
        version: "0.1.0".to_owned(),
        bytes: aedile_builtins::CLEANER.into(),
        grants: [
            "state",
            "metrics",
            "storage.delete",
            "commands.clean-destroyed",
        ]
        .map(Into::into)
        .into(),
    };
    for swap in 0..SWAPS {
        cluster.mark(10 + 3 * swap..13 + 3 * swap);
        let module = cleaner.variant(&(swap % 2).to_string());
        let revision = cluster.deploy(&module, |record| {
            record.spec.schedule.interval_ms = Some(100);
            record
                .spec
                .config
                .insert("objects-per-tick".to_owned(), (1 + swap % 3).into());
        });
        if random.in_thousand(70) {
            let (name, node) = &mut others[random.below(2) as usize];
            cluster.crash(node.machine);
            *node = cluster.node(name, "--ttl 2s");
        }
        if random.in_thousand(100) && std::fs::remove_file(cluster.path("stop")).is_err() {
            cluster.write("stop", "*\n");
        }
        if random.in_thousand(500) || swap + 1 == SWAPS {
            cluster.plugin_on(&steady, "cleaner", |plugin| {
                plugin.revision == Some(revision)
            });
        }
    }
    cluster.drain();

    let rows = cluster.rows();
    let commands = rows
        .iter()
        .flat_map(|row| codec::decode_batch(row).unwrap());
    let mut cleaned = Vec::new();
    for command in commands {
        if let Command::CleanDestroyedObjects { objects } = command {
            cleaned.extend(objects.iter().map(|id| id.0));
        }
    }
    cleaned.sort_unstable();
    assert_eq!(cleaned, Vec::from_iter(10..10 + 3 * SWAPS));
    assert_eq!(cluster.stored_below(10 + 3 * SWAPS), Vec::from_iter(0..10));
    cluster.terminate(&steady);
}

#[test]
fn adm_controller_531_a_tick_ends_on_the_version_that_it_began_with() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    // The old version writes its key 30 times, and each write takes a fifth of a second.
    cluster.set_latency(node.machine, Server::Database, Duration::from_millis(200));
    let put = "(call $put (i32.const 768) (i32.const 1) (i32.const 2048))";
    let writes = format!(
        "(loop $again (i32.store8 (i32.const 512) (i32.add (i32.load8_u (i32.const 512)) (i32.const 1)))
         {put} (br_if $again (i32.lt_u (i32.load8_u (i32.const 512)) (i32.const 95))))"
    );
    let text = noter("noter", "old", "A").replace(put, &writes);
    let old = Module::of("noter", "0.1.0", &["commands.put-kv"], &text);
    cluster.deploy(&old, |_| {});
    cluster.wait_for_key(&key("noter", "old"));

    let new = Module::noter("noter", "0.2.0", "new", "2");
    cluster.deploy(&new, |_| {});
    let swapping = cluster.plugin_on(&node, "noter", |plugin| {
        plugin
            .wanted
            .as_ref()
            .is_some_and(|wanted| wanted.state == WantedState::Swapping)
    });
    assert_eq!(
        (swapping.digest, swapping.state),
        (old.digest(), JobState::Running)
    );
    let first_run = |cluster: &Cluster, module: &Module| {
        cluster
            .runs()
            .into_iter()
            .find(|run| run.digest == module.digest())
    };
    cluster.until("the new version has run", |cluster| {
        first_run(cluster, &new).is_some()
    });
    let [before, after] = [&old, &new].map(|module| first_run(&cluster, module).unwrap());
    assert_eq!(
        [before.outcome.as_str(), after.outcome.as_str()],
        ["done"; 2]
    );
    assert!(before.ended.0 <= after.started.0, "{before:?} {after:?}");
    assert_eq!(cluster.get(&key("noter", "old")).unwrap(), "_");
}

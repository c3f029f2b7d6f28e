//! Waiting jobs cost nothing, and still respond at once.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;

use crate::cluster::{Cluster, Process, key, secs};

/// A leader with this many instances of `job`, which wait for requests.
fn leader_with(jobs: usize) -> (Cluster, Process) {
    let mut cluster = Cluster::new(Base, 1);
    let module = Module::of("job", "1.0.0", &[], LOGS_A_LINE);
    let path = cluster.module(&module);
    for number in 0..jobs {
        cluster.aedile(
            0,
            &format!("plugin deploy {path} --instance {number} --on-demand --force"),
        );
    }
    let node = cluster.leading("a", "--heartbeat 10m");
    cluster.advance(secs(5));
    (cluster, node)
}

const LOGS_A_LINE: &str = r#"(import "aedile:maintenance/logging@0.1.0" "log" (func $log (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "polled")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $log (i32.const 2) (i32.const 0) (i32.const 6))
    (i32.const 1024))"#;

/// Every poll of a job's task reads the clock, so those reads measure the scheduler's work.
#[test]
fn a_key_write_wakes_no_other_job() {
    let clock_reads = |jobs| {
        let (mut cluster, node) = leader_with(jobs);
        let before = cluster.clock_reads(node.machine);
        for count in 0..50 {
            cluster.put(&key("job.0", "count"), &count.to_string());
            cluster.advance(secs(1) / 10);
        }
        let reads = cluster.clock_reads(node.machine) - before;
        cluster.aedile(0, &format!("plugin run job.{} --wait 2s", jobs - 1));
        reads
    };
    let (alone, crowded) = (clock_reads(1), clock_reads(40));
    assert!(crowded < alone * 5 / 4, "{alone}, then {crowded}");
}

#[test]
fn log_lines_arrive_without_rewriting_a_large_heartbeat() {
    let (mut cluster, node) = leader_with(40);
    cluster.aedile(0, "plugin set job.0 --every 1s --wait");
    let follower = cluster.spawn("plugin logs job.0 --follow");
    cluster.advance(secs(40));
    let observe = |cluster: &mut Cluster| {
        let heartbeats = cluster.within(node.machine, async |node| {
            let nodes = node.log().records().nodes().await.unwrap();
            assert_eq!(nodes.len(), 1);
            nodes[0].status["serial"].as_u64().unwrap()
        });
        (heartbeats, follower.stdout().matches("polled").count())
    };
    let (heartbeats, lines) = observe(&mut cluster);
    cluster.advance(secs(20));
    let (later_heartbeats, later_lines) = observe(&mut cluster);
    assert_eq!(later_heartbeats, heartbeats);
    assert!(
        (16..=24).contains(&(later_lines - lines)),
        "{}",
        follower.stdout()
    );
}

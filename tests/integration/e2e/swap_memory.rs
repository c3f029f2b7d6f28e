//! A node's memory does not grow with the number of modules that it has run.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::operator::{Module, Operator, noter};

/// The swaps before each of the two measurements.
const SWAPS: usize = 50;

fn resident_kib(node: &Node) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.unwrap().trim_end_matches("kB").trim().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traefik_11119_swaps_do_not_leak_modules() {
    let env = Environment::new(Kind::Postgres, 4, 0).await;
    let (mut node, operator) = (env.node("a", &[]), Operator::new(&env).await);
    // Large enough that leaked modules would show, but quick to compile.
    let ballast = format!(r#"(data (i32.const 8192) "{}")"#, "x".repeat(200_000));
    let mut resident = Vec::new();
    for swap in 1..=2 * SWAPS {
        let text = noter("noter", &swap.to_string(), "1") + &ballast;
        operator
            .deploy(
                &Module::of("noter", "1.0.0", &["commands.put-kv"], &text),
                |_| {},
            )
            .await;
        operator.key(&format!("aedile/kv/noter/{swap}"), true).await;
        if swap % SWAPS == 0 {
            resident.push(resident_kib(&node));
        }
    }
    assert!(
        resident[1] <= resident[0] + resident[0] / 20,
        "it grew: {resident:?} KiB"
    );
    operator.close().await;
    assert_eq!(node.stop(), Some(0));
}

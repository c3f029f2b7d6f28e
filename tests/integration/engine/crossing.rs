//! Guests that violate the canonical ABI or run slow instructions.

use std::time::Duration;

use aedile_engine::wit::Report;
use aedile_engine::{Grants, LimitName, TickEnd};
use aedile_tests_support::guests::{Double, Trial, add_instance, component, engine};

use crate::ends::{done, limited, run, trapped};

/// One instruction that moves megabytes is not interrupted, the loop around it is.
async fn instructions_without_end(name: &str) {
    let trial = Trial::of(name).await;
    let tick = trial.run(Double::default()).await;
    limited(&tick, LimitName::Cpu);
    assert!(tick.usage.cpu < trial.limits.cpu * 10, "{tick:?}");
}

#[tokio::test]
async fn copy_loop() {
    instructions_without_end("copy_loop").await;
}

#[tokio::test]
async fn fill_loop() {
    instructions_without_end("fill_loop").await;
}

#[tokio::test]
async fn table_fill_loop() {
    instructions_without_end("table_fill_loop").await;
}

#[tokio::test]
async fn tail_calls() {
    instructions_without_end("tail_calls").await;
}

#[tokio::test]
async fn trap_in_initialize() {
    trapped(&run("trap_in_initialize").await.end, "`unreachable`");
}

#[tokio::test]
async fn loop_in_initialize() {
    limited(&run("loop_in_initialize").await, LimitName::Cpu);
}

fn with_ids() -> Double {
    Double {
        ids: vec![1, 2, 3],
        ..Double::default()
    }
}

#[tokio::test]
async fn loop_in_realloc() {
    let tick = Trial::of("loop_in_realloc").await.run(with_ids()).await;
    limited(&tick, LimitName::Cpu);
}

/// The host is not reentrant.
#[tokio::test]
async fn host_in_realloc() {
    let tick = Trial::of("host_in_realloc").await.run(with_ids()).await;
    trapped(&tick.end, "cannot leave component instance");
}

#[tokio::test]
async fn host_in_post_return() {
    let tick = run("host_in_post_return").await;
    trapped(&tick.end, "cannot leave component instance");
    assert_eq!(Double::from(tick.host).calls, 0);
}

#[tokio::test]
async fn trap_after_validate_config() {
    let trial = Trial::of("trap_after_validate_config").await;
    let end = trial.plugin().validate_config("{}", &trial.limits).await;
    trapped(&end.expect_err("it traps"), "`unreachable`");
    assert_eq!(trial.run(Double::default()).await.end, done(0));
}

/// Each result fits the per-call limit, but copying it is charged to the plugin.
#[tokio::test]
async fn config_loop() {
    let mut trial = Trial::of("config_loop").await;
    trial.config = format!("{{\"a\":\"{}\"}}", "x".repeat(900 << 10));
    let tick = trial.run(Double::default()).await;
    limited(&tick, LimitName::Cpu);
    assert_eq!(tick.usage.peak_memory, 32 << 16);
}

#[tokio::test]
async fn huge_key() {
    limited(&run("huge_key").await, LimitName::HostCallBytes);
}

#[tokio::test]
async fn aliased_values() {
    let tick = run("aliased_values").await;
    limited(&tick, LimitName::HostCallBytes);
    assert_eq!(Double::from(tick.host).calls, 0);
}

#[tokio::test]
async fn overflowing_list() {
    let tick = run("overflowing_list").await;
    assert!(
        matches!(tick.end, TickEnd::Trap { .. } | TickEnd::Limit { .. }),
        "{tick:?}"
    );
    assert_eq!(Double::from(tick.host).calls, 0);
}

#[tokio::test]
async fn misaligned_list() {
    trapped(&run("misaligned_list").await.end, "not aligned");
}

#[tokio::test]
async fn unknown_level() {
    let tick = run("unknown_level").await;
    trapped(&tick.end, "discriminant");
    assert!(Double::from(tick.host).log.is_empty());
}

#[tokio::test]
async fn unknown_answer() {
    trapped(&run("unknown_answer").await.end, "discriminant");
}

#[tokio::test]
async fn unknown_handle() {
    trapped(&run("unknown_handle").await.end, "unknown handle index");
}

/// `isolation` checks how the runtime handles such values.
#[tokio::test]
async fn boundless_figures() {
    let report = Report {
        summary: String::new(),
        done: u64::MAX,
        failed: u64::MAX,
        more: true,
    };
    assert_eq!(run("boundless_figures").await.end, TickEnd::More(report));
}

#[tokio::test]
async fn retry_after_ages() {
    let end = TickEnd::Retry {
        after: Duration::from_millis(u64::MAX),
        reason: String::new(),
    };
    assert_eq!(run("retry_after_ages").await.end, end);
}

#[tokio::test]
async fn far_memory() {
    let beyond_all_addresses = "(module (memory i64 1) (start $grow)
        (func $grow
            (drop (memory.grow (i64.const 0xffffffffffff)))
            (drop (memory.grow (i64.const 0x100000000)))
            (unreachable)))";
    let mut bytes = component("ninety_memories");
    add_instance(&mut bytes, beyond_all_addresses);
    let plugin = engine().load(bytes, &Grants::all()).await.unwrap();
    limited(
        &Trial::with(plugin).run(Double::default()).await,
        LimitName::Memory,
    );
}

#[tokio::test]
async fn ninety_memories() {
    let tick = run("ninety_memories").await;
    assert_eq!(tick.end, done(0));
    assert_eq!(tick.usage.peak_memory, 4 << 16);
}

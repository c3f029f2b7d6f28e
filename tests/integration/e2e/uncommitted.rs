//! Objects outside the catalog that must be kept: only copies of records, and held ones.

use aedile_state::Dialect;
use aedile_tests_support::binary::unwrapped;
use aedile_tests_support::catalog::indexed_object;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::picomq::{Picomq, assert_contains};

const SWEEP: &str = "--enable orphans --orphan-grace 0s --trust-dialect";
const KEPT: &str = "may be the only copy of acknowledged records";

#[tokio::test(flavor = "multi_thread")]
async fn an_orphan_with_uncommitted_records_is_kept_and_reported() {
    for dialect in [Dialect::Base, Dialect::Kafka, Dialect::Retention] {
        let mut pico = Picomq::new(Kind::Sqlite, dialect, 3).await;
        let only = pico.abandon(&indexed_object(0, 4)).await;
        pico.abandon(&indexed_object(0, 3)).await;
        let reports = |line: &str| {
            let output = pico.aedile(0, &format!("{line} --dialect {dialect}"));
            assert_contains(&unwrapped(&output), KEPT);
        };
        for line in ["usage", "explain 3", &format!("plan {SWEEP}")] {
            reports(line);
        }
        let usage = pico.json(&format!("usage --dialect {dialect} --trust-dialect"));
        let orphaned = &usage["categories"]["orphaned"];
        assert_eq!(orphaned["bytes"], 168);
        assert_eq!(orphaned["reclaimable_bytes"], 84);

        reports(&format!("run --until-idle {SWEEP}"));
        assert_eq!(pico.stored(5), [0, 1, 2, only]);
        reports("status");
        reports("check");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_orphan_is_kept_until_it_is_released() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    let held = pico.abandon(b"needed").await;
    pico.abandon(b"leaked").await;
    assert_contains(&pico.aedile(0, "hold add 3"), "not in the catalog");
    assert_contains(&pico.aedile(0, "explain 3"), "a hold protects");
    pico.aedile(2, "hold add 5");
    pico.aedile(0, &format!("run --until-idle {SWEEP}"));
    assert_eq!(pico.stored(5), [0, 1, 2, held]);
    pico.aedile(0, "hold rm 3");
    let answer = |id| pico.json(&format!("explain {id}"))["answer"].to_string();
    assert_contains(&answer(4), "it is gone");
    assert_contains(&answer(3), "can delete it 1day after a sweep has seen it");
    pico.aedile(0, "run --until-idle --enable orphans");
    assert_contains(&answer(3), "when its grace period of 1day ends");
    pico.aedile(0, &format!("run --until-idle {SWEEP}"));
    assert_eq!(pico.stored(5), [0, 1, 2]);
}

//! Malformed values below `aedile/` are parsed or skipped, without a panic.

use std::time::Duration;

use aedile_control as control;
use aedile_control::hold;
use aedile_picomq::sweeps::orphans::ages;
use aedile_picomq::sweeps::orphans::inspection::Inspection;
use aedile_picomq::window_cutoff;
use aedile_state::{Command, ObjectId, State};
use proptest::prelude::*;

fn number() -> impl Strategy<Value = i64> {
    prop_oneof![
        any::<i64>(),
        -2..200_000_i64,
        Just(i64::MIN),
        Just(i64::MAX)
    ]
}

/// Each stored JSON format with nonsensical numbers, or invalid JSON.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let forms = (
        number(),
        number(),
        number(),
        prop_oneof![0..5_u64, 1000..u64::MAX],
    )
        .prop_flat_map(|(a, b, c, d)| {
            let text = |text: String| Just(text.into_bytes());
            prop_oneof![
                text(format!(
                    r#"{{"v":1,"at":{a},"counted":{b},"marks":[[{d},{c}],[1,{a}]]}}"#
                )),
                text(format!(r#"{{"counted":{a},"at":{b}}}"#)),
                text(format!(r#"{{"first_seen":{a},"since":{b},"ids":[1,{d}]}}"#)),
                text(format!(
                    r#"{{"v":1,"epoch":{d},"who":"a","why":"","at_ms":{a},"cool_down_ms":{d}}}"#
                )),
                text(format!(
                    r#"{{"v":1,"who":"a","why":"","at_ms":{a},"until_ms":{b}}}"#
                )),
            ]
        });
    prop_oneof![4 => forms, 1 => proptest::collection::vec(any::<u8>(), 0..40)]
}

/// Keys of each kind.
const KEYS: [&str; 7] = [
    "aedile/marks/seen",
    "aedile/orphans/clock",
    "aedile/orphans/seen/1-1",
    "aedile/lease/step-down/1",
    "aedile/plugin/cleaner/run/1",
    "aedile/hold/object/1/1",
    "aedile/hold/stream/1/1",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]
    #[test]
    fn malformed_control_values_neither_panic_nor_age_orphans(
        values in proptest::collection::vec(value(), KEYS.len()),
        now in number(),
    ) {
        let mut state = State::new();
        for (key, value) in KEYS.iter().zip(values) {
            let key = (*key).to_owned();
            state.apply(&Command::PutKv { key, value }).expect("a key can be set");
        }
        let grace = Duration::from_secs(86_400);
        // No mark was ever handed out, so there is none that could be old enough.
        prop_assert!(window_cutoff(&state, now, grace) <= state.next_mark_seq());
        let mut orphans = [1, 7].map(|id| aedile_control::model::orphan::Orphan::new(ObjectId(id), 1));
        ages::age(&state, &mut orphans, &Inspection::default(), now, grace);
        prop_assert_eq!(ages::age_of(&state, ObjectId(7), now, grace), None);
        prop_assert_eq!(orphans[1].age.counted, Duration::ZERO);
        prop_assert_eq!(control::run_requests(&state).len(), 1);
        prop_assert_eq!(control::step_downs(&state).len(), 1);
        let _ = hold::holds(&state);
    }
}

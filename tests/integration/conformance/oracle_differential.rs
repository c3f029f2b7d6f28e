//! Differential tests that apply the same random commands to `aedile-state` and the oracle.

use std::collections::BTreeMap;

use aedile_state::State;
use aedile_tests_oracle::Machine;
use aedile_tests_oracle::generate::{Choices, Pair, command};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

fn choices() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(any::<u8>(), 0..1000)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// `Pair` checks that results and snapshots match after each command. They must
    /// continue to match after restoring from a snapshot.
    #[test]
    fn both_agree_on_random_commands(before in choices(), after in choices()) {
        let pair = Pair::run(Choices(&before), |_, _| {});
        let bytes = pair.state.encode_snapshot();
        let mut restored = Pair {
            state: State::decode_snapshot(&bytes).expect("its own snapshot"),
            machine: Machine::from_snapshot(&bytes).expect("the same snapshot"),
        };
        let mut after = Choices(&after);
        while !after.0.is_empty() {
            let command = command(&mut after, &restored.machine);
            let _ = restored.apply(&command);
        }
    }
}

/// The comparison is meaningful only if the generator covers every command and rejection.
#[test]
fn every_command_is_accepted_and_every_rejection_occurs() {
    let mut runner = TestRunner::deterministic();
    let mut accepted: BTreeMap<&str, usize> = BTreeMap::new();
    let mut rejected: BTreeMap<u32, usize> = BTreeMap::new();
    for _ in 0..100 {
        let bytes = choices().new_tree(&mut runner).unwrap().current();
        Pair::run(Choices(&bytes), |command, outcome| match outcome {
            Ok(_) => *accepted.entry(command.name()).or_default() += 1,
            Err(rejection) => *rejected.entry(rejection.code()).or_default() += 1,
        });
    }
    println!("{accepted:?}\n{rejected:?}");
    assert_eq!(accepted.len(), 18, "{accepted:?}");
    assert_eq!(rejected.len(), 7, "{rejected:?}");
    assert!(accepted.values().all(|&count| count >= 10), "{accepted:?}");
    assert!(rejected.values().all(|&count| count >= 20), "{rejected:?}");
}

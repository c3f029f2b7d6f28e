//! Generates commands from the input and checks that `aedile-state` and the oracle agree.

use aedile_tests_oracle::generate::{Choices, Pair};

pub(crate) fn run(input: &[u8]) {
    Pair::run(Choices(input), |_, _| {});
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut mutator = crate::mutate::Mutator::new(2);
    (1..20).map(|length| mutator.bytes(length * 50)).collect()
}

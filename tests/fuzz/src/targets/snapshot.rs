//! Fuzzes snapshots. A snapshot that decodes must encode to one canonical form that the
//! oracle also accepts, and both state machines must be able to apply commands to it.

use aedile_state::State;
use aedile_tests_oracle::generate::{Choices, Pair, command};
use aedile_tests_oracle::{Machine, Undecodable};

/// The number of snapshot bytes used to generate the commands applied after decoding.
const CHOICES: usize = 60;

pub(crate) fn run(input: &[u8]) {
    let machine = Machine::from_snapshot(input);
    let Ok(state) = State::decode_snapshot(input) else {
        return assert!(machine.is_err(), "only the oracle decodes it");
    };
    let canonical = state.encode_snapshot();
    let again = State::decode_snapshot(&canonical).expect("its own snapshot");
    assert!(again.encode_snapshot() == canonical, "not canonical");
    let machine = match machine {
        Ok(machine) => machine,
        // Like PicoMQ, Aedile accepts unordered lists and duplicates. The oracle does not.
        Err(error) => return assert_eq!(error, Undecodable::NotCanonical),
    };
    assert!(canonical == input, "the oracle takes it as it is");
    // Command results are undefined for an unreachable state.
    if !machine.may_be() {
        return;
    }
    let mut pair = Pair { state, machine };
    let mut choices = Choices(&input[input.len().saturating_sub(CHOICES)..]);
    while !choices.0.is_empty() {
        let command = command(&mut choices, &pair.machine);
        let _ = pair.apply(&command);
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut mutator = crate::mutate::Mutator::new(1);
    let mut seeds = vec![State::new().encode_snapshot()];
    for length in (0..600).step_by(40) {
        let pair = Pair::run(Choices(&mutator.bytes(length)), |_, _| {});
        seeds.push(pair.machine.snapshot());
    }
    seeds
}

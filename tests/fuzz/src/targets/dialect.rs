//! Fuzzes the rows and snapshots of every dialect. Input that decodes must have one
//! canonical form, and dialect detection must accept exactly the inputs that some dialect
//! accepts.

use aedile_state::codec::{decode_row, encode_row};
use aedile_state::{Dialect, Registry, State};

pub(crate) fn run(input: &[u8]) {
    let (mut is_row, mut is_snapshot) = (false, false);
    for &dialect in Dialect::ALL {
        if let Ok(entries) = decode_row(dialect, input) {
            is_row = true;
            let canonical = encode_row(dialect, &entries).expect("decoded entries encode");
            assert_eq!(decode_row(dialect, &canonical), Ok(entries));
        }
        if let Ok(state) = State::decode_snapshot_in(dialect, input) {
            is_snapshot = true;
            assert_eq!(
                State::decode_snapshot_in(dialect, &state.encode_snapshot()).as_ref(),
                Ok(&state)
            );
            assert!(Registry::of(&state).iter().count() <= state.counts().keys);
        }
    }
    assert_eq!(State::new().read_row(input).is_ok(), is_row);
    assert_eq!(State::new().restore(input).is_ok(), is_snapshot);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for dialect in [Dialect::Kafka, Dialect::Proposer, Dialect::Retention] {
        let mut state = State::in_dialect(dialect);
        for line in super::capture(&format!("dialects/{dialect}/apply.jsonl.zst"))
            .iter()
            .take(100)
        {
            let row = super::payload(line, "batch_hex").expect("a row");
            state.apply_row(&row).expect("a valid row");
            seeds.extend([row, state.encode_snapshot()]);
        }
    }
    seeds.retain(|seed| seed.len() <= 4096);
    seeds
}

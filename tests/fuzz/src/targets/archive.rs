//! Fuzzes the files of the backup archive. The target adds the checksum, so that inputs reach the
//! decoder behind it.

use aedile_backup::archive::{Header, decode, encode_snapshot};
use aedile_state::{Dialect, State};
use sha2::{Digest as _, Sha256};

const CHECKSUM_BYTES: usize = 32;

pub(crate) fn run(input: &[u8]) {
    let mut file = [input, &Sha256::digest(input)].concat();
    if let Ok((header, payloads)) = decode(&file) {
        let expected = match header.first {
            0 => header.dialects.len() as u64,
            first => header.last.saturating_sub(first - 1),
        };
        assert_eq!(payloads.len() as u64, expected);
    }
    file[input.len() / 2] ^= 1;
    assert!(decode(&file).is_err(), "a changed bit was not noticed");
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seed = |(dialect, first)| {
        let state = State::in_dialect(dialect);
        let file = encode_snapshot(&Header::new(&state, first, 7, 0), &state).expect("a file");
        file[..file.len() - CHECKSUM_BYTES].to_vec()
    };
    [(Dialect::Base, 0), (Dialect::Retention, 7)]
        .map(seed)
        .into()
}

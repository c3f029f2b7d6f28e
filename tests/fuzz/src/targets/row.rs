//! Fuzzes log rows. The decoder must agree with the oracle's. An accepted row must encode
//! back to the same bytes and have the same effect on both state machines.

use aedile_state::codec::{decode_batch, decode_command, encode_batch, encode_command};
use aedile_state::{Command, DecodeError};
use aedile_tests_oracle::generate::{Pair, prelude};
use aedile_tests_oracle::{Undecodable, decode_row};
use aedile_tests_support::conformance::words;

/// Limits the reservations applied, since a valid command can allocate up to 2^32 ids.
const MOST_RESERVED: u32 = 1000;

pub(crate) fn run(input: &[u8]) {
    match (decode_batch(input), decode_row(input)) {
        (Ok(commands), Ok(ours)) => {
            assert!(encode_batch(&commands) == input, "another encoding");
            let words = commands.iter().map(words::command);
            let words: Vec<aedile_tests_oracle::Command> = words
                .map(|command| serde_json::from_value(command).expect("a known command"))
                .collect();
            assert_eq!(words, ours);
            apply(&commands);
        }
        (Err(error), Err(ours)) => assert_eq!(class(&error), ours_class(ours)),
        (theirs, ours) => panic!("one decodes: {theirs:?}, {ours:?}"),
    }
    single(input);
}

/// Checks that a single command decodes like a one-command row without the count.
fn single(input: &[u8]) {
    let Some((&version, body)) = input.split_first() else {
        return assert!(decode_command(input).is_err());
    };
    let row = [&[version, 1, 0, 0, 0], body].concat();
    match (decode_command(input), decode_batch(&row)) {
        (Ok(command), Ok(row)) => {
            assert!(encode_command(&command) == input, "another encoding");
            assert_eq!(row, [command]);
        }
        (Err(_), Err(_)) => {}
        (alone, row) => panic!("one decodes: {alone:?}, {row:?}"),
    }
}

fn apply(commands: &[Command]) {
    let mut pair = Pair::default();
    let small = |command: &&Command| !matches!(command, Command::PrepareObject { count, .. } if *count > MOST_RESERVED);
    for command in prelude().iter().chain(commands).filter(small) {
        let _ = pair.apply(command);
    }
}

fn class(error: &DecodeError) -> (&'static str, u8) {
    match *error {
        DecodeError::UnsupportedVersion(version) => ("version", version),
        DecodeError::UnknownCommand(code) => ("command", code),
        _ => ("corrupt", 0),
    }
}

fn ours_class(error: Undecodable) -> (&'static str, u8) {
    match error {
        Undecodable::UnsupportedVersion(version) => ("version", version),
        Undecodable::UnknownCommand(code) => ("command", code),
        Undecodable::Corrupt(_) | Undecodable::NotCanonical => ("corrupt", 0),
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let rows = super::capture("codec.jsonl");
    let later = super::capture("apply.jsonl.zst");
    let rows = rows.iter().chain(later.iter().step_by(60));
    let rows = rows.filter_map(|line| super::payload(line, "batch_hex"));
    rows.filter(|row| row.len() < 600).collect()
}

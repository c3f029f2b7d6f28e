//! Properties that hold in every dialect, and dialect detection.

use proptest::prelude::*;

use super::aim::aimed;
use super::generate::sequence;
use crate::codec::{decode_row, encode_batch, encode_row};
use crate::*;

const SENDER: Sender = Sender {
    node: NodeId(1),
    epoch: 10,
};

fn row(dialect: Dialect, command: Command) -> Vec<u8> {
    encode_row(dialect, &[Entry::new(command, Some(SENDER))]).expect("a common command")
}

fn register(dialect: Dialect) -> Vec<u8> {
    row(
        dialect,
        Command::RegisterNode {
            node: SENDER.node,
            node_epoch: SENDER.epoch,
            http_address: "http://n1".to_owned(),
            slots: 1,
        },
    )
}

fn started(dialect: Dialect) -> State {
    let mut state = State::new();
    state
        .apply_row(&register(dialect))
        .expect("a supported row");
    state
}

const EXPIRE: Command = Command::ExpirePreparedObjects { now_ms: 5 };

/// The rows of a generated history. Only its first registrations are kept: in dialects
/// with senders each further one moves the epoch and fails all later commands.
fn history(dialect: Dialect, commands: Vec<Command>) -> Vec<Vec<u8>> {
    let mut rows = vec![register(dialect)];
    let mut state = State::in_dialect(dialect);
    state.apply_row(&rows[0]).expect("a registration");
    for command in commands {
        if matches!(command, Command::RegisterNode { node, .. } if node == NodeId::NONE || state.node(node).is_some())
        {
            continue;
        }
        let payload = row(dialect, aimed(&state, command));
        state.apply_row(&payload).expect("its own row");
        rows.push(payload);
    }
    rows
}

fn dialect() -> impl Strategy<Value = Dialect> {
    proptest::sample::select(Dialect::ALL)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn outcomes_and_snapshots_are_consistent(dialect in dialect(), commands in sequence(60)) {
        let mut state = State::in_dialect(dialect);
        for payload in history(dialect, commands) {
            prop_assert_eq!(&encode_row(dialect, &decode_row(dialect, &payload)?)?, &payload);
            let before = state.clone();
            let outcome = state.apply_row(&payload)?.remove(0);
            let changed = outcome.is_ok_and(|applied| applied.changes != Changes::None);
            prop_assert_eq!(changed, state != before);
            prop_assert_eq!(before.first_contradiction(&state), None);
        }
        let snapshot = state.encode_snapshot();
        prop_assert_eq!(snapshot.len(), snapshot.capacity());
        prop_assert_eq!(&State::decode_snapshot_in(dialect, &snapshot)?, &state);
        prop_assert!(State::new().restore(&snapshot)?.candidates().contains(dialect));
    }

    #[test]
    fn detection_shows_only_marks_of_the_true_dialect(
        dialect in dialect(),
        commands in sequence(60),
    ) {
        let mut truth = State::in_dialect(dialect);
        let mut detected = State::new();
        for payload in history(dialect, commands) {
            truth.apply_row(&payload)?;
            detected.apply_row(&payload)?;
            prop_assert_eq!(crate::contradiction(&truth, &detected), None);
            prop_assert_eq!(crate::contradiction(&detected, &truth), None);
            for (_, id, operation) in detected.marks_after(None) {
                prop_assert_eq!(truth.mark(id).map(|mark| mark.1), Some(operation));
                prop_assert_eq!(truth.is_live(id), detected.is_live(id));
            }
        }
        let snapshot = truth.encode_snapshot();
        let matching = detected.matching_dialects(&snapshot);
        prop_assert!(matching.contains(dialect));
        detected.narrow(matching)?;
        prop_assert_eq!(detected.encode_snapshot(), snapshot);
    }
}

#[test]
fn a_registration_narrows_the_candidates() {
    for (dialect, candidates) in [
        (Dialect::Base, "base or auth"),
        (Dialect::Kafka, "kafka"),
        (Dialect::Proposer, "proposer or retention"),
    ] {
        let state = started(dialect);
        assert_eq!(state.candidates().to_string(), candidates);
        assert_eq!(state.is_dialect_confirmed(), dialect == Dialect::Base);
    }
}

#[test]
fn a_conditional_delete_turns_base_into_auth() {
    let mut state = started(Dialect::Base);
    let key = "auth/token/a".to_owned();
    let value = vec![1];
    let put = Entry::new(
        Command::PutKv {
            key: key.clone(),
            value: value.clone(),
        },
        None,
    );
    let delete = Entry {
        sender: None,
        action: Action::DeleteKvIfMatches {
            key,
            expected: value,
        },
    };
    let entries = [put, delete.clone(), delete];
    assert!(encode_row(Dialect::Base, &entries).is_err());
    let outcomes = state
        .apply_row(&encode_row(Dialect::Auth, &entries).expect("type 19"))
        .expect("auth");
    assert_eq!(outcomes[2], Err(Rejection::Redundant));
    assert_eq!(
        (state.dialect(), state.counts().keys, state.counts().nodes),
        (Dialect::Auth, 0, 1)
    );
}

#[test]
fn intermediate_formats_are_named_and_refused() {
    let place = encode_batch(&[Command::PlaceStream {
        stream: StreamId(0),
    }]);
    for (start, payload, name) in [
        (
            Dialect::Kafka,
            [&[0, 1, 0, 0, 0, 21][..], &[0; 12]].concat(),
            "`swap`",
        ),
        (
            Dialect::Proposer,
            encode_batch(&[EXPIRE]),
            "`fence` or `epochs`",
        ),
        (Dialect::Proposer, [&place[..], &[0]].concat(), "`epochs`"),
        (Dialect::Proposer, place, "`fence`"),
    ] {
        assert_eq!(
            started(start).apply_row(&payload),
            Err(DecodeError::Intermediate(name))
        );
    }
    let mut state = started(Dialect::Proposer);
    let snapshot = state.encode_snapshot();
    assert_eq!(
        State::new().restore(&snapshot[..snapshot.len() - 8]),
        Err(DecodeError::Intermediate("`fence`"))
    );
    assert!(state.may_be_intermediate());
    state
        .apply_row(&row(Dialect::Proposer, EXPIRE))
        .expect("a sender");
    assert!(!state.may_be_intermediate());
}

#[test]
fn only_a_configured_and_trusted_dialect_ends_the_ambiguity() {
    for configured in [None, Some(Dialect::Proposer), Some(Dialect::Retention)] {
        for trusted in [false, true] {
            let mut state = State::detecting(configured, trusted);
            state
                .apply_row(&register(Dialect::Proposer))
                .expect("either");
            assert_eq!(
                state.is_dialect_confirmed(),
                trusted && configured.is_some()
            );
        }
    }
    let refused = State::in_dialect(Dialect::Base).apply_row(&register(Dialect::Kafka));
    assert!(matches!(refused, Err(DecodeError::WrongDialect { .. })));
}

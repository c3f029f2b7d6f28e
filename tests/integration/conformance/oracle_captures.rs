//! Checks the oracle against every capture in `tests/fixtures`.

use aedile_tests_oracle::{
    Answer, Command, Dialect, Machine, Outcome, Rejection, Undecodable, decode_row,
};
use aedile_tests_support::conformance::captures::{Form, captures, directory, read};
use aedile_tests_support::conformance::database::rebuild;
use aedile_tests_support::conformance::sql::{self, Copy, Tables};
use aedile_tests_support::conformance::words::sha256;
use serde_json::{Value, json};

fn payload(line: &Value, keys: &[&str]) -> Vec<u8> {
    let text = keys.iter().find_map(|key| line[key].as_str());
    hex::decode(text.expect("a payload is stated")).expect("it is hex text")
}

fn answer(stated: &Value) -> Outcome {
    if stated.get("err").is_none() {
        let answer: Answer = serde_json::from_value(stated.clone()).expect("a known answer");
        return Ok(answer);
    }
    let rejection: Rejection = serde_json::from_value(stated.clone()).expect("a known error");
    assert_eq!(json!(rejection.code()), stated["code"]);
    Err(rejection)
}

/// Compares the snapshot with the expected values in `line`, and decodes it.
fn snapshot(what: &str, machine: &Machine, line: &Value, prefix: &str) -> bool {
    let bytes = machine.snapshot();
    let ours = [
        ("len", json!(bytes.len())),
        ("sha256", json!(sha256(&bytes))),
        ("hex", json!(hex::encode(&bytes))),
    ];
    let mut compared = false;
    for (field, ours) in ours {
        if let Some(stated) = line.get(format!("{prefix}_{field}")) {
            assert_eq!(&ours, stated, "{what}: {field} of the snapshot");
            compared = true;
        }
    }
    if compared && machine.dialect() == Dialect::Base {
        let restored = Machine::from_snapshot(&bytes).expect("a snapshot decodes");
        assert_eq!(restored.snapshot(), bytes, "{what}");
        let equal = line.get("roundtrip_equal").and_then(Value::as_bool);
        assert_eq!(
            equal.unwrap_or(restored == *machine),
            restored == *machine,
            "{what}"
        );
    }
    compared
}

fn lines(text: &str) -> impl Iterator<Item = Value> + '_ {
    text.lines()
        .map(|line| serde_json::from_str(line).expect("a line is JSON"))
}

/// Applies a file of sequences. Returns the numbers of results and snapshots compared.
fn sequences(dialect: Dialect, name: &str, text: &str) -> (usize, usize) {
    let (mut answers, mut snapshots) = (0, 0);
    let mut machine = Machine::new(dialect);
    let mut current = Value::Null;
    for line in lines(text).filter(|line| line.get("format").is_none()) {
        if line["seq"] != current {
            current = line["seq"].clone();
            machine = Machine::new(dialect);
        }
        let what = format!("{name}, sequence {current}, step {}", line["step"]);
        let ours = machine.apply_row(&payload(&line, &["batch_hex", "hex"]));
        let stated = line.get("results").or(line.get("res"));
        let stated = stated.and_then(Value::as_array).expect("answers");
        let stated: Vec<Outcome> = stated.iter().map(answer).collect();
        answers += stated.len();
        assert_eq!(ours, Ok(stated), "{what}");
        snapshots += usize::from(snapshot(&what, &machine, &line, "snapshot"));
        snapshots += usize::from(snapshot(&what, &machine, &line, "snap"));
    }
    (answers, snapshots)
}

/// Decodes a file of commands. Returns the numbers of valid and corrupt rows.
fn commands(text: &str) -> (usize, usize) {
    let (mut sound, mut corrupt) = (0, 0);
    for line in lines(text) {
        let ours = decode_row(&payload(&line, &["batch_hex"]));
        if line.get("corrupt").is_none() {
            let stated = match line.get("command") {
                Some(one) => json!([one]),
                None => line["commands"].clone(),
            };
            let stated: Vec<Command> = serde_json::from_value(stated).expect("known commands");
            assert_eq!(ours, Ok(stated), "{line}");
            sound += 1;
            continue;
        }
        let class = match ours.expect_err("corrupt") {
            Undecodable::UnsupportedVersion(v) => json!({"error": "UnsupportedVersion", "v": v}),
            Undecodable::UnknownCommand(v) => json!({"error": "UnknownCommand", "v": v}),
            Undecodable::Corrupt(_) | Undecodable::NotCanonical => json!({"error": "Corrupt"}),
        };
        assert_eq!(class, line["expect"], "{line}");
        corrupt += 1;
    }
    (sound, corrupt)
}

/// Checks that the oracle and `aedile-state` rebuild the same state from a captured
/// database.
fn database(name: &str, tables: &Tables) -> usize {
    let (from, mut machine) = match &tables.snapshot {
        Some((at, payload)) => (*at, Machine::from_snapshot(payload).expect("it decodes")),
        None => (0, Machine::default()),
    };
    let mut rows = 0;
    for (_, payload) in tables.rows.iter().filter(|(at, _)| *at > from) {
        machine.apply_row(payload).expect("a row decodes");
        rows += 1;
    }
    let theirs = rebuild(aedile_state::Dialect::Base, tables)
        .expect("it rebuilds")
        .state;
    assert!(machine.snapshot() == theirs.encode_snapshot(), "{name}");
    rows
}

#[test]
fn the_oracle_answers_as_picomq_did() {
    let (mut answers, mut snapshots, mut sound, mut corrupt, mut rows) = (0, 0, 0, 0, 0);
    let (directory, own) = directory();
    let dialect = match crate::captures::dialect() {
        _ if own => Dialect::Base,
        aedile_state::Dialect::Kafka => Dialect::Kafka,
        aedile_state::Dialect::Proposer => Dialect::Proposer,
        aedile_state::Dialect::Retention => Dialect::Retention,
        _ => Dialect::Base,
    };
    for capture in captures(&directory) {
        match &capture.form {
            Form::Codec | Form::Sqlite { .. } | Form::Postgres { .. }
                if dialect != Dialect::Base =>
            {
                println!("{}: the oracle reads this form only as base", capture.name);
            }
            Form::ApplySequence | Form::FuzzSequence => {
                let compared = sequences(dialect, &capture.name, &capture.text());
                answers += compared.0;
                snapshots += compared.1;
            }
            Form::Codec => {
                let compared = commands(&capture.text());
                sound += compared.0;
                corrupt += compared.1;
            }
            Form::Sqlite { .. } => {
                let tables = Copy::of(&read(&capture.path)).tables().expect("tables");
                rows += database(&capture.name, &tables);
            }
            Form::Postgres { .. } => {
                let tables = sql::dump(&capture.text()).expect("tables");
                rows += database(&capture.name, &tables);
            }
            Form::Objects { .. } => {}
            Form::Unknown { why } => panic!("{}: {why}", capture.name),
        }
    }
    println!(
        "{answers} answers, {snapshots} snapshots, {sound} and {corrupt} payloads, {rows} rows"
    );
    // `all_captures_conform` refuses another directory that has nothing to check.
    if own {
        assert!(answers > 10_000 && snapshots > 100, "too few sequences");
        assert!(
            sound >= 18 && corrupt >= 20 && rows > 2000,
            "too few captures"
        );
    }
}

#[test]
fn later_dialects_match_their_vectors() {
    let fixtures = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/dialects");
    for (dialect, name) in [
        (Dialect::Kafka, "kafka"),
        (Dialect::Proposer, "proposer"),
        (Dialect::Retention, "retention"),
    ] {
        let vectors = read(&fixtures.join(name).join("apply.jsonl.zst"));
        let vectors = String::from_utf8(vectors).expect("text");
        let (answers, snapshots) = sequences(dialect, name, &vectors);
        assert!(answers > 3000 && snapshots > 100, "too few in {name}");
    }
}

//! Decodes the name records that Aedile writes, to their last byte, as each PicoMQ release does.

use aedile_state::names;
use aedile_state::{Command, Dialect, Registry, State, StreamId};

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn number(&mut self, bytes: usize) -> u128 {
        let digits = self.0.split_off(..bytes).expect("a complete field");
        digits
            .iter()
            .fold(0, |all, byte| all << 8 | u128::from(*byte))
    }

    fn text(&mut self) -> String {
        let length = self.number(4) as usize;
        String::from_utf8(
            self.0
                .split_off(..length)
                .expect("a complete text")
                .to_vec(),
        )
        .expect("UTF-8")
    }

    /// Reads fields of these sizes, none of which may be set. Empty lists and texts are a zero length.
    fn unset(&mut self, fields: &[(&str, usize)]) {
        for &(name, bytes) in fields {
            assert_eq!(self.number(bytes), 0, "{name}");
        }
    }
}

/// The stream and the content type that PicoMQ finds under a name.
fn look_up(state: &State, name: &str) -> (u128, String) {
    let dialect = state.dialect();
    let get = |key: &str| {
        state
            .kv_get(key)
            .unwrap_or_else(|| panic!("{dialect}: no key {key}"))
    };
    let dotted = name[1..].replace('/', ".");
    let (stream, content_type, key, rest);
    if dialect.has_senders() {
        let mut fields = Fields(get(&format!("topic/{dotted}")));
        assert_eq!(
            fields.number(1),
            if dialect.has_retention() { 3 } else { 1 }
        );
        let id = fields.number(16);
        assert_eq!((fields.text(), fields.number(4)), (name.to_owned(), 1));
        content_type = fields.text();
        fields.unset(&[
            ("TTL", 9),
            ("expiry", 9),
            ("deadline", 8),
            ("sealed", 1),
            ("sealed by", 1),
        ]);
        if dialect.has_retention() {
            fields.unset(&[("retention time", 9), ("retention size", 9)])
        } else {
            fields.unset(&[("schema", 1), ("validation", 1)])
        }
        assert_eq!(get(&format!("topic-id/{id:032x}")), dotted.as_bytes());
        key = format!("log/partition/{id:032x}/0");
        let mut partition = Fields(get(&key));
        assert_eq!(partition.number(1), 1);
        stream = partition.number(8);
        rest = [fields.0, partition.0].concat();
    } else {
        let mut fields = Fields(get(name));
        assert_eq!(fields.number(1), 1);
        stream = fields.number(8);
        content_type = fields.text();
        fields.unset(&[("TTL", 9), ("expiry", 9), ("closed", 1), ("deadline", 8)]);
        fields.unset(&[("last sequence", 4), ("closed by", 1), ("producers", 4)]);
        if !dialect.is_prerelease() {
            fields.unset(&[
                ("external id", 16),
                ("Kafka producers", 4),
                ("producer offset", 8),
            ]);
            fields.unset(&[("schema", 4), ("validation", 1), ("Kafka topic", 4)]);
        }
        key = name.to_owned();
        rest = fields.0.to_vec();
    }
    assert!(rest.is_empty(), "{dialect}: {rest:?} follow the record");
    if !dialect.is_prerelease() {
        assert_eq!(get(&format!("idx/sid/{stream}")), key.as_bytes());
    }
    (stream, content_type)
}

fn put(state: &mut State, records: Result<names::Records, String>) {
    for (key, value) in records.expect("a known layout") {
        state
            .apply(&Command::PutKv { key, value })
            .expect("a valid key");
    }
}

#[test]
fn new_and_renamed_records_are_valid_in_every_release() {
    for &dialect in Dialect::ALL {
        let mut state = State::in_dialect(dialect);
        let records = names::new_name(&state, "/recovered/7", StreamId(7), 9, None);
        put(&mut state, records);
        let (stream, content_type) = look_up(&state, "/recovered/7");
        assert!(
            stream == 7 && content_type.ends_with("application/octet-stream"),
            "{dialect}"
        );

        let records = names::renamed(
            names::records_of(&state, "/recovered/7"),
            "/shop/orders",
            Some("text/csv"),
        );
        put(&mut state, records);
        let expected = content_type.replace("application/octet-stream", "text/csv");
        assert_eq!(look_up(&state, "/shop/orders"), (7, expected));
        assert_eq!(Registry::of(&state).problem(), None);
    }
}

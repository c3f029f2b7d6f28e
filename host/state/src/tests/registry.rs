//! Both layouts of the name registry.

use crate::{Command, Dialect, Registry, State, StreamId};

fn registry(dialect: Dialect, keys: &[(&str, Vec<u8>)]) -> Registry {
    let mut state = State::in_dialect(dialect);
    for (key, value) in keys {
        state
            .apply(&Command::PutKv {
                key: (*key).to_owned(),
                value: value.clone(),
            })
            .expect("a put");
    }
    Registry::of(&state)
}

fn stream(id: u64) -> Vec<u8> {
    [&[1][..], &id.to_be_bytes(), b"more"].concat()
}

fn topic(version: u8) -> Vec<u8> {
    [
        &[version][..],
        &10_u128.to_be_bytes(),
        b"\0\0\0\x09/logs/api",
        &[0; 20],
    ]
    .concat()
}

#[test]
fn topics_groups_and_indexed_streams_all_have_names() {
    let partition = |index: u8| format!("log/partition/{:032x}/{index}", 10);
    let registry = registry(
        Dialect::Retention,
        &[
            ("topic/logs.api", topic(2)),
            (&partition(0), stream(1)),
            (&partition(1), stream(2)),
            ("log/group/61", stream(3)),
            ("idx/sid/1", Vec::new()),
            ("idx/sid/4", Vec::new()),
            ("aedile/x", Vec::new()),
        ],
    );
    let names: Vec<_> = registry.iter().map(|(id, name)| (id.0, name)).collect();
    assert_eq!(
        names,
        [
            (1, "/logs/api"),
            (2, "/logs/api"),
            (3, "log/group/61"),
            (4, "idx/sid/4")
        ]
    );
    assert_eq!(registry.problem(), None);
    for spelling in ["/logs/api", "logs.api", "/logs.api"] {
        assert_eq!(
            registry.streams(spelling),
            [StreamId(1), StreamId(2)].into()
        );
    }
}

#[test]
fn without_topics_dots_and_slashes_differ() {
    let registry = registry(
        Dialect::Base,
        &[
            ("/a/b", stream(1)),
            ("/a.b", stream(2)),
            ("tmp/x", Vec::new()),
        ],
    );
    assert_eq!(registry.streams("/a.b"), [StreamId(2)].into());
    assert_eq!(registry.problem(), None);
}

#[test]
fn anything_unknown_makes_the_names_incomplete() {
    for entry in [
        ("/a", Vec::new()),
        ("/a", b"\x02\0\0\0\0\0\0\0\x01".to_vec()),
        ("/a", b"\x01\0\0".to_vec()),
        ("log/group/61", b"{}".to_vec()),
        ("topic/a", topic(3)),
        ("topic/a", topic(2)[..25].to_vec()),
        ("idx/sid/x", Vec::new()),
        ("streams/v3/a", stream(1)),
    ] {
        let key = entry.0;
        assert!(
            registry(Dialect::Base, std::slice::from_ref(&entry))
                .problem()
                .is_some(),
            "{key}"
        );
        assert!(
            registry(Dialect::Kafka, &[("/known", stream(9)), entry])
                .problem()
                .is_some(),
            "{key}"
        );
    }
}

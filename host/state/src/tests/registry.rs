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
    spelled_topic(version, "/logs/api")
}

fn spelled_topic(version: u8, name: &str) -> Vec<u8> {
    [
        &[version][..],
        &10_u128.to_be_bytes(),
        &u32::try_from(name.len()).expect("short").to_be_bytes(),
        name.as_bytes(),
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
            ("topic/logs.api", topic(3)),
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
        ("topic/a", topic(4)),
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

#[test]
fn every_record_version_and_spelling_gives_the_canonical_name() {
    let partition = format!("log/partition/{:032x}/0", 10);
    for version in 1..=3 {
        for spelling in ["/logs/audit/eu", "/logs.audit.eu", "/logs/audit.eu"] {
            let keys = [
                ("topic/logs.audit.eu", spelled_topic(version, spelling)),
                (&partition, stream(1)),
            ];
            let registry = registry(Dialect::Retention, &keys);
            assert_eq!(registry.problem(), None);
            assert_eq!(registry.name(StreamId(1)), Some("/logs/audit/eu"));
            assert_eq!(registry.internal_name(StreamId(1)), None);
        }
    }
}

#[test]
fn an_unknown_record_version_is_named() {
    let registry = registry(Dialect::Retention, &[("topic/a", topic(4))]);
    let problem = registry.problem().expect("a problem");
    assert!(problem.contains("record version 4"), "{problem}");
}

#[test]
fn internal_streams_have_no_leading_slash() {
    let keys = [
        ("/_sys/groups/61", stream(1)),
        ("/alias", stream(1)),
        ("/orders/_internal", stream(2)),
    ];
    let registry = registry(Dialect::Kafka, &keys);
    assert_eq!(registry.internal_name(StreamId(1)), Some("_sys/groups/61"));
    assert_eq!(registry.internal_name(StreamId(2)), None);
    assert_eq!(registry.streams("/_sys/groups/61"), [StreamId(1)].into());
}

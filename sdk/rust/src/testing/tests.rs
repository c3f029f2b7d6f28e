use serde::Deserialize;

use super::{Call, Host, check_manifest};
use crate::{Answer, Commands, DeleteOutcome, Failure, Operation, Plugin, Put, Report};
use crate::{State, Storage, Stream, StreamEnd, StreamRecord, Streams};

/// A plugin whose manifest is `M`.
struct With<const M: usize>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Empty {}

const GOOD: &str =
    r#"{"name":"a-1","version":"1.2.3","grants":["state"],"schedule":{"interval":"1s"}}"#;

const MANIFESTS: [&str; 7] = [
    GOOD,
    r#"{"name":"A","version":"1.2.3","grants":[],"schedule":{"interval":"1s"}}"#,
    r#"{"name":"a","version":"1.2.4","grants":[],"schedule":{"interval":"1s"}}"#,
    r#"{"name":"a","version":"1.2.3","grants":["commands"],"schedule":{"interval":"1s"}}"#,
    r#"{"name":"a","version":"1.2.3","grants":[],"schedule":{"interval":"0s"}}"#,
    r#"{"name":"a","version":"1.2.3","grants":[],"schedule":{"interval":"1s"},"author":"me"}"#,
    r#"{"name":"a","version":"1.2.3","grants":[],"schedule":{"every":"1s"}}"#,
];

impl<const M: usize> Plugin for With<M> {
    type Config = Empty;
    const MANIFEST: &'static str = MANIFESTS[M];

    fn tick(_host: &mut impl crate::Host, _config: &Empty) -> Result<Report, Failure> {
        Ok(Report::idle())
    }
}

#[test]
fn invalid_manifests_are_rejected() {
    assert_eq!(check_manifest::<With<0>>("1.2.3"), Ok(()));
    for (found, words) in [
        (check_manifest::<With<1>>("1.2.3"), "name `A`"),
        (check_manifest::<With<2>>("1.2.3"), "version 1.2.4"),
        (check_manifest::<With<3>>("1.2.3"), "grant `commands`"),
        (check_manifest::<With<4>>("1.2.3"), "interval"),
        (check_manifest::<With<5>>("1.2.3"), "author"),
        (check_manifest::<With<6>>("1.2.3"), "every"),
    ] {
        let error = found.expect_err(words);
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn a_tick_reads_the_state_as_it_was_when_it_began() {
    let mut host = Host::new("a");
    host.state.put("aedile/kv/a/x", b"1");
    host.pin();
    let entries = [Put {
        key: "aedile/kv/a/y".to_owned(),
        value: b"2".to_vec(),
    }];
    assert_eq!(host.put_kv(&entries), Ok(vec![Answer::Applied]));
    assert_eq!(host.kv_get("aedile/kv/a/y"), None);
    host.pin();
    assert_eq!(host.kv_get("aedile/kv/a/y").as_deref(), Some(&b"2"[..]));
    assert_eq!(host.put_kv_if_absent(&entries), Ok(vec![Answer::Redundant]));
}

#[test]
fn pages_respect_cursor_and_prefix() {
    let mut host = Host::new("a");
    for key in ["a/1", "a/2", "a/3", "b/1"] {
        host.state.put(key, b"");
    }
    host.pin();
    assert_eq!(host.kv_keys("a/", None, 2), ["a/1", "a/2"]);
    assert_eq!(host.kv_keys("a/", Some("a/2"), 2), ["a/3"]);
    assert_eq!(host.kv_keys("a/", Some("a/3"), 2), [""; 0]);
    assert_eq!(host.kv_keys("b/", Some("a/3"), 2), ["b/1"]);
    assert_eq!(host.pages(), 4);
}

#[test]
fn keys_of_others_are_refused_unless_their_prefix_was_granted() {
    let mut host = Host::new("a");
    let mut delete = |key: &str| {
        host.delete_kv(&[key.to_owned()])
            .expect("answers")
            .remove(0)
    };
    assert!(matches!(delete("names/x"), Answer::Rejected(_)));
    assert!(matches!(delete("aedile/kv/b/x"), Answer::Rejected(_)));
    host.kv_prefixes.push("names/".to_owned());
    let answers = host.delete_kv(&["names/x".to_owned()]);
    assert_eq!(answers, Ok(vec![Answer::Redundant]));
}

#[test]
fn a_clean_waits_for_the_bytes_and_a_failed_delete_backs_off() {
    let mut host = Host::new("a");
    for id in [1, 2] {
        host.state.mark(id, Operation::Delete);
        host.store(id, b"x");
    }
    host.pin();
    let answers = host.clean_destroyed(&[1]).expect("answers");
    assert!(matches!(&answers[0], Answer::Rejected(rule) if rule.contains("not deleted")));
    host.delete_outcomes.insert(2, DeleteOutcome::Throttled);
    let outcomes = host.delete(&[1, 2]);
    assert_eq!(
        outcomes,
        Ok(vec![DeleteOutcome::Deleted, DeleteOutcome::Throttled])
    );
    assert_eq!(host.clean_destroyed(&[1]), Ok(vec![Answer::Applied]));
    host.pin();
    assert_eq!(host.destroyed(None, 10), []);
    host.backed_off.clear();
    assert_eq!(host.destroyed(None, 10).len(), 1);
    assert_eq!(host.take_calls().len(), 3);
    assert_eq!(host.calls, [] as [Call; 0]);
}

#[test]
fn streams_are_visited_once_from_a_varying_start() {
    for count in [0, 1, 7, 2500] {
        let mut host = Host::new("a");
        let ids: Vec<_> = (0..count).map(|at| at * 3).collect();
        for &id in &ids {
            let stream = Stream {
                id,
                epoch: 0,
                start_offset: 0,
                end_offset: 0,
                opened: true,
                node: 1,
            };
            host.state.streams.insert(id, stream);
        }
        host.pin();
        let mut first = std::collections::BTreeSet::new();
        for _ in 0..20 {
            let mut streams = Streams::begin(&host);
            let given = std::iter::from_fn(|| streams.next(&host));
            let mut given: Vec<_> = given.map(|stream| stream.id).collect();
            first.extend(given.first().copied());
            given.sort_unstable();
            assert_eq!(given, ids);
            host.advance(std::time::Duration::from_millis(60_001));
        }
        assert!(first.len() as u64 >= count.min(7), "{first:?}");
    }
}

#[test]
fn records_are_paged_and_a_delete_needs_their_end() {
    let mut host = Host::new("a");
    let stream = Stream {
        id: 1,
        epoch: 0,
        start_offset: 1,
        end_offset: 2,
        opened: true,
        node: 1,
    };
    let record = |offset| StreamRecord {
        offset,
        timestamp: 0,
        key: None,
        headers: Vec::new(),
        body: None,
    };
    host.state.streams.insert(1, stream);
    host.external().names.insert(1, "/s".to_owned());
    host.external()
        .records
        .insert(1, [0, 1, 4].map(record).into());
    host.pin();
    let page = host.read_records(1, 0, 1).expect("a page");
    assert_eq!(
        (page.items, page.next_offset, page.end_offset),
        (vec![record(1)], 4, 5)
    );
    let mut delete = |end_offset| host.delete_named_at("/s", &[StreamEnd { id: 1, end_offset }]);
    assert!(matches!(delete(2), Ok(Answer::Rejected(_))));
    assert_eq!(
        [delete(5), delete(5)],
        [Ok(Answer::Applied), Ok(Answer::Redundant)]
    );
}

#[test]
fn secrets_are_listed_by_name_and_health_is_paginated() {
    use crate::{Condition, ErrorKind, Job as _, JobHealth};

    let mut host = Host::new("job");
    let kind = host.secret("key").map_err(|error| error.kind);
    assert_eq!(kind, Err(ErrorKind::NotConfigured));
    host.external().secrets.insert("key".into(), "value".into());
    assert_eq!(host.secret("key").as_deref(), Ok("value"));

    let job = |name: &str| JobHealth {
        name: name.to_owned(),
        condition: Condition::New,
        since: None,
        reason: String::new(),
        permanent: false,
        alerting: false,
        last_success: None,
        next_run: None,
        resolved: None,
        rollback: None,
    };
    host.external().jobs = vec![job("c"), job("a"), job("b")];
    assert_eq!(host.health_jobs(None, 2), Ok(vec![job("a"), job("b")]));
    assert_eq!(host.health_jobs(Some("b"), 2), Ok(vec![job("c")]));
}

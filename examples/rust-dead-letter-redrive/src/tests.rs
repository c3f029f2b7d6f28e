use std::ops::Range;

use aedile_plugin::testing::{Host, check_manifest};
use aedile_plugin::{Failure, NewRecord, Report, StreamId};

use super::Redrive;

const CONFIG: &str = r#"{"source": "/dead", "target": "/orders"}"#;
const SOURCE: StreamId = 0;
const TARGET: StreamId = 1;

fn numbered(numbers: Range<u32>) -> impl Iterator<Item = NewRecord> {
    numbers.map(|number| NewRecord::new(number.to_string()))
}

fn host(records: u32) -> Host {
    let mut host = Host::new("dead-letter-redrive");
    host.add_stream("/dead");
    host.add_records(SOURCE, numbered(0..records));
    host
}

fn finish(host: &mut Host) {
    while host.tick::<Redrive>(CONFIG).expect("a report").more {}
}

/// Asserts that the target has each number once and in order, apart from other producers' records.
fn assert_copied(host: &Host, numbers: Range<u32>) {
    let bodies = host
        .records("/orders")
        .into_iter()
        .map(|record| record.body);
    let copies = bodies.filter(|body| body.as_deref() != Some(b"other"));
    assert!(copies.eq(numbered(numbers).map(|record| record.body)));
}

fn assert_rejected(host: &mut Host, config: &str, words: &str) {
    match host.tick::<Redrive>(config) {
        Err(Failure::Reject(reason)) => assert!(reason.contains(words), "{reason}"),
        other => panic!("{other:?}"),
    }
}

fn trim_target(host: &mut Host, offset: u64) {
    let target = host.state.streams.get_mut(&TARGET).expect("a target");
    target.start_offset = offset;
}

#[test]
fn manifest_is_valid() {
    check_manifest::<Redrive>(env!("CARGO_PKG_VERSION")).expect("a valid manifest");
}

#[test]
fn a_backlog_is_copied_and_then_nothing_is_written() {
    let mut host = host(40_000);
    finish(&mut host);
    host.take_calls();
    assert_eq!(host.tick::<Redrive>(CONFIG), Ok(Report::idle()));
    assert_eq!(host.take_calls(), []);
    assert_copied(&host, 0..40_000);
}

#[test]
fn stale_progress_and_other_producers_cause_no_duplicate() {
    let mut host = host(10);
    finish(&mut host);
    let stale = host.state.kv.clone();
    for numbers in [10..3000, 3000..3001] {
        host.add_records(TARGET, vec![NewRecord::new("other"); 2500]);
        host.add_records(SOURCE, numbered(numbers.clone()));
        host.state.kv = stale.clone();
        finish(&mut host);
        assert_copied(&host, 0..numbers.end);
    }
}

#[test]
fn an_unknown_outcome_is_reported_and_not_repeated() {
    let mut host = host(3000);
    host.external().unconfirmed_appends = 1;
    let result = host.tick::<Redrive>(CONFIG);
    assert!(matches!(result, Err(Failure::Retry(retry)) if retry.reason.contains("unknown")));
    finish(&mut host);
    assert_copied(&host, 0..3000);
}

#[test]
fn a_copy_that_fails_again_keeps_its_contents_and_gets_a_new_tag() {
    let mut host = host(0);
    let mut record = NewRecord::new("a").with_header("error", "timeout");
    record.key = Some(b"k".to_vec());
    host.add_records(SOURCE, [record.clone()]);
    for offset in ["0", "1"] {
        finish(&mut host);
        let copy = NewRecord::from(host.records("/orders").pop().expect("a copy"));
        assert_eq!(copy, record.clone().with_header("redrive-0-1", offset));
        host.add_records(SOURCE, [copy]);
    }
}

#[test]
fn a_trim_is_refused_only_if_it_could_hide_copies() {
    let mut host = host(2);
    finish(&mut host);
    trim_target(&mut host, 2);
    finish(&mut host);
    host.add_records(TARGET, [NewRecord::new("other")]);
    trim_target(&mut host, 3);
    host.add_records(SOURCE, numbered(2..3));
    assert_rejected(&mut host, CONFIG, "`target-offset`");
    assert_copied(&host, 0..2);
    let config = r#"{"source": "/dead", "target": "/orders", "target-offset": 3}"#;
    host.tick::<Redrive>(config).expect("a report");
    assert_copied(&host, 0..3);
}

#[test]
fn partitions_and_loops_are_refused() {
    for name in ["/dead", "/orders"] {
        let mut host = host(1);
        host.add_stream("/orders");
        host.add_stream(name);
        assert_rejected(&mut host, CONFIG, "one partition each");
        assert_eq!(host.records("/orders"), []);
    }
    let config = r#"{"source": "/dead", "target": "/dead"}"#;
    assert_rejected(&mut host(1), config, "different streams");
}

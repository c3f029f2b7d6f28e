use std::time::Duration;

use aedile_plugin::testing::{Call, Host, check_manifest};
use aedile_plugin::{
    Answer, Failure, HostError, Report, Stream, StreamId, StreamObject, TimestampMs,
};

use super::names::{SEPARATORS, STATUS, STREAMS, TRIMS};
use super::{Config, Retention};

const HOUR: i64 = 3_600_000;

fn now() -> TimestampMs {
    aedile_plugin::host::Job::now(&Host::new("retention"))
}

/// A stream with objects of ten offsets and ten bytes each, the newest now and
/// each older one an hour older.
fn stream(host: &mut Host, id: StreamId, name: &str, count: u64, opened: bool) {
    host.state.streams.insert(
        id,
        Stream {
            id,
            epoch: 3,
            start_offset: 0,
            end_offset: count * 10,
            opened,
            node: 1,
        },
    );
    for at in 0..count {
        let object = StreamObject {
            id: id * 10_000 + at,
            start_offset: at * 10,
            end_offset: at * 10 + 10,
            size: 10,
            committed: now() - (count - 1 - at) as i64 * HOUR,
        };
        let key = (id, object.start_offset, object.id);
        host.state.stream_objects.insert(key, object);
    }
    host.state.put(STATUS, b"complete");
    if !name.is_empty() {
        host.state.put(&format!("{STREAMS}{id}/{name}"), b"");
    }
}

fn tick(host: &mut Host, config: &str) -> Report {
    host.tick::<Retention>(config).expect("a report")
}

/// The trims of one tick.
fn trims(host: &mut Host, config: &str) -> Vec<(StreamId, u64)> {
    host.take_calls();
    tick(host, config);
    let calls = host.calls.iter().map(|call| match call {
        Call::TrimStream(trims) => trims.clone(),
        other => panic!("it sent {other:?}"),
    });
    calls.flatten().collect()
}

#[test]
fn manifest_is_valid_and_config_errors_name_the_key() {
    check_manifest::<Retention>(env!("CARGO_PKG_VERSION")).expect("a valid manifest");
    for (config, expect) in [
        ("{}", "rules is empty"),
        (r#"{"rules":[]}"#, "rules is empty"),
        (
            r#"{"rules":[{"streams":"/a"}]}"#,
            "neither max-age nor max-bytes",
        ),
        (
            r#"{"rules":[{"streams":"a","max-bytes":1}]}"#,
            "begin with /",
        ),
        (
            r#"{"rules":[{"streams":"","max-bytes":1}]}"#,
            "begin with /",
        ),
        (
            r#"{"rules":[{"streams":"/a","max-bytes":0}]}"#,
            "max-bytes of /a is 0",
        ),
        (
            r#"{"rules":[{"streams":"/a","max-bytes":-1}]}"#,
            "max-bytes:",
        ),
        (
            r#"{"rules":[{"streams":"/a","max-age":"59m"}]}"#,
            "at least 1h",
        ),
        (r#"{"rules":[{"streams":"/a","max-age":"7"}]}"#, "7"),
        (
            r#"{"rules":[{"streams":"/a","max-bytes":1},{"streams":"/a","max-bytes":2}]}"#,
            "two rules",
        ),
        (r#"{"rules":[{"streams":"/a","max-bites":2}]}"#, "max-bites"),
        (r#"{"delete-unnamed-after":"23h"}"#, "at least 1d"),
        (
            r#"{"delete-unnamed-after":"1d","streams-per-tick":0}"#,
            "streams-per-tick is 0",
        ),
    ] {
        let error = Host::validate::<Retention>(config).expect_err(config);
        assert!(error.contains(expect), "{config}: {error}");
    }
    let good = r#"{"rules":[{"streams":"/","max-age":"7d"},{"streams":"/a/","max-bytes":1}]}"#;
    Host::validate::<Retention>(good).expect("good");
}

#[test]
fn keeps_data_newer_than_max_age() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/logs/a", 10, true);
    stream(&mut host, 2, "/other", 10, true);
    stream(&mut host, 3, "/logs/closed", 10, false);
    stream(&mut host, 4, "", 10, true);
    // The objects are 9, 8, … 0 hours old.
    let config = r#"{"rules":[{"streams":"/logs/","max-age":"6h"}]}"#;
    assert_eq!(trims(&mut host, config), [(1, 40)]);
    assert_eq!(trims(&mut host, config), []);
    host.advance(Duration::from_secs(3599));
    assert_eq!(trims(&mut host, config), []);
    host.advance(Duration::from_secs(1));
    assert_eq!(trims(&mut host, config), [(1, 50)]);
    host.advance(Duration::from_secs(100 * 3600));
    assert_eq!(trims(&mut host, config), [(1, 100)]);
    assert_eq!(trims(&mut host, config), []);
}

#[test]
fn trims_everything_before_an_old_object() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/a", 10, true);
    // Data in the gap between two objects is stored in shared objects.
    host.state.stream_objects.remove(&(1, 10, 10_001));
    // A compaction gave an old range a new time: it is kept until it is old again,
    // unless a later object proves that its data is older.
    let key = (1, 50, 10_005);
    host.state
        .stream_objects
        .get_mut(&key)
        .expect("there")
        .committed = now();
    let config = r#"{"rules":[{"streams":"/","max-age":"4h"}]}"#;
    assert_eq!(trims(&mut host, config), [(1, 50)]);
}

#[test]
fn keeps_at_least_max_bytes() {
    for (max, expect) in [
        (100, None),
        (99, None),
        (91, None),
        (90, Some(10)),
        (35, Some(60)),
        (1, Some(90)),
    ] {
        let mut host = Host::new("retention");
        stream(&mut host, 1, "/a", 10, true);
        let config = format!(r#"{{"rules":[{{"streams":"/","max-bytes":{max}}}]}}"#);
        let found = trims(&mut host, &config);
        assert_eq!(found.first().map(|(_, start)| *start), expect, "{max}");
        let kept = host.state.stream_objects.values();
        let start = host.state.streams[&1].start_offset;
        let kept: u64 = kept
            .filter(|object| object.end_offset > start)
            .map(|object| object.size)
            .sum();
        assert!(kept >= max, "{kept} of {max}");
        assert_eq!(trims(&mut host, &config), [], "once is enough");
    }
}

#[test]
fn a_large_object_is_not_jumped_over() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/a", 4, true);
    let key = (1, 10, 10_001);
    host.state.stream_objects.get_mut(&key).expect("there").size = 1000;
    // 1030 bytes: the first may go, the second would leave only 20 of 25.
    let config = r#"{"rules":[{"streams":"/","max-bytes":25}]}"#;
    assert_eq!(trims(&mut host, config), [(1, 10)]);
}

#[test]
fn longest_prefix_wins_and_conflicting_streams_are_skipped() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/logs/keep/a", 10, true);
    stream(&mut host, 2, "/logs/b", 10, true);
    stream(&mut host, 3, "/logs/c", 10, true);
    host.state.put(&format!("{STREAMS}3//logs/keep/c"), b"");
    let config = r#"{"rules":[{"streams":"/logs/","max-bytes":50},{"streams":"/logs/keep/","max-bytes":1000}]}"#;
    assert_eq!(trims(&mut host, config), [(2, 50)]);
    assert!(
        host.lines()[0]
            .message
            .contains("1 streams whose names match different rules")
    );
}

#[test]
fn deletes_only_old_closed_unnamed_streams() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "", 5, false);
    stream(&mut host, 2, "/named", 5, false);
    stream(&mut host, 3, "", 5, true);
    // Nothing shows how old these two are.
    stream(&mut host, 4, "", 0, false);
    stream(&mut host, 5, "", 5, false);
    host.state.streams.get_mut(&5).expect("there").end_offset = 51;
    let config = r#"{"delete-unnamed-after":"1d"}"#;
    assert_eq!(tick(&mut host, config), Report::idle());
    host.advance(Duration::from_secs(24 * 3600));
    let report = tick(&mut host, config);
    assert_eq!(report.summary, "streams: 1 deleted");
    assert_eq!(host.calls, [Call::DeleteStream(vec![1])]);
    assert_eq!(
        host.state.streams.keys().copied().collect::<Vec<_>>(),
        [2, 3, 4, 5]
    );
    assert_eq!(tick(&mut host, config), Report::idle());
}

#[test]
fn unreadable_names_block_stream_deletion() {
    for status in [None, Some(""), Some("an unknown key")] {
        let mut host = Host::new("retention");
        stream(&mut host, 1, "", 5, false);
        host.state.kv.remove(STATUS);
        if let Some(status) = status {
            host.state.put(STATUS, status.as_bytes());
        }
        host.advance(Duration::from_secs(48 * 3600));
        assert_eq!(
            tick(&mut host, r#"{"delete-unnamed-after":"1d"}"#),
            Report::idle()
        );
        assert!(host.lines()[0].message.contains("no stream is deleted"));
    }
}

#[test]
fn extreme_values_are_handled_safely() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/a", 3, true);
    for (at, size, end, committed) in [
        (0, u64::MAX, u64::MAX, i64::MIN),
        (10, u64::MAX, 0, i64::MAX),
        (20, 0, 30, 0),
    ] {
        let key = (1, at, 10_000 + at / 10);
        let object = host.state.stream_objects.get_mut(&key).expect("there");
        (object.size, object.end_offset, object.committed) = (size, end, committed);
    }
    let config =
        r#"{"rules":[{"streams":"/","max-age":"1h","max-bytes":1}],"delete-unnamed-after":"1d"}"#;
    for (_, start) in trims(&mut host, config) {
        assert!(start <= 30, "never past the end of the stream");
    }
}

#[test]
fn backlog_is_processed_in_batches() {
    let mut host = Host::new("retention");
    for id in 1..=10 {
        stream(&mut host, id, &format!("/s/{id}"), 3, true);
    }
    let config = r#"{"rules":[{"streams":"/","max-bytes":10}],"streams-per-tick":4}"#;
    let mut done = Vec::new();
    loop {
        let report = tick(&mut host, config);
        done.push(report.done);
        if !report.more {
            break;
        }
        assert!(done.len() < 10, "it asks for another tick for ever");
    }
    assert_eq!(done, [4, 4, 2]);
    host.take_calls();
    assert_eq!(tick(&mut host, config), Report::idle());
    assert_eq!(host.calls, []);
}

/// Ticks until no work remains and returns the streams trimmed or deleted per tick.
fn drain(host: &mut Host, config: &str) -> Vec<u64> {
    let mut done = Vec::new();
    loop {
        host.take_calls();
        let report = tick(host, config);
        let commands = host.calls.iter().map(|call| match call {
            Call::TrimStream(trims) => trims.len(),
            Call::DeleteStream(ids) => ids.len(),
            other => panic!("it sent {other:?}"),
        });
        let commands: usize = commands.sum();
        assert!(commands <= 10_000, "a host ends a tick of {commands}");
        done.push(report.done);
        if !report.more {
            return done;
        }
        assert!(done.len() < 100, "it asks for another tick for ever");
        host.advance(Duration::from_secs(1));
    }
}

#[test]
fn held_streams_do_not_block_others() {
    for streams_per_tick in [1, 4, 1000] {
        let mut host = Host::new("retention");
        for id in 1..=20 {
            let open = id % 2 == 0;
            let name = if open {
                format!("/{id}")
            } else {
                String::new()
            };
            stream(&mut host, id, &name, 3, open);
            if !(8..=11).contains(&id) && id != 20 {
                host.state.put(&format!("aedile/hold/stream/{id}/a"), b"");
            }
        }
        host.advance(Duration::from_secs(48 * 3600));
        let config = format!(
            r#"{{"rules":[{{"streams":"/","max-bytes":10}}],"delete-unnamed-after":"1d","streams-per-tick":{streams_per_tick}}}"#
        );
        assert_eq!(drain(&mut host, &config).iter().sum::<u64>(), 5);
        let streams = &host.state.streams;
        assert!([8, 10, 20].iter().all(|id| streams[id].start_offset == 20));
        assert!(!streams.contains_key(&9) && !streams.contains_key(&11));
        assert_eq!(streams.len(), 18);
    }
}

#[test]
fn holds_beyond_the_command_budget_starve_no_stream() {
    let mut host = Host::new("retention");
    for id in 0..10_000 {
        stream(&mut host, id, &format!("/{id}"), 2, true);
        if id != 9_999 {
            host.state.put(&format!("aedile/hold/stream/{id}/a"), b"");
        }
    }
    let mut ticks = 0;
    while host.state.streams[&9_999].start_offset == 0 {
        drain(&mut host, r#"{"rules":[{"streams":"/","max-bytes":10}]}"#);
        host.advance(Duration::from_secs(600));
        ticks += 1;
        assert!(ticks < 20, "its turn never comes");
    }
}

#[test]
fn what_is_rejected_is_counted_and_a_failure_is_a_retry() {
    let config = r#"{"rules":[{"streams":"/","max-bytes":10}]}"#;
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/a", 3, true);
    host.answers
        .push_back(Answer::Rejected("stream 1 is at epoch 4".to_owned()));
    let report = tick(&mut host, config);
    assert_eq!((report.done, report.failed, report.more), (0, 1, false));
    assert!(host.lines()[0].message.contains("epoch 4"));
    host.answers.push_back(Answer::Unknown);
    assert_eq!(
        tick(&mut host, config).summary,
        "streams: 1 with an unknown result"
    );
    host.fail_call(2, HostError::Unavailable("down".to_owned()));
    let failure = host.tick::<Retention>(config).expect_err("a failure");
    assert!(matches!(failure, Failure::Retry(retry) if retry.reason == "down"));
    let _ = Config::validate;
}

#[test]
fn prefixes_are_compared_in_canonical_form() {
    let config = r#"{"rules":[
        {"streams":"/","max-age":"1h"}, {"streams":"/logs.audit.","max-age":"6h"}
    ]}"#;
    for (separators, start) in [("/.", 40), ("/", 90)] {
        let mut host = Host::new("retention");
        host.state.put(SEPARATORS, separators.as_bytes());
        stream(&mut host, 1, "/logs/audit/eu", 10, true);
        stream(&mut host, 2, "_sys/groups/61", 10, true);
        assert_eq!(trims(&mut host, config), [(1, start)], "{separators}");
    }
}

#[test]
fn two_spellings_of_one_prefix_trim_nothing() {
    let mut host = Host::new("retention");
    host.state.put(SEPARATORS, b"/.");
    stream(&mut host, 1, "/logs/a", 10, true);
    let config = r#"{"rules":[
        {"streams":"/logs/","max-age":"6h"}, {"streams":"/logs.","max-age":"1h"}
    ]}"#;
    assert_eq!(trims(&mut host, config), []);
    assert!(host.lines()[0].message.contains("match different rules"));
}

#[test]
fn closed_streams_are_trimmed_only_through_the_api() {
    let mut host = Host::new("retention");
    stream(&mut host, 1, "/logs/quiet", 10, false);
    let config = r#"{"rules":[{"streams":"/logs/","max-age":"6h"}]}"#;
    assert_eq!(trims(&mut host, config), []);
    assert!(host.lines()[0].message.contains("set --picomq-url"));
    host.state.put(TRIMS, b"api");
    assert_eq!(trims(&mut host, config), [(1, 40)]);
}

//! JSON keys, new records and errors, as a plugin's author uses them.

use std::time::Duration;

use aedile_plugin::{
    Answer, AppendError, CallError, Error, ErrorKind, Failure, Host, HostError, NewRecord,
    NewRecordsWith, Plugin, Report, StreamId, testing,
};
use serde::de::IgnoredAny;

const CHECKPOINT: &str = "aedile/kv/job/checkpoints/in";

/// Reports the bodies of new records. Some bodies are also instructions.
struct Consumer;

impl Plugin for Consumer {
    type Config = IgnoredAny;
    const MANIFEST: &'static str = "";

    fn run(host: &mut impl Host, _: &IgnoredAny) -> Result<Report, Error> {
        let mut report = Report::idle();
        let mut records = host.new_records("/in")?;
        while let Some(record) = records.next(host)? {
            let body = String::from_utf8(record.body.unwrap_or_default())?;
            match body.as_str() {
                "break" => break,
                "write" => host.set_json("last", &record.offset)?,
                _ => {}
            }
            report.summary += &body;
        }
        if host.input().is_some() {
            return Err("failed after the loop".into());
        }
        Ok(report)
    }
}

fn add_partition(host: &mut testing::Host, bodies: &[&str]) -> StreamId {
    let id = host.add_stream("/in");
    host.add_records(id, bodies.iter().copied().map(NewRecord::new));
    id
}

fn consume(host: &mut testing::Host) -> Report {
    host.tick::<Consumer>("{}").expect("a report")
}

#[test]
fn every_partition_is_handled_and_an_idle_tick_writes_nothing() {
    let mut host = testing::Host::new("job");
    assert_eq!(consume(&mut host), Report::idle());
    let first = add_partition(&mut host, &["a", "b"]);
    add_partition(&mut host, &["c"]);
    let report = consume(&mut host);
    assert_eq!((report.summary.as_str(), report.more), ("abc", false));
    assert_eq!(host.state.kv[CHECKPOINT], br#"{"0":2,"1":1}"#);
    assert_eq!(consume(&mut host), Report::idle());
    assert_eq!(host.calls.len(), 1);
    host.add_records(first, [NewRecord::new("d")]);
    assert_eq!(consume(&mut host).summary, "d");
}

#[test]
fn a_backlog_takes_several_ticks_and_starves_no_partition() {
    let mut host = testing::Host::new("job");
    add_partition(&mut host, &["a"; 4500]);
    add_partition(&mut host, &["b"]);
    let reports = [(); 3].map(|()| consume(&mut host));
    assert!(reports[1].summary.starts_with('b'));
    let sizes = reports.map(|report| (report.summary.len(), report.more));
    assert_eq!(sizes, [(2000, true), (2000, true), (501, false)]);
}

#[test]
fn a_failure_in_or_after_the_loop_repeats_the_records() {
    let mut host = testing::Host::new("job");
    add_partition(&mut host, &["a", "write"]);
    host.answers.push_back(Answer::Unknown);
    assert!(matches!(
        host.tick::<Consumer>("{}"),
        Err(Failure::Retry(_))
    ));
    host.input = Some("{}".to_owned());
    assert!(matches!(
        host.tick::<Consumer>("{}"),
        Err(Failure::Reject(_))
    ));
    host.input = None;
    assert_eq!(consume(&mut host).summary, "awrite");
}

#[test]
fn stopping_early_saves_only_the_handled_records() {
    let mut host = testing::Host::new("job");
    add_partition(&mut host, &["write", "a", "break", "b"]);
    host.stop_after = Some(1);
    let report = consume(&mut host);
    assert_eq!((report.summary.as_str(), report.more), ("write", true));
    host.stop_after = None;
    assert_eq!(consume(&mut host).summary, "a");
    assert_eq!(host.state.kv[CHECKPOINT], br#"{"0":2}"#);
}

#[test]
fn a_trimmed_stream_continues_and_a_new_one_starts_over() {
    let mut host = testing::Host::new("job");
    let id = add_partition(&mut host, &["a"]);
    consume(&mut host);
    host.add_records(id, ["b", "c"].map(NewRecord::new));
    host.state
        .streams
        .get_mut(&id)
        .expect("a stream")
        .start_offset = 2;
    assert_eq!(consume(&mut host).summary, "c");
    assert!(host.lines()[0].message.starts_with("offsets 1..2 "));

    host.state.streams.remove(&id);
    add_partition(&mut host, &["d"]);
    assert_eq!(consume(&mut host).summary, "d");
    assert_eq!(host.state.kv[CHECKPOINT], br#"{"1":1}"#);
}

/// Reports the number of records so far. The input says how it leaves the loop.
struct Counter;

impl Plugin for Counter {
    type Config = IgnoredAny;
    const MANIFEST: &'static str = "";

    fn run(host: &mut impl Host, _: &IgnoredAny) -> Result<Report, Error> {
        let mut records = NewRecordsWith::open(host, "in", 0)?;
        while records.next(host)?.is_some() {
            records.value += 1;
            match host.input().as_deref() {
                Some("stop") => records.stop(),
                Some("break") => break,
                Some("fail") => return Err("failed".into()),
                Some("reopen") => drop(NewRecordsWith::open(host, "/in", 0)?),
                _ => {}
            }
        }
        Ok(Report {
            done: records.value,
            ..Report::idle()
        })
    }
}

fn count(host: &mut testing::Host, input: &str) -> Result<(u64, bool), Failure> {
    host.input = Some(input.to_owned());
    let report = host.tick::<Counter>("{}");
    host.input = None;
    report.map(|report| (report.done, report.more))
}

#[test]
fn a_value_joins_an_existing_checkpoint_and_outlives_the_stream() {
    let mut host = testing::Host::new("job");
    assert_eq!(count(&mut host, ""), Ok((0, false)));
    let id = add_partition(&mut host, &["a"]);
    consume(&mut host);
    host.add_records(id, ["b", "c"].map(NewRecord::new));
    assert_eq!(count(&mut host, ""), Ok((2, false)));
    assert_eq!(count(&mut host, ""), Ok((2, false)));
    assert_eq!(host.calls.len(), 2);
    host.add_records(id, [NewRecord::new("d")]);
    consume(&mut host);
    assert_eq!(
        host.state.kv[CHECKPOINT],
        br#"{"offsets":{"0":4},"value":2}"#
    );
    host.state.streams.remove(&id);
    assert_eq!(count(&mut host, ""), Ok((2, false)));
    add_partition(&mut host, &["e"]);
    assert_eq!(count(&mut host, ""), Ok((3, false)));
}

#[test]
fn a_checkpoint_of_973eee0_keeps_its_offset_and_value() {
    // Stored data: the bytes that the SDK of that release wrote.
    let released = br#"{"offsets":{"1":5},"value":10}"#;
    let mut host = testing::Host::new("job");
    host.add_stream("/other");
    add_partition(&mut host, &["a"; 7]);
    host.state.kv.insert(CHECKPOINT.into(), released.into());
    assert_eq!(count(&mut host, ""), Ok((12, false)));
}

#[test]
fn a_value_stays_exact_however_the_loop_ends() {
    let mut host = testing::Host::new("job");
    add_partition(&mut host, &["a", "b", "c"]);
    assert_eq!(count(&mut host, "stop"), Ok((1, true)));
    for input in ["break", "fail", "reopen"] {
        assert!(
            matches!(count(&mut host, input), Err(Failure::Reject(_))),
            "{input}"
        );
    }
    assert_eq!(count(&mut host, ""), Ok((3, false)));
    for damaged in [r#"{"value":1}"#, r#"{"offsets":{},"value":"x"}"#, "[]"] {
        host.state.kv.insert(CHECKPOINT.into(), damaged.into());
        assert!(
            matches!(count(&mut host, ""), Err(Failure::Reject(_))),
            "{damaged}"
        );
    }
}

#[test]
fn json_is_read_in_the_next_tick_and_a_wrong_type_names_the_key() {
    let mut host = testing::Host::new("job");
    host.set_json("a", &[1, 2]).expect("it is stored");
    assert_eq!(host.get_json::<Vec<u8>>("a"), Ok(None));
    host.pin();
    assert_eq!(host.get_json("a"), Ok(Some([1, 2])));
    let wrong = host.get_json::<String>("a");
    assert!(matches!(wrong, Err(Failure::Reject(text)) if text.contains("`aedile/kv/job/a`")));
}

#[test]
fn a_failure_has_the_message_and_the_line_of_the_question_mark() {
    let parse = || -> Result<u8, Error> { Ok("x".parse()?) };
    let line = line!() - 1;
    let reason = format!("invalid digit found in string ({}:{line})", file!());
    assert_eq!(parse().map_err(Failure::from), Err(Failure::Reject(reason)));
}

#[test]
fn transient_errors_are_still_retried() {
    let timeout = || CallError::new(ErrorKind::Timeout, "late");
    let errors: [Error; 6] = [
        timeout().into(),
        Box::<dyn std::error::Error>::from(timeout()).into(),
        Box::<dyn std::error::Error + Send + Sync>::from(timeout()).into(),
        AppendError::Unknown("late".to_owned()).into(),
        HostError::Unavailable("late".to_owned()).into(),
        Failure::retry(Duration::ZERO, "late").into(),
    ];
    let located = format!("late ({}:", file!());
    for error in errors {
        assert!(matches!(error.into(), Failure::Retry(retry) if retry.reason.contains(&located)));
    }
}

//! A POST or PATCH is sent once.

use aedile_marks::digest;
use aedile_plugin::{Answer, Declaration, HostError, OperatorRetry};

use super::*;

fn post() -> Value {
    json!({"url": URL, "method": "POST"})
}

fn retry(host: &mut Host, id: &str, declared: Option<Declaration>) {
    host.current_attempt.retry = Some(OperatorRetry {
        id: id.to_owned(),
        declared,
        is_lost: false,
    });
}

/// How many requests an attempt with this status and a further one send.
fn sent_by_two_attempts(host: &mut Host, config: &Value, status: u16) -> usize {
    let before = host.external().requests.len();
    let _ = tick(host, config, response(status, &[("retry-after", "0")]));
    let _ = tick(host, config, response(status, &[]));
    host.external().requests.len() - before
}

#[test]
fn only_four_statuses_ask_for_a_post_or_patch_again() {
    for status in 200..600 {
        let expected = 1 + usize::from(matches!(status, 408 | 425 | 429 | 503));
        for method in ["POST", "PATCH"] {
            let config = json!({"url": URL, "method": method});
            let sent = sent_by_two_attempts(&mut live_host(), &config, status);
            assert_eq!(sent, expected, "{method} {status}");
        }
    }
}

#[test]
fn other_methods_and_idempotent_jobs_are_retried_without_a_mark() {
    for (method, is_idempotent) in [("PUT", false), ("DELETE", false), ("POST", true)] {
        let mut host = live_host();
        host.current_attempt.is_idempotent = is_idempotent;
        let config = json!({"url": URL, "method": method});
        for _ in 0..2 {
            let result = tick(&mut host, &config, response(504, &[]));
            assert!(matches!(result, Err(Failure::Retry(_))), "{result:?}");
        }
        assert_eq!(host.external().requests.len(), 2);
        assert!(host.state.kv.is_empty());
    }
}

#[test]
fn a_request_is_retried_only_if_it_was_not_sent() {
    for (kind, is_sent) in [(ErrorKind::Unavailable, false), (ErrorKind::Timeout, true)] {
        let mut host = live_host();
        let error = CallError::new(kind, "no response");
        host.external().errors.push_back(error);
        let first = tick(&mut host, &post(), response(200, &[]));
        assert_eq!(matches!(first, Err(Failure::Reject(_))), is_sent);
        let second = tick(&mut host, &post(), response(200, &[]));
        assert_eq!(second.is_err(), is_sent);
    }
}

#[test]
fn each_retry_sends_once_and_a_declaration_sends_nothing() {
    let mut host = live_host();
    assert_eq!(sent_by_two_attempts(&mut host, &post(), 504), 1);
    for id in ["first", "second"] {
        retry(&mut host, id, None);
        assert_eq!(sent_by_two_attempts(&mut host, &post(), 504), 1);
    }
    retry(&mut host, "third", Some(Declaration::Done));
    tick(&mut host, &post(), response(504, &[])).expect("it is done");
    assert_eq!(host.external().requests.len(), 3);
}

#[test]
fn a_changed_request_follows_only_a_refusal() {
    for (status, sent) in [(401, 2), (500, 1)] {
        let mut host = live_host();
        tick(&mut host, &post(), response(status, &[])).expect_err("a failure");
        let fixed = json!({"url": URL, "method": "POST", "headers": {"X-Key": "new"}});
        let _ = tick(&mut host, &fixed, response(200, &[]));
        assert_eq!(host.external().requests.len(), sent);
    }
}

#[test]
fn nothing_is_sent_without_a_confirmed_mark_or_after_unmarked_attempts() {
    let mut host = live_host();
    host.answers.push_back(Answer::Unknown);
    tick(&mut host, &post(), response(200, &[])).expect_err("no mark");
    assert!(host.external().requests.is_empty());
    tick(&mut host, &post(), response(200, &[])).expect("a further attempt");

    let mut host = live_host();
    host.current_attempt.has_earlier_effects = true;
    assert_eq!(sent_by_two_attempts(&mut host, &post(), 200), 0);
    retry(&mut host, "first", None);
    assert_eq!(sent_by_two_attempts(&mut host, &post(), 200), 1);
}

#[test]
fn random_faults_never_deliver_more_often_than_an_operator_has_asked() {
    let mut total = 0;
    for seed in 0..500_u64 {
        let mut draws =
            (0_u64..).map(|n| digest([&seed.to_le_bytes()[..], &n.to_le_bytes()]) >> 20);
        let mut draw = |below: u64| (draws.next().expect("endless") % below) as usize;
        let mut host = live_host();
        let (mut delivered, mut retries) = ([0; 3], [0; 3]);
        for _ in 0..40 {
            let run = draw(3);
            retries[run] += usize::from(draw(6) == 0);
            host.current_run.id = format!("run-{run}");
            host.current_attempt.retry = None;
            if retries[run] > 0 {
                retry(&mut host, &format!("{run}-{}", retries[run]), None);
            }
            // A crash loses every write from some point on.
            let (calls, outage) = (host.calls.len(), draw(6));
            for call in (outage..4).filter(|_| outage < 2) {
                host.fail_call(calls + call, HostError::Unavailable("gone".to_owned()));
            }
            let status = [200, 429, 503, 500, 504, 409][draw(6)];
            let config = json!({"url": URL, "body": draw(2).to_string()});
            let before = host.external().requests.len();
            let _ = tick(&mut host, &config, response(status, &[]));
            if !matches!(status, 429 | 503) {
                delivered[run] += host.external().requests.len() - before;
            }
            assert!(delivered[run] <= 1 + retries[run], "seed {seed}");
        }
        total += delivered.iter().sum::<usize>();
    }
    assert!(total > 1500, "{total}");
}

use std::time::Duration;

use aedile_plugin::testing::Host;
use aedile_plugin::{Condition, Incident, Job as _, JobHealth, Response, Rollback, RunTrigger};
use serde_json::{Value, json};

use crate::PagerDuty;

const KEY: &str = "0123456789abcdef0123456789abcdef";

fn host(first_run: &str) -> Host {
    let mut host = Host::new("pagerduty.ops");
    host.current_run.id = first_run.to_owned();
    host.external().secrets.insert("pd".into(), KEY.into());
    host
}

fn set(host: &mut Host, condition: Condition) -> &mut JobHealth {
    let job = JobHealth {
        name: "sql.a".to_owned(),
        condition,
        since: Some(host.now()),
        reason: format!("see https://a.example {}", "@".repeat(2000)),
        permanent: true,
        alerting: true,
        last_success: None,
        next_run: None,
        resolved: None,
        rollback: None,
    };
    host.external().jobs = vec![job];
    &mut host.external().jobs[0]
}

fn answer(status: u16) -> Response {
    Response {
        status,
        headers: Vec::new(),
        body: KEY.into(),
    }
}

fn sent(host: &mut Host, title: &str) -> Vec<Value> {
    host.advance(Duration::from_secs(10));
    let config = json!({"secret": "pd", "title": title}).to_string();
    host.tick::<PagerDuty>(&config).expect("a success");
    let requests = host.external().requests.drain(..);
    let bodies = requests.map(|request| {
        assert_eq!(request.url, "https://events.pagerduty.com/v2/enqueue");
        serde_json::from_slice::<Value>(&request.body).expect("JSON")
    });
    bodies
        .inspect(|body| assert_eq!(body["routing_key"], KEY))
        .collect()
}

#[test]
fn a_job_has_one_incident_whatever_the_title_and_no_other_cluster_shares_it() {
    let mut own = host("run-1");
    let mut keys = Vec::new();
    for (condition, action) in [
        (Condition::Late, "trigger"),
        (Condition::Failing, "trigger"),
        (Condition::Ok, "resolve"),
        (Condition::Failing, "trigger"),
        (Condition::Off, "resolve"),
    ] {
        set(&mut own, condition);
        let [event] = sent(&mut own, action).try_into().expect("one event");
        assert_eq!(event["event_action"], action);
        keys.push(event["dedup_key"].clone());
        own.current_run.id.push('1');
    }
    keys.dedup();
    assert_eq!(keys.len(), 1);

    let mut other = host("run-2");
    set(&mut other, Condition::Failing);
    let event = sent(&mut other, &"@".repeat(60)).remove(0);
    assert_ne!(event["dedup_key"], keys[0]);
    let summary = event["payload"]["summary"].as_str().expect("text");
    assert!(summary.len() <= 1024 && summary.contains("sql.a"));
    assert!(!summary.contains("https://") && !summary.contains("@@"));
}

#[test]
fn a_rollback_pages_nobody_and_a_test_resolves_itself() {
    let mut host = host("run-1");
    assert!(sent(&mut host, "A").is_empty());
    let at = host.now() + 1;
    set(&mut host, Condition::Ok).rollback = Some(Rollback {
        revision: 2,
        at,
        reason: "a trap".to_owned(),
    });
    host.current_run.trigger = RunTrigger::Request;
    let [trigger, resolve] = sent(&mut host, "A").try_into().expect("two events");
    assert_eq!(trigger["payload"]["class"], "test");
    assert_eq!(resolve["event_action"], "resolve");
    assert_eq!(trigger["dedup_key"], resolve["dedup_key"]);
}

#[test]
fn a_missing_or_wrong_key_drops_nothing_and_is_not_quoted() {
    let (mut host, config) = (host("run-1"), json!({"secret": "pd"}).to_string());
    set(&mut host, Condition::Failing);
    let secrets = std::mem::take(&mut host.external().secrets);
    host.tick::<PagerDuty>(&config).expect_err("no key");
    host.external().secrets = secrets;
    host.external().responses = [answer(400)].into();
    let failure = host.tick::<PagerDuty>(&config).expect_err("a wrong key");
    assert!(!failure.to_string().contains(KEY));
    host.external().requests.clear();
    assert_eq!(sent(&mut host, "A").len(), 1);

    let pasted = json!({"secret": format!(" {KEY}")}).to_string();
    let error = Host::validate::<PagerDuty>(&pasted).expect_err("a key");
    assert!(error.contains("`secret`") && !error.contains(KEY));
}

#[test]
fn the_incident_of_a_test_that_fails_halfway_is_resolved_later() {
    for status in [400, 429] {
        let mut host = host("run-1");
        host.current_run.trigger = RunTrigger::Request;
        host.external().responses = [answer(202), answer(status)].into();
        let trigger = sent(&mut host, "A").remove(0);
        host.current_run.trigger = RunTrigger::Schedule;
        let [resolve] = sent(&mut host, "A").try_into().expect("one event");
        assert_eq!(resolve["event_action"], "resolve");
        assert_eq!(resolve["dedup_key"], trigger["dedup_key"]);
        assert!(sent(&mut host, "A").is_empty());
    }
}

#[test]
fn the_incident_of_a_removed_job_is_resolved_after_five_minutes() {
    let mut host = host("run-1");
    set(&mut host, Condition::Failing);
    let trigger = sent(&mut host, "A").remove(0);
    let jobs = std::mem::take(&mut host.external().jobs);
    assert!((0..30).all(|_| sent(&mut host, "A").is_empty()));
    let [resolve] = sent(&mut host, "A").try_into().expect("one event");
    assert_eq!(resolve["event_action"], "resolve");
    assert_eq!(resolve["dedup_key"], trigger["dedup_key"]);

    host.external().jobs = jobs;
    assert_eq!(sent(&mut host, "A")[0]["event_action"], "trigger");
}

#[test]
fn of_the_problems_that_are_already_over_only_a_failure_pages() {
    for (condition, events) in [(Condition::Late, 0), (Condition::Failing, 2)] {
        let mut host = host("run-1");
        assert!(sent(&mut host, "A").is_empty());
        let since = host.now() + 1;
        set(&mut host, Condition::Ok).resolved = Some(Incident {
            condition,
            since,
            until: since + 1,
            reason: String::new(),
        });
        assert_eq!(sent(&mut host, "A").len(), events);
    }
}

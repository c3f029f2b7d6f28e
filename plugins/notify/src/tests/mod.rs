mod formats;

use std::time::Duration;

use aedile_plugin::testing::Host;
use aedile_plugin::{
    Answer, Condition, Failure, Header, Host as _, Incident, Job as _, JobHealth, Redirects,
    Report, Response, Rollback, RunTrigger, State as _,
};
use serde_json::{Value, json};

use crate::Notify;

const OWN: &str = "notify.ops";
const URL: &str = "https://hooks.example.com/s3cret";
const INTERVAL: Duration = Duration::from_secs(10);
const MAX_PENDING: usize = 20;
const NOTHING: [&str; 0] = [];

struct Cluster {
    host: Host,
    config: Value,
}

impl Cluster {
    /// A notifier that has not ticked yet.
    fn new(mut config: Value) -> Self {
        config["url"] = URL.into();
        let mut host = Host::new(OWN);
        host.current_run.id = "run-1".to_owned();
        Self { host, config }
    }

    fn started() -> Self {
        let mut cluster = Self::new(json!({"format": "json"}));
        assert_eq!(cluster.events(), NOTHING);
        cluster
    }

    /// Time passes, so that every change has a time of its own.
    fn change(&mut self, name: &str, condition: Condition) -> &mut JobHealth {
        self.host.advance(Duration::from_millis(1));
        let now = self.host.now();
        let jobs = &mut self.host.external().jobs;
        let position = jobs.iter().position(|job| job.name == name);
        let before = position.map(|position| jobs.swap_remove(position));
        let before = before.as_ref();
        let ended = before.filter(|job| job.alerting).map(|job| Incident {
            condition: job.condition,
            since: job.since.expect("a start"),
            until: now,
            reason: job.reason.clone(),
        });
        let is_problem = matches!(condition, Condition::Failing | Condition::Late);
        jobs.push(JobHealth {
            name: name.to_owned(),
            condition,
            since: is_problem.then_some(now),
            reason: if is_problem { "no answer" } else { "" }.to_owned(),
            permanent: condition == Condition::Failing,
            alerting: is_problem,
            last_success: (condition == Condition::Ok)
                .then_some(now)
                .or_else(|| before?.last_success),
            next_run: None,
            resolved: ended.or_else(|| before?.resolved.clone()),
            rollback: before.and_then(|job| job.rollback.clone()),
        });
        jobs.last_mut().expect("a job")
    }

    fn fail_for_now(&mut self, name: &str) -> &mut JobHealth {
        let job = self.change(name, Condition::Failing);
        (job.permanent, job.alerting) = (false, false);
        job
    }

    fn roll_back(&mut self, name: &str) {
        let job = self.change(name, Condition::Ok);
        job.rollback = job.last_success.map(|at| Rollback {
            revision: 7,
            at,
            reason: "a trap".to_owned(),
        });
    }

    fn tick(&mut self) -> Result<Report, Failure> {
        self.host.advance(INTERVAL);
        self.host.tick::<Notify>(&self.config.to_string())
    }

    /// Ticks while the receiver gives this status.
    fn tick_refused(&mut self, status: u16) -> Result<Report, Failure> {
        self.host.external().responses = vec![response(status); 100].into();
        let result = self.tick();
        self.host.external().responses.clear();
        self.take_messages();
        result
    }

    fn take_messages(&mut self) -> Vec<Value> {
        let requests = self.host.external().requests.drain(..);
        requests
            .map(|request| serde_json::from_slice(&request.body).expect("JSON"))
            .collect()
    }

    /// Completes a run, and checks that the next one is idle.
    fn messages(&mut self) -> Vec<Value> {
        assert!((0..20).any(|_| !self.tick().expect("a success").more));
        let messages = self.take_messages();
        self.host.calls.clear();
        assert_eq!(self.tick(), Ok(Report::idle()));
        assert_eq!(self.host.calls, []);
        assert!(self.take_messages().is_empty());
        messages
    }

    fn message(&mut self) -> Value {
        let [message] = self.messages().try_into().expect("one message");
        message
    }

    fn events(&mut self) -> Vec<String> {
        self.messages().iter().flat_map(events_of).collect()
    }

    fn keys(&self) -> Vec<String> {
        self.host
            .kv_keys(&format!("aedile/kv/{OWN}/jobs/"), None, 10)
    }
}

fn response(status: u16) -> Response {
    let pause = Header {
        name: "retry-after".to_owned(),
        value: "30".to_owned(),
    };
    Response {
        status,
        headers: vec![pause],
        body: Vec::new(),
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

fn events_of(message: &Value) -> Vec<String> {
    let events = message["events"].as_array().expect("a list").iter();
    events
        .map(|event| format!("{} {}", text(&event["job"]), text(&event["event"])))
        .collect()
}

#[test]
fn each_change_is_reported_once_even_between_two_ticks() {
    use Condition::{Failing, Late, New, Off, Ok};
    // The notifier runs after each inner list.
    let cases: [(&[&[Condition]], &str); 12] = [
        (&[&[New], &[Ok], &[Off], &[Ok]], ""),
        (&[&[Failing], &[], &[Ok]], "failing recovered"),
        (&[&[Failing, Ok]], "failing recovered"),
        (&[&[Late, Ok]], "late recovered"),
        (&[&[Late], &[New]], "late"),
        (&[&[Late], &[Failing], &[Ok]], "late failing recovered"),
        (&[&[Late], &[Failing, Ok]], "late failing recovered"),
        (&[&[Failing], &[Ok, Failing]], "failing recovered failing"),
        (&[&[Failing, Ok, Late]], "failing recovered late"),
        (
            &[&[Failing], &[Ok, Failing, Ok]],
            "failing recovered failing recovered",
        ),
        (&[&[Failing], &[Off], &[Failing]], "failing off failing"),
        (&[&[Failing, Off], &[Ok]], "failing off"),
    ];
    for (steps, expected) in cases {
        let (mut cluster, mut events) = (Cluster::started(), Vec::new());
        for step in steps {
            for condition in *step {
                cluster.change("job", *condition);
            }
            events.extend(cluster.events());
        }
        assert_eq!(events.join(" ").replace("job ", ""), expected, "{steps:?}");
    }
}

#[test]
fn a_late_job_that_then_fails_has_not_recovered() {
    let mut cluster = Cluster::started();
    cluster.change("a", Condition::Ok);
    cluster.change("a", Condition::Late);
    assert_eq!(cluster.events(), ["a late"]);
    cluster.fail_for_now("a");
    assert_eq!(cluster.events(), NOTHING);
}

#[test]
fn a_new_notifier_or_filter_reports_current_problems_but_no_old_news() {
    let mut cluster = Cluster::new(json!({"format": "json", "jobs": ["sql.*", " backup"]}));
    cluster.change("sql.old", Condition::Failing);
    cluster.roll_back("sql.old");
    for name in ["sql.now", "sql", "backup", "backups", OWN] {
        cluster.change(name, Condition::Failing);
    }
    assert_eq!(cluster.events(), ["backup failing", "sql.now failing"]);
    cluster.roll_back("sql.old");
    cluster.roll_back("backups");
    assert_eq!(cluster.events(), ["sql.old rolled-back"]);
    cluster.config["jobs"] = json!(["*"]);
    assert_eq!(cluster.events(), ["sql failing"]);
}

#[test]
fn wait_replaces_the_hosts_patience_with_a_failure_that_may_pass() {
    let mut cluster = Cluster::started();
    cluster.fail_for_now("a");
    assert_eq!(cluster.events(), NOTHING);
    cluster.config["wait"] = "20s".into();
    assert_eq!(cluster.events(), ["a failing"]);

    cluster.config["wait"] = "1h".into();
    cluster.fail_for_now("passing").alerting = true;
    cluster.fail_for_now("lasting").alerting = true;
    cluster.change("permanent", Condition::Failing);
    cluster.change("slow", Condition::Late);
    cluster.host.advance(Duration::from_mins(30));
    assert_eq!(cluster.events(), ["permanent failing", "slow late"]);
    cluster.change("passing", Condition::Ok);
    cluster.host.advance(Duration::from_mins(30));
    assert_eq!(cluster.events(), ["lasting failing"]);
}

#[test]
fn events_outlast_an_outage_during_which_retries_write_nothing() {
    let mut cluster = Cluster::started();
    cluster.change("a", Condition::Failing);
    cluster.tick().expect("it gathers");
    cluster.tick_refused(400).expect_err("a refusal");
    cluster.host.calls.clear();
    for status in [302, 400, 401, 403, 404, 413, 429, 500, 503] {
        let Err(Failure::Retry(retry)) = cluster.tick_refused(status) else {
            panic!("no retry after {status}")
        };
        assert_eq!(retry.after_ms, 30_000);
        assert!(!retry.reason.contains("s3cret"));
    }
    assert_eq!(cluster.host.calls, []);
    assert_eq!(
        cluster.host.external().http_options[0].redirects,
        Redirects::Manual
    );
    for condition in [Condition::Ok, Condition::Late, Condition::Ok] {
        cluster.change("a", condition);
        cluster.host.advance(Duration::from_hours(48));
        cluster.tick_refused(503).expect_err("an outage");
    }
    assert_eq!(
        cluster.events(),
        ["a failing", "a recovered", "a late", "a recovered"]
    );
}

#[test]
fn a_job_that_flaps_during_an_outage_keeps_its_latest_events_and_counts_the_others() {
    let mut cluster = Cluster::started();
    for round in 0..MAX_PENDING {
        cluster.change("a", Condition::Failing);
        cluster.change("a", Condition::Ok);
        assert_eq!(cluster.tick_refused(503).is_err(), round > 0);
    }
    let message = cluster.message();
    assert_eq!(message["dropped"], MAX_PENDING);
    assert_eq!(
        events_of(&message),
        ["a failing", "a recovered"].repeat(MAX_PENDING / 2)
    );
}

#[test]
fn a_delivery_that_was_not_recorded_is_repeated_with_the_same_ids() {
    let mut cluster = Cluster::started();
    cluster.change("a", Condition::Failing);
    cluster.tick().expect("it gathers");
    cluster.change("a", Condition::Ok);
    cluster.host.answers.push_back(Answer::Unknown);
    cluster.tick().expect_err("a lost write");
    let first = cluster.take_messages().remove(0);
    assert_eq!(cluster.message()["events"], first["events"]);
    assert_ne!(first["events"][0]["id"], first["events"][1]["id"]);
}

#[test]
fn a_hundred_jobs_that_fail_across_ticks_are_named_in_one_message() {
    let mut cluster = Cluster::new(json!({}));
    let names = Vec::from_iter((0..100).map(|number| format!("http.tenant-reindex-{number:03}")));
    for group in names.chunks(30) {
        for name in group {
            cluster.change(name, Condition::Failing);
        }
        cluster.tick().expect("it gathers");
    }
    let message = cluster.message();
    assert!(
        names
            .iter()
            .all(|name| text(&message["text"]).contains(name))
    );
}

#[test]
fn a_trickle_of_failures_holds_a_message_for_two_minutes() {
    let mut cluster = Cluster::started();
    let sent = (0..100).position(|number| {
        cluster.change(&format!("job.{number}"), Condition::Failing);
        cluster.tick().expect("a success").done > 0
    });
    assert_eq!(sent, Some(12));
}

#[test]
fn a_thousand_jobs_with_the_longest_texts_fit_in_one_json_message() {
    let mut cluster = Cluster::started();
    for number in 0..1000 {
        cluster
            .change(&format!("j{number:063}"), Condition::Failing)
            .reason = "\"".repeat(2000);
    }
    let message = cluster.message();
    assert_eq!(events_of(&message).len(), 1000);
    assert!(message.to_string().len() < 1_000_000);
}

#[test]
fn events_that_do_not_fit_follow_in_further_messages() {
    let mut cluster = Cluster::started();
    for number in 0..1600 {
        cluster.change(&format!("job.{number}"), Condition::Failing);
    }
    cluster.host.external().responses = [response(413)].into();
    let sizes: Vec<_> = cluster
        .messages()
        .iter()
        .map(|message| events_of(message).len())
        .collect();
    assert_eq!(sizes, [1000, 500, 500, 600]);
}

#[test]
fn only_a_status_that_a_message_could_cause_splits_it() {
    for (statuses, requests) in [
        (&[400, 403, 406, 413, 422, 500][..], 3),
        (&[302, 401, 404, 410, 429, 502, 503], 1),
    ] {
        for &status in statuses {
            let mut cluster = Cluster::started();
            cluster.change("a", Condition::Failing);
            cluster.change("b", Condition::Failing);
            cluster.tick().expect("it gathers");
            cluster.host.external().responses = [response(status)].into();
            assert_eq!(cluster.tick().is_ok(), requests > 1);
            assert_eq!(cluster.take_messages().len(), requests, "{status}");
        }
    }
}

#[test]
fn lateness_that_only_a_freeze_has_caused_is_not_reported() {
    let frozen = "after a freeze, a due run has not started";
    let mut cluster = Cluster::started();
    cluster.change("before", Condition::Late);
    assert_eq!(cluster.events(), ["before late"]);
    for name in ["quick", "slow", "stuck"] {
        cluster.change(name, Condition::Late).reason = frozen.to_owned();
    }
    cluster.change("failing", Condition::Failing).reason = frozen.to_owned();
    cluster.change("quick", Condition::Ok);
    cluster.change("before", Condition::Ok);
    assert_eq!(cluster.events(), ["before recovered", "failing failing"]);
    cluster.change("slow", Condition::Ok);
    assert_eq!(cluster.events(), NOTHING);

    // Later, the host no longer blames the freeze, or no longer knows of it.
    for job in &mut cluster.host.external().jobs {
        job.reason.clear();
        job.resolved
            .iter_mut()
            .for_each(|ended| ended.reason.clear());
    }
    assert_eq!(cluster.events(), ["stuck late"]);
}

#[test]
fn a_request_sends_a_test_and_a_pass_does_not_gather() {
    let mut cluster = Cluster::started();
    cluster.host.current_run.trigger = RunTrigger::Request;
    cluster.tick().expect("a test");
    assert_eq!(cluster.take_messages()[0]["test"], true);
    cluster.change("a", Condition::Failing);
    let report = cluster.tick_refused(404).expect("a report");
    assert_eq!((report.done, report.failed, report.more), (0, 1, false));

    cluster.host.current_run.trigger = RunTrigger::Pass;
    cluster.change("b", Condition::Failing);
    assert!(!cluster.tick().expect("a message").more);
    let message = cluster.message();
    assert_eq!(message["test"], false);
    assert_eq!(events_of(&message), ["a failing", "b failing"]);
}

#[test]
fn a_missing_job_is_remembered_for_a_day() {
    let mut cluster = Cluster::started();
    cluster.change("a", Condition::Failing);
    assert_eq!(cluster.events(), ["a failing"]);
    let listed = cluster.host.external().jobs.clone();
    for jobs in [Vec::new(), listed, Vec::new()] {
        cluster.host.external().jobs = jobs;
        assert_eq!(cluster.events(), NOTHING);
        assert_eq!(cluster.keys().len(), 1);
    }
    cluster.host.advance(Duration::from_hours(24));
    assert_eq!(cluster.events(), NOTHING);
    assert_eq!(cluster.keys(), NOTHING);
}

#[test]
fn damaged_keys_are_replaced() {
    let mut cluster = Cluster::started();
    cluster.change("a", Condition::Failing);
    cluster.change("b", Condition::Ok);
    for key in ["setup", "jobs/a", "jobs/b"] {
        cluster.host.set_json(key, "damaged").expect("a write");
    }
    assert_eq!(cluster.events(), ["a failing"]);
    assert_eq!(cluster.host.lines().len(), 3);
}

#[test]
fn mistakes_in_the_configuration_name_their_key_but_no_secret() {
    for (key, value) in [
        ("url", json!("hooks.slack.com/s3cret")),
        ("url", json!("https://user:s3cret@example.com")),
        ("format", json!("pagerduty")),
        ("title", json!(" ")),
        ("title", json!("a\nb")),
        ("wait", json!("5")),
        ("jobs", json!([])),
        ("jobs", json!([""])),
        ("jobs", json!(["*.eu"])),
        ("jobs", json!(["a,b"])),
    ] {
        let mut config = json!({"url": URL});
        config[key] = value;
        let error = Host::validate::<Notify>(&config.to_string()).expect_err(key);
        assert!(
            error.contains(&format!("`{key}`")) && !error.contains("s3cret"),
            "{error}"
        );
    }
}

#[test]
fn a_failing_job_is_reported_again_for_a_run_that_may_have_committed() {
    let mut cluster = Cluster::started();
    cluster.change("sql.charge", Condition::Failing);
    assert_eq!(cluster.events(), ["sql.charge failing"]);
    for (digit, error, messages) in [("a", "a lost reply", 1), ("a", "a trap", 0), ("b", "", 1)] {
        let reason = format!(
            "{error}; settle it with `aedile runs retry {}`",
            digit.repeat(32)
        );
        cluster.host.external().jobs[0].reason = reason;
        assert_eq!(cluster.events().len(), messages);
    }
}

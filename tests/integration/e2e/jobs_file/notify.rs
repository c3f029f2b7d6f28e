//! The job `notify` on real nodes.

use aedile_tests_support::databases::Kind;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::mock_api::{Api, Request};
use serde_json::{Value, json};

use super::{Project, each};

const NOTIFIER: &str = "notify.ops";
const JOB: &str = "http.nightly";

fn notifier(url: &str, format: &str) -> String {
    format!(
        "[[job]]\nname = '{NOTIFIER}'\nschedule = {{ interval = '500ms' }}\n\
         config = {{ url = '{url}', format = '{format}', jobs = ['job', 'http.*', 'notify.*'] }}\n"
    )
}

fn body(request: &Request) -> Value {
    serde_json::from_str(request.text.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_and_its_recovery_reach_the_receiver_although_the_leader_is_killed() {
    let (service, receiver) = (Api::start(), Api::start());
    let origins = [
        format!("{JOB}={}", service.url()),
        format!("{NOTIFIER}={}", receiver.url()),
    ];
    let project = Project::new(Kind::Sqlite, &format!("http-allow = {origins:?}")).await;
    let job = format!(
        "[[job]]\nname = '{JOB}'\nschedule.on-demand = true\nconfig.url = '{}'\n",
        service.url()
    );
    let applied = project.apply(0, &(job + &notifier(&receiver.url(), "json")), &["--yes"]);
    let preflights = each(&applied["jobs"], "preflight");
    assert_eq!(each(&preflights, "unseen"), json!([[], []]));
    let run_job = async |status: &str, code| {
        let request = project.request(JOB);
        service.receive(&[]).await.reply(status).await;
        project.outcome(code, &request);
    };
    let mut first = project.site.leader("a").await;
    let _second = project.site.node("b");

    run_job("404 Not Found", 6).await;
    let unanswered = receiver.receive(&[JOB, "404"]).await;
    let failure = body(&unanswered)["events"].take();
    assert_eq!(each(&failure, "event"), json!(["failing"]));
    // A dry run has no health to report.
    let reports = project.site.command(0, &["plan"])["reports"].take();
    let planned = reports.as_array().unwrap().last().unwrap();
    assert!(
        planned["unseen"]
            .as_array()
            .unwrap()
            .contains(&json!("health"))
    );
    first.crash();

    for status in ["503 Service Unavailable", "200 OK"] {
        let repeated = receiver.receive(&[]).await;
        assert_eq!(body(&repeated)["events"], failure);
        repeated.reply(status).await;
    }
    run_job("200 OK", 0).await;
    let next = receiver.receive(&[JOB]).await;
    let recovery = body(&next)["events"].take();
    assert_eq!(each(&recovery, "event"), json!(["recovered"]));
    assert_eq!(each(&recovery, "since"), each(&failure, "since"));
    next.reply("200 OK").await;

    // A test would carry any event that is left.
    project.request(NOTIFIER);
    let test = body(&receiver.receive(&[]).await);
    assert_eq!((&test["test"], &test["events"]), (&json!(true), &json!([])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_requested_run_sends_a_test_to_the_secret_url() {
    let (receiver, secret) = (Api::start(), tempfile::NamedTempFile::new().unwrap());
    let url = receiver.url();
    std::fs::write(&secret, format!("{url}/services/dummy-s3cret\n")).unwrap();
    let origins = format!(
        "http-allow = ['notify.*={url} @url=file:{}']",
        secret.path().display()
    );
    let project = Project::new(Kind::Sqlite, &origins).await;
    project.apply(0, &notifier(&url, "slack"), &["--yes"]);
    let node = project.site.leader("a").await;
    for (status, code) in [
        ("302 Found\r\nLocation: /login", 6),
        ("404 Not Found", 6),
        ("200 OK", 0),
    ] {
        let request = project.request(NOTIFIER);
        let test = receiver.receive(&["POST /services/dummy-s3cret "]).await;
        assert!(body(&test)["text"].as_str().unwrap().contains(NOTIFIER));
        test.reply(status).await;
        assert!(
            !project
                .outcome(code, &request)
                .to_string()
                .contains("s3cret")
        );
    }
    assert!(!node.log().contains("s3cret"));
    let unlisted = Api::start();
    project.apply(6, &notifier(&unlisted.url(), "slack"), &["--yes"]);
    unlisted.assert_idle();
    receiver.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_rollback_is_reported() {
    let receiver = Api::start();
    let origins = format!("http-allow = ['notify.*={}']", receiver.url());
    let project = Project::new(Kind::Sqlite, &origins).await;
    let deploy = |module: Module| {
        let file = project.write("job.wasm", &module.bytes);
        project.plugin(&["deploy", &file, "--force", "--grant=commands.put-kv"]);
    };
    project.apply(0, &notifier(&receiver.url(), "json"), &["--yes"]);
    deploy(Module::noter("job", "1.0.0", "key", "value"));
    let _node = project.site.leader("a").await;
    project.request(NOTIFIER);
    receiver.receive(&[]).await.reply("200 OK").await;

    deploy(Module::trapping("job", "2.0.0"));
    let message = body(&receiver.receive(&["revision 2"]).await);
    assert_eq!(each(&message["events"], "event"), json!(["rolled-back"]));
}

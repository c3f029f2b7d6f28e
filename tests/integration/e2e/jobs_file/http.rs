//! The job `http` against a real socket.

mod once;
mod redirects;

use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::{Api, Request};
use aedile_tests_support::wait::until;
use serde_json::Value;

use super::Project;

const JOB: &str = "http.hook";

fn entry(name: &str, api: &Api, schedule: &str) -> String {
    format!(
        "[[job]]\nname = '{name}'\nschedule = {{ {schedule} }}\n\
         config = {{ url = '{}/{name}', body = {{ full = true }}, timeout = '60s' }}\n",
        api.url()
    )
}

async fn deployed(api: &Api, schedule: &str) -> Project {
    let origins = format!("http-allow = ['http.*={}']", api.url());
    let project = Project::new(Kind::Sqlite, &origins).await;
    project.apply(0, &entry(JOB, api, schedule), &["--yes"]);
    project
}

fn key_of(request: &Request) -> String {
    let mut lines = request.text.lines();
    let key = lines.find_map(|line| line.strip_prefix("idempotency-key: "));
    key.unwrap().to_owned()
}

fn pass(project: &Project, name: &str) -> Node {
    let flags = ["--until-idle", "--only", JOB, &project.site.config_flag()];
    Node::start(name, project.dir.path(), &flags)
}

async fn exit_code(mut pass: Node) -> Option<i32> {
    until("the end of the pass", BOUND, async || pass.ended())
        .await
        .0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_pass_sends_one_request_and_fails_on_an_error_status() {
    let api = Api::start();
    let project = deployed(&api, "interval = '1h'").await;
    let expected = ["POST /http.hook ", "application/json", "{\"full\":true}"];
    for (status, code) in [("204 No Content", 0), ("404 Not Found", 6), ("500 Oops", 6)] {
        let running = pass(&project, &status[..3]);
        api.receive(&expected).await.reply(status).await;
        assert_eq!(exit_code(running).await, Some(code), "{status}");
    }
    project.plugin(&["run", JOB, "--force"]);
    let running = pass(&project, "requested");
    api.receive(&expected).await.reply("200 OK").await;
    assert_eq!(api.finish(running).await, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_instances_own_origin_takes_precedence_over_the_pattern() {
    let (api, secrets) = (Api::start(), tempfile::tempdir().unwrap());
    let rule = |plugin: &str, token: &str| {
        let file = secrets.path().join(token);
        std::fs::write(&file, token).unwrap();
        format!("{plugin}={} X-Token=file:{}", api.url(), file.display())
    };
    let rules = [
        rule("http.a", "own-a"),
        rule("http.*", "shared"),
        rule("http.c", "own-c"),
    ];
    let project = Project::new(Kind::Sqlite, &format!("http-allow = {rules:?}")).await;
    let jobs = [
        ("http.a", "own-a"),
        ("http.b", "shared"),
        ("http.c", "own-c"),
    ];
    let file = jobs
        .map(|(name, _)| entry(name, &api, "interval = '1h'"))
        .concat();
    project.apply(0, &file, &["--yes"]);
    let flags = ["--until-idle", &project.site.config_flag()];
    let running = Node::start("pass", project.dir.path(), &flags);
    for (name, token) in jobs {
        api.receive(&[name, token]).await.reply("200 OK").await;
    }
    assert_eq!(api.finish(running).await, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_repeats_an_idempotent_request_with_the_same_key() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true").await;
    project.plugin(&["set", JOB, "--idempotent"]);
    let mut first = project.site.leader("a").await;
    let request = project.request(JOB);
    let unanswered = api.receive(&[]).await;
    let _second = project.site.node("b");
    first.crash();

    let repeated = api.receive(&[]).await;
    assert_eq!(key_of(&repeated), key_of(&unanswered));
    repeated.reply("200 OK").await;
    let outcome = project.outcome(0, &request);
    assert_eq!(outcome["run"]["run_id"], key_of(&unanswered));

    project.request(JOB);
    assert_ne!(key_of(&api.receive(&[]).await), key_of(&unanswered));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_outlasts_the_leader_a_change_and_the_run() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true").await;
    let is_retrying = |shown: &Value| shown["request"]["state"] == "retrying";
    let mut first = project.site.leader("a").await;
    let request = project.request(JOB);
    api.receive(&[])
        .await
        .reply("429 Slow Down\r\nRetry-After: 86400")
        .await;
    project
        .await_request(&request, "a retry", is_retrying)
        .await;
    first.crash();
    project.site.command(0, &["runs", "cancel", &request]);

    project.apply(0, &entry(JOB, &api, "interval = '1s'"), &["--yes"]);
    let mut second = project.site.leader("b").await;
    let another = project.request(JOB);
    project
        .await_request(&another, "a retry", is_retrying)
        .await;
    assert_eq!(second.stop(), Some(0));
    project.site.command(0, &["runs", "cancel", &another]);
    assert_eq!(exit_code(pass(&project, "early")).await, Some(6));

    project.plugin(&["keys", "delete", JOB, "retry-after"]);
    let running = pass(&project, "released");
    api.receive(&[]).await.reply("200 OK").await;
    assert_eq!(api.finish(running).await, Some(0));
}

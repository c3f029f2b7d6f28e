//! A POST is not sent again once it may have arrived.

use aedile_tests_support::binary;
use aedile_tests_support::port::Port;

use super::*;

fn has_failed(shown: &Value) -> bool {
    shown["request"]["state"] == "failed"
}

async fn await_outcome(project: &Project, outcome: &str) {
    let has_it = async || {
        let runs = project.site.command(0, &["runs", "--plugin", JOB]);
        (runs["runs"][0]["outcome"] == outcome).then_some(())
    };
    until(outcome, BOUND, has_it).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_crash_only_a_retry_sends_the_request_again() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true").await;
    let mut first = project.site.leader("a").await;
    let request = project.request(JOB);
    let unanswered = api.receive(&[]).await;
    let _second = project.site.node("b");
    first.crash();
    let failed = project.outcome(6, &request);
    assert_eq!(failed["request"]["may_have_committed"], true);

    let retry = project.site.command(0, &["runs", "retry", &request]);
    let repeated = api.receive(&[]).await;
    assert_eq!(key_of(&repeated), key_of(&unanswered));
    repeated.reply("504 Gateway Timeout").await;
    project.outcome(6, retry["request"]["id"].as_str().unwrap());

    let declare = ["runs", "retry", &request, "--done", "--wait=2m"];
    project.site.command(0, &declare);
    assert_eq!(project.plugin(&["show", JOB])["health"]["state"], "ok");
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_answer_to_the_request_itself_decides_whether_it_is_in_doubt() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true, attempts = 1").await;
    let _leader = project.site.leader("a").await;
    let unlisted = Api::start();
    let to_unlisted = format!("308 Moved\r\nLocation: {}", unlisted.url());
    for (answers, is_in_doubt) in [
        (&["401 Unauthorized"][..], false),
        (&["503 Unavailable"], false),
        (&["307 Moved\r\nLocation: /other", "429 Slow Down"], false),
        (&[&*to_unlisted], false),
        (&["301 Moved\r\nLocation: /other"], true),
        (&["302 Found\r\nLocation: /login"], true),
        (&["303 See Other\r\nLocation: /result"], true),
        (&["409 Conflict"], true),
    ] {
        let queued = project.plugin(&["run", JOB, "--force"]);
        for answer in answers {
            api.receive(&[]).await.reply(answer).await;
        }
        let failed = project.outcome(6, queued["request"]["id"].as_str().unwrap());
        let found = &failed["request"]["may_have_committed"];
        assert_eq!(*found, is_in_doubt, "{answers:?}");
    }
    unlisted.assert_idle();
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_gets_no_connection_is_retried() {
    let (closed, silent) = (Port::reserve().unwrap(), Port::reserve().unwrap());
    // It accepts connections, but never begins TLS.
    let _listener = silent.listen().unwrap();
    let origins = [
        format!("http://{}", closed.address()),
        format!("https://{}", silent.address()),
    ];
    let rules = origins.clone().map(|origin| format!("http.*={origin}"));
    let project = Project::new(Kind::Sqlite, &format!("http-allow = {rules:?}")).await;
    let _leader = project.site.leader("a").await;
    for origin in origins {
        let file = format!(
            "[[job]]\nname = '{JOB}'\nschedule.on-demand = true\n\
             config = {{ url = '{origin}', method = 'POST', timeout = '1s' }}"
        );
        project.apply(0, &file, &["--yes"]);
        let request = project.request(JOB);
        let is_decided =
            |shown: &Value| has_failed(shown) || shown["request"]["attempts"].as_u64() >= Some(2);
        let shown = project.await_request(&request, "a retry", is_decided).await;
        assert!(!has_failed(&shown), "{shown}");
        project.site.command(0, &["runs", "cancel", &request]);
        let cancelled = project.outcome(6, &request);
        assert_eq!(cancelled["request"]["may_have_committed"], false);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scheduled_run_in_doubt_ends_even_without_a_limit_on_attempts() {
    let api = Api::start();
    let project = deployed(&api, "interval = '1h'").await;
    project.plugin(&["set", JOB, "--attempts=none"]);
    let _leader = project.site.leader("a").await;
    let sent = api.receive(&[]).await;
    let run_id = key_of(&sent);
    sent.reply("502 Bad Gateway").await;
    await_outcome(&project, "failed").await;
    let health = &project.plugin(&["show", JOB])["health"];
    assert_eq!(health["state"], "failing");
    assert!(health["reason"].as_str().unwrap().contains(&run_id));

    let retry = project.site.command(0, &["runs", "retry", &run_id]);
    api.receive(&[&run_id]).await.reply("200 OK").await;
    project.outcome(0, retry["request"]["id"].as_str().unwrap());
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_that_names_a_job_does_not_repeat_a_run_in_doubt() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true").await;
    for crashes in [false, true] {
        let mut first = pass(&project, "first");
        let sent = api.receive(&[]).await;
        let run_id = key_of(&sent);
        if crashes {
            first.crash();
        } else {
            sent.reply("504 Gateway Timeout").await;
            assert_eq!(exit_code(first).await, Some(6));
        }
        for name in ["second", "third"] {
            assert_eq!(exit_code(pass(&project, name)).await, Some(6));
        }
        binary::run_for(2, &["plugin", "run", JOB, &project.site.config_flag()]);
        let health = &project.plugin(&["show", JOB])["health"];
        assert_eq!(health["state"], "failing");
        assert!(health["reason"].as_str().unwrap().contains(&run_id));

        project
            .site
            .command(0, &["runs", "retry", &run_id, "--done"]);
        assert_eq!(exit_code(pass(&project, "retry")).await, Some(0));
    }
    api.assert_idle();
}

/// A file with one job under this name, which runs once when it is new.
fn group_of(name: &str, api: &Api) -> String {
    let entry = entry(JOB, api, "interval = '1h'");
    format!("group = 'g'\n{}", entry.replacen(JOB, name, 1))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_removal_nor_a_rename_ends_a_run_or_its_doubt_unnoticed() {
    const NEW: &str = "http.renamed";
    let api = Api::start();
    let project = Project::new(
        Kind::Sqlite,
        &format!("http-allow = ['http.*={}']", api.url()),
    )
    .await;
    let apply = |code, name| project.apply(code, &group_of(name, &api), &["--yes", "--prune"]);
    apply(0, JOB);
    let _leader = project.site.leader("a").await;
    api.receive(&[]).await.reply("503 Unavailable").await;
    await_outcome(&project, "retry").await;
    apply(2, NEW);

    // A change ends the delay before the next attempt.
    project.plugin(&["set", JOB, "--limit=memory=32MiB"]);
    api.receive(&[]).await.reply("504 Gateway Timeout").await;
    await_outcome(&project, "failed").await;
    apply(2, NEW);

    for name in [JOB, NEW] {
        project.plugin(&["remove", JOB]);
        apply(0, name);
        binary::run_for(2, &["plugin", "run", name, &project.site.config_flag()]);
    }
    let request = project.plugin(&["run", NEW, "--force"]);
    api.receive(&[]).await.reply("200 OK").await;
    project.outcome(0, request["request"]["id"].as_str().unwrap());
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_a_removal_has_cut_short_binds_the_renamed_job() {
    const NEW: &str = "http.renamed";
    let api = Api::start();
    let project = deployed(&api, "interval = '1h'").await;
    let mut first = project.site.leader("a").await;
    let unanswered = api.receive(&[]).await;
    first.crash();
    project.plugin(&["remove", JOB]);
    project.apply(0, &group_of(NEW, &api), &["--yes"]);
    binary::run_for(2, &["plugin", "run", NEW, &project.site.config_flag()]);

    let warnings = project.site.command(0, &["status"])["warnings"].to_string();
    assert!(warnings.contains(&key_of(&unanswered)), "{warnings}");

    let _leader = project.site.leader("b").await;
    for flags in [&["--force"][..], &[]] {
        let request = project.plugin(&[&["run", NEW], flags].concat());
        api.receive(&[]).await.reply("200 OK").await;
        project.outcome(0, request["request"]["id"].as_str().unwrap());
    }
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crashed_pass_binds_the_renamed_job() {
    const NEW: &str = "http.renamed";
    let api = Api::start();
    let origins = format!("http-allow = ['http.*={}']", api.url());
    let project = Project::new(Kind::Sqlite, &origins).await;
    let on_demand = group_of(JOB, &api).replace("interval = '1h'", "on-demand = true");
    project.apply(0, &on_demand, &["--yes"]);
    let mut first = pass(&project, "first");
    let unanswered = api.receive(&[]).await;
    first.crash();
    let renamed = group_of(NEW, &api);
    project.apply(2, &renamed, &["--yes", "--prune", "--wait=1s"]);

    project.plugin(&["remove", JOB]);
    project.apply(0, &renamed, &["--yes"]);
    binary::run_for(2, &["plugin", "run", NEW, &project.site.config_flag()]);
    let warnings = project.site.command(0, &["status"])["warnings"].to_string();
    assert!(warnings.contains(&key_of(&unanswered)), "{warnings}");
    // Its interval counts from the crashed run.
    binary::run_for(0, &["run", "--until-idle", &project.site.config_flag()]);
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_request_follows_a_crashed_pass_that_no_leader_has_seen() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true").await;
    let mut first = pass(&project, "first");
    let unanswered = api.receive(&[]).await;
    first.crash();
    let request = project.plugin(&["run", JOB, "--force"]);
    let _leader = project.site.leader("a").await;
    let forced = api.receive(&[]).await;
    assert_ne!(key_of(&forced), key_of(&unanswered));
    forced.reply("200 OK").await;
    project.outcome(0, request["request"]["id"].as_str().unwrap());
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rename_waits_for_an_attempt_in_progress() {
    let api = Api::start();
    let origins = format!("http-allow = ['http.*={}']", api.url());
    let project = Project::new(Kind::Sqlite, &origins).await;
    project.apply(0, &group_of(JOB, &api), &["--yes"]);
    let _leader = project.site.leader("a").await;
    let sent = api.receive(&[]).await;
    let file = project.write("jobs.toml", group_of("http.renamed", &api));
    let rename = [
        "apply",
        &file,
        "--yes",
        "--prune",
        &project.site.config_flag(),
    ];
    binary::run_for(2, &[&rename[..], &["--wait=1s"]].concat());

    let mut command = binary::unconfigured("sh");
    command.args(["-c", r#"exec "$0" "$@" >&2"#]);
    command.arg(binary::path()).args(rename);
    let renaming = Node::of(command, "apply", project.dir.path());
    let is_waiting = async || renaming.log().contains("before renaming").then_some(());
    until("the wait for the attempt", BOUND, is_waiting).await;
    sent.reply("200 OK").await;
    assert_eq!(exit_code(renaming).await, Some(0));
    let runs = project.site.command(0, &["runs", "--plugin", JOB]);
    assert_eq!(runs["runs"][0]["outcome"], "done");
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_job_can_take_its_former_name_to_settle_a_run() {
    let api = Api::start();
    let project = deployed(&api, "interval = '1h'").await;
    let _leader = project.site.leader("a").await;
    let sent = api.receive(&[]).await;
    let run_id = key_of(&sent);
    sent.reply("504 Gateway Timeout").await;
    await_outcome(&project, "failed").await;
    project.plugin(&["remove", JOB]);
    for name in ["http.renamed", JOB] {
        project.apply(0, &group_of(name, &api), &["--yes", "--prune"]);
    }
    let settle = ["runs", "retry", &run_id, "--done", "--wait=2m"];
    project.site.command(0, &settle);
    api.assert_idle();
}

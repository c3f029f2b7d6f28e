//! The job follows a redirect only if that keeps its method.

use super::*;

fn redirect(status: u16, location: &str) -> String {
    format!("{status} Moved\r\nLocation: {location}")
}

fn job(config: &str) -> String {
    format!("[[job]]\nname = '{JOB}'\nschedule.on-demand = true\nconfig = {{ {config} }}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redirect_that_would_change_the_method_is_the_answer() {
    let api = Api::start();
    let project = deployed(&api, "on-demand = true").await;
    let _leader = project.site.leader("a").await;
    for (method, status, accepted, is_followed, code) in [
        ("POST", 302, 200, false, 6),
        ("POST", 303, 303, false, 0),
        ("POST", 308, 200, true, 0),
        ("DELETE", 303, 200, false, 6),
        ("PUT", 301, 200, true, 0),
        ("GET", 303, 200, true, 0),
    ] {
        let url = api.url();
        let config =
            format!("url = '{url}', method = '{method}', accepted-statuses = [{accepted}]");
        project.apply(0, &job(&config), &["--yes"]);
        let queued = project.plugin(&["run", JOB, "--force"]);
        let first = api.receive(&[&format!("{method} / ")]).await;
        first.reply(&redirect(status, "/next")).await;
        if is_followed {
            let second = api.receive(&[&format!("{method} /next ")]).await;
            second.reply("200 OK").await;
        }
        project.outcome(code, queued["request"]["id"].as_str().unwrap());
    }
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_follow_a_redirect_only_within_their_origin() {
    let (api, other, secrets) = (Api::start(), Api::start(), tempfile::tempdir().unwrap());
    let file = |name: &str, value: &str| {
        let path = secrets.path().join(name);
        std::fs::write(&path, value).unwrap();
        format!("file:{}", path.display())
    };
    let url = file("url", &format!("{}/s3cret-path/hook", api.url()));
    let token = file("token", "s3cret-token");
    let rules = [
        format!("{JOB}={} @url={url} X-Token={token}", api.url()),
        format!("{JOB}={} X-Token={token}", other.url()),
    ];
    let project = Project::new(Kind::Sqlite, &format!("http-allow = {rules:?}")).await;
    let config = format!(
        "url = '{}', body = 'work', headers.Cookie = 's3cret-cookie'",
        api.url()
    );
    project.apply(0, &job(&config), &["--yes"]);
    let _leader = project.site.leader("a").await;
    let request = project.request(JOB);
    for (start, location) in [
        ("POST /s3cret-path/hook ", "moved"),
        ("POST /s3cret-path/moved ", &other.url()),
    ] {
        let expected = [start, "s3cret-token", "s3cret-cookie", "work"];
        let sent = api.receive(&expected).await;
        sent.reply(&redirect(307, location)).await;
    }
    let sent = other.receive(&["POST / ", "work"]).await;
    assert!(!sent.text.contains("s3cret"), "{}", sent.text);
    sent.reply(&redirect(302, "/login?session=s3cret")).await;
    let failed = project.outcome(6, &request).to_string();
    assert!(
        failed.contains(&format!("{}/login", other.url())),
        "{failed}"
    );
    assert!(!failed.contains("s3cret"), "{failed}");
}

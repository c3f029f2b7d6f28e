//! Jobs behind Tinyproxy.

use std::fs;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::certificates::Certificates;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::port::{Port, closed_port};
use aedile_tests_support::tools::program;
use aedile_tests_support::wait::until;
use tokio::net::TcpStream;

use super::Project;

const PASSWORD: &str = "dummy-s3cret";

fn entry(name: &str, url: &str) -> String {
    format!(
        "[[job]]\nname = 'http.{name}'\nschedule.on-demand = true\n\
         config = {{ url = '{url}', show-response = true }}\n"
    )
}

/// Starts a server, which ends when the result is dropped.
async fn serve(project: &Project, name: &str, args: &[&str], port: &Port) -> Node {
    let mut command = program(name);
    command.args(args);
    let server = Node::of(command, name, project.dir.path());
    until(name, BOUND, async || {
        TcpStream::connect(port.address()).await.ok()
    })
    .await;
    server
}

async fn start(project: &Project, variables: &[(&str, &str)]) -> Node {
    let flags = ["--standalone", &project.site.config_flag()];
    let name = format!("n{}", fs::read_dir(&project.dir).unwrap().count());
    let node = Node::start_with(&name, project.dir.path(), &flags, variables);
    logged(&node, "leading").await;
    node
}

/// Requests a run, and waits until the job is failing for a reason with this text.
async fn fails_with(project: &Project, job: &str, text: &str) -> String {
    project.request(job);
    let reason = async || {
        let reason = project.plugin(&["show", job])["health"]["reason"].to_string();
        reason.contains(text).then_some(reason)
    };
    until(text, BOUND, reason).await.0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Tinyproxy and OpenSSL"]
async fn requests_go_through_a_proxy_with_a_login_unless_their_host_is_excepted() {
    let (api, certificates) = (Api::start(), Certificates::generate());
    let (proxy_port, tls_port) = (Port::reserve().unwrap(), Port::reserve().unwrap());
    let (plain, secure) = (api.url(), format!("https://{}", tls_port.address()));
    let near = plain.replace("127.0.0.1", "localhost");
    let origins = [&plain, &secure, &near].map(|url| format!("http.*={url}"));
    let config = format!("http-allow = {origins:?}\nhttp-proxy-except = ['localhost']");
    let project = Project::new(Kind::Sqlite, &config).await;
    let unlisted = format!("http://127.0.0.1:{}", closed_port());
    let jobs = [
        ("plain", &plain),
        ("secure", &secure),
        ("untrusted", &secure),
        ("near", &near),
        ("unlisted", &unlisted),
    ];
    let jobs = jobs.map(|(name, url)| entry(name, url)).concat();
    project.apply(0, &jobs, &["--yes", "--force"]);

    let proxy_log = project.write("proxy.log", "");
    let settings = format!(
        "Listen 127.0.0.1\nPort {}\nBasicAuth jobs {PASSWORD}\nLogLevel Connect\nLogFile \"{proxy_log}\"\n",
        proxy_port.number()
    );
    let settings = project.write("tinyproxy.conf", settings);
    let _proxy = serve(&project, "tinyproxy", &["-d", "-c", &settings], &proxy_port).await;
    let [cert, key, ca] =
        ["server.crt", "server.key", "ca.crt"].map(|file| certificates.path(file));
    let address = tls_port.address().to_string();
    let args = [
        "s_server", "-www", "-accept", &address, "-cert", &cert, "-key", &key,
    ];
    let _origin = serve(&project, "openssl", &args, &tls_port).await;

    let url = format!("http://jobs:{PASSWORD}@{}", proxy_port.address());
    let by_url = [("AEDILE_HTTP_PROXY", &*url)];
    let by_env = [("AEDILE_HTTP_PROXY", "env"), ("ALL_PROXY", &url)];
    for (round, setting) in [&by_url[..], &by_env].into_iter().enumerate() {
        let variables = [setting, &[("SSL_CERT_FILE", &ca)]].concat();
        let mut node = start(&project, &variables).await;
        for (job, is_proxied) in [("http.plain", true), ("http.near", false)] {
            let id = project.request(job);
            let request = api.receive(&[]).await;
            assert_eq!(request.text.contains("tinyproxy"), is_proxied);
            assert!(!request.text.to_lowercase().contains("proxy-authorization"));
            // Squid's error pages quote the login like this.
            let page = format!("Basic am9iczpkdW1teS1zM2NyZXQ= of jobs:{PASSWORD}");
            request.reply_with("404 Not Found", &page).await;
            let outcome = project.outcome(6, &id).to_string();
            assert!(outcome.contains("Basic ***") && !outcome.contains(PASSWORD));
        }
        project.outcome(0, &project.request("http.secure"));
        project.outcome(6, &project.request("http.unlisted"));
        let seen = fs::read_to_string(&proxy_log).unwrap();
        assert_eq!(
            seen.matches(&format!("CONNECT {address}")).count(),
            round + 1
        );
        assert!(!seen.contains(&unlisted));

        let check = binary::run_with(&["check", &project.site.config_flag()], &variables);
        let printed = String::from_utf8([check.stdout, check.stderr].concat()).unwrap();
        assert!(printed.contains(&proxy_port.address().to_string()));
        assert!(!(printed + &node.log()).contains(PASSWORD));
        node.stop();
    }

    let mut node = start(&project, &by_url).await;
    fails_with(&project, "http.untrusted", "SSL_CERT_FILE").await;
    node.stop();

    let anonymous = proxy_port.address().to_string();
    let _node = start(&project, &[("AEDILE_HTTP_PROXY", &anonymous)]).await;
    for job in ["http.plain", "http.secure"] {
        let error = fails_with(&project, job, &anonymous).await;
        assert!(error.contains("login"));
    }
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unused_proxy_variable_is_named_by_check_and_by_a_failed_connection() {
    let (proxy, url) = (Api::start(), format!("http://127.0.0.1:{}", closed_port()));
    let project = Project::new(Kind::Sqlite, &format!("http-allow = ['http.*={url}']")).await;
    project.apply(0, &entry("job", &url), &["--yes"]);
    let value = proxy.url().replace("://", &format!("://jobs:{PASSWORD}@"));
    let variable = ("HTTP_PROXY", &*value);
    let args = ["check", "--json", &project.site.config_flag()];
    for (setting, warns) in [("", true), ("off", false)] {
        let report = binary::json_with(0, &args, &[variable, ("AEDILE_HTTP_PROXY", setting)]);
        assert_eq!(report.to_string().contains("HTTP_PROXY is"), warns);
        assert!(!report.to_string().contains(PASSWORD));
    }
    let _node = start(&project, &[variable]).await;
    let error = fails_with(&project, "http.job", "HTTP_PROXY").await;
    assert!(!error.contains(PASSWORD));
    proxy.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_resolves_names_but_opens_no_protected_address() {
    let (proxy, admin) = (Api::start(), Port::reserve().unwrap());
    let (far, own) = (
        "http://hooks.invalid",
        format!("http://localhost:{}", admin.number()),
    );
    let config = format!("http-allow = ['http.*={far}', 'http.*={own}']");
    let project = Project::new(Kind::Sqlite, &config).await;
    let jobs = entry("far", far) + &entry("own", &own);
    project.apply(0, &jobs, &["--yes", "--force"]);
    let listener = admin.address().to_string();
    for (url, is_reachable) in [(proxy.url(), true), (own, false)] {
        let variables = [("AEDILE_HTTP_PROXY", &*url), ("AEDILE_ADMIN", &listener)];
        let mut node = start(&project, &variables).await;
        project.outcome(6, &project.request("http.own"));
        let id = project.request("http.far");
        if is_reachable {
            let request = proxy.receive(&["GET http://hooks.invalid/ "]).await;
            request.reply("200 OK").await;
        }
        let outcome = project.outcome(if is_reachable { 0 } else { 6 }, &id);
        assert_eq!(
            outcome.to_string().contains("admin listener"),
            !is_reachable
        );
        node.stop();
    }
    proxy.assert_idle();
}

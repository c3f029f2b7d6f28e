//! A real Prometheus server with the example configuration.

use aedile_tests_admin::{Client, TOKEN};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::port::Port;
use aedile_tests_support::tools::{passes, program, text};
use aedile_tests_support::wait::until;

use crate::start;

/// Sends enough requests with an invalid token to trigger `AedileTokenGuessed`.
async fn send_invalid_tokens(client: &Client) {
    let client = client.with("not-the-token-of-the-tests");
    for _ in 0..30 {
        let reply = client.ask("GET", "/api/v1/status", &[], None).await;
        assert_eq!(reply.status, 401, "{}", reply.body);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_scrapes_a_node_as_configured_and_raises_an_alert() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    let (_node, client) = start(&env, "anna", &[]).await;
    let dir = env.dir().join("prometheus");
    std::fs::create_dir(&dir).unwrap();
    let token = dir.join("token");
    std::fs::write(&token, TOKEN).unwrap();
    std::fs::write(
        dir.join("alerts.yaml"),
        text("examples/monitoring/alerts.yaml"),
    )
    .unwrap();
    let shipped = text("examples/monitoring/prometheus.yml");
    let (head, _) = shipped.split_once("\n      - targets:").unwrap();
    let head = head.replace("/etc/prometheus/aedile-token", token.to_str().unwrap());
    let config = dir.join("prometheus.yml");
    // Scrape every second instead of every minute.
    let quick = "global: {scrape_interval: 1s, evaluation_interval: 1s}";
    let targets = format!("      - targets: [\"{}\"]", client.address);
    std::fs::write(&config, format!("{quick}\n{head}\n{targets}\n")).unwrap();
    passes(program("promtool").args(["check", "config"]).arg(&config));

    let port = Port::reserve().unwrap();
    let address = port.address();
    let log = std::fs::File::create(dir.join("log")).unwrap();
    let mut server = tokio::process::Command::from(program("prometheus"))
        .arg(format!("--config.file={}", config.display()))
        .arg(format!(
            "--storage.tsdb.path={}",
            dir.join("data").display()
        ))
        .arg(format!("--web.listen-address={address}"))
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let found = async |query: &str| {
        let url = format!("http://{address}");
        let ask = program("promtool")
            .args(["query", "instant", &url, query])
            .output()
            .unwrap();
        (ask.status.success() && !ask.stdout.is_empty()).then_some(())
    };
    let refused = r#"aedile_admin_refused_total{reason="token"} == 0"#;
    until("a scrape", BOUND, async || found(refused).await).await;
    send_invalid_tokens(&client).await;
    let alert = r#"ALERTS{alertname="AedileTokenGuessed",alertstate="firing"}"#;
    until("the alert", BOUND, async || found(alert).await).await;
    server.kill().await.unwrap();
}

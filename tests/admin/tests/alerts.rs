//! Reproduces the cause of each alert on a real node and checks that exactly the expected
//! alerts fire.

use std::collections::BTreeSet;

use aedile_tests_admin::{Client, Recording, TOKEN};
use aedile_tests_support::binary::Node;
use aedile_tests_support::catalog::faults;
use aedile_tests_support::chaos::nodes::offset_by;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, Environment, closed_port};
use aedile_tests_support::leases::Native;
use aedile_tests_support::picomq::Picomq;
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::tools::{passes, program, text};
use aedile_tests_support::wait::until;
use serde_json::json;

use crate::start;

const GONE: &[&str] = &["AedileNoNode"];
const ONE_GONE: &[&str] = &["AedileNodeGone"];
const UNHEALTHY: &[&str] = &[
    "AedileConflicts",
    "AedileObjectsParked",
    "AedilePluginFails",
    "AedilePluginQuarantined",
    "AedilePluginRefused",
    "AedileTokenGuessed",
];
const STOPPED: &[&str] = &[
    "AedileClockOff",
    "AedileDeletesStuck",
    "AedileReservationsStuck",
];
const NATIVE: &[&str] = &["AedileDeletesStuck"];
const CUT_OFF: &[&str] = &[
    "AedileNobodyLeads",
    "AedileNotReady",
    "AedileRenewalsMissed",
];
const POISONED: &[&str] = &["AedileLogStopped", "AedileNobodyLeads", "AedileNotReady"];
const RESTARTING: &[&str] = &["AedileLeaseChangesHands"];
const FROZEN: &[&str] = &["AedileFrozen"];
const UNHELD: &[&str] = &["AedileNamedLeaseUnheld"];
const LOST: &[&str] = &["AedileHeldDataLost"];
const JUMPED: &[&str] = &["AedileClockJumped", "AedileClockOff"];
const BREAKER: &[&str] = &["AedileOrphanBreaker"];
const BACKUP: &[&str] = &["AedileBackupStale"];
const UNCOMMITTED: &[&str] = &["AedileUncommittedRecords"];
const TWO_LEADERS: &[&str] = &["AedileTwoLead"];

/// A running node and its recorded metrics.
struct Monitored {
    _node: Node,
    client: Client,
    samples: Recording,
}

impl Monitored {
    async fn new(node: Node) -> Self {
        Self {
            client: Client::of(&node).await,
            _node: node,
            samples: Recording::every(15),
        }
    }

    async fn start(env: &Environment, args: &[&str]) -> Self {
        Self::new(start(env, "anna", args).await.0).await
    }

    /// Starts a node whose wall clock is shifted by `seconds`.
    async fn with_clock_offset(env: &Environment, seconds: &str, args: &[&str]) -> Self {
        let storage = env.storage();
        let common = [
            ["--meta-url", env.url()],
            ["--storage", &storage],
            ["--admin", "127.0.0.1:0"],
        ];
        let args = [common.as_flattened(), args].concat();
        let variables = offset_by(seconds);
        let variables = variables
            .each_ref()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        Self::new(Node::start_with("anna", env.dir(), &args, &variables)).await
    }

    async fn until(&mut self, done: impl Fn(&Recording) -> bool) {
        self.samples.scrape_until(&self.client, done).await;
    }

    /// Sends an authenticated request that must succeed, and returns the response body.
    async fn post(&self, path: &str, body: &serde_json::Value) -> String {
        let reply = self.client.with(TOKEN).post(path, body).await;
        assert_eq!(reply.status, 200, "{}", reply.body);
        reply.body
    }
}

/// Sends enough requests with an invalid token to trigger `AedileTokenGuessed`.
async fn send_invalid_tokens(client: &Client) {
    let client = client.with("not-the-token-of-the-tests");
    for _ in 0..30 {
        let reply = client.ask("GET", "/api/v1/status", &[], None).await;
        assert_eq!(reply.status, 401, "{}", reply.body);
    }
}

fn leads(recording: &Recording) -> bool {
    let is = |series, value| recording.last(series) == Some(value);
    recording.ready() && is("aedile_lease_held", 1.0) && is("aedile_destroyed_objects", 0.0)
}

#[test]
fn every_alert_has_a_test() {
    let caused = [
        GONE,
        ONE_GONE,
        UNHEALTHY,
        STOPPED,
        NATIVE,
        CUT_OFF,
        POISONED,
        RESTARTING,
        FROZEN,
        UNHELD,
        LOST,
        TWO_LEADERS,
        JUMPED,
        BREAKER,
        BACKUP,
        UNCOMMITTED,
    ]
    .concat();
    let caused: BTreeSet<String> = caused.into_iter().map(str::to_owned).collect();
    let rules = text("examples/monitoring/alerts.yaml");
    let names = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    assert_eq!(caused, names.map(str::to_owned).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_node_raises_no_alert_until_it_goes_down() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    let mut node = Monitored::start(&env, &[]).await;
    node.until(leads).await;
    node.samples.raises(&[]);
    node.samples.raises_when_down(GONE);
    node.samples.raises_when_one_of_two_is_down(ONE_GONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn held_data_that_picomq_deletes_raises_an_alert() {
    let mut pico = Picomq::new(Kind::Sqlite, "retention".parse().unwrap(), 3).await;
    let node = pico.node("anna", &["--admin", "127.0.0.1:0", "--admin-token", TOKEN]);
    let mut node = Monitored::new(node).await;
    node.until(leads).await;
    let reply = node.post("/api/v1/holds/2/add", &json!({})).await;
    assert!(reply.contains("ignores holds"), "{reply}");
    pico.destroy(&[2]).await;
    pico.clean().await;
    node.until(|samples| samples.last("aedile_holds_lost") == Some(1.0))
        .await;
    assert_eq!(
        node.samples
            .last(r#"aedile_dialect_info{instance="anna",dialect="retention""#),
        Some(1.0)
    );
    node.samples.raises(LOST);
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_plugins_blocked_deletes_and_invalid_tokens_raise_alerts() {
    let env = Environment::new(Kind::Sqlite, 8, 0).await;
    faults::unreadable(&env, |bytes| &bytes[1..]).await;
    faults::conflict(&env, env.catalog.live[5]).await;
    let plugins = env.dir().join("plugins");
    std::fs::create_dir(&plugins).unwrap();
    let module = aedile_tests_support::guests::module;
    let traps =
        r#"(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (unreachable))"#;
    std::fs::write(plugins.join("broken.wasm"), module("broken", traps)).unwrap();
    // Traps during one second in three, which is rarely enough to be quarantined.
    let flaky = r#"(import "aedile:maintenance/job@0.1.0" "now" (func $now (result i64)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (if (i64.lt_u (i64.rem_u (call $now) (i64.const 3000)) (i64.const 1000)) (then (unreachable)))
    (i32.const 1024))"#;
    std::fs::write(plugins.join("flaky.wasm"), module("flaky", flaky)).unwrap();
    let half = module("half", traps);
    std::fs::write(plugins.join("half.wasm"), &half[..half.len() / 2]).unwrap();
    let plugins = plugins.display().to_string();
    let mut node = Monitored::start(&env, &["--plugin-dir", &plugins]).await;
    node.samples.scrape(&node.client).await;
    send_invalid_tokens(&node.client).await;
    node.until(|samples| {
        let is = |series| samples.last(series) == Some(1.0);
        let fails = r#"aedile_plugin_ticks_total{instance="anna",plugin="flaky",version="0.1.0",outcome="trap""#;
        samples.ready()
            && is("aedile_parked_objects")
            && is("aedile_plugins_refused")
            && is("aedile_conflict_objects")
            && is(r#"aedile_plugin_quarantined{instance="anna",plugin="broken""#)
            && samples.last(fails) > Some(5.0)
    })
    .await;
    node.samples.raises(UNHEALTHY);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_picomq_node_that_leads_and_deletes_nothing_raises_an_alert() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    let mut native = Native::new(env.raw().await, "node-1-1796191747112");
    assert!(native.acquire(BOUND).await);
    let mut node = Monitored::start(&env, &[]).await;
    node.until(|samples| {
        samples.ready()
            && samples.last("aedile_lease_native_holder") == Some(1.0)
            && samples.last("aedile_destroyed_oldest_seconds") > Some(0.0)
    })
    .await;
    node.samples.raises(NATIVE);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_plugins_and_a_wrong_clock_raise_alerts() {
    let env = Environment::new(Kind::Postgres, 5, 5).await;
    faults::lapsed(&env).await;
    let stop = env.dir().join("stop");
    // The node still leads because scrub remains enabled.
    std::fs::write(&stop, "cleaner\nexpiry\n").unwrap();
    let args = ["--stop-file", stop.to_str().unwrap(), "--enable", "scrub"];
    let mut node = Monitored::with_clock_offset(&env, "+60", &args).await;
    node.until(|samples| {
        samples.ready()
            && samples.last("aedile_lease_held") == Some(1.0)
            && samples.last("aedile_destroyed_oldest_seconds") > Some(0.0)
            && samples
                .last("aedile_database_clock_offset_seconds")
                .is_some_and(|offset| offset < -50.0)
    })
    .await;
    node.samples.raises(STOPPED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_clock_far_ahead_raises_alerts() {
    let env = Environment::new(Kind::Postgres, 5, 5).await;
    let mut node = Monitored::with_clock_offset(&env, "-3600", &[]).await;
    node.until(|samples| {
        leads(samples)
            && samples.last("aedile_database_clock_jumped") == Some(1.0)
            && samples.last("aedile_database_clock_offset_seconds") > Some(50.0)
    })
    .await;
    node.samples.raises(JUMPED);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_orphan_with_uncommitted_records_raises_an_alert_until_it_is_held() {
    let mut pico = Picomq::new(Kind::Sqlite, "base".parse().unwrap(), 3).await;
    let bytes = aedile_tests_support::catalog::indexed_object(0, 4);
    let id = pico.abandon(&bytes).await;
    let admin = ["--admin=127.0.0.1:0", "--admin-token", TOKEN];
    let node = pico.node("anna", &[&admin[..], &["--enable=orphans"]].concat());
    let mut node = Monitored::new(node).await;
    let count = |samples: &Recording| samples.last("aedile_uncommitted_objects");
    node.until(|samples| leads(samples) && count(samples) == Some(1.0))
        .await;
    node.samples.raises(UNCOMMITTED);
    node.post(&format!("/api/v1/holds/{id}/add"), &json!({}))
        .await;
    node.until(|samples| count(samples) == Some(0.0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tripped_orphan_breaker_raises_an_alert() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    let storage = env.storage();
    let pass = [
        "run",
        "--until-idle",
        "--meta-url",
        env.url(),
        "--storage",
        &storage,
    ];
    aedile_tests_support::binary::run_for(0, &pass);
    // The deleted objects come back, as orphans.
    env.put_all();
    let args = ["--enable", "orphans", "--orphan-breaker-count", "1"];
    let mut node = Monitored::start(&env, &args).await;
    node.until(|samples| {
        leads(samples) && samples.last("aedile_orphan_breaker_tripped") == Some(1.0)
    })
    .await;
    node.samples.raises(BREAKER);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flaky_then_unreachable_database_raises_alerts() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let (host, port) = database.address().unwrap();
    let proxy = Proxy::start(host, port).await.unwrap();
    let env = Environment::at(database.url(), 5, 0).await;
    env.put_all();
    let url = database.url_by("127.0.0.1", proxy.port()).unwrap();
    let storage = env.storage();
    let args = [
        ["--meta-url", &url],
        ["--storage", &storage],
        ["--ttl", "6s"],
        ["--admin", "127.0.0.1:0"],
    ];
    let node = Node::start("anna", env.dir(), args.as_flattened());
    let mut node = Monitored::new(node).await;
    node.until(leads).await;
    // Fail renewals one at a time, reconnecting before the lease expires.
    while node.samples.last("aedile_lease_missed_renewals_total") < Some(7.0) {
        let before = node.samples.last("aedile_lease_missed_renewals_total");
        proxy.shut();
        node.until(|samples| samples.last("aedile_lease_missed_renewals_total") > before)
            .await;
        proxy.open();
        let left = node.samples.last("aedile_lease_authority_seconds");
        node.until(|samples| {
            leads(samples) && samples.last("aedile_lease_authority_seconds") > left
        })
        .await;
    }
    proxy.shut();
    node.until(|samples| {
        samples.last(r#"aedile_ready{instance="anna",check="database""#) == Some(0.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    })
    .await;
    node.samples.raises(CUT_OFF);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_cannot_be_read_raises_alerts() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    let mut node = Monitored::start(&env, &[]).await;
    node.until(leads).await;
    let mut raw = env.raw().await;
    let next = raw.last().await.unwrap() + 1;
    assert!(
        raw.append(next, b"nothing that PicoMQ writes")
            .await
            .unwrap()
    );
    node.until(|samples| {
        samples.last(r#"aedile_log_state{instance="anna",state="poisoned""#) == Some(1.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    })
    .await;
    node.samples.raises(POISONED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_restarts_again_and_again_raises_an_alert() {
    let env = Environment::new(Kind::Sqlite, 5, 0).await;
    // A minute from one start to the next.
    let mut samples = Recording::every(60);
    for turn in 0..9 {
        let (mut node, client) = start(&env, &format!("anna-{turn}"), &[]).await;
        client.until_leader().await;
        samples.scrape(&client).await;
        assert_eq!(node.stop(), Some(0));
    }
    samples.raises(RESTARTING);
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_that_stays_frozen_raises_its_own_alert_only() {
    let env = Environment::new(Kind::Sqlite, 5, 0).await;
    let mut node = Monitored::start(&env, &[]).await;
    node.until(leads).await;
    let by = json!({"who": "ann", "why": "OPS-7"});
    node.post("/api/v1/lease/freeze", &by).await;
    node.until(|samples| {
        samples.ready()
            && samples.last("aedile_lease_frozen") == Some(1.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    })
    .await;
    node.samples.raises(FROZEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_lease_that_nobody_holds_raises_an_alert() {
    let env = Environment::new(Kind::Sqlite, 5, 0).await;
    let config = env.dir().join("aedile.toml");
    let orphans = "[plugins.orphans]\nenabled = true\nlease = \"sweeps\"\n";
    std::fs::write(&config, orphans).unwrap();
    let mut node = Monitored::start(&env, &["--config", config.to_str().unwrap()]).await;
    let held = r#"aedile_named_lease_held{instance="anna",lease="sweeps""#;
    node.until(|samples| leads(samples) && samples.last(held) == Some(1.0))
        .await;
    // The only node gives up the lease for an hour.
    let order = json!({"lease": "sweeps", "cool_down_ms": 3_600_000});
    node.post("/api/v1/lease/step-down", &order).await;
    node.until(|samples| samples.ready() && samples.last(held) == Some(0.0))
        .await;
    node.samples.raises(UNHELD);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_two_databases_both_lead_and_raise_an_alert() {
    let one = Environment::new(Kind::Sqlite, 5, 5).await;
    let two = Environment::new(Kind::Sqlite, 5, 5).await;
    let mut first = Monitored::start(&one, &[]).await;
    let mut second = Monitored::new(start(&two, "bert", &[]).await.0).await;
    first.until(leads).await;
    second.until(leads).await;
    // Both nodes report the same state, so one recording stands for both.
    first.samples.raises_with_two_nodes(TWO_LEADERS);
}

/// End to end: a real Prometheus server with the example configuration.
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

    let address = format!("127.0.0.1:{}", closed_port());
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

#[tokio::test(flavor = "multi_thread")]
async fn an_unwritable_archive_raises_an_alert() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    std::fs::write(env.objects().join("aedile"), "not a folder").unwrap();
    let mut node = Monitored::start(&env, &[]).await;
    node.until(|samples| leads(samples) && samples.last("aedile_backup_failing") == Some(1.0))
        .await;
    node.samples.raises(BACKUP);
}

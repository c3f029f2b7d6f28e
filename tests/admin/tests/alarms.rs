//! Every alarm that is shipped goes off when what it is for happens to a real node,
//! and no other does.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_tests_admin::{Client, TOKEN, Tape};
use aedile_tests_e2e::binary::Node;
use aedile_tests_e2e::chaos::nodes::offset_by;
use aedile_tests_e2e::picomq::Picomq;
use aedile_tests_e2e::site::{BOUND, Site, closed_port};
use aedile_tests_e2e::tools::{passes, program, text};
use aedile_tests_e2e::troubles;
use aedile_tests_e2e::wait::{clock, until};
use aedile_tests_support::databases::{Database, Kind, Proxy};
use aedile_tests_support::leases::Native;
use serde_json::json;

use crate::start;

/// Samples are taken so often, and told 15 s apart.
const PAUSE: Duration = Duration::from_millis(250);

const GONE: &[&str] = &["AedileNoNode"];
const ONE_GONE: &[&str] = &["AedileNodeGone"];
const SICK: &[&str] = &[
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
const TWICE: &[&str] = &["AedileTwoLead"];

/// Take samples until they are as a test wants them.
async fn tape(tape: &mut Tape, client: &Client, good: impl Fn(&Tape) -> bool) {
    let start = clock().boot();
    loop {
        tape.take(client).await;
        if good(tape) {
            return;
        }
        let waited = clock().boot().since(start);
        assert!(waited < BOUND, "not within {BOUND:?}: {}", tape.end());
        clock().sleep(PAUSE).await;
    }
}

fn leads(tape: &Tape) -> bool {
    let is = |series, value| tape.last(series) == Some(value);
    tape.ready() && is("aedile_lease_held", 1.0) && is("aedile_destroyed_objects", 0.0)
}

#[test]
fn each_alarm_has_its_cause_here() {
    let caused = [
        GONE, ONE_GONE, SICK, STOPPED, NATIVE, CUT_OFF, POISONED, RESTARTING, FROZEN, UNHELD, LOST,
        TWICE, JUMPED, BREAKER,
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
async fn a_node_that_is_well_raises_none_until_it_is_gone() {
    let site = Site::new(Kind::Sqlite, 5, 5).await;
    let (_node, client) = start(&site, "anna", &[]).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, leads).await;
    samples.raises(&[]);
    samples.raises_after_the_end(GONE);
    samples.raises_beside_another(ONE_GONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn held_data_that_picomq_deletes_raises_an_alarm() {
    let mut pico = Picomq::new(Kind::Sqlite, "retention".parse().unwrap(), 3).await;
    let node = pico.node("anna", &["--admin", "127.0.0.1:0", "--admin-token", TOKEN]);
    let client = Client::of(&node).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, leads).await;
    let reply = client
        .with(TOKEN)
        .post("/api/v1/holds/2/add", &json!({}))
        .await;
    assert!(reply.body.contains("ignores holds"), "{}", reply.body);
    pico.destroy(&[2]).await;
    pico.clean().await;
    tape(&mut samples, &client, |samples| {
        samples.last("aedile_holds_lost") == Some(1.0)
    })
    .await;
    assert_eq!(
        samples.last(r#"aedile_dialect_info{instance="anna",dialect="retention""#),
        Some(1.0)
    );
    samples.raises(LOST);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_node_cannot_do_raises_alarms() {
    let site = Site::new(Kind::Sqlite, 8, 0).await;
    troubles::unreadable(&site, |bytes| &bytes[1..]).await;
    troubles::conflict(&site, site.made.live[5]).await;
    let plugins = site.dir().join("plugins");
    std::fs::create_dir(&plugins).unwrap();
    let module = aedile_tests_engine::module;
    let traps =
        r#"(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (unreachable))"#;
    std::fs::write(plugins.join("broken.wasm"), module("broken", traps)).unwrap();
    // In one second of three: hardly ever so often in a row that it rests.
    let flaky = r#"(import "aedile:maintenance/job@0.1.0" "now" (func $now (result i64)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (if (i64.lt_u (i64.rem_u (call $now) (i64.const 3000)) (i64.const 1000)) (then (unreachable)))
    (i32.const 1024))"#;
    std::fs::write(plugins.join("flaky.wasm"), module("flaky", flaky)).unwrap();
    let half = module("half", traps);
    std::fs::write(plugins.join("half.wasm"), &half[..half.len() / 2]).unwrap();
    let plugins = plugins.display().to_string();
    let (_node, client) = start(&site, "anna", &["--plugin-dir", &plugins]).await;
    let mut samples = Tape::every(15);
    samples.take(&client).await;
    let guess = client.with("not-the-token-of-the-tests");
    for _ in 0..30 {
        let reply = guess.ask("GET", "/api/v1/status", &[], None).await;
        assert_eq!(reply.status, 401, "{}", reply.body);
    }
    tape(&mut samples, &client, |samples| {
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
    samples.raises(SICK);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_picomq_node_that_leads_and_deletes_nothing_raises_an_alarm() {
    let site = Site::new(Kind::Sqlite, 5, 5).await;
    let mut native = Native::new(site.raw().await, "node-1-1796191747112");
    assert!(native.acquire(BOUND).await);
    let (_node, client) = start(&site, "anna", &[]).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, |samples| {
        samples.ready()
            && samples.last("aedile_lease_native_holder") == Some(1.0)
            && samples.last("aedile_destroyed_oldest_seconds") > Some(0.0)
    })
    .await;
    samples.raises(NATIVE);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_plugins_and_a_wrong_clock_raise_alarms() {
    let site = Site::new(Kind::Postgres, 5, 5).await;
    troubles::lapsed(&site).await;
    let stop = site.dir().join("stop");
    // With another to run, it still leads.
    std::fs::write(&stop, "cleaner\nexpiry\n").unwrap();
    let (stop, storage) = (stop.display().to_string(), site.storage());
    let args = [
        ["--meta-url", site.url()],
        ["--storage", &storage],
        ["--stop-file", &stop],
        ["--enable", "scrub"],
        ["--admin", "127.0.0.1:0"],
    ];
    let offset = offset_by("+60");
    let offset = offset
        .each_ref()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let node = Node::start_with("anna", site.dir(), args.as_flattened(), &offset);
    let client = Client::of(&node).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, |samples| {
        samples.ready()
            && samples.last("aedile_lease_held") == Some(1.0)
            && samples.last("aedile_destroyed_oldest_seconds") > Some(0.0)
            && samples.last("aedile_database_clock_offset_seconds") < Some(-50.0)
    })
    .await;
    samples.raises(STOPPED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_clock_far_ahead_raises_alerts() {
    let site = Site::new(Kind::Postgres, 5, 5).await;
    let storage = site.storage();
    let args = [
        ["--meta-url", site.url()],
        ["--storage", &storage],
        ["--admin", "127.0.0.1:0"],
    ];
    let offset = offset_by("-3600");
    let offset = offset
        .each_ref()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let node = Node::start_with("anna", site.dir(), args.as_flattened(), &offset);
    let client = Client::of(&node).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, |samples| {
        leads(samples)
            && samples.last("aedile_database_clock_jumped") == Some(1.0)
            && samples.last("aedile_database_clock_offset_seconds") > Some(50.0)
    })
    .await;
    samples.raises(JUMPED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tripped_orphan_breaker_raises_an_alert() {
    let site = Site::new(Kind::Sqlite, 5, 5).await;
    let storage = site.storage();
    let pass = [
        "run",
        "--until-idle",
        "--meta-url",
        site.url(),
        "--storage",
        &storage,
    ];
    aedile_tests_e2e::binary::run_for(0, &pass);
    // The deleted objects come back, as orphans.
    site.put_all();
    let args = ["--enable", "orphans", "--orphan-breaker-count", "1"];
    let (_node, client) = start(&site, "anna", &args).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, |samples| {
        leads(samples) && samples.last("aedile_orphan_breaker_tripped") == Some(1.0)
    })
    .await;
    samples.raises(BREAKER);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_is_slow_and_then_away_raises_alarms() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let (host, port) = database.address().unwrap();
    let proxy = Proxy::start(host, port).await.unwrap();
    let site = Site::at(database.url(), 5, 0).await;
    let url = database.url_by("127.0.0.1", proxy.port()).unwrap();
    let storage = site.storage();
    let args = [
        ["--meta-url", &url],
        ["--storage", &storage],
        ["--ttl", "6s"],
        ["--admin", "127.0.0.1:0"],
    ];
    let node = Node::start("anna", site.dir(), args.as_flattened());
    let client = Client::of(&node).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, leads).await;
    // One renewal after another fails; the next is in time to go on leading.
    while samples.last("aedile_lease_missed_renewals_total") < Some(7.0) {
        let before = samples.last("aedile_lease_missed_renewals_total");
        proxy.shut();
        tape(&mut samples, &client, |samples| {
            samples.last("aedile_lease_missed_renewals_total") > before
        })
        .await;
        proxy.open();
        let left = samples.last("aedile_lease_authority_seconds");
        tape(&mut samples, &client, |samples| {
            leads(samples) && samples.last("aedile_lease_authority_seconds") > left
        })
        .await;
    }
    proxy.shut();
    tape(&mut samples, &client, |samples| {
        samples.last(r#"aedile_ready{instance="anna",check="database""#) == Some(0.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    })
    .await;
    samples.raises(CUT_OFF);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_cannot_be_read_raises_alarms() {
    let site = Site::new(Kind::Sqlite, 5, 5).await;
    let (_node, client) = start(&site, "anna", &[]).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, leads).await;
    let mut raw = site.raw().await;
    let next = raw.last().await.unwrap() + 1;
    assert!(
        raw.append(next, b"nothing that PicoMQ writes")
            .await
            .unwrap()
    );
    tape(&mut samples, &client, |samples| {
        samples.last(r#"aedile_log_state{instance="anna",state="poisoned""#) == Some(1.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    })
    .await;
    samples.raises(POISONED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_restarts_again_and_again_raises_an_alarm() {
    let site = Site::new(Kind::Sqlite, 5, 0).await;
    // A minute from one start to the next.
    let mut samples = Tape::every(60);
    for turn in 0..9 {
        let (mut node, client) = start(&site, &format!("anna-{turn}"), &[]).await;
        client
            .until("it leads", "/api/v1/status", |status| {
                status["leader"]["here"] == true && status["ready"]["ready"] == true
            })
            .await;
        samples.take(&client).await;
        assert_eq!(node.stop(), Some(0));
    }
    samples.raises(RESTARTING);
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_that_stays_frozen_raises_its_own_alarm_only() {
    let site = Site::new(Kind::Sqlite, 5, 0).await;
    let (_node, client) = start(&site, "anna", &[]).await;
    let mut samples = Tape::every(15);
    tape(&mut samples, &client, leads).await;
    let by = json!({"who": "ann", "why": "OPS-7"});
    let done = client.with(TOKEN).post("/api/v1/lease/freeze", &by).await;
    assert_eq!(done.status, 200, "{}", done.body);
    tape(&mut samples, &client, |samples| {
        samples.ready()
            && samples.last("aedile_lease_frozen") == Some(1.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    })
    .await;
    samples.raises(FROZEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_lease_that_nobody_holds_raises_an_alarm() {
    let site = Site::new(Kind::Sqlite, 5, 0).await;
    let config = site.dir().join("aedile.toml");
    let orphans = "[plugins.orphans]\nenabled = true\nlease = \"sweeps\"\n";
    std::fs::write(&config, orphans).unwrap();
    let (_node, client) = start(&site, "anna", &["--config", config.to_str().unwrap()]).await;
    let mut samples = Tape::every(15);
    let held = r#"aedile_named_lease_held{instance="anna",lease="sweeps""#;
    tape(&mut samples, &client, |samples| {
        leads(samples) && samples.last(held) == Some(1.0)
    })
    .await;
    // For an hour, and there is no other node.
    let order = json!({"lease": "sweeps", "cool_down_ms": 3_600_000});
    let client = client.with(TOKEN);
    let down = client.post("/api/v1/lease/step-down", &order).await;
    assert_eq!(down.status, 200, "{}", down.body);
    tape(&mut samples, &client, |samples| {
        samples.ready() && samples.last(held) == Some(0.0)
    })
    .await;
    samples.raises(UNHELD);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_two_databases_both_lead_and_raise_an_alarm() {
    let one = Site::new(Kind::Sqlite, 5, 5).await;
    let two = Site::new(Kind::Sqlite, 5, 5).await;
    let nodes = [
        start(&one, "anna", &[]).await,
        start(&two, "bert", &[]).await,
    ];
    let mut tapes = [Tape::every(15), Tape::every(15)];
    for (samples, (_, client)) in tapes.iter_mut().zip(&nodes) {
        tape(samples, client, leads).await;
    }
    // Both say the same of themselves.
    tapes[0].raises_with_another(TWICE);
}

/// The whole way: a real Prometheus with the configuration that is shipped.
#[tokio::test(flavor = "multi_thread")]
async fn prometheus_scrapes_a_node_as_configured_and_raises_an_alarm() {
    let site = Site::new(Kind::Sqlite, 5, 5).await;
    let (_node, client) = start(&site, "anna", &[]).await;
    let dir = site.dir().join("prometheus");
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
    // It asks each second and not each minute.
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
    let guess = client.with("not-the-token-of-the-tests");
    for _ in 0..30 {
        guess.ask("GET", "/api/v1/status", &[], None).await;
    }
    let alarm = r#"ALERTS{alertname="AedileTokenGuessed",alertstate="firing"}"#;
    until("the alarm", BOUND, async || found(alarm).await).await;
    server.kill().await.unwrap();
}

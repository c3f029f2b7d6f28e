//! Reproduces the cause of each alert, and checks that exactly the expected alerts fire.

use std::any::Any;
use std::collections::BTreeSet;

use aedile_admin::{AdminOptions, Api, Token, record_on_this_thread};
use aedile_state::Dialect::{Base, Retention};
use aedile_tests_admin::{Contract, Recording, TOKEN};
use aedile_tests_sim::plan::{Fault, Plan};
use aedile_tests_sim::world::Server;
use aedile_tests_support::tools::text;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Process, STREAM, ids, plan, secs};
use crate::health::{DOWN, REFUSES_ITEMS, SERVICE, job};
use crate::parked::{destroy_damaged_composite, mark_live_object};

const GONE: &[&str] = &["AedileNoNode"];
const ONE_GONE: &[&str] = &["AedileNodeGone"];
const UNHEALTHY: &[&str] = &[
    "AedileConflicts",
    "AedileJobFailing",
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
/// Plugins that decide by age cannot start.
const JUMPED: &[&str] = &["AedileClockJumped", "AedileClockOff", "AedileJobFailing"];
const BREAKER: &[&str] = &["AedileOrphanBreaker"];
const BACKUP: &[&str] = &["AedileBackupStale"];
const FORKED: &[&str] = &[
    "AedileBackupStale",
    "AedileDatabaseForked",
    "AedileNotReady",
];
const PARTS: &[&str] = &["AedilePartsBlocked"];
const UNCOMMITTED: &[&str] = &["AedileUncommittedRecords"];
const FAILING: &[&str] = &["AedileJobFailing"];
const LATE: &[&str] = &["AedileJobLate", "AedilePluginRefused"];
const TWO_LEADERS: &[&str] = &["AedileTwoLead"];

/// The seconds between scrapes.
const INTERVAL: u32 = 15;

/// A cluster with one node, and that node's recorded metrics.
struct Monitored {
    cluster: Cluster,
    node: Process,
    api: Api,
    samples: Recording,
    _recorder: Box<dyn Any>,
}

impl Monitored {
    fn start(mut cluster: Cluster, flags: &str) -> Self {
        let recorder = Box::new(record_on_this_thread().unwrap());
        let (node, api) = serve(&mut cluster, "anna", flags);
        let samples = Recording::every(INTERVAL);
        Self {
            cluster,
            node,
            api,
            samples,
            _recorder: recorder,
        }
    }

    /// Sends a request, and validates the response against the OpenAPI document.
    fn request(&mut self, token: &str, path: &str, body: Option<Value>) -> (u16, String) {
        let method = if body.is_some() { "POST" } else { "GET" };
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost")
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", "application/json")
            .body(body.map_or_else(String::new, |body| body.to_string()));
        let (api, request) = (self.api.clone(), request.unwrap());
        let response = self
            .cluster
            .within(self.node.machine, |_| api.call(request));
        let (status, kind) = (
            response.status().as_u16(),
            &response.headers()["content-type"],
        );
        Contract::get().check(
            method,
            path,
            status,
            kind.to_str().unwrap(),
            response.body(),
        );
        (status, response.into_body())
    }

    #[track_caller]
    fn post(&mut self, path: &str, body: Value) -> String {
        let (status, body) = self.request(TOKEN, path, Some(body));
        assert_eq!(status, 200, "{body}");
        body
    }

    fn scrape(&mut self) {
        self.cluster.advance(secs(INTERVAL.into()));
        let (status, page) = self.request(TOKEN, "/metrics", None);
        assert_eq!(status, 200, "{page}");
        self.samples.add(&page);
    }

    /// Scrapes until the recording satisfies `done`.
    #[track_caller]
    fn until(&mut self, done: impl Fn(&Recording) -> bool) {
        for _ in 0..20 {
            self.scrape();
            if done(&self.samples) {
                return;
            }
        }
        panic!("timed out: {}", self.samples.summary());
    }
}

pub(crate) fn serve(cluster: &mut Cluster, name: &str, flags: &str) -> (Process, Api) {
    let node = cluster.node(name, flags);
    let options = AdminOptions {
        token: Some(Token::new(TOKEN).unwrap()),
        ..AdminOptions::default()
    };
    let api = cluster.within(node.machine, async |node| Api::start(node, options));
    (node, api)
}

/// Five live objects and five marks.
fn backlog(plan: Plan) -> Cluster {
    let mut cluster = Cluster::with(plan, 10);
    cluster.mark(5..10);
    cluster
}

/// A leader that has cleaned its backlog.
fn healthy(flags: &str) -> Monitored {
    let mut node = Monitored::start(backlog(plan(Base)), flags);
    node.until(leads);
    node
}

fn leads(recording: &Recording) -> bool {
    let is = |series, value| recording.last(series) == Some(value);
    recording.ready() && is("aedile_lease_held", 1.0) && is("aedile_destroyed_objects", 0.0)
}

fn has_health(recording: &Recording, job: &str, state: &str) -> bool {
    let series = format!(r#"aedile_job_health{{instance="anna",plugin="{job}",state="{state}""#);
    recording.last(&series) == Some(1.0)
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
        FORKED,
        PARTS,
        UNCOMMITTED,
        FAILING,
        LATE,
    ]
    .concat();
    let caused: BTreeSet<String> = caused.into_iter().map(str::to_owned).collect();
    let rules = text("examples/monitoring/alerts.yaml");
    let names = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    assert_eq!(caused, names.map(str::to_owned).collect());
}

#[test]
#[ignore = "needs promtool"]
fn healthy_node_raises_no_alert_until_it_goes_down_or_has_a_twin() {
    let samples = healthy("").samples;
    samples.raises(&[]);
    samples.raises_when_down(GONE);
    samples.raises_when_one_of_two_is_down(ONE_GONE);
    // Nodes on two databases would each report this state.
    samples.raises_with_two_nodes(TWO_LEADERS);
}

#[test]
#[ignore = "needs promtool"]
fn held_data_that_picomq_deletes_raises_an_alert() {
    let mut node = Monitored::start(Cluster::new(Retention, 3), "");
    node.until(leads);
    let (status, body) = node.request(TOKEN, "/api/v1/holds/2/add", Some(json!({})));
    assert_eq!(status, 409, "{body}");
    node.cluster.mark([2]);
    node.cluster.clean(&ids([2]));
    node.until(|samples| samples.last("aedile_holds_lost") == Some(1.0));
    let dialect = r#"aedile_dialect_info{instance="anna",dialect="retention""#;
    assert_eq!(node.samples.last(dialect), Some(1.0));
    node.samples.raises(LOST);
}

#[test]
#[ignore = "needs promtool"]
fn failing_plugins_blocked_deletes_and_invalid_tokens_raise_alerts() {
    let mut cluster = Cluster::new(Base, 8);
    destroy_damaged_composite(&mut cluster);
    mark_live_object(&mut cluster, 5);
    let module = aedile_tests_support::guests::module;
    let traps =
        r#"(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (unreachable))"#;
    cluster.write("plugins/broken.wasm", module("broken", traps));
    // Traps during one second in three, which is rarely enough to be quarantined.
    let flaky = r#"(import "aedile:maintenance/job@0.1.0" "now" (func $now (result i64)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (if (i64.lt_u (i64.rem_u (call $now) (i64.const 3000)) (i64.const 1000)) (then (unreachable)))
    (i32.const 1024))"#;
    cluster.write("plugins/flaky.wasm", module("flaky", flaky));
    let half = module("half", traps);
    cluster.write("plugins/half.wasm", &half[..half.len() / 2]);
    let mut node = Monitored::start(cluster, "--plugin-dir DIR/plugins");
    node.scrape();
    for _ in 0..30 {
        assert_eq!(
            node.request("not-the-token-of-the-tests", "/api/v1/status", None)
                .0,
            401
        );
    }
    node.until(|samples| {
        let is = |series| samples.last(series) == Some(1.0);
        let fails = r#"aedile_plugin_ticks_total{instance="anna",plugin="flaky",version="0.1.0",outcome="trap""#;
        samples.ready()
            && is("aedile_parked_objects")
            && is("aedile_plugins_refused")
            && is("aedile_conflict_objects")
            && is(r#"aedile_plugin_quarantined{instance="anna",plugin="broken""#)
            && samples.last(fails) > Some(10.0)
    });
    node.samples.raises(UNHEALTHY);
}

#[test]
#[ignore = "needs promtool"]
fn picomq_node_that_leads_and_deletes_nothing_raises_an_alert() {
    let mut node = Monitored::start(
        backlog(Plan {
            stock: true,
            ..plan(Base)
        }),
        "",
    );
    node.until(|samples| {
        samples.ready()
            && samples.last("aedile_lease_native_holder") == Some(1.0)
            && has_health(samples, "cleaner", "late")
            && samples.last("aedile_destroyed_oldest_seconds") > Some(0.0)
    });
    node.samples.raises(NATIVE);
}

#[test]
#[ignore = "needs promtool"]
fn stopped_plugins_and_a_wrong_clock_raise_alerts() {
    let mut cluster = backlog(plan(Base));
    cluster.reserve();
    cluster.inject(Fault::Step(0, 60_000));
    // The node still leads because scrub remains enabled.
    cluster.write("stop", "cleaner\nexpiry\n");
    let mut node = Monitored::start(cluster, "--stop-file DIR/stop --enable scrub");
    node.until(|samples| {
        let offset = samples.last("aedile_database_clock_offset_seconds");
        samples.ready()
            && samples.last("aedile_lease_held") == Some(1.0)
            && samples.last("aedile_destroyed_oldest_seconds") > Some(0.0)
            && offset.is_some_and(|offset| offset < -50.0)
    });
    node.samples.raises(STOPPED);
}

#[test]
#[ignore = "needs promtool"]
fn database_clock_far_ahead_raises_alerts() {
    let mut cluster = backlog(plan(Base));
    cluster.inject(Fault::Step(0, -3_600_000));
    let mut node = Monitored::start(cluster, "");
    node.until(|samples| {
        leads(samples)
            && samples.last("aedile_database_clock_jumped") == Some(1.0)
            && samples.last("aedile_database_clock_offset_seconds") > Some(50.0)
    });
    node.samples.raises(JUMPED);
}

#[test]
#[ignore = "needs promtool"]
fn orphan_with_uncommitted_records_raises_an_alert_until_it_is_held() {
    let mut cluster = Cluster::new(Base, 3);
    let id = cluster.abandon(STREAM, 3..4);
    let mut node = Monitored::start(cluster, "--enable orphans");
    let count = |samples: &Recording| samples.last("aedile_uncommitted_objects");
    node.until(|samples| leads(samples) && count(samples) == Some(1.0));
    node.samples.raises(UNCOMMITTED);
    node.post(&format!("/api/v1/holds/{id}/add"), json!({}));
    node.until(|samples| count(samples) == Some(0.0));
}

#[test]
#[ignore = "needs promtool"]
fn tripped_orphan_breaker_raises_an_alert() {
    let mut cluster = Cluster::new(Base, 5);
    for offset in 0..5 {
        cluster.abandon(STREAM, offset..offset + 1);
    }
    let mut node = Monitored::start(cluster, "--enable orphans --orphan-breaker-count 1");
    node.until(|metrics| {
        leads(metrics) && metrics.last("aedile_orphan_breaker_tripped") == Some(1.0)
    });
    node.samples.raises(BREAKER);
}

#[test]
#[ignore = "needs promtool"]
fn flaky_then_unreachable_database_raises_alerts() {
    let mut node = healthy("");
    let machine = node.node.machine;
    // Each outage fails a renewal, and ends before the lease does.
    while node.samples.last("aedile_lease_missed_renewals_total") < Some(7.0) {
        node.cluster
            .inject(Fault::Cut(machine, Server::Lease, secs(3)));
        node.until(leads);
    }
    for server in [Server::Database, Server::Lease] {
        node.cluster.inject(Fault::Cut(machine, server, secs(3600)));
    }
    node.until(|samples| {
        samples.last(r#"aedile_ready{instance="anna",check="database""#) == Some(0.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    });
    node.samples.raises(CUT_OFF);
}

#[test]
#[ignore = "needs promtool"]
fn unreadable_row_raises_alerts() {
    let mut node = healthy("");
    node.cluster.poison_log();
    node.until(|samples| {
        samples.last(r#"aedile_log_state{instance="anna",state="poisoned""#) == Some(1.0)
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    });
    node.samples.raises(POISONED);
}

#[test]
#[ignore = "slow without optimisation"]
fn node_that_keeps_restarting_raises_an_alert() {
    let mut node = healthy("");
    for _ in 0..8 {
        node.cluster.terminate(&node.node);
        (node.node, node.api) = serve(&mut node.cluster, "anna", "");
        (0..4).for_each(|_| node.scrape());
    }
    node.samples.raises(RESTARTING);
}

#[test]
#[ignore = "needs promtool"]
fn lasting_freeze_raises_only_its_own_alert() {
    let mut node = healthy("");
    node.post(
        "/api/v1/lease/freeze",
        json!({"who": "ann", "why": "OPS-7"}),
    );
    node.until(|samples| {
        samples.ready()
            && samples.last("aedile_lease_frozen") == Some(1.0)
            && has_health(samples, "cleaner", "late")
            && samples.last("aedile_lease_leaderless_seconds") > Some(0.0)
    });
    node.samples.raises(FROZEN);
}

#[test]
#[ignore = "needs promtool"]
fn named_lease_that_nobody_holds_raises_an_alert() {
    let mut cluster = Cluster::new(Base, 5);
    cluster.write(
        "aedile.toml",
        "[plugins.orphans]\nenabled = true\nlease = 'sweeps'",
    );
    cluster.expect_lease("orphans", "sweeps");
    let mut node = Monitored::start(cluster, "--config DIR/aedile.toml");
    let held = r#"aedile_named_lease_held{instance="anna",lease="sweeps""#;
    node.until(|samples| leads(samples) && samples.last(held) == Some(1.0));
    // The only node gives up the lease for an hour.
    node.post(
        "/api/v1/lease/step-down",
        json!({"lease": "sweeps", "cool_down_ms": 3_600_000}),
    );
    node.until(|samples| samples.ready() && samples.last(held) == Some(0.0));
    node.samples.raises(UNHELD);
}

#[test]
#[ignore = "needs promtool"]
fn unwritable_archive_raises_an_alert() {
    let mut cluster = backlog(plan(Base));
    cluster.deny("aedile/backup/", "AccessDenied");
    let mut node = Monitored::start(cluster, "");
    node.until(|samples| leads(samples) && samples.last("aedile_backup_failing") == Some(1.0));
    node.samples.raises(BACKUP);
}

#[test]
#[ignore = "needs promtool"]
fn blocked_parts_raise_an_alert_and_parts_in_the_trash_do_not() {
    let mut node = Monitored::start(Cluster::new(Base, 1), "");
    let [(deleted, _), (trimmed, composite)] = [(); 2].map(|()| {
        let (stream, parts) = node.cluster.commit(2);
        (stream, node.cluster.link(stream, &parts))
    });
    node.until(leads);
    node.scrape();
    node.cluster.delete(deleted);
    (0..4).for_each(|_| node.scrape());
    assert_eq!(node.samples.last("aedile_parts_blocked"), Some(0.0));

    // No live object is left to identify the store.
    node.cluster.delete(STREAM);
    node.cluster.trim(trimmed, 2);
    node.cluster.destroy_without_parts(trimmed, composite);
    node.until(|samples| samples.last("aedile_parts_blocked") == Some(1.0));
    node.cluster
        .prints("status", "leaked parts cannot be deleted");
    node.samples.raises(PARTS);
}

#[test]
#[ignore = "needs promtool"]
fn forked_database_raises_an_alert() {
    let mut node = Monitored::start(Cluster::forked(), "");
    node.until(|samples| samples.last("aedile_backup_diverged") == Some(1.0));
    node.samples.raises(FORKED);
}

#[test]
#[ignore = "needs promtool"]
fn job_without_a_success_raises_an_alert_unless_the_failure_passes() {
    for service in [DOWN, REFUSES_ITEMS] {
        let mut node = healthy("");
        node.cluster.put(SERVICE, service);
        node.cluster.deploy(&job("1.0.0"), |_| {});
        node.until(|samples| has_health(samples, "job", "failing"));
        node.samples.raises(FAILING);
        node.cluster.put(SERVICE, "");
        node.until(|samples| has_health(samples, "job", "ok"));
        node.samples.raises(&[]);
    }
}

#[test]
#[ignore = "needs promtool"]
fn job_without_its_grant_raises_an_alert() {
    let mut node = healthy("");
    node.cluster.deploy(&job("1.0.0"), |_| {});
    node.cluster.aedile(0, "plugin revoke job state");
    node.until(|samples| has_health(samples, "job", "late"));
    node.samples.raises(LATE);
}

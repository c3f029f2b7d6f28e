//! When a freeze, a disable or a removal succeeds, no tick of its jobs is running.

use std::time::Duration;

use aedile_control::JobState;
use aedile_state::Dialect::Base;
use aedile_tests_admin::{Contract, TOKEN};
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;

use crate::alerts::serve;
use crate::cluster::{Cluster, Process, secs};

/// Each tick writes a file fifteen times, and ignores a request to stop.
const WRITER: &str = r#"(import "aedile:maintenance/bucket@0.1.0" "put" (func $put (param i32 i32 i32 i32 i32)))
(data (i32.const 0) "file")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $puts i32)
    (loop $next
        (call $put (i32.const 0) (i32.const 4) (i32.const 0) (i32.const 0) (i32.const 2048))
        (local.set $puts (i32.add (local.get $puts) (i32.const 1)))
        (br_if $next (i32.lt_u (local.get $puts) (i32.const 15))))
    (i32.const 1024))"#;

const APPLY: &str = "apply DIR/jobs.toml --yes --force --grant bucket.put";
const STOPS: [&str; 5] = [
    "lease freeze",
    "plugin disable job",
    "plugin remove job",
    "apply DIR/disabled.toml --yes --force",
    "apply DIR/pruned.toml --yes --force --prune",
];

/// A cluster without nodes, whose `job` has these further settings.
fn deployed(settings: &str) -> Cluster {
    let mut cluster = Cluster::new(Base, 4);
    let module = Module::of("job", "1.0.0", &["bucket.put"], WRITER);
    cluster.write("job.wasm", &module.bytes);
    let entry = |name: &str, more: &str| {
        format!("[[job]]\nname = '{name}'\nmodule = 'job.wasm'\ngrants = ['bucket.put']\n{more}\n")
    };
    let kept = format!(
        "group = 'all'\n{}",
        entry("job.kept", "schedule.on-demand = true")
    );
    let job = entry("job", &format!("schedule.interval = '1s'\n{settings}"));
    cluster.write("jobs.toml", format!("{kept}{job}"));
    cluster.write("disabled.toml", format!("{kept}{job}enabled = false"));
    cluster.write("pruned.toml", kept);
    cluster.aedile(0, APPLY);
    cluster
}

fn is_ticking(cluster: &Cluster) -> bool {
    let plugins = cluster.plugin("job");
    plugins.iter().any(|job| job.state == JobState::Running)
}

/// Starts a node, and waits until it has begun a tick of at least 15 s.
fn ticking(cluster: &mut Cluster, flags: &str) -> Process {
    let node = cluster.leading("a", flags);
    cluster.advance(secs(5));
    cluster.set_latency(node.machine, Server::Bucket, secs(1));
    cluster.advance(secs(3));
    assert!(is_ticking(cluster));
    node
}

fn time_of(cluster: &mut Cluster, line: &str) -> Duration {
    let started = cluster.now().0;
    cluster.aedile(0, line);
    Duration::from_millis(cluster.now().0.abs_diff(started))
}

#[test]
fn a_stop_returns_once_the_tick_has_ended() {
    for settings in ["", "lease = 'own'"] {
        for stop in STOPS {
            let mut cluster = deployed(settings);
            ticking(&mut cluster, "");
            cluster.aedile(0, stop);
            for _ in 0..20 {
                assert!(!is_ticking(&cluster), "{stop} {settings}");
                cluster.advance(secs(1));
            }
        }
    }
}

#[test]
fn a_stop_is_quick_without_a_node_or_a_tick_and_ignores_a_crashed_follower() {
    for stop in STOPS {
        assert!(time_of(&mut deployed(""), stop) < secs(1), "{stop}");
        let mut cluster = deployed("");
        let [_, follower, _] = cluster.three_nodes();
        cluster.advance(secs(20));
        cluster.crash(follower.machine);
        assert!(time_of(&mut cluster, stop) < secs(4), "{stop}");
        assert!(time_of(&mut cluster, stop) < secs(1), "{stop} again");
    }
}

#[test]
fn a_stop_outlasts_the_lease_of_a_leader_that_has_crashed_or_is_cut_off() {
    for has_crashed in [true, false] {
        for stop in STOPS {
            let mut cluster = deployed("");
            let node = ticking(&mut cluster, "");
            if has_crashed {
                cluster.crash(node.machine);
            } else {
                for server in [Server::Database, Server::Lease] {
                    cluster.inject(Fault::Cut(node.machine, server, secs(60)));
                }
            }
            let took = time_of(&mut cluster, stop);
            assert!((secs(7)..secs(12)).contains(&took), "{stop}: {took:?}");
            assert!(!is_ticking(&cluster), "{stop}");
        }
    }
}

#[test]
fn a_stop_that_is_not_confirmed_fails_and_its_repetition_waits_again() {
    for stop in STOPS {
        let mut cluster = deployed("");
        let node = ticking(&mut cluster, "--ttl 5m");
        cluster.crash(node.machine);
        let began = cluster.now().0;
        for _ in 0..2 {
            assert_contains(&cluster.aedile(6, stop), "may still be running");
        }
        assert!(cluster.now().0 - began >= 180_000);
        cluster.advance(secs(100));
        cluster.aedile(0, stop);
    }
}

#[test]
fn a_disable_waits_for_the_term_that_a_freeze_has_displaced() {
    let mut cluster = deployed("");
    let node = ticking(&mut cluster, "--ttl 1m");
    cluster.crash(node.machine);
    let freeze = cluster.spawn("lease freeze");
    cluster.advance(secs(5));
    assert!(time_of(&mut cluster, "plugin disable job") > secs(30));
    cluster.advance(secs(2));
    assert_eq!(freeze.code(), Some(0));
}

#[test]
fn a_wait_that_is_too_short_fails_and_keeps_the_change() {
    let mut cluster = deployed("");
    let node = ticking(&mut cluster, "");
    let report = cluster.json(6, "plugin disable job --wait 1s");
    assert_eq!(report["outcome"], "written");
    cluster.crash(node.machine);
    assert_contains(&cluster.aedile(2, "lease freeze --until 2s"), "has expired");
}

#[test]
fn a_single_pass_is_awaited_and_starts_no_tick_of_a_disabled_job() {
    let mut cluster = deployed("");
    let pass = cluster.spawn("run --until-idle");
    cluster.set_latency(pass.machine, Server::Bucket, secs(1));
    cluster.until("the job has written", |cluster| {
        !cluster.keys("aedile/data/job/").is_empty()
    });
    assert!(time_of(&mut cluster, "plugin disable job") > secs(10));
    assert!(cluster.runs().iter().any(|run| run.plugin == "job"));

    let mut cluster = deployed("");
    cluster.aedile(0, "run --until-idle --only cleaner");
    cluster.aedile(0, "lease freeze");
    let pass = cluster.spawn("run --until-idle");
    cluster.logged(&pass, "waiting for the lease");
    cluster.aedile(0, "plugin disable job");
    cluster.aedile(0, "lease unfreeze");
    cluster.wait_for_exit(&pass, 0);
    assert_eq!(cluster.keys("aedile/data/job/"), [""; 0]);
}

#[test]
fn the_api_waits_longer_than_for_other_requests_and_reports_a_timeout() {
    for path in ["/api/v1/lease/freeze", "/api/v1/plugins/job/disable"] {
        for (ttl, status) in [("--ttl 1m", 200), ("--ttl 5m", 504)] {
            let mut cluster = deployed("");
            let leader = ticking(&mut cluster, ttl);
            let (follower, api) = serve(&mut cluster, "b", "");
            cluster.crash(leader.machine);
            let request = http::Request::post(path)
                .header("host", "localhost")
                .header("authorization", format!("Bearer {TOKEN}"))
                .header("content-type", "application/json");
            let call = api.call(request.body("{}".to_owned()).unwrap());
            let began = cluster.now().0;
            let response = cluster.within(follower.machine, |_| call);
            assert!(cluster.now().0 - began > 30_000, "{path}");
            assert_eq!(response.status(), status, "{}", response.body());
            Contract::get().check("POST", path, status, "application/json", response.body());
            assert_eq!(response.body().contains("not-stopped"), status == 504);
        }
    }
}

//! Shutdown on signals, and the status that a stopped node leaves behind.

use std::io::Read;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::{self, Cluster};

/// A timeout that only a hung node reaches.
const BOUND: Duration = Duration::from_secs(60);

/// A node; killed when dropped, also by a test that fails.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Node {
    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(i32::try_from(self.0.id()).unwrap()), signal).unwrap();
    }

    /// Waits for the exit code.
    fn code(&mut self) -> Option<i32> {
        let mut status = None;
        until("the node ends", || {
            status = self.0.try_wait().unwrap();
            status.is_some()
        });
        status.unwrap().code()
    }
}

fn start(cluster: &Cluster, more: &[&str]) -> Node {
    let child = cluster::aedile(cluster.path())
        .args(["run", "--node", "anna"])
        .args(cluster.flags())
        .args(more)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    Node(child)
}

/// Polls until the condition holds.
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let clock: SharedClock = Arc::new(SystemClock);
    let pause = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    let began = clock.boot();
    while !holds() {
        assert!(
            clock.boot().since(began) < BOUND,
            "{what}: not within {BOUND:?}"
        );
        pause.block_on(clock.sleep(Duration::from_millis(50)));
    }
}

fn holder(cluster: &Cluster) -> Option<String> {
    let meta = cluster.meta();
    let shown = cluster::run(cluster.path(), &["lease", "ls", "--json", &meta])
        .exits(0)
        .json();
    shown["leases"][0]["holder"].as_str().map(str::to_owned)
}

/// Runs a node until it leads and then stops it, which leaves its heartbeat row behind.
pub(crate) fn lead_then_stop(cluster: &Cluster) {
    let mut node = start(cluster, &[]);
    until("the node leads", || holder(cluster).is_some());
    node.signal(Signal::SIGTERM);
    assert_eq!(node.code(), Some(0));
}

#[test]
fn a_hangup_or_user_signal_does_not_kill_the_node() {
    let cluster = Cluster::unpack("store-b");
    let mut node = start(&cluster, &[]);
    until("the node leads", || holder(&cluster).is_some());
    for signal in [
        Signal::SIGHUP,
        Signal::SIGUSR1,
        Signal::SIGUSR2,
        Signal::SIGTERM,
    ] {
        node.signal(signal);
    }
    assert_eq!(node.code(), Some(0));
}

#[test]
fn the_first_signal_stops_cleanly_and_releases_the_lease() {
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT] {
        let cluster = Cluster::unpack("store-b");
        let mut node = start(&cluster, &[]);
        until("the node leads", || {
            holder(&cluster).is_some_and(|holder| holder.starts_with("anna-"))
        });
        node.signal(signal);
        assert_eq!(node.code(), Some(0), "{signal}");
        assert_eq!(
            holder(&cluster),
            None,
            "{signal}: the lease was not released"
        );
        let mut printed = String::new();
        node.0
            .stdout
            .take()
            .unwrap()
            .read_to_string(&mut printed)
            .unwrap();
        assert_eq!(printed, "", "a node prints nothing on standard output");
    }
}

#[test]
fn a_signal_while_waiting_for_the_lease_exits_10() {
    let cluster = Cluster::unpack("node-a");
    cluster.sql("UPDATE meta_lease SET expires_at_ms = 4000000000000");
    // A row that does not change is taken after one TTL.
    let mut node = start(&cluster, &["--until-idle", "--ttl", "5m"]);
    // Its tables are there once it has opened the log.
    let meta = cluster.meta();
    until("the node has opened the log", || {
        let check = cluster::run(cluster.path(), &["check", "--json", &meta]);
        check.stdout.contains("aedile_node") && !check.stdout.contains("will create")
    });
    node.signal(Signal::SIGTERM);
    assert_eq!(node.code(), Some(10));
}

#[test]
fn status_ignores_the_backlog_reported_by_a_dead_node() {
    let cluster = Cluster::unpack("store-b");
    lead_then_stop(&cluster);
    // Simulate a leader that was killed, and its successor.
    cluster.sql(
        "CREATE TEMP TABLE other AS SELECT * FROM aedile_node; \
         UPDATE other SET node = 'zoe'; \
         INSERT INTO aedile_node SELECT * FROM other; \
         UPDATE aedile_node SET status = json_set(status, '$.node', node, '$.role', 'holder', \
         '$.backlog.held', iif(node = 'zoe', 7, 3), '$.orphans', json_object('at', \
         iif(node = 'zoe', 1, 2), 'listed', 9, 'objects', 9, 'orphans', 1, 'bytes', 1, \
         'ripe', 0, 'held', NULL)), \
         seen_ms = iif(node = 'zoe', 0, unixepoch() * 1000)",
    );
    let meta = cluster.meta();
    let status = cluster::run(cluster.path(), &["status", &meta]).exits(0);
    let status = status.assert_prints(&["gone", "held     3 marks", " by anna"]);
    assert_eq!(status.stdout.matches("\norphans").count(), 1, "{status:#?}");
}

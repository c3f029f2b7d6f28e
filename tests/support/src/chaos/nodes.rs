//! Runs the node processes and injects faults into them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::databases::Raw;
use nix::sys::signal::Signal;

use super::{Fault, Hand};
use crate::binary::{Node, times};
use crate::wait::clock;

/// Wall-clock offsets, in seconds. S3 rejects requests that are skewed by 15 minutes.
const OFFSETS: [&str; 2] = ["+150", "-150"];

/// How long a starved node is paused, and how long it then runs, in each cycle.
const STARVED: Duration = Duration::from_millis(45);
const FED: Duration = Duration::from_millis(5);

/// How a node is started.
#[derive(Clone, Debug)]
pub struct Start {
    /// The node's name.
    pub name: String,
    /// The arguments after `run --node NAME`.
    pub args: Vec<String>,
    /// Environment variables.
    pub variables: Vec<(String, String)>,
}

/// The node processes of a cluster.
#[derive(Debug)]
pub struct Nodes {
    dir: PathBuf,
    starts: Vec<Start>,
    nodes: Vec<Node>,
    /// The exit code and last log line of each node that exited on its own and was restarted.
    pub ends: Vec<(Option<i32>, String)>,
}

impl Nodes {
    /// Starts the nodes, with their logs in `dir`.
    pub fn start(dir: &Path, starts: Vec<Start>) -> Self {
        let nodes = starts.iter().map(|start| start.run(dir, &[])).collect();
        Self {
            dir: dir.to_owned(),
            starts,
            nodes,
            ends: Vec::new(),
        }
    }

    /// Restarts nodes that have exited, as a service manager would. A node exits at startup if
    /// its database or storage is unavailable.
    pub fn revive(&mut self) {
        for (node, start) in self.nodes.iter_mut().zip(&self.starts) {
            if let Some(code) = node.ended() {
                let last = node
                    .log()
                    .lines()
                    .next_back()
                    .unwrap_or_default()
                    .to_owned();
                self.ends.push((code, last));
                *node = start.run(&self.dir, &[]);
            }
        }
    }

    /// Injects faults until the schedule is finished. `url` connects directly to the database.
    pub async fn suffer(&mut self, hand: &mut Hand, url: &str) {
        while let Some(fault) = hand.next().await {
            self.revive();
            let which = hand.dice.below(self.nodes.len());
            let fired = self.fault(fault, which, hand, url).await;
            hand.note(fault, fired);
        }
    }

    async fn fault(&mut self, fault: Fault, which: usize, hand: &mut Hand, url: &str) -> bool {
        let clock = clock();
        let (node, start) = (&mut self.nodes[which], &self.starts[which]);
        match fault {
            Fault::Kill => {
                node.crash();
                clock.sleep(hand.dice.time(0, 2000)).await;
                *node = start.run(&self.dir, &[]);
                true
            }
            Fault::Pause => {
                node.signal(Signal::SIGSTOP);
                clock.sleep(hand.dice.time(300, 5000)).await;
                node.signal(Signal::SIGCONT);
                true
            }
            Fault::Starve => {
                let end = clock.boot() + hand.dice.time(1000, 4000);
                while clock.boot() < end {
                    node.signal(Signal::SIGSTOP);
                    clock.sleep(STARVED).await;
                    node.signal(Signal::SIGCONT);
                    clock.sleep(FED).await;
                }
                true
            }
            Fault::Offset => {
                node.crash();
                let offset = OFFSETS[hand.dice.below(OFFSETS.len())];
                *node = start.run(&self.dir, &offset_by(offset));
                clock.sleep(hand.dice.time(2000, 4000)).await;
                let logged = times(&node.log(), "starting").last();
                logged.is_some_and(|logged| (logged - clock.unix().0).abs() > 100_000)
            }
            Fault::Full => {
                for node in &self.nodes {
                    node.fill_disk(true);
                }
                // Let writes in progress finish.
                clock.sleep(Duration::from_millis(300)).await;
                let before = last_seen(url).await;
                clock.sleep(hand.dice.time(2000, 4000)).await;
                let after = last_seen(url).await;
                for node in &self.nodes {
                    node.fill_disk(false);
                }
                before.is_some() && before == after
            }
            other => panic!("{other:?} is not done to nodes"),
        }
    }

    /// The nodes.
    pub fn all(&self) -> &[Node] {
        &self.nodes
    }

    /// Stops all nodes and asserts that each exits with code 0.
    pub fn stop(mut self) {
        for node in &mut self.nodes {
            assert_eq!(node.stop(), Some(0), "{}", node.log());
        }
    }
}

impl Start {
    fn run(&self, dir: &Path, more: &[(String, String)]) -> Node {
        let args: Vec<&str> = self.args.iter().map(String::as_str).collect();
        let variables: Vec<(&str, &str)> = self
            .variables
            .iter()
            .chain(more)
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        Node::start_on_small_disk(&self.name, dir, &args, &variables)
    }
}

/// The time of the latest heartbeat from any node.
async fn last_seen(url: &str) -> Option<i64> {
    let mut raw = Raw::connect(url).await.ok()?;
    let seen = raw.integers("SELECT max(seen_ms) FROM aedile_node").await;
    seen.ok()?.first().copied()
}

/// Environment variables that offset a process's wall clock without affecting its other clocks.
///
/// # Panics
/// If libfaketime is not installed.
pub fn offset_by(seconds: &str) -> [(String, String); 3] {
    let library = ["/usr/lib", "/usr/lib64", "/usr/local/lib"]
        .into_iter()
        .flat_map(|folder| {
            let inner = std::fs::read_dir(folder).into_iter().flatten().flatten();
            let inner = inner.map(|entry| entry.path());
            std::iter::once(PathBuf::from(folder)).chain(inner)
        })
        .map(|folder| folder.join("faketime/libfaketime.so.1"))
        .find(|library| library.is_file())
        .expect("this test needs libfaketime (Debian and Ubuntu: apt install libfaketime)");
    [
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        ("FAKETIME".to_owned(), seconds.to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC".to_owned(), "1".to_owned()),
    ]
}

//! The steps of the demo scenario.

use std::path::PathBuf;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_lease::LeaseOptions;
use aedile_ops::format::{grouped, short, span};
use aedile_storage::object_key;
use anyhow::{Context, bail};
use nix::sys::signal::Signal;

use crate::layout::Layout;
use crate::monitor::{Monitor, POLL_INTERVAL};
use crate::process::{Node, Observer, Writer};
use crate::progress::Progress;
use crate::records::{Action, ActionKind, Appender};
use crate::writer::{Request, Response};
use crate::{ABANDONED_TTL, SESSIONS};

const NODES: [&str; 3] = ["alpha", "beta", "gamma"];
/// Size of the stream that is deleted before the kill, in objects. It must be large enough
/// for the leader to be killed before it finishes.
const BACKLOG: u32 = 3_000;
/// Timeout of one step, after which the demo continues.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// Starting nodes compile their plugins, which is slow in a debug build.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval for polling whether deletion has started.
const KILL_POLL: Duration = Duration::from_millis(1);
/// The file stem of the plugin's module and settings.
const PLUGIN: &str = "kv_ttl";
const SETTINGS: &str =
    "grants = [\"state\", \"metrics\", \"commands.put-kv\", \"commands.delete-kv\"]
kv-prefixes = [\"demo/session/\"]

[config]
rules = [{ prefix = \"demo/session/\", ttl = \"2s\" }]
";

/// Runs the scenario. A step that times out is reported and left for the verifier to
/// assess.
pub async fn play(
    layout: &Layout,
    clock: SharedClock,
    progress: Box<dyn Progress>,
) -> anyhow::Result<()> {
    let ttl = LeaseOptions::default().ttl;
    let monitor = Monitor::open(layout, clock, progress, ttl).await?;
    let mut play = Scenario {
        layout,
        monitor,
        actions: Appender::open(&layout.actions())?,
        writer: Writer::start(layout)?,
        nodes: Vec::new(),
        ttl,
        announced: None,
    };
    let observer = Observer::start(layout)?;
    for line in [
        format!("database {}", layout.database().display()),
        format!("objects  {}", layout.objects().display()),
        format!(
            "{} nodes compete for a {} lease; the leader cleans up after a simulated PicoMQ \
             writer",
            NODES.len(),
            span(ttl)
        ),
    ] {
        play.monitor.progress.event(&line);
    }
    if aedile_picomq::WITHOUT_GUARD {
        play.monitor
            .progress
            .bad("this build has no guard: a live object will be lost");
    }
    play.request(Request::Seed).await?;
    play.start_nodes().await?;
    play.first_drain().await?;
    play.kill_in_mid_drain().await?;
    play.add_plugin().await?;
    play.after_crash().await?;
    play.clean_stop().await?;
    play.swap().await?;
    play.settle().await?;
    play.end(observer).await
}

struct Scenario<'a> {
    layout: &'a Layout,
    monitor: Monitor,
    actions: Appender<Action>,
    writer: Writer,
    nodes: Vec<Node>,
    ttl: Duration,
    /// The name and epoch of the last leader announced.
    announced: Option<(&'static str, u64)>,
}

impl Scenario<'_> {
    /// Sends a request to the writer and prints the result, updating the status line
    /// meanwhile.
    async fn request(&mut self, request: Request) -> anyhow::Result<Response> {
        let done = {
            let mut work = std::pin::pin!(self.writer.request(request));
            loop {
                tokio::select! {
                    biased;
                    done = &mut work => break done?,
                    () = self.monitor.clock.sleep(POLL_INTERVAL) => self.monitor.show().await?,
                }
            }
        };
        self.monitor
            .progress
            .event(&format!("writer: {}", done.text));
        Ok(done)
    }

    async fn start_nodes(&mut self) -> anyhow::Result<()> {
        for name in NODES {
            self.nodes.push(Node::start(self.layout, name)?);
        }
        self.monitor
            .progress
            .event(&format!("three nodes started: {}", NODES.join(", ")));
        self.leader("a first leader", START_TIMEOUT).await?;
        Ok(())
    }

    /// Waits for a running node to lead, and announces it.
    async fn leader(
        &mut self,
        what: &str,
        bound: Duration,
    ) -> anyhow::Result<Option<(&'static str, u64)>> {
        let names: Vec<&'static str> = self.nodes.iter().map(|node| node.name).collect();
        let found = self
            .monitor
            .wait(what, bound, async |monitor| {
                let lease = monitor.lease().await?;
                Ok(lease
                    .node(names.iter().copied())
                    .map(|name| (name, lease.epoch)))
            })
            .await?;
        let leader = found
            .and_then(|(name, epoch)| Some((NODES.into_iter().find(|node| *node == name)?, epoch)));
        if let Some((name, epoch)) = leader
            && self.announced != leader
        {
            self.announced = leader;
            let text = format!("{name} leads, epoch {epoch}");
            self.monitor.progress.good(&text);
        }
        for node in &mut self.nodes {
            if node.has_exited()? {
                bail!("node {} exited unexpectedly; see its log", node.name);
            }
        }
        Ok(leader)
    }

    /// Waits for the initial marks to be cleaned.
    async fn first_drain(&mut self) -> anyhow::Result<()> {
        self.monitor
            .wait_until(
                "the destroyed queue to drain",
                STEP_TIMEOUT,
                async |monitor| Ok(monitor.state().counts().marks <= 1),
            )
            .await?;
        self.monitor
            .progress
            .event("destroyed objects are deleted; the wrongly marked live object is kept");
        Ok(())
    }

    /// Deletes a large stream and kills the leader once it starts deleting the objects.
    async fn kill_in_mid_drain(&mut self) -> anyhow::Result<()> {
        let filled = self.request(Request::Fill { objects: BACKLOG }).await?;
        let paths: Vec<PathBuf> = filled
            .ids
            .iter()
            .map(|id| self.layout.objects().join(object_key(*id)))
            .collect();
        let Some((leader, epoch)) = self.leader("a leader to kill", STEP_TIMEOUT).await? else {
            return Ok(());
        };
        self.request(Request::Destroy).await?;
        // Poll an evenly spaced sample, because checking every file is too slow.
        let sample: Vec<&PathBuf> = paths
            .iter()
            .step_by(paths.len().div_ceil(64).max(1))
            .collect();
        let clock = self.monitor.clock.clone();
        let end = clock.boot() + STEP_TIMEOUT;
        while sample.iter().all(|path| path.exists()) && clock.boot() < end {
            clock.sleep(KILL_POLL).await;
        }
        let node = self
            .nodes
            .iter_mut()
            .find(|node| node.name == leader)
            .context("the leader is not a demo node")?;
        // Read before the kill, so that the failover time is never underestimated.
        let at = self.monitor.now().await?;
        node.signal(Signal::SIGKILL)?;
        node.ended().await?;
        self.nodes.retain(|node| node.name != leader);
        let left = paths.iter().filter(|path| path.exists()).count() as u64;
        self.record(at, ActionKind::Kill, leader, epoch, left)?;
        self.monitor.progress.action(&format!(
            "SIGKILL {leader} with {} of {} destroyed objects still to delete; it is not \
             restarted",
            grouped(left),
            grouped(paths.len() as u64)
        ));
        self.monitor.progress.event(&format!(
            "its lease must expire first: another node takes over within {}",
            span(self.ttl + self.ttl / 4)
        ));
        Ok(())
    }

    fn record(
        &mut self,
        at: i64,
        deed: ActionKind,
        node: &str,
        epoch: u64,
        left: u64,
    ) -> anyhow::Result<()> {
        let node = node.to_owned();
        self.actions.append([&Action {
            at,
            deed,
            node,
            epoch,
            left,
        }])
    }

    /// Adds a plugin to the plugin directory while the nodes run.
    async fn add_plugin(&mut self) -> anyhow::Result<()> {
        self.put(&format!("{PLUGIN}.toml"), SETTINGS.as_bytes())?;
        self.put(&format!("{PLUGIN}.wasm"), aedile_builtins::KV_TTL)?;
        self.monitor.progress.action(&format!(
            "{PLUGIN}.wasm copied to {} (keys under {SESSIONS} expire after 2 s)",
            self.layout.plugins().display()
        ));
        self.await_plugin(None).await
    }

    /// Waits until every running node reports the plugin with a digest other than `before`.
    async fn await_plugin(&mut self, before: Option<&str>) -> anyhow::Result<()> {
        let names: Vec<&'static str> = self.nodes.iter().map(|node| node.name).collect();
        for name in names {
            let shown = self
                .monitor
                .wait(
                    &format!("{name} to load the plugin"),
                    STEP_TIMEOUT,
                    async |monitor| {
                        let plugin = monitor.plugin(name, "kv-ttl").await?;
                        Ok(plugin.filter(|(_, digest)| Some(digest.as_str()) != before))
                    },
                )
                .await?;
            if let Some((version, digest)) = shown {
                let text = format!(
                    "{name} loaded kv-ttl {version} ({}) without a restart",
                    short(&digest)
                );
                self.monitor.progress.good(&text);
            }
        }
        Ok(())
    }

    /// Writes a file atomically, by renaming it into place.
    fn put(&self, name: &str, bytes: &[u8]) -> anyhow::Result<()> {
        let target = self.layout.plugins().join(name);
        let part = self.layout.root().join(format!("{name}.part"));
        std::fs::write(&part, bytes)?;
        std::fs::rename(&part, &target)
            .with_context(|| format!("cannot write {}", target.display()))
    }

    /// Wait for the killed leader's lease to run out and its successor to finish
    /// the drain.
    async fn after_crash(&mut self) -> anyhow::Result<()> {
        self.leader("a successor of the killed leader", self.ttl * 2)
            .await?;
        self.monitor
            .wait_until(
                "the new leader to drain the queue",
                STEP_TIMEOUT,
                async |monitor| {
                    // The writer keeps adding marks, so the queue is never empty.
                    Ok(monitor.state().counts().marks <= 16)
                },
            )
            .await?;
        self.monitor
            .progress
            .event("the new leader has finished the interrupted work");
        self.sessions_gone().await
    }

    async fn sessions_gone(&mut self) -> anyhow::Result<()> {
        let seeded = format!("{SESSIONS}0");
        let gone = self
            .monitor
            .wait_until(
                "the plugin to delete expired keys",
                STEP_TIMEOUT,
                async |monitor| Ok(monitor.state().kv_scan(&seeded, None).next().is_none()),
            )
            .await?;
        if gone {
            self.monitor
                .progress
                .good("the plugin has deleted the old session keys");
        }
        Ok(())
    }

    /// Stops the leader gracefully.
    async fn clean_stop(&mut self) -> anyhow::Result<()> {
        let Some((leader, epoch)) = self.leader("a leader to stop", STEP_TIMEOUT).await? else {
            return Ok(());
        };
        let at = self.monitor.now().await?;
        let node = self
            .nodes
            .iter_mut()
            .find(|node| node.name == leader)
            .context("the leader is not a demo node")?;
        node.signal(Signal::SIGTERM)?;
        self.record(at, ActionKind::Stop, leader, epoch, 0)?;
        self.monitor
            .progress
            .action(&format!("SIGTERM {leader}: a clean stop"));
        let began = self.monitor.clock.boot();
        let node = self
            .nodes
            .iter_mut()
            .find(|node| node.name == leader)
            .context("the leader is not a demo node")?;
        let status = self.monitor.clock.timeout(STEP_TIMEOUT, node.ended()).await;
        match status {
            Ok(status) => {
                let took = span(self.monitor.clock.boot().since(began));
                self.monitor
                    .progress
                    .event(&format!("{leader} exited after {took}: {}", status?));
            }
            Err(_) => self.monitor.progress.bad(&format!("{leader} did not exit")),
        }
        self.nodes.retain(|node| node.name != leader);
        self.leader("a successor of the stopped leader", self.ttl)
            .await?;
        Ok(())
    }

    /// A newer build of the plugin replaces the older one.
    async fn swap(&mut self) -> anyhow::Result<()> {
        let Some(name) = self.nodes.first().map(|node| node.name) else {
            return Ok(());
        };
        let before = self
            .monitor
            .plugin(name, "kv-ttl")
            .await?
            .map(|(_, digest)| digest);
        self.put(&format!("{PLUGIN}.wasm"), aedile_builtins::KV_TTL_NEXT)?;
        self.monitor
            .progress
            .action(&format!("{PLUGIN}.wasm replaced with a newer build"));
        self.await_plugin(before.as_deref()).await
    }

    /// Stops the workload and waits for the last node to finish.
    async fn settle(&mut self) -> anyhow::Result<()> {
        self.request(Request::Rest).await?;
        self.monitor.linger(ABANDONED_TTL).await?;
        self.monitor
            .wait_until(
                "the remaining work to finish",
                STEP_TIMEOUT,
                async |monitor| {
                    let now = monitor.now().await?;
                    let state = monitor.state();
                    let drained = state.counts().marks <= 1 && state.lapsed(now).next().is_none();
                    Ok(drained && state.kv_scan(SESSIONS, None).next().is_none())
                },
            )
            .await?;
        self.monitor
            .progress
            .event("only the conflicting mark remains, which an operator must resolve");
        Ok(())
    }

    async fn end(self, observer: Observer) -> anyhow::Result<()> {
        let Self {
            mut monitor,
            writer,
            nodes,
            ..
        } = self;
        writer.end().await?;
        for mut node in nodes {
            node.signal(Signal::SIGTERM)?;
            if monitor
                .clock
                .timeout(STEP_TIMEOUT, node.ended())
                .await
                .is_err()
            {
                monitor.progress.bad(&format!("{} did not exit", node.name));
            }
        }
        observer.end().await?;
        monitor.progress.event("all processes have exited");
        monitor.close().await;
        Ok(())
    }
}

//! A simulated PicoMQ node of any dialect, modelled on PicoMQ's source. It appends to and tails
//! the log, stores snapshots, contends for the lease using its own wall clock, fences silent nodes
//! and cleans objects one at a time. The client workload is in `work`.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_state::{
    Action, Command, Entry, NodeId, Operation, Outcome, Sender, State, Value, codec,
};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::clock::EPOCH_MS;
use crate::cluster::Order;
use crate::picomq::Process;
use crate::plan::Plan;
use crate::random::Random;
use crate::world::{Lost, Port, Server, World};

/// The simulated node.
pub(crate) const NODE: NodeId = NodeId(1);
/// A node that registers with it and never sends a heartbeat. Aedile prefers the lowest id as
/// its sender, and so has to switch when this one is fenced.
const SILENT: NodeId = NodeId(0);
/// The interval between heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// The maintenance passes after which the lease holder fences a silent node. PicoMQ waits 30 s.
const SILENT_PASSES: u32 = 12;

/// The number of rows between snapshots. PicoMQ uses 1024.
const SNAPSHOT_EVERY: u64 = 48;
/// The log polling interval. PicoMQ uses 10 ms.
const POLL: Duration = Duration::from_millis(200);
/// The timeout for a statement.
const PATIENCE: Duration = Duration::from_secs(5);
/// The interval between lease attempts.
const ATTEMPT: Duration = Duration::from_millis(2500);
/// The interval between maintenance passes.
const TICK: Duration = Duration::from_secs(1);

/// A fatal error: the process must be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Broken;

/// This node's view of the log.
#[derive(Debug, Default)]
struct Sink {
    state: State,
    applied: u64,
    last_seen: u64,
    snapshot: u64,
}

/// A PicoMQ node.
pub(crate) struct Native {
    pub(crate) port: Port,
    pub(crate) clock: SharedClock,
    pub(crate) plan: Plan,
    epoch: AtomicI64,
    sink: Mutex<Sink>,
}

/// The outcome of an insert.
enum Inserted {
    Landed,
    Taken,
    ReadOnly,
}

impl World {
    fn native_insert(&mut self, index: u64, row: Arc<[u8]>, stock: bool) -> Inserted {
        if self.database.read_only {
            return Inserted::ReadOnly;
        }
        let covered = self.database.tables.snapshot_index();
        let careless = stock || index == self.truth.index() + 1;
        if !careless || !self.database.insert(index, row.clone()) {
            return Inserted::Taken;
        }
        if covered.is_some_and(|covered| covered >= index) {
            // The node loses its own command. No other node may be affected.
            self.fired("PicoMQ appended below a snapshot");
            return Inserted::Landed;
        }
        self.landed(index, &[row], false);
        self.note("native append", &index);
        Inserted::Landed
    }
}

impl Native {
    fn epoch(&self) -> i64 {
        self.epoch.load(Relaxed)
    }

    pub(crate) fn process(&self) -> Process {
        let epoch = self.epoch();
        Process { node: NODE, epoch }
    }

    fn sender(&self) -> Option<Sender> {
        Some(self.process().sender())
    }

    async fn ask<R: Send + 'static>(
        &self,
        act: impl FnOnce(&mut World) -> R + Send + 'static,
    ) -> Result<R, Lost> {
        let answer = self.port.ask(Server::Database, act);
        let answer = self.clock.timeout(PATIENCE, answer).await;
        answer.unwrap_or(Err(Lost))
    }

    /// Appends one batch and waits for its results. Returns `None` if the outcome is
    /// unknown.
    pub(crate) async fn propose(
        &self,
        commands: &[Command],
    ) -> Result<Option<Vec<Outcome>>, Broken> {
        let entry = |command: &Command| Entry::new(command.clone(), self.sender());
        self.append(&commands.iter().map(entry).collect::<Vec<_>>())
            .await
    }

    async fn act(&self, action: Action) -> Result<(), Broken> {
        let sender = self.sender();
        self.append(&[Entry { sender, action }]).await.map(drop)
    }

    async fn append(&self, entries: &[Entry]) -> Result<Option<Vec<Outcome>>, Broken> {
        let row = codec::encode_row(self.plan.dialect, entries);
        let row: Arc<[u8]> = row.expect("the dialect has these commands").into();
        let mut sink = self.sink.lock().await;
        let index = loop {
            let (index, payload, stock) = (sink.last_seen + 1, row.clone(), self.plan.stock);
            let insert = self.ask(move |world| world.native_insert(index, payload, stock));
            match insert.await {
                Ok(Inserted::Landed) => break index,
                Ok(Inserted::ReadOnly) | Err(Lost) => return Ok(None),
                Ok(Inserted::Taken) => {
                    let Ok(last) = self.ask(|world| world.database.tables.last()).await else {
                        return Ok(None);
                    };
                    sink.last_seen = sink.last_seen.max(last);
                }
            }
        };
        sink.last_seen = index;
        loop {
            if let Some(outcomes) = self.follow(&mut sink, index).await? {
                return Ok(Some(outcomes));
            }
            if sink.applied >= index {
                return Ok(None);
            }
            self.clock.sleep(POLL / 10).await;
        }
    }

    /// Applies new log rows and returns the results of the row at index `mine`.
    async fn follow(&self, sink: &mut Sink, mine: u64) -> Result<Option<Vec<Outcome>>, Broken> {
        let from = sink.applied + 1;
        let Ok(rows) = self
            .ask(move |world| world.database.fetch(from, 1024))
            .await
        else {
            return Ok(None);
        };
        let mut answers = None;
        for (index, row) in rows {
            if index != sink.applied + 1 {
                return self.reinstall(sink).await.map(|()| None);
            }
            let outcomes = sink.state.apply_row(&row).map_err(|_| Broken)?;
            sink.applied = index;
            if index == mine {
                answers = Some(outcomes);
            }
        }
        sink.last_seen = sink.last_seen.max(sink.applied);
        let stalled = self.port.shared.lock().stalled;
        if self.plan.stock && !stalled && sink.applied >= sink.snapshot + SNAPSHOT_EVERY {
            let (index, payload) = (sink.applied, sink.state.encode_snapshot());
            let stored = self.ask(move |world| {
                if world.database.read_only {
                    return false;
                }
                if world
                    .database
                    .store_snapshot(index, payload.as_slice().into())
                {
                    world.truth.snapshot(index, &payload);
                    world.note("native snapshot", &index);
                }
                true
            });
            if let Ok(true) = stored.await {
                sink.snapshot = index;
                // PicoMQ truncates up to its latest index, in a separate transaction.
                let _ = self
                    .ask(move |world| {
                        if !world.database.read_only {
                            world.database.truncate(index);
                        }
                    })
                    .await;
            }
        }
        Ok(answers)
    }

    async fn reinstall(&self, sink: &mut Sink) -> Result<(), Broken> {
        let snapshot = self.ask(|world| world.database.tables.snapshot.clone());
        let Ok(snapshot) = snapshot.await else {
            return Ok(());
        };
        let (index, payload) = snapshot
            .filter(|(index, _)| *index > sink.applied)
            .ok_or(Broken)?;
        sink.state = sink.state.restore(&payload).map_err(|_| Broken)?;
        sink.applied = index;
        sink.snapshot = index;
        sink.last_seen = sink.last_seen.max(index);
        Ok(())
    }

    /// Returns the state after the last applied row.
    pub(crate) async fn state(&self) -> State {
        self.sink.lock().await.state.clone()
    }

    /// Polls the log periodically.
    async fn tail(&self) -> Result<(), Broken> {
        loop {
            self.clock.sleep(POLL).await;
            let mut sink = self.sink.lock().await;
            self.follow(&mut sink, 0).await?;
        }
    }

    /// Contends for the lease and runs maintenance while leading.
    async fn lead(&self) -> Result<(), Broken> {
        let holder = format!("node-{}-{}", NODE.0, self.epoch());
        let (mut held, mut success) = (None, self.clock.boot());
        let (mut next, mut passes) = (self.clock.boot(), 0);
        loop {
            if self.clock.boot() >= next {
                let (name, now, began) = (holder.clone(), self.clock.unix().0, self.clock.boot());
                let attempt = self.ask(move |world| world.native_lease(&name, held, now));
                match attempt.await {
                    Ok(epoch) => {
                        held = epoch;
                        success = began;
                    }
                    Err(Lost) if began.since(success) >= Duration::from_secs(10) => held = None,
                    Err(Lost) => {}
                }
                next = self.clock.boot() + ATTEMPT;
            }
            self.clock.sleep(TICK).await;
            passes = if held.is_some() { passes + 1 } else { 0 };
            if passes >= SILENT_PASSES {
                self.fence(SILENT).await?;
            }
            if held.is_some() {
                let now_ms = self.clock.unix().0;
                let expire = Command::ExpirePreparedObjects { now_ms };
                self.propose(&[expire]).await?;
                self.clean().await?;
            }
        }
    }

    /// Runs one pass of PicoMQ's cleaner, which does not delete a composite's parts.
    async fn clean(&self) -> Result<(), Broken> {
        if self.port.shared.lock().stalled {
            return Ok(());
        }
        let state = self.state().await;
        let marks: Vec<_> = state.marks_after(None).take(50).collect();
        let mut objects = Vec::new();
        for (_, id, operation) in marks {
            if operation != Operation::KeepData && !self.port.remove(&self.clock, id.0).await {
                // The whole pass fails.
                return Ok(());
            }
            objects.push(id);
        }
        if !objects.is_empty() {
            let mut world = self.port.shared.lock();
            if world.leader().is_some() {
                world.fired("PicoMQ's cleaner ran alongside Aedile's");
            }
        }
        if !objects.is_empty() && !self.plan.stuck {
            let clean = Command::CleanDestroyedObjects { objects };
            self.propose(&[clean]).await?;
        }
        Ok(())
    }
}

/// Runs a node until a fatal error occurs, it is stopped or its machine goes down.
pub(crate) async fn run(
    port: Port,
    clock: SharedClock,
    plan: Plan,
    seed: u64,
    stop: CancellationToken,
) {
    let mut random = Random::new(seed);
    let epoch = EPOCH_MS + (port.shared.lock().now / 1_000_000) as i64;
    let node = Native {
        port,
        clock,
        epoch: AtomicI64::new(epoch),
        sink: Mutex::new(Sink {
            state: State::in_dialect(plan.dialect),
            ..Sink::default()
        }),
        plan,
    };
    let started = node.start().await;
    if started.is_err() {
        return node.broke();
    }
    let lead = async {
        if node.plan.stock {
            node.lead().await
        } else {
            std::future::pending().await
        }
    };
    let ended = tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        ended = node.tail() => ended,
        ended = node.send_heartbeats() => ended,
        ended = lead => ended,
        ended = node.work(&mut random) => ended,
    };
    if ended.is_err() || node.fence(NODE).await.is_err() {
        node.broke();
    }
}

impl Native {
    async fn start(&self) -> Result<(), Broken> {
        let mut sink = self.sink.lock().await;
        // Without a snapshot the log begins at 1.
        let _ = self.reinstall(&mut sink).await;
        self.follow(&mut sink, 0).await?;
        drop(sink);
        let ids = if self.plan.dialect.has_senders() {
            &[NODE, SILENT][..]
        } else {
            &[NODE]
        };
        let register = |&node: &NodeId| {
            Process {
                node,
                ..self.process()
            }
            .register()
        };
        let commands: Vec<_> = ids.iter().map(register).collect();
        loop {
            let Some(outcomes) = self.propose(&commands).await? else {
                self.clock.sleep(TICK).await;
                continue;
            };
            // From `proposer` on, the log chooses the epoch.
            if let Some(Ok(applied)) = outcomes.first()
                && let Value::Id(epoch) = applied.value
            {
                self.epoch.store(epoch as i64, Relaxed);
            }
            return Ok(());
        }
    }

    async fn send_heartbeats(&self) -> Result<(), Broken> {
        while self.plan.dialect.has_senders() {
            self.clock.sleep(HEARTBEAT).await;
            self.act(Action::Heartbeat).await?;
        }
        std::future::pending().await
    }

    /// Fences a node that is live, in the dialects that can.
    async fn fence(&self, node: NodeId) -> Result<(), Broken> {
        let state = self.state().await;
        if state.live_node(node).is_none() || !self.plan.dialect.has_senders() {
            return Ok(());
        }
        self.port.shared.lock().fired("a PicoMQ node was fenced");
        self.act(Process::of(&state, node).fenced()).await
    }

    fn broke(&self) {
        let mut world = self.port.shared.lock();
        world.fired("a PicoMQ node broke");
        let machine = self.port.machine;
        world.orders.push(Order::Crash(machine));
        world.after(TICK, move |world| world.orders.push(Order::Revive(machine)));
    }
}

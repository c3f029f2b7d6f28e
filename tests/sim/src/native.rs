//! A simulated PicoMQ node, modelled on PicoMQ's source (workspace 0.1.0). It appends to
//! and tails the log, stores snapshots, contends for the lease using its own wall clock,
//! and cleans objects one at a time. The client workload is in `work`.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_state::{Command, NodeId, Operation, Outcome, State, codec};
use tokio::sync::Mutex;

use crate::clock::EPOCH_MS;
use crate::random::Random;
use crate::run::Order;
use crate::world::{Lost, Port, Server, World, nanos};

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

/// The configuration of a simulated PicoMQ node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Habits {
    /// Whether the node contends for the lease, runs maintenance and stores snapshots at
    /// its latest index. If false, it only appends, under the same conditions as an Aedile
    /// node.
    pub(crate) stock: bool,
    /// Whether its lease is uncontended, so that it runs maintenance alongside Aedile's
    /// leader.
    pub(crate) coexists: bool,
    /// Its cleaner deletes but never finishes a pass, so only Aedile can drain the queue.
    pub(crate) stuck: bool,
    pub(crate) seed: u64,
}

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
    pub(crate) node: NodeId,
    pub(crate) epoch: i64,
    habits: Habits,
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
        self.truth.landed(index, &[row], &self.bucket, false);
        self.note("native append", &index);
        Inserted::Landed
    }
}

impl Native {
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
        let row: Arc<[u8]> = codec::encode_batch(commands).into();
        let mut sink = self.sink.lock().await;
        let index = loop {
            let (index, payload, stock) = (sink.last_seen + 1, row.clone(), self.habits.stock);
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
            let commands = codec::decode_batch(&row).map_err(|_| Broken)?;
            let outcomes = commands.iter().map(|command| sink.state.apply(command));
            let outcomes: Vec<Outcome> = outcomes.collect();
            sink.applied = index;
            if index == mine {
                answers = Some(outcomes);
            }
        }
        sink.last_seen = sink.last_seen.max(sink.applied);
        if self.habits.stock && sink.applied >= sink.snapshot + SNAPSHOT_EVERY {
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
        sink.state = State::decode_snapshot(&payload).map_err(|_| Broken)?;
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
        let holder = format!("node-{}-{}", self.node.0, self.epoch);
        let (mut held, mut success) = (None, self.clock.boot());
        let mut next = self.clock.boot();
        loop {
            if !self.habits.coexists && self.clock.boot() >= next {
                let (name, now, began) = (holder.clone(), self.clock.unix().0, self.clock.boot());
                let machine = self.port.machine;
                let attempt = self.ask(move |world| world.native_lease(machine, &name, held, now));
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
            if self.habits.coexists || held.is_some() {
                let now_ms = self.clock.unix().0;
                let expire = Command::ExpirePreparedObjects { now_ms };
                self.propose(&[expire]).await?;
                self.clean().await?;
            }
        }
    }

    /// Runs one pass of PicoMQ's cleaner, which does not delete a composite's parts.
    async fn clean(&self) -> Result<(), Broken> {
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
        if self.habits.coexists && !objects.is_empty() {
            self.port
                .shared
                .lock()
                .fired("PicoMQ's cleaner ran alongside Aedile's");
        }
        if !objects.is_empty() && !self.habits.stuck {
            let clean = Command::CleanDestroyedObjects { objects };
            self.propose(&[clean]).await?;
        }
        Ok(())
    }
}

impl World {
    fn native_lease(
        &mut self,
        machine: usize,
        holder: &str,
        held: Option<u64>,
        now: i64,
    ) -> Option<u64> {
        if self.database.read_only {
            return None;
        }
        let before = self.database.tables.lease.clone();
        let epoch = self.database.native_lease(holder, held, now);
        if self.database.tables.lease.epoch != before.epoch {
            self.fired("a PicoMQ node took the lease");
            if before.expires_ms >= self.database_ms() {
                // This node's wall clock is ahead. The previous holder still believes that
                // its lease is valid, so suspend the authority checks.
                self.fired("a PicoMQ node took a lease that stood");
                self.unjudged = self.now + nanos(Duration::from_secs(12));
            }
            self.took(machine, &before);
        }
        epoch
    }
}

/// Runs a node until a fatal error occurs or its machine goes down.
pub(crate) async fn run(port: Port, clock: SharedClock, habits: Habits) {
    let mut random = Random::new(habits.seed);
    let epoch = EPOCH_MS + (port.shared.lock().now / 1_000_000) as i64;
    let node = Native {
        port,
        clock,
        node: NodeId(1),
        epoch,
        habits,
        sink: Mutex::default(),
    };
    let started = node.start().await;
    if started.is_err() {
        return node.broke();
    }
    let lead = async {
        match habits.stock {
            true => node.lead().await,
            false => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        biased;
        ended = node.tail() => ended,
        ended = lead => ended,
        ended = node.work(&mut random) => ended,
    };
    if ended.is_err() {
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
        let register = Command::RegisterNode {
            node: self.node,
            node_epoch: self.epoch,
            http_address: String::new(),
            slots: 1,
        };
        while self
            .propose(std::slice::from_ref(&register))
            .await?
            .is_none()
        {
            self.clock.sleep(TICK).await;
        }
        Ok(())
    }

    fn broke(&self) {
        let mut world = self.port.shared.lock();
        world.fired("a PicoMQ node broke");
        let machine = self.port.machine;
        world.orders.push(Order::Crash(machine));
        world.after(TICK, move |world| world.orders.push(Order::Revive(machine)));
    }
}

//! Scripted scenarios in virtual time. PicoMQ has no workload unless it is asked to, and the
//! invariants are checked throughout.

mod alarms;
mod copies;
pub(crate) mod disaster;
mod picomq;
mod processes;
mod programs;
mod prune;
mod recovery;
mod servers;
pub(crate) mod trash;

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_control as control;
use aedile_control::{
    Action, JobReport, ModuleRef, Record, Revision, Role, Status, StoredModule, WantedState,
};
use aedile_engine::Engine;
use aedile_log::{Log, RunRecord};
use aedile_state::{Command, ObjectId, State};
use aedile_storage::MODULE_PREFIX;
use aedile_tests_support::guests::modules::Module;
pub use disaster::jobs::first_run_ids;
pub use processes::Process;
pub use programs::Machine;
pub use servers::LogSize;

use crate::cluster::{Cluster, Order};
pub use crate::database::Dump;
use crate::machine::Up;
use crate::plan::{Fault, Plan};
use crate::run::Outcome;
pub use crate::sites::{Files, Site};
use crate::world::{Port, Shared, nanos};
use crate::{logs, node, operator};

/// The operator's identity in revisions and requests.
pub const OPERATOR: &str = "operator@test";
/// How often a condition is checked.
const POLL: Duration = Duration::from_millis(50);
/// How long a condition may take.
const TIMEOUT: Duration = Duration::from_secs(180);

thread_local! {
    static ENGINE: Arc<Engine> = node::engine();
}

/// Plays a seed's script, whose steps panic on a violation.
fn outcome(shared: &Shared, play: impl FnOnce()) -> Outcome {
    let ended = catch_unwind(AssertUnwindSafe(play));
    let mut world = shared.lock();
    let describe = |panic: Box<dyn std::any::Any + Send>| {
        let what = panic.downcast::<String>().map(|text| *text);
        what.unwrap_or_else(|_| "a step panicked".to_owned())
    };
    if world.verbose && ended.is_err() {
        for machine in 0..world.native {
            eprint!("the log of machine {machine}:\n{}", logs::read(machine));
        }
    }
    let at = Duration::from_nanos(world.now);
    Outcome {
        violation: ended.err().map(|panic| (at, describe(panic))),
        trace: world.trace(),
        fired: std::mem::take(&mut world.fired),
    }
}

/// A cluster that a test drives step by step. Every method panics if an invariant is violated.
pub struct Sim(Cluster);

impl std::fmt::Debug for Sim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Sim").field(&self.0.plan).finish()
    }
}

/// Time and machines. Nodes are numbered from 0, and PicoMQ's machine follows them.
impl Sim {
    /// Starts the cluster, and waits until a node leads.
    pub fn start(plan: Plan) -> Self {
        let mut sim = Self::new(plan);
        // PicoMQ notices a take-over only at its next renewal.
        sim.advance(Duration::from_secs(8));
        sim.leader();
        sim
    }

    /// A cluster in which nothing runs yet, not even PicoMQ.
    pub fn stopped(plan: Plan) -> Self {
        let sim = Self::new(plan);
        sim.0.shared.lock().orders.clear();
        sim
    }

    fn new(plan: Plan) -> Self {
        let verbose = std::env::var_os("AEDILE_SIM_VERBOSE").is_some();
        let sim = Self(Cluster::new(plan, ENGINE.with(Arc::clone), verbose));
        sim.0.shared.lock().resting = true;
        sim
    }

    /// PicoMQ's machine.
    pub fn picomq(&self) -> usize {
        self.0.plan.nodes
    }

    /// The operator's machine.
    pub fn operator(&self) -> usize {
        self.0.plan.nodes + 1
    }

    /// Lets time pass.
    #[track_caller]
    pub fn advance(&mut self, time: Duration) {
        let end = self.0.shared.lock().now + nanos(time);
        if let Err(violation) = self.0.until(end) {
            panic!("{violation}");
        }
    }

    /// Lets time pass until the condition holds, and returns how long that took.
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Duration {
        let mut waited = Duration::ZERO;
        while !condition(self) {
            assert!(waited < TIMEOUT, "timed out waiting until {what}");
            self.advance(POLL);
            waited += POLL;
        }
        waited
    }

    /// The database's time.
    pub fn now(&self) -> UnixMillis {
        UnixMillis(self.0.shared.lock().database_ms())
    }

    /// Starts a fault.
    pub fn inject(&mut self, fault: Fault) {
        self.0.shared.lock().befall(fault);
    }

    /// Kills a machine's process.
    pub fn crash(&mut self, machine: usize) {
        self.0.obey(Order::Crash(machine));
    }

    /// Asks a machine's process to stop.
    pub fn stop(&mut self, machine: usize) {
        self.0.obey(Order::Stop(machine));
    }

    /// Starts or restarts a machine's process.
    pub fn boot(&mut self, machine: usize) {
        self.0.obey(Order::Boot(machine));
    }

    /// Waits until a node leads, and returns its number.
    #[track_caller]
    pub fn leader(&mut self) -> usize {
        let leader = |sim: &Self| {
            let node = sim.0.shared.lock().leader()?;
            (sim.status(node)?.role == Role::Holder).then_some(node)
        };
        self.wait_until("a node leads", |sim| leader(sim).is_some());
        leader(self).expect("a leader")
    }
}

/// Observations, which take no time.
impl Sim {
    /// A node's status, if it is running.
    pub fn status(&self, node: usize) -> Option<Status> {
        Some(self.0.hosts[node].window.look()?.runtime.status())
    }

    /// Whether a running node still considers two dialects with different rules.
    pub fn is_ambiguous(&self, node: usize) -> bool {
        let seen = self.0.hosts[node].window.look();
        seen.is_some_and(|seen| seen.log.view().state.is_ambiguous())
    }

    /// A plugin's status on each node that has it.
    pub fn plugin(&self, name: &str) -> Vec<JobReport> {
        let nodes = (0..self.0.plan.nodes).filter_map(|node| self.status(node));
        let plugins = nodes.flat_map(|status| status.plugins.clone());
        plugins.filter(|plugin| plugin.name == name).collect()
    }

    /// The state after the last row.
    pub fn state(&self) -> State {
        let world = self.0.shared.lock();
        if !world.has_one_history {
            return world.database.tables.state(self.0.plan.dialect);
        }
        let snapshot = world.truth.state().snapshot();
        let state = State::in_dialect(self.0.plan.dialect).restore(&snapshot);
        state.expect("the oracle's snapshot decodes")
    }

    /// Whether the key exists.
    pub fn has_key(&self, key: &str) -> bool {
        self.state().kv_get(key).is_some()
    }

    /// All rows of the log. With several histories, only those that have not been truncated.
    pub fn rows(&self) -> Vec<Arc<[u8]>> {
        let world = self.0.shared.lock();
        if world.has_one_history {
            world.truth.rows().to_vec()
        } else {
            world.database.tables.rows.values().cloned().collect()
        }
    }

    /// The run history, oldest first.
    pub fn runs(&self) -> Vec<RunRecord> {
        self.0.shared.lock().database.runs.clone()
    }

    /// Those of the objects that are in the store.
    pub fn stored(&self, ids: &[ObjectId]) -> Vec<ObjectId> {
        let world = self.0.shared.lock();
        let stored = ids.iter().filter(|id| world.bucket.has(id.0));
        stored.copied().collect()
    }

    /// How often an object's delete has reached the store.
    pub fn delete_attempts(&self, id: ObjectId) -> u32 {
        let world = self.0.shared.lock();
        world
            .bucket
            .delete_attempts
            .get(&id.0)
            .copied()
            .unwrap_or(0)
    }

    /// How many requests the store has refused because of [`Sim::limit_deletes`].
    pub fn throttled_requests(&self) -> u64 {
        self.0
            .shared
            .lock()
            .bucket
            .quota
            .map_or(0, |quota| quota.refused)
    }

    /// How many delete requests the nodes have sent.
    pub fn delete_requests(&self) -> u64 {
        self.0.shared.lock().bucket.delete_requests
    }
}

/// Waits for common conditions.
impl Sim {
    /// Waits until the key exists.
    #[track_caller]
    pub fn wait_for_key(&mut self, key: &str) {
        self.wait_until(key, |sim| sim.has_key(key));
    }

    /// Waits until the destroyed queue is empty, and returns how long that took.
    #[track_caller]
    pub fn drain(&mut self) -> Duration {
        self.wait_until("no mark is left", |sim| sim.state().counts().marks == 0)
    }

    /// Waits until the plugin's status on every node satisfies the condition, and returns those.
    #[track_caller]
    pub fn wait_for_plugin(
        &mut self,
        name: &str,
        condition: impl Fn(&JobReport) -> bool,
    ) -> Vec<JobReport> {
        self.wait_until(&format!("{name} has the expected status"), |sim| {
            let all = sim.plugin(name);
            all.len() == sim.0.plan.nodes && all.iter().all(&condition)
        });
        self.plugin(name)
    }

    /// Waits until every node runs this module as its newest revision.
    #[track_caller]
    pub fn wait_for_module(&mut self, module: &Module) -> Vec<JobReport> {
        let digest = module.digest();
        self.wait_for_plugin(&module.name, |plugin| {
            let state = plugin.wanted.as_ref().map(|wanted| &wanted.state);
            plugin.digest == digest && state == Some(&WantedState::Running)
        })
    }
}

/// What an operator does.
impl Sim {
    /// Runs a task on the operator's machine, with a log client of its own.
    #[track_caller]
    pub fn operate<T: Send + 'static, F: Future<Output = T> + Send>(
        &mut self,
        task: impl FnOnce(Log, SharedClock) -> F + Send + 'static,
    ) -> T {
        let task = async move |port, clock| {
            let log = operator::log(&port, &clock).await.expect("the log opens");
            let value = task(log.clone(), clock).await;
            log.close().await;
            value
        };
        self.on_operator(TIMEOUT, task).expect("the task ends")
    }

    /// Runs a task on the operator's machine, and kills it if it outlasts `limit`.
    #[track_caller]
    fn on_operator<T: Send + 'static, F: Future<Output = T> + Send>(
        &mut self,
        limit: Duration,
        task: impl FnOnce(Port, SharedClock) -> F + Send + 'static,
    ) -> Option<T> {
        let machine = self.operator();
        let site = self.database();
        self.0.shared.lock().machines[machine].site = site;
        let (port, (result, received)) = (self.0.port(machine), mpsc::channel());
        let host = &mut self.0.hosts[machine];
        let clock = host.clock.clone();
        host.ready = true;
        host.up = Some(Up::boot(async move {
            result
                .send(task(port, clock).await)
                .expect("the script waits");
        }));
        for _ in 0..limit.as_millis() {
            self.advance(Duration::from_millis(1));
            match received.try_recv() {
                Ok(value) => return Some(value),
                Err(mpsc::TryRecvError::Empty) => {}
                Err(mpsc::TryRecvError::Disconnected) => panic!("the operator's task panicked"),
            }
        }
        self.crash(machine);
        None
    }

    /// Appends commands as an operator.
    #[track_caller]
    pub fn propose(&mut self, commands: Vec<Command>) {
        let proposed = self.operate(async move |log: Log, _| log.propose(commands).await);
        proposed.expect("the commands are appended");
    }

    /// Stores a module without deploying it.
    pub fn upload(&mut self, module: &Module) {
        let key = format!("{MODULE_PREFIX}{}", module.digest());
        self.0
            .shared
            .lock()
            .bucket
            .put(key, module.bytes.to_vec().into());
    }

    /// Uploads and deploys a module with the grants that it requests, after applying `change` to
    /// the record. Returns the number of the revision.
    #[track_caller]
    pub fn deploy(&mut self, module: &Module, change: impl FnOnce(&mut Record)) -> u64 {
        self.upload(module);
        self.deploy_stored(module, change)
    }

    /// [`Sim::deploy`] without the upload.
    #[track_caller]
    pub fn deploy_stored(&mut self, module: &Module, change: impl FnOnce(&mut Record)) -> u64 {
        let stored = ModuleRef::Stored(StoredModule {
            digest: module.digest(),
            size: module.bytes.len() as u64,
            signature: None,
            source: None,
        });
        let mut record = Record::new(Action::Deploy, stored, module.version.clone());
        record.spec.grants.extend(module.grants.iter().cloned());
        record.spec.grants.sort();
        record.spec.grants.dedup();
        change(&mut record);
        self.write(&module.name, record.by(Action::Deploy, OPERATOR, "a test"))
    }

    /// Writes a changed copy of a plugin's newest revision.
    #[track_caller]
    pub fn revise(&mut self, name: &str, action: Action, change: impl FnOnce(&mut Record)) -> u64 {
        let newest = self.newest(name).expect("a revision");
        let mut record = newest.record.by(action, OPERATOR, "a test");
        change(&mut record);
        self.write(name, record)
    }

    /// A plugin's newest revision.
    pub fn newest(&self, name: &str) -> Option<Revision> {
        control::latest(&self.state(), name).map(|newest| newest.expect("a readable revision"))
    }

    #[track_caller]
    fn write(&mut self, name: &str, record: Record) -> u64 {
        let (name, previous) = (
            name.to_owned(),
            self.newest(name).map_or(0, |revision| revision.number),
        );
        if let Some(lease) = record.spec.lease.clone() {
            self.0
                .shared
                .lock()
                .plugin_leases
                .insert(name.clone(), lease);
        }
        let write = async move |log: Log, _| control::write(&log, &name, previous, record).await;
        match self.operate(write) {
            Ok(control::WriteOutcome::Written { number }) => number,
            other => panic!("the revision was not written: {other:?}"),
        }
    }
}

//! A simulated cluster whose nodes and commands are started with command lines.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::time::Duration;

use aedile_control::{JobReport, Role};
use aedile_state::{Command, Dialect, ObjectId, StreamId};
use aedile_tests_sim::bucket;
use aedile_tests_sim::plan::Plan;
pub(crate) use aedile_tests_sim::script::Process;
use aedile_tests_sim::script::{Sim, Site};
use aedile_tests_support::binary::unwrapped;
use aedile_tests_support::guests::modules::Module;
use serde_json::Value;
use tempfile::TempDir;

/// The stream that [`Cluster::new`] fills.
pub(crate) const STREAM: StreamId = StreamId(0);
/// How often a condition is checked, and how long it may take.
const POLL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(180);

pub(crate) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) fn ids(ids: impl IntoIterator<Item = u64>) -> Vec<ObjectId> {
    ids.into_iter().map(ObjectId).collect()
}

/// The full name of a key in a plugin's namespace.
pub(crate) fn key(plugin: &str, key: &str) -> String {
    format!("aedile/kv/{plugin}/{key}")
}

/// A simulator and a directory, for which `DIR` stands in command lines.
#[derive(Debug)]
pub(crate) struct Cluster {
    sim: Sim,
    dir: TempDir,
    /// The environment of further commands.
    pub(crate) variables: BTreeMap<&'static str, String>,
    /// Whose address further commands use for the selected database, if not its own.
    pub(crate) address: Option<Site>,
}

impl Deref for Cluster {
    type Target = Sim;

    fn deref(&self) -> &Sim {
        &self.sim
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Sim {
        &mut self.sim
    }
}

/// Machines for four processes. On `base`, PicoMQ does not contend for the lease.
pub(crate) fn plan(dialect: Dialect) -> Plan {
    Plan {
        nodes: 4,
        ..Plan::quiet(dialect)
    }
}

/// PicoMQ.
impl Cluster {
    /// A cluster with an empty log, in which nothing runs.
    pub(crate) fn stopped(plan: Plan) -> Self {
        let variables = [
            ("AEDILE_ADMIN", "off".to_owned()),
            ("AEDILE_STORAGE", bucket::uri(bucket::OWN)),
        ];
        Self {
            sim: Sim::stopped(plan),
            dir: tempfile::tempdir().unwrap(),
            variables: variables.into(),
            address: None,
        }
    }

    /// A cluster whose PicoMQ node has committed this many objects to [`STREAM`].
    pub(crate) fn new(dialect: Dialect, objects: u32) -> Self {
        Self::with(plan(dialect), objects)
    }

    /// A cluster whose database has lost an archived trim, and has since outgrown the archive.
    pub(crate) fn forked() -> Self {
        let mut cluster = Self::new(Dialect::Base, 3);
        let picomq = cluster.picomq();
        cluster.crash(picomq);
        cluster.trim(STREAM, 1);
        cluster.aedile(0, "backup now");
        cluster.inject(aedile_tests_sim::plan::Fault::FailOver(1));
        (0..3).for_each(|n| cluster.put(&format!("fork/{n}"), "1"));
        cluster
    }

    pub(crate) fn with(plan: Plan, objects: u32) -> Self {
        let mut cluster = Self::stopped(plan);
        cluster.start_picomq();
        cluster.commit(objects);
        cluster
    }

    /// Starts PicoMQ without its cleaner and its snapshots.
    pub(crate) fn start_picomq(&mut self) {
        self.stall_picomq();
        let machine = self.picomq();
        self.boot(machine);
        self.advance(secs(2));
    }

    /// Marks objects of [`STREAM`] for deletion.
    pub(crate) fn mark(&mut self, objects: impl IntoIterator<Item = u64>) {
        self.destroy(STREAM, &ids(objects));
    }

    /// The objects below this id that are in the store.
    pub(crate) fn stored_below(&self, end: u64) -> Vec<u64> {
        self.stored(&ids(0..end)).iter().map(|id| id.0).collect()
    }

    pub(crate) fn marks(&self) -> Vec<u64> {
        self.state()
            .marks_after(None)
            .map(|(_, id, _)| id.0)
            .collect()
    }

    pub(crate) fn put(&mut self, key: &str, value: &str) {
        let (key, value) = (key.to_owned(), value.into());
        self.propose(vec![Command::PutKv { key, value }]);
    }

    pub(crate) fn get(&self, key: &str) -> Option<String> {
        Some(String::from_utf8(self.state().kv_get(key)?.to_vec()).unwrap())
    }
}

/// Files.
impl Cluster {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Replaces a file at once.
    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        let (path, staged) = (self.path(name), self.path(".staged"));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&staged, contents).unwrap();
        std::fs::rename(staged, path).unwrap();
    }

    /// Writes a module, and returns its path for a command line.
    pub(crate) fn module(&self, module: &Module) -> String {
        let name = format!("{}-{}.wasm", module.name, module.version);
        self.write(&name, &module.bytes);
        format!("DIR/{name}")
    }

    /// Puts a module with its grants and this schedule into `DIR/plugins`.
    pub(crate) fn install(&self, module: &Module, schedule: &str) {
        let settings = format!("grants = {:?}\n[schedule]\n{schedule}", module.grants);
        self.write(&format!("plugins/{}.toml", module.name), settings);
        self.write(&format!("plugins/{}.wasm", module.name), &module.bytes);
    }
}

/// Commands.
impl Cluster {
    /// Selects the store that further commands use, and that all other methods read and change.
    pub(crate) fn use_store(&mut self, site: Site) {
        self.select_store(site);
        self.variables
            .insert("AEDILE_STORAGE", bucket::uri(site.bucket()));
    }

    /// Starts a command on a free machine.
    pub(crate) fn spawn(&mut self, line: &str) -> Process {
        let free = (0..self.picomq()).find(|machine| !self.is_up(*machine));
        self.spawn_on(free.expect("a free machine"), line)
    }

    fn spawn_on(&mut self, machine: usize, line: &str) -> Process {
        let dir = self.dir.path().display().to_string();
        let arguments = line
            .split_whitespace()
            .map(|word| word.replace("DIR", &dir))
            .collect();
        // `check` tests its access to the file itself.
        let database = format!("{:?}.db", self.address.unwrap_or(self.database()));
        if !self.path(&database).exists() {
            self.write(&database, "");
        }
        self.sim.use_address(self.address);
        let url = format!("sqlite:{dir}/{database}");
        self.sim
            .execute(machine, &url, arguments, self.variables.clone())
    }

    /// Waits for a process to exit with this code.
    #[track_caller]
    pub(crate) fn wait_for_exit(&mut self, process: &Process, code: u8) {
        const STEP: Duration = Duration::from_millis(10);
        for _ in 0..TIMEOUT.div_duration_f64(STEP) as u32 {
            if process.code().is_some() {
                break;
            }
            self.advance(STEP);
        }
        assert_eq!(process.code(), Some(code), "{}", self.output(process));
    }

    #[track_caller]
    fn run(&mut self, code: u8, line: &str) -> Process {
        // The invariants allow only the nodes' machines to take leases.
        let process = if line.starts_with("run ") {
            self.spawn(line)
        } else {
            self.spawn_on(self.operator(), line)
        };
        self.wait_for_exit(&process, code);
        process
    }

    /// Runs a command, asserts its exit code, and returns all its output as one line.
    #[track_caller]
    pub(crate) fn aedile(&mut self, code: u8, line: &str) -> String {
        let process = self.run(code, line);
        unwrapped(&self.output(&process))
    }

    /// Runs a command, asserts its exit code, and returns its JSON output.
    #[track_caller]
    pub(crate) fn json(&mut self, code: u8, line: &str) -> Value {
        let process = self.run(code, &format!("{line} --json"));
        serde_json::from_str(&process.stdout()).unwrap()
    }

    /// Lets time pass until the condition holds.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, mut condition: impl FnMut(&mut Self) -> bool) {
        let end = self.now().0 + TIMEOUT.as_millis() as i64;
        while !condition(self) {
            let logs = || String::from_iter((0..self.picomq()).map(|machine| self.log(machine)));
            assert!(
                self.now().0 < end,
                "timed out waiting until {what}\n{}",
                logs()
            );
            self.advance(POLL);
        }
    }
}

/// Nodes.
impl Cluster {
    /// Starts `aedile run`, and waits until it has written its first heartbeat.
    #[track_caller]
    pub(crate) fn node(&mut self, name: &str, flags: &str) -> Process {
        let node = self.spawn(&format!("run --node {name} {flags}"));
        self.until("the node has started", |cluster| {
            assert!(cluster.is_up(node.machine), "{}", cluster.output(&node));
            cluster.status(node.machine).is_some()
        });
        self.advance(POLL);
        node
    }

    /// Starts a node and waits until it leads.
    #[track_caller]
    pub(crate) fn leading(&mut self, name: &str, flags: &str) -> Process {
        let node = self.node(name, flags);
        self.wait_for_role(&node, Role::Holder);
        node
    }

    /// Starts the nodes `a`, `b` and `c`, of which the first leads.
    pub(crate) fn three_nodes(&mut self) -> [Process; 3] {
        [
            self.leading("a", ""),
            self.node("b", ""),
            self.node("c", ""),
        ]
    }

    #[track_caller]
    pub(crate) fn wait_for_role(&mut self, node: &Process, role: Role) {
        self.until(&format!("the node's role is {role:?}"), |cluster| {
            cluster
                .status(node.machine)
                .is_some_and(|status| status.role == role)
        });
    }

    /// Stops a process as `SIGTERM` does, and asserts that it exits with 0.
    #[track_caller]
    pub(crate) fn terminate(&mut self, process: &Process) {
        self.stop(process.machine);
        self.wait_for_exit(process, 0);
    }

    /// Waits until a process has logged this text.
    #[track_caller]
    pub(crate) fn logged(&mut self, process: &Process, text: &str) {
        self.until(text, |cluster| cluster.log(process.machine).contains(text));
    }

    /// Waits until a command's output has this text.
    #[track_caller]
    pub(crate) fn prints(&mut self, line: &str, text: &str) {
        self.until(text, |cluster| cluster.aedile(0, line).contains(text));
    }

    /// Waits until a plugin's status on a node satisfies the condition.
    #[track_caller]
    pub(crate) fn plugin_on(
        &mut self,
        node: &Process,
        name: &str,
        condition: impl Fn(&JobReport) -> bool,
    ) -> JobReport {
        let find = |cluster: &Self| {
            let plugins = cluster.status(node.machine)?.plugins;
            plugins
                .into_iter()
                .find(|plugin| plugin.name == name && condition(plugin))
        };
        self.until(&format!("{name} has the expected status"), |cluster| {
            find(cluster).is_some()
        });
        find(self).unwrap()
    }

    /// Waits until a key has this value.
    #[track_caller]
    pub(crate) fn wait_for_value(&mut self, key: &str, value: &str) {
        self.until(key, |cluster| cluster.get(key).as_deref() == Some(value));
    }

    /// Waits until exactly these objects are marked.
    #[track_caller]
    pub(crate) fn wait_for_marks(&mut self, marks: &[u64]) {
        self.until("the other marks are cleaned", |cluster| {
            cluster.marks() == marks
        });
    }
}

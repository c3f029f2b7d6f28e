//! A simulated Aedile node. It runs the production log, lease, storage, engine, runtime and
//! built-in plugins.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use aedile_clock::{ManualClock, SharedClock, UnixMillis};
use aedile_control::{Builtin, GcOptions, OrphanOptions, Retries, RuntimeOptions};
use aedile_engine::{Engine, EngineOptions, Plugin};
use aedile_lease::simulation::server::route;
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::simulation::{Failure, FollowUp, Reply, Statement};
use aedile_log::{HealthRow, Log, LogOptions, NodeRecord, RunRecord, Verification};
use aedile_outbound::{PicomqApi, Services};
use aedile_runtime::{Observer, Parts, Runtime};
use aedile_storage::{Credentials, Store, StoreOptions};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::acts::Act;
use crate::bucket::{self, FOREIGN, OWN};
use crate::leases::LeaseLink;
use crate::operator::deployable;
use crate::plan::{Module, ORPHAN_GRACE, Plan};
use crate::protections::{SESSION_TTL, SESSIONS};
use crate::world::{Port, Server, Shared, World};
use crate::{commands, leftovers, topics};

/// The built-in plugins that are enabled by default.
pub(crate) const DEFAULTS: [&str; 4] = ["backup", "cleaner", "expiry", "parts"];

/// The optional plugins that [`Plan::jobs`] enables.
const JOBS: [&str; 7] = [
    "kv-ttl",
    "multipart",
    "orphans",
    "retention",
    "scrub",
    "trimmed",
    "versions",
];

/// A node's configuration.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) name: String,
    pub(crate) plan: Plan,
    pub(crate) engine: Arc<Engine>,
    pub(crate) seed: u64,
    pub(crate) confirm_empty_store: bool,
}

/// The name of a machine's node.
pub(crate) fn name(machine: usize) -> String {
    format!("aedile-{machine}")
}

/// The URL under which a machine reaches the lease tables.
pub(crate) fn url(machine: usize) -> String {
    format!("sqlite:simulated-{machine}")
}

/// Maps the built-in plugins that have a lease of their own to its name.
pub(crate) fn leases(plan: &Plan) -> BTreeMap<String, String> {
    let named = ["scrub", "trimmed"]
        .into_iter()
        .filter(|_| plan.named_leases);
    named
        .map(|name| (name.to_owned(), name.to_owned()))
        .collect()
}

fn builtins(plan: &Plan) -> Vec<Builtin> {
    let mut builtins = aedile_builtins::configured(|name, settings| {
        settings.fenced = plan.fenced;
        if plan.jobs && JOBS.contains(&name) {
            settings.enabled = true;
            settings.lease = leases(plan).remove(name);
            settings.schedule.interval_ms = Some(5_000);
            settings.schedule.jitter_ms = Some(1_000);
        }
        match name {
            "kv-ttl" => {
                let ttl = format!("{}s", SESSION_TTL.as_secs());
                settings.config = serde_json::from_value(
                    serde_json::json!({"rules": [{"prefix": SESSIONS, "ttl": ttl}]}),
                )
                .expect("an object");
                settings.kv_prefixes = vec![SESSIONS.to_owned()];
            }
            "retention" => {
                settings.config =
                    serde_json::from_value(topics::retention_rules()).expect("an object")
            }
            "scrub" => {
                settings.config = serde_json::from_value(serde_json::json!({"objects-per-tick": 5}))
                    .expect("an object")
            }
            _ => {}
        }
    });
    builtins.retain(|builtin| builtin.settings.enabled);
    if let Some(setup) = &plan.setup {
        // Without a workload the others would only cost time.
        builtins.retain(|builtin| builtin.name == "expiry");
        builtins.extend(setup.builtins());
    }
    builtins
}

/// A handle through which the simulation inspects a running node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Window(Arc<Mutex<Option<Seen>>>);

#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) log: Log,
    pub(crate) runtime: Observer,
}

impl Window {
    pub(crate) fn look(&self) -> Option<Seen> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Drops the node's log and runtime handles.
    pub(crate) fn close(&self) {
        self.show(None);
    }

    pub(crate) fn show(&self, seen: Option<Seen>) {
        let before = std::mem::replace(
            &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner),
            seen,
        );
        // Drop outside the lock, because the destructor may take other locks.
        drop(before);
    }
}

/// Creates an engine. Threads must not share one that still has modules to compile, because a
/// compilation would wait for those on other threads.
pub(crate) fn engine() -> Arc<Engine> {
    let clock = Arc::new(ManualClock::new(UnixMillis(0)));
    Arc::new(Engine::uninterrupted(EngineOptions::default(), clock).expect("an engine"))
}

/// Returns the engine for all seeds in this process, which has compiled all of their modules.
pub(crate) fn shared_engine() -> &'static Arc<Engine> {
    static ENGINE: OnceLock<(Arc<Engine>, Vec<Plugin>)> = OnceLock::new();
    let (engine, _) = ENGINE.get_or_init(|| {
        let deployed = [
            Module::Cleaner,
            Module::BrokenCleaner,
            Module::Liar,
            Module::Flood,
        ];
        let deployed = deployed.map(|module| &deployable(module).bytes[..]);
        let builtins = JOBS.iter().chain(&DEFAULTS);
        let builtins = builtins.filter_map(|name| Some(aedile_builtins::find(name)?.bytes));
        let probes = commands::modules().values().map(Vec::as_slice);
        engine_with(deployed.into_iter().chain(builtins).chain(probes))
    });
    engine
}

/// Creates an engine that has compiled these modules. The plugins keep them in its cache.
pub(crate) fn engine_with<'a>(
    modules: impl Iterator<Item = &'a [u8]>,
) -> (Arc<Engine>, Vec<Plugin>) {
    let engine = engine();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    let mut plugins = Vec::new();
    for module in modules {
        let manifest = engine.inspect(module).expect("a plugin").manifest;
        let grants = manifest.grants.into_iter().collect();
        let loaded = runtime.block_on(engine.load(module, &grants));
        plugins.push(loaded.expect("it compiles"));
    }
    (engine, plugins)
}

/// The calling process's connection to its simulated database.
pub(crate) struct LogLink(pub(crate) Arc<Shared>);

#[async_trait]
impl aedile_log::simulation::Database for LogLink {
    fn address(&self) -> String {
        let world = self.0.lock();
        let machine = &world.machines[self.0.caller().machine];
        format!("database-{:?}", machine.address.unwrap_or(machine.site))
    }

    async fn carry_out(&self, statement: Statement) -> Result<Reply, Failure> {
        let machine = self.0.caller().machine;
        self.0
            .caller()
            .ask(Server::Database, move |world| {
                world.statement(machine, &statement)
            })
            .await
            .unwrap_or(Err(Failure::Lost))
    }

    async fn transact(
        &self,
        read: Statement,
        then: FollowUp,
    ) -> Result<(Reply, Option<Reply>), Failure> {
        let machine = self.0.caller().machine;
        self.0
            .caller()
            .ask(Server::Database, move |world| {
                let first = world.statement(machine, &read)?;
                let second = then(&first).map(|statement| world.statement(machine, &statement));
                Ok((first, second.transpose()?))
            })
            .await
            .unwrap_or(Err(Failure::Lost))
    }

    async fn verification(&self) -> Result<Option<Verification>, Failure> {
        let port = self.0.caller();
        let read = port.ask(Server::Database, |world| world.database.tables.verification);
        read.await.map_err(|_| Failure::Lost)
    }

    async fn set_verification(&self, verification: Option<Verification>) -> Result<(), Failure> {
        let write = move |world: &mut World| {
            if world.database.read_only {
                return Err(Failure::ReadOnly);
            }
            world.database.change().verification = verification;
            Ok(())
        };
        let written = self.0.caller().ask(Server::Database, write).await;
        written.unwrap_or(Err(Failure::Lost))
    }

    async fn nodes(&self) -> Result<Vec<NodeRecord>, Failure> {
        let read = |world: &mut World| world.database.nodes.values().cloned().collect();
        self.0
            .caller()
            .ask(Server::Database, read)
            .await
            .map_err(|_| Failure::Lost)
    }

    async fn add_runs(&self, runs: Vec<RunRecord>) -> Result<(), Failure> {
        let machine = self.0.caller().machine;
        let write = move |world: &mut World| {
            let mut statements = runs.into_iter().map(Statement::Run);
            statements.try_for_each(|statement| world.statement(machine, &statement).map(drop))
        };
        let written = self.0.caller().ask(Server::Database, write).await;
        written.unwrap_or(Err(Failure::Lost))
    }

    async fn delete_runs(&self, ids: Vec<i64>) -> Result<u64, Failure> {
        let write = move |world: &mut World| world.database.delete_runs(&ids);
        let written = self.0.caller().ask(Server::Database, write).await;
        written.unwrap_or(Err(Failure::Lost))
    }

    async fn health(&self) -> Result<Vec<HealthRow>, Failure> {
        let read = |world: &mut World| world.database.health.values().cloned().collect();
        let rows = self.0.caller().ask(Server::Database, read).await;
        rows.map_err(|_| Failure::Lost)
    }

    async fn put_health(&self, rows: Vec<HealthRow>) -> Result<(), Failure> {
        let write = move |world: &mut World| world.database.put_health(rows);
        let written = self.0.caller().ask(Server::Database, write).await;
        written.unwrap_or(Err(Failure::Lost))
    }

    async fn delete_health(&self, plugin: String, serial: i64) -> Result<(), Failure> {
        let write = move |world: &mut World| world.database.delete_health(&plugin, serial);
        let written = self.0.caller().ask(Server::Database, write).await;
        written.unwrap_or(Err(Failure::Lost))
    }

    async fn history(&self) -> Result<Vec<RunRecord>, Failure> {
        let read = |world: &mut World| world.database.runs.clone();
        self.0
            .caller()
            .ask(Server::Database, read)
            .await
            .map_err(|_| Failure::Lost)
    }
}

impl World {
    /// Executes a statement and records its effects.
    fn statement(&mut self, machine: usize, statement: &Statement) -> Result<Reply, Failure> {
        let now = self.database_ms();
        let reply = self.database.carry_out(statement, now);
        if matches!(reply, Err(Failure::ReadOnly)) {
            self.fired("database read-only");
        }
        if let (Statement::Append { first, .. }, Ok(Reply::Landed(..))) = (statement, &reply) {
            self.acted(machine, Act::Append(*first));
        }
        match (statement, &reply) {
            _ if !self.has_one_history => {}
            (Statement::Append { first, rows, .. }, Ok(Reply::Landed(..))) => {
                let node = machine < self.native;
                self.landed(*first, rows, node);
                self.observe_rows(machine, rows);
                if node && rows.iter().any(|row| takes_back(row)) {
                    self.fired("a broken plugin was taken back");
                }
                self.note("append", &(machine, first, rows.len()));
            }
            (Statement::Append { .. }, Ok(Reply::FencedOut(_))) => self.fired("fenced out"),
            (Statement::Heartbeat(_), Ok(_)) => self.note("heartbeat", &machine),
            (Statement::Run(run), Ok(_)) => {
                self.note("run", &(&run.plugin, &run.node, &run.outcome, &run.summary));
                self.with_model(|model| model.recorded(run));
            }
            (Statement::StoreSnapshot { index, payload, .. }, Ok(Reply::Told(true))) => {
                self.truth.snapshot(*index, payload);
                self.note("snapshot", &(machine, index));
            }
            _ => {}
        }
        reply
    }
}

/// Whether a row from an Aedile node writes a revision, which indicates a rollback.
fn takes_back(row: &[u8]) -> bool {
    row.windows(5).any(|part| part == b"/rev/")
}

/// Runs a node until `stop` is cancelled, retrying if startup fails.
pub(crate) async fn run(
    port: Port,
    clock: SharedClock,
    config: Config,
    window: Window,
    stop: CancellationToken,
) {
    while !stop.is_cancelled() {
        if let Some(handle) = start(&port, &clock, &config, &window).await {
            stop.cancelled().await;
            handle.stop().await;
            window.show(None);
            return;
        }
        clock.sleep(Duration::from_secs(1)).await;
    }
}

async fn start(
    port: &Port,
    clock: &SharedClock,
    config: &Config,
    window: &Window,
) -> Option<aedile_runtime::RuntimeHandle> {
    let plan = &config.plan;
    let options = LogOptions {
        node: config.name.clone(),
        snapshot_every: (!plan.stock).then_some(40),
        snapshot_tail: if plan.stock {
            LogOptions::default().snapshot_tail
        } else {
            16
        },
        ..LogOptions::default()
    };
    let log = log(port, clock, options).await?;
    let link = LeaseLink(port.shared.clone());
    route(&url(port.machine), Some(Arc::new(link)));
    let lease = LeaseOptions {
        take_over: plan.take_over,
        ..LeaseOptions::new(url(port.machine), &config.name).with_ttl(plan.ttl)
    };
    let keeper = Keeper::start(lease, clock.clone()).ok()?;
    let store = store(port, clock)?;
    if config.confirm_empty_store && port.shared.lock().failovers > 0 {
        let confirmed = aedile_guard::confirm_store(&log, &store, Default::default());
        confirmed.await.ok()?;
    }
    let plugin_dir = port
        .shared
        .lock()
        .with_model(|model| model.directory().to_owned());
    let mut options = RuntimeOptions {
        plugin_dir,
        node: config.name.clone(),
        builtins: builtins(plan),
        min_age: plan.min_age,
        gc: GcOptions {
            orphans: OrphanOptions {
                grace: ORPHAN_GRACE,
                ..OrphanOptions::default()
            },
            retries: Retries {
                longest: Duration::from_secs(600),
                ..Retries::default()
            },
            trash: Some(crate::plan::TRASH),
            upload_grace: leftovers::GRACE,
            version_grace: Some(leftovers::GRACE),
            wal_version_grace: None,
        },
        seed: Some(config.seed),
        confirm_empty_store: config.confirm_empty_store,
        ..RuntimeOptions::default()
    };
    if port.shared.lock().journal.is_none() {
        // Must be shorter than the settling time at the end of a run.
        options.quarantine = Duration::from_secs(20);
    }
    let parts = Parts {
        clock: clock.clone(),
        engine: Arc::new(config.engine.with_clock(clock.clone())),
        log: log.clone(),
        keeper,
        store,
    };
    let mut services = Services::default();
    if plan.setup.is_some() {
        options.reject_wait = Duration::from_secs(5);
        services.standby = aedile_builtins::standby();
        // A plugin's stream prefixes are checked only if an API is configured. It is never called.
        static API: LazyLock<PicomqApi> =
            LazyLock::new(|| PicomqApi::new("http://127.0.0.1:1", None).expect("a valid URL"));
        services.picomq = Some(API.clone());
    }
    let handle = Runtime::start(options, parts, services).await.ok()?;
    let runtime = handle.observer();
    window.show(Some(Seen { log, runtime }));
    Some(handle)
}

/// Opens the production log client on the simulated database.
pub(crate) async fn log(port: &Port, clock: &SharedClock, options: LogOptions) -> Option<Log> {
    let database = Arc::new(LogLink(port.shared.clone()));
    let log = aedile_log::simulation::open(database, options, clock.clone());
    log.await.ok()
}

/// Creates the production S3 client with the simulated transport.
pub(crate) fn store(port: &Port, clock: &SharedClock) -> Option<Store> {
    let misconfigured = port.shared.lock().bucket.misconfigured;
    let uri = bucket::uri(if misconfigured { FOREIGN } else { OWN })
        .parse()
        .ok()?;
    let port = port.clone();
    let options = StoreOptions {
        read_retries: 0,
        request_timeout: Duration::from_secs(3),
        credentials: Some(Credentials {
            access_key_id: "simulated".to_owned(),
            secret_access_key: "simulated".to_owned(),
            session_token: None,
        }),
        http: Some(bucket::transport(move || port.clone())),
        ..StoreOptions::default()
    };
    Store::open(&uri, options, clock.clone()).ok()
}

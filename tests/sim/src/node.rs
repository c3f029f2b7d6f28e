//! A simulated Aedile node. It runs the production log, lease, storage, engine, runtime and
//! built-in plugins.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use aedile_clock::{ManualClock, SharedClock, UnixMillis};
use aedile_engine::{Engine, EngineOptions};
use aedile_lease::LeaseOptions;
use aedile_lease::protocol::{Request, Row};
use aedile_log::simulation::{Failure, FollowUp, Reply, Statement};
use aedile_log::{Log, LogOptions};
use aedile_runtime::{Builtin, Observer, Parts, PluginSettings, Retries, Runtime, RuntimeOptions};
use aedile_storage::{Credentials, HttpClient, StorageUri, Store, StoreOptions};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::bucket::{FOREIGN, Wire};
use crate::operator::deployable;
use crate::plan::Module;
use crate::world::{Lost, Port, Server, World};

pub(crate) const CLEANER: &[u8] = include_bytes!("../../../host/builtins/modules/cleaner.wasm");
const EXPIRY: &[u8] = include_bytes!("../../../host/builtins/modules/expiry.wasm");

/// A node's configuration.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) name: String,
    pub(crate) ttl: Duration,
    pub(crate) take_over: bool,
    pub(crate) snapshot_every: Option<u64>,
    pub(crate) fenced: bool,
    pub(crate) seed: u64,
    /// The number of times the node has been started.
    pub(crate) start: u64,
    pub(crate) confirm_empty_store: bool,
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

    fn show(&self, seen: Option<Seen>) {
        let before = std::mem::replace(
            &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner),
            seen,
        );
        // Drop outside the lock, because the destructor may take other locks.
        drop(before);
    }
}

/// Returns the engine shared by all nodes and seeds in this process. Every module is
/// compiled before the first seed, because a compilation during a run would wait for those
/// on other threads.
pub(crate) fn engine() -> &'static Engine {
    static ENGINE: OnceLock<Engine> = OnceLock::new();
    ENGINE.get_or_init(|| {
        let clock = Arc::new(ManualClock::new(UnixMillis(0)));
        let engine = Engine::uninterrupted(EngineOptions::default(), clock).expect("an engine");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .expect("a runtime");
        let deployed = [
            Module::Cleaner,
            Module::BrokenCleaner,
            Module::Liar,
            Module::Flood,
        ];
        let deployed = deployed.map(|module| &deployable(module).bytes[..]);
        for module in deployed.into_iter().chain([CLEANER, EXPIRY]) {
            let manifest = engine.inspect(module).expect("a plugin").manifest;
            let grants = manifest.grants.into_iter().collect();
            let loaded = runtime.block_on(engine.load(module, &grants));
            loaded.expect("it compiles");
        }
        engine
    })
}

/// The log client's connection to the simulated database.
struct LogLink(Port);

#[async_trait]
impl aedile_log::simulation::Database for LogLink {
    async fn carry_out(&self, statement: Statement) -> Result<Reply, Failure> {
        let machine = self.0.machine;
        self.0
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
        let machine = self.0.machine;
        self.0
            .ask(Server::Database, move |world| {
                let first = world.statement(machine, &read)?;
                let second = then(&first).map(|statement| world.statement(machine, &statement));
                Ok((first, second.transpose()?))
            })
            .await
            .unwrap_or(Err(Failure::Lost))
    }
}

/// The lease keeper's connection to the simulated database.
struct LeaseLink {
    port: Port,
    holder: String,
    ttl: Duration,
}

#[async_trait]
impl aedile_lease::simulation::Database for LeaseLink {
    async fn connect(&self) -> Result<(), aedile_lease::simulation::Failure> {
        let connected = self.port.ask(Server::Lease, |_| ()).await;
        connected.map_err(|Lost| aedile_lease::simulation::Failure::Lost)
    }

    async fn perform(
        &self,
        request: &Request,
    ) -> Result<Option<Row>, aedile_lease::simulation::Failure> {
        let (holder, request) = (self.holder.clone(), request.clone());
        let (ttl, machine) = (self.ttl.as_millis() as i64, self.port.machine);
        self.port
            .ask(Server::Lease, move |world| {
                world.lease(machine, &holder, ttl, &request)
            })
            .await
            .unwrap_or(Err(aedile_lease::simulation::Failure::Lost))
    }

    async fn announced(&self) -> Result<(), aedile_lease::simulation::Failure> {
        std::future::pending().await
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
        match (statement, &reply) {
            (Statement::Append { first, rows, .. }, Ok(Reply::Landed(..))) => {
                let node = machine < self.native;
                self.truth.landed(*first, rows, &self.bucket, node);
                if node && rows.iter().any(|row| takes_back(row)) {
                    self.fired("a broken plugin was taken back");
                }
                self.note("append", &(machine, first, rows.len()));
            }
            (Statement::Append { .. }, Ok(Reply::FencedOut(_))) => self.fired("fenced out"),
            (Statement::Heartbeat(_), Ok(_)) => self.note("heartbeat", &machine),
            (Statement::Run(run), Ok(_)) => {
                self.note("run", &(&run.plugin, &run.node, &run.outcome, &run.summary));
            }
            (Statement::StoreSnapshot { index, payload, .. }, Ok(Reply::Told(true))) => {
                self.truth.snapshot(*index, payload);
                self.note("snapshot", &(machine, index));
            }
            _ => {}
        }
        reply
    }

    fn lease(
        &mut self,
        machine: usize,
        holder: &str,
        ttl_ms: i64,
        request: &Request,
    ) -> Result<Option<Row>, aedile_lease::simulation::Failure> {
        let now = self.database_ms();
        let before = self.database.tables.lease.clone();
        let row = self.database.lease(holder, ttl_ms, request, now);
        if self.database.tables.lease.epoch != before.epoch {
            self.took(machine, &before);
        }
        match (request, &row) {
            (Request::Release { .. }, Ok(Some(_))) => self.released(machine),
            (Request::Acquire { .. } | Request::Renew { .. }, Ok(Some(_))) => {
                self.renewed = self.now;
            }
            _ => {}
        }
        row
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
    let options = LogOptions {
        node: config.name.clone(),
        snapshot_every: config.snapshot_every,
        snapshot_tail: 16,
        ..LogOptions::default()
    };
    let log = log(port, clock, options).await?;
    let holder = format!("{}-start-{}", config.name, config.start);
    let lease = LeaseOptions {
        take_over: config.take_over,
        ..LeaseOptions::new("sqlite:simulated", &config.name).with_ttl(config.ttl)
    };
    let link = Arc::new(LeaseLink {
        port: port.clone(),
        holder: holder.clone(),
        ttl: config.ttl,
    });
    port.shared.lock().holds(&holder, port.machine);
    let keeper =
        aedile_lease::simulation::start(lease, clock.clone(), holder, config.seed, link).ok()?;
    let store = store(port, clock)?;
    if config.confirm_empty_store && port.shared.lock().failovers > 0 {
        let confirmed = aedile_runtime::guard::confirm_store(&log, &store, Default::default());
        confirmed.await.ok()?;
    }
    let settings = PluginSettings {
        fenced: config.fenced,
        ..PluginSettings::default()
    };
    let builtin = |name: &str, bytes: &[u8]| Builtin {
        name: name.to_owned(),
        bytes: bytes.into(),
        settings: settings.clone(),
    };
    let options = RuntimeOptions {
        node: config.name.clone(),
        builtins: vec![builtin("cleaner", CLEANER), builtin("expiry", EXPIRY)],
        seed: Some(config.seed),
        confirm_empty_store: config.confirm_empty_store,
        // Must be shorter than the settling time at the end of a run.
        quarantine: Duration::from_secs(20),
        retries: Retries {
            longest: Duration::from_secs(600),
            ..Retries::default()
        },
        ..RuntimeOptions::default()
    };
    let parts = Parts {
        clock: clock.clone(),
        engine: Arc::new(engine().with_clock(clock.clone())),
        log: log.clone(),
        keeper,
        store,
    };
    let handle = Runtime::start(options, parts).await.ok()?;
    let runtime = handle.observer();
    window.show(Some(Seen { log, runtime }));
    Some(handle)
}

/// Opens the production log client on the simulated database.
pub(crate) async fn log(port: &Port, clock: &SharedClock, options: LogOptions) -> Option<Log> {
    let database = Arc::new(LogLink(port.clone()));
    let log = aedile_log::simulation::open(database, options, clock.clone());
    log.await.ok()
}

/// Creates the production S3 client with the simulated transport.
pub(crate) fn store(port: &Port, clock: &SharedClock) -> Option<Store> {
    let misconfigured = port.shared.lock().bucket.misconfigured;
    let bucket = if misconfigured { FOREIGN } else { "bucket" };
    let uri: StorageUri =
        format!("-2@s3://{bucket}?region=none&endpoint=http://127.0.0.1:1&pathStyle=true")
            .parse()
            .ok()?;
    let options = StoreOptions {
        read_retries: 0,
        request_timeout: Duration::from_secs(3),
        credentials: Some(Credentials {
            access_key_id: "simulated".to_owned(),
            secret_access_key: "simulated".to_owned(),
            session_token: None,
        }),
        http: Some(HttpClient::new(Wire(port.clone()))),
        ..StoreOptions::default()
    };
    Store::open(&uri, options, clock.clone()).ok()
}

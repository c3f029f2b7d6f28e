//! Starts a node, after the checks that keep it from damaging the wrong database or store.

pub(crate) mod logins;
pub mod review;

use std::path::Path;
use std::sync::Arc;

use aedile_clock::{SharedClock, SystemClock};
use aedile_control::compat::DialectStatus;
use aedile_control::{RuntimeOptions, WithReclaimed};
use aedile_engine::{Engine, EngineOptions};
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::{DialectOptions, Log, LogError, LogOptions, MetaUrl, Reader, View};
use aedile_outbound::Services;
use aedile_runtime::plan::{PlannedPass, plan_pass};
use aedile_runtime::{Parts, Plan, PlanParts, Runtime, RuntimeHandle};
use aedile_state::State;
use aedile_storage::{StorageUri, Store, StoreOptions};

use crate::Error;
use crate::check::{NodeSettings, log_store_properties};
use crate::connection::with_reader;
use crate::inspect::listing::Listing;
use crate::older_nodes::OlderNodes;
use crate::standalone::own_schema::check_own_schema;
use crate::standalone::{self, StoreUse};

/// A node's configuration.
#[derive(Debug)]
pub struct Node {
    /// The metadata database.
    pub url: MetaUrl,
    /// The object store.
    pub storage: StorageUri,
    /// The options of the store's client.
    pub store: StoreOptions,
    /// The runtime's options, including its plugins.
    pub runtime: RuntimeOptions,
    /// The limits on validating and compiling a module.
    pub engine: EngineOptions,
    /// Where modules are compiled and cached.
    pub compile: aedile_engine::CompileOptions,
    /// The external services that the runtime uses.
    pub services: Services,
    /// The options of the log's client.
    pub log: LogOptions,
    /// How the log's dialect is chosen.
    pub dialect: DialectOptions,
    /// The options of the lease.
    pub lease: LeaseOptions,
    /// The source of time.
    pub clock: SharedClock,
    /// Whether to record in the database that no PicoMQ uses it, so that Aedile truncates its log
    /// and backs it up. Later nodes do not need this.
    pub standalone: bool,
}

impl Node {
    /// A node with the defaults of `aedile run`. `name` identifies it in leases and in the status.
    pub fn new(name: &str, url: MetaUrl, storage: StorageUri) -> Self {
        Self {
            lease: LeaseOptions::new(url.expose(), name),
            url,
            storage,
            store: StoreOptions::default(),
            runtime: RuntimeOptions {
                node: name.to_owned(),
                builtins: aedile_builtins::defaults(),
                ..RuntimeOptions::default()
            },
            engine: EngineOptions::default(),
            compile: Default::default(),
            services: Services {
                standby: aedile_builtins::standby(),
                ..Services::default()
            },
            log: LogOptions {
                node: name.to_owned(),
                ..LogOptions::default()
            },
            dialect: DialectOptions::default(),
            clock: Arc::new(SystemClock),
            standalone: false,
        }
    }

    /// Checks and initialises the database and the store as [`Node::open`] does, but runs nothing.
    ///
    /// A service that deploys its own jobs does so between this call and [`Node::start`]. Otherwise
    /// the node could first run them with the settings of the previous start.
    ///
    /// # Errors
    /// As for [`Node::open`].
    pub async fn prepare(&self) -> Result<(), Error> {
        let Parts { keeper, log, .. } = self.open().await?;
        keeper.stop().await;
        log.close().await;
        Ok(())
    }

    /// Opens the node and starts it.
    ///
    /// # Errors
    /// As for [`Node::open`] and [`Runtime::start`].
    pub async fn start(self) -> Result<RuntimeHandle, Error> {
        let parts = self.open().await?;
        Ok(Runtime::start(self.runtime, parts, self.services).await?)
    }

    /// Checks the store, the database and the settings, logs any warnings, and opens the adapters.
    ///
    /// # Errors
    /// The store or the database fails or is not PicoMQ's, or the settings are unsafe for it.
    pub async fn open(&self) -> Result<Parts, Error> {
        let clock = self.clock.clone();
        let engine = self.start_engine()?;
        // The store comes first: checking it changes nothing, but opening the log creates tables.
        let store = Store::open(&self.storage, self.store.clone(), clock.clone())?;
        log_store_properties(&store).await?;
        self.check_tables().await?;
        Box::pin(check_own_schema(&self.url, &self.storage, &clock)).await?;
        if self.standalone {
            Box::pin(self.check_standalone(&store)).await?;
        }
        if let Some(path) = self.url.path() {
            aedile_storage::prepare_database(path, self.standalone);
        }
        let log = Log::open_with(&self.url, self.log.clone(), self.dialect, clock.clone()).await?;
        let keeper = async {
            let older_nodes = OlderNodes::read(&log).await;
            older_nodes.except(&self.runtime.node).check_supported()?;
            if self.standalone {
                let RuntimeOptions { node, builtins, .. } = &self.runtime;
                Box::pin(standalone::declare(&log, &store, node, builtins)).await?;
            }
            review::before_start(&self.settings(), &log.view())?;
            aedile_log::index_history(&log);
            Ok(Keeper::start(self.lease.clone(), clock.clone())?)
        };
        match keeper.await {
            Ok(keeper) => Ok(Parts {
                clock,
                engine,
                log,
                keeper,
                store,
            }),
            Err(error) => {
                log.close().await;
                Err(error)
            }
        }
    }

    async fn reader(&self) -> Result<Reader, LogError> {
        let reader = Reader::open(&self.url, &self.clock).await?;
        Ok(reader.with_dialect(self.dialect))
    }

    fn start_engine(&self) -> Result<Arc<Engine>, Error> {
        let engine = Engine::with_compiler(
            self.engine.clone(),
            self.compile.clone(),
            self.clock.clone(),
        )?;
        Ok(Arc::new(engine))
    }

    /// The plan of [`Node::plan_pass`].
    ///
    /// # Errors
    /// As for [`Node::plan_pass`].
    pub async fn plan(self) -> Result<WithReclaimed<Plan>, Error> {
        let (pass, _) = self.plan_pass().await?;
        Ok(pass.plan)
    }

    /// Shows what a pass of this node would do now, after the checks of [`Node::open`] on its
    /// settings. Writes nothing. The listing says which parts concern this cluster.
    ///
    /// # Errors
    /// The store or the database fails, or the settings are unsafe for it.
    pub async fn plan_pass(self) -> Result<(PlannedPass, Listing), Error> {
        let clock = self.clock.clone();
        let engine = self.start_engine()?;
        let store = Store::open(&self.storage, self.store.clone(), clock.clone())?;
        store.check().await?;
        let reader = self.reader().await?;
        let view = match self.reviewed_view(&reader).await {
            Ok(view) => view,
            Err(error) => {
                reader.close().await;
                return Err(error);
            }
        };
        let parts = PlanParts {
            clock,
            engine,
            reader,
            store,
        };
        let listing = Listing::of(&view.state);
        let pass = plan_pass(view, self.runtime, parts, &self.services).await?;
        Ok((pass, listing))
    }

    async fn reviewed_view(&self, reader: &Reader) -> Result<View, Error> {
        let view = reader.view().await?;
        let mut warnings = review::builtins(&self.runtime, &self.services, &view.state)?;
        warnings.extend(DialectStatus::new(&view, None).restriction);
        let own = self.services.node_config(&self.runtime);
        warnings.extend(review::overrides(&view.state, &own));
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        Ok(view)
    }

    fn settings(&self) -> NodeSettings {
        NodeSettings {
            runtime: self.runtime.clone(),
            services: self.services.clone(),
            take_over: self.lease.take_over,
            limits_deletes: self.store.keys_per_second.is_some(),
            ..NodeSettings::default()
        }
    }

    /// Checks read-only that the database may be standalone.
    async fn check_standalone(&self, store: &Store) -> Result<(), Error> {
        let store_use = StoreUse::of(store).await?;
        let mut state = State::detecting(self.dialect.dialect, false);
        if self.url.path().is_none_or(Path::exists) {
            match with_reader(self.reader(), Reader::view).await {
                Ok(view) => state = view.state,
                Err(LogError::MissingTable { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        standalone::check(&state, &store_use)
    }

    /// Checks the tables read-only. Opening the log creates tables and switches SQLite to
    /// write-ahead logging, which must not happen to another application's database.
    async fn check_tables(&self) -> Result<(), Error> {
        if self.url.path().is_some_and(|path| !path.exists()) {
            // The database will be created.
            return Ok(());
        }
        let check = async |reader: &Reader| {
            reader.tables().await?;
            reader.check_picomq().await
        };
        Ok(with_reader(self.reader(), check).await?)
    }
}

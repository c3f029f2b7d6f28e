//! A node that leads, with a directory of plugins.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock, watch};
use aedile_control::{Builtin, JobReport, JobSpec, Origin, Role, RuntimeOptions, Status};
use aedile_engine::{Engine, EngineOptions, Grant};
use aedile_lease::{Authority, Keeper, Leadership, LeaseOptions, Term};
use aedile_log::{Log, LogOptions};
use aedile_outbound::Services;
use aedile_runtime::{Parts, Runtime, RuntimeHandle};
use aedile_storage::{Store, StoreOptions};
use aedile_tests_support::catalog::inconsistent::{LIVE, RESERVED, contradicted, fill, has_bytes};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::guests::guest;
use tempfile::TempDir;

use crate::guests::Expected;

const CLEANER: &[u8] = include_bytes!("../../../host/builtins/modules/cleaner.wasm");
const EXPIRY: &[u8] = include_bytes!("../../../host/builtins/modules/expiry.wasm");

/// What any wait is bounded by.
const LONG: Duration = Duration::from_secs(120);

/// The node, its database and its store, whose catalog contradicts itself.
pub(crate) struct TestEnvironment {
    directory: TempDir,
    _database: Database,
    clock: SharedClock,
    log: Log,
    handle: RuntimeHandle,
    leadership: watch::Receiver<Leadership>,
    term: Term,
    authority: Authority,
}

impl TestEnvironment {
    pub(crate) async fn start(kind: Kind) -> Self {
        let directory = TempDir::new().expect("a directory");
        std::fs::create_dir(directory.path().join("plugins")).expect("a directory");
        let objects = directory.path().join("objects");
        fill(&objects);
        let clock: SharedClock = Arc::new(SystemClock);
        let database = Database::create(kind).await.expect("a database");
        let mut raw = database.raw().await.expect("a connection");
        raw.make_tables().await.expect("tables");
        let rows = contradicted(clock.unix().0);
        raw.append_next(&rows).await.expect("a row");
        let url = database.url().parse().expect("a URL");
        let log = Log::open(&url, LogOptions::default(), clock.clone()).await;
        let log = log.expect("a log");
        let lease = LeaseOptions::new(database.url(), "a");
        let keeper = Keeper::start(lease, clock.clone()).expect("a keeper");
        let mut leadership = keeper.leadership();
        let store = format!("-2@file://{}", objects.display());
        let store = store.parse().expect("a URI");
        let engine = Engine::new(EngineOptions::default(), clock.clone());
        let parts = Parts {
            clock: clock.clone(),
            engine: Arc::new(engine.expect("an engine")),
            log: log.clone(),
            keeper,
            store: Store::open(&store, StoreOptions::default(), clock.clone()).expect("a store"),
        };
        let options = RuntimeOptions {
            node: "a".to_owned(),
            builtins: vec![builtin("cleaner", CLEANER), builtin("expiry", EXPIRY)],
            plugin_dir: Some(directory.path().join("plugins")),
            settle: Duration::from_millis(10),
            rescan: Duration::from_millis(100),
            ..RuntimeOptions::default()
        };
        let handle = Runtime::start(options, parts, Services::default())
            .await
            .expect("it starts");
        until(&clock, &handle, "it leads", |status| {
            status.role == Role::Holder && builtins(status).iter().all(|plugin| plugin.ticks > 0)
        })
        .await;
        let held = leadership.borrow_and_update().clone();
        let (term, authority) = held.holding().expect("it leads");
        Self {
            directory,
            _database: database,
            clock,
            log,
            handle,
            leadership,
            term: term.clone(),
            authority: authority.clone(),
        }
    }

    pub(crate) async fn until(
        &self,
        what: &str,
        holds: impl FnMut(&Status) -> bool,
    ) -> Arc<Status> {
        until(&self.clock, &self.handle, what, holds).await
    }

    pub(crate) fn status(&self) -> Arc<Status> {
        self.handle.status()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join("plugins").join(name)
    }

    /// Put a guest into the directory, granted everything.
    pub(crate) fn put(&self, name: &str, expected: Expected) {
        // The time that a loop is left is short; that of the others is not, since a
        // busy machine counts as theirs.
        let cpu = match expected {
            Expected::Ends("limit", "`cpu`") | Expected::Refused(_) => "200ms",
            Expected::Ends(..) => "5s",
        };
        let grants: Vec<String> = Grant::all().map(|grant| format!("\"{grant}\"")).collect();
        let settings = format!(
            "grants = [{}]\n[schedule]\ninterval = \"100ms\"\njitter = \"0s\"\n\
             [limits]\nmemory = \"16 MiB\"\ncpu = \"{cpu}\"\nwall = \"60s\"\n\
             commands = 50\nstorage-operations = 50\n",
            grants.join(",")
        );
        std::fs::write(self.file(&format!("{name}.toml")), settings).expect("written");
        // It appears at once as a whole.
        let incoming = self.file(".incoming");
        std::fs::write(&incoming, guest(name)).expect("written");
        std::fs::rename(incoming, self.file(&format!("{name}.wasm"))).expect("renamed");
    }

    pub(crate) async fn remove(&self, name: &str) {
        for end in ["wasm", "toml"] {
            std::fs::remove_file(self.file(&format!("{name}.{end}"))).expect("removed");
        }
        self.until("it is gone", |status| {
            status.plugins.len() == 2 && status.problems.is_empty()
        })
        .await;
    }

    /// The built-in plugins tick on, each twice more than it had, and none fails.
    pub(crate) async fn goes_on(&self, what: &str, before: &Status) {
        let before: Vec<u64> = builtins(before).iter().map(|plugin| plugin.ticks).collect();
        let status = self
            .until(&format!("beside {what} they go on"), |status| {
                builtins(status)
                    .iter()
                    .zip(&before)
                    .all(|(now, before)| now.ticks >= before + 2)
            })
            .await;
        for plugin in builtins(&status) {
            assert_eq!(plugin.failed, 0, "beside {what}: {plugin:?}");
        }
        assert!(self.authority.holds(), "{what}");
    }

    /// Through all of it: one term, and nothing happened to it, nor to live data.
    pub(crate) async fn end(self) {
        let changed = self.leadership.has_changed().expect("the keeper is there");
        let now = self.leadership.borrow().clone();
        assert!(!changed, "{now:?}");
        assert!(self.authority.holds());
        assert_eq!(now.holding().map(|(term, _)| term), Some(&self.term));
        let objects = self.directory.path().join("objects");
        let state = self.log.view().state.clone();
        for id in LIVE {
            assert!(state.is_live(aedile_state::ObjectId(id)), "object {id}");
        }
        // Object 2 has a mark that keeps its bytes; those of object 1 may go.
        for id in LIVE.into_iter().chain(RESERVED).chain([2]) {
            assert!(has_bytes(&objects, id), "the bytes of object {id} are gone");
        }
        assert!(!has_bytes(&objects, 1), "the cleaner cleaned nothing");
        self.handle.stop().await;
    }
}

async fn until(
    clock: &SharedClock,
    handle: &RuntimeHandle,
    what: &str,
    mut holds: impl FnMut(&Status) -> bool,
) -> Arc<Status> {
    let mut watch = handle.watch();
    let reached = clock.timeout(LONG, async {
        loop {
            let now = watch.borrow_and_update().clone();
            if holds(&now) {
                return now;
            }
            watch.changed().await.expect("the runtime runs");
        }
    });
    match reached.await {
        Ok(status) => status,
        Err(_) => panic!("not within {LONG:?}: {what}; {:#?}", handle.status()),
    }
}

fn builtin(name: &str, bytes: &[u8]) -> Builtin {
    let mut settings = JobSpec::default();
    settings.schedule.interval_ms = Some(100);
    settings.schedule.jitter_ms = Some(0);
    Builtin {
        name: name.to_owned(),
        bytes: bytes.into(),
        settings,
    }
}

fn builtins(status: &Status) -> Vec<&JobReport> {
    let plugins = status.plugins.iter();
    plugins
        .filter(|plugin| plugin.origin == Origin::Builtin(None))
        .collect()
}

/// Whether an origin is a guest's file.
fn is_of(origin: &str, name: &str) -> bool {
    Path::new(origin)
        .file_stem()
        .is_some_and(|stem| stem == name)
}

/// How a guest ended so far; none if nothing is known of it yet.
///
/// # Panics
/// If it is not what was expected.
pub(crate) fn ended(status: &Status, name: &str, expected: Expected) -> Option<()> {
    let mut plugins = status.plugins.iter();
    let plugin = plugins.find(|plugin| is_of(&plugin.origin.to_string(), name));
    let mut problems = status.problems.iter();
    let problem = problems.find(|problem| is_of(&problem.origin.to_string(), name));
    match expected {
        Expected::Ends(outcome, text) => {
            assert!(problem.is_none(), "{name}: {problem:?}");
            let last = plugin?.last.as_ref()?;
            assert_eq!(last.outcome.as_str(), outcome, "{name}: {last:?}");
            assert!(last.summary.contains(text), "{name}: {last:?}");
        }
        Expected::Refused(text) => {
            assert!(plugin.is_none(), "{name}: {plugin:?}");
            let problem = problem?;
            assert!(problem.text.contains(text), "{name}: {problem:?}");
        }
    }
    Some(())
}

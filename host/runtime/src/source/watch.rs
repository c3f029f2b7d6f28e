//! Keeps the set of plugins up to date while the runtime runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, Workers, watch};
use aedile_control as control;
use aedile_control::revisions::upgrade::LATER_BUILTINS;
use aedile_control::runs::requested::queue;
use aedile_control::{Builtin, Problem, RuntimeError, RuntimeOptions};
use aedile_engine::Engine;
use aedile_guard::backend::JobLookup;
use aedile_log::View;
use aedile_state::State;
use aedile_storage::Store;
use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::deployed::{Deployed, Deployments, RevisionLoader};
use super::directory::Directory;
use super::load::{LoadedJob, load_builtins};

/// Minimum time between checks for new revisions. A busy log publishes views much faster.
const REVISION_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node starts without waiting for plugin files above this size.
const AWAITED_BYTES: u64 = 1 << 20;

/// How long a single pass waits for deployed plugins to load.
pub(crate) fn load_timeout(engine: &Engine) -> Duration {
    const MIN: Duration = Duration::from_secs(120);
    (engine.options().compile_timeout * 2).max(MIN)
}

/// Where deployed plugins come from.
#[derive(Debug)]
pub(crate) struct DeploySource<'a> {
    /// Contains the revisions.
    pub(crate) state: &'a State,
    /// Contains the modules.
    pub(crate) store: Store,
    /// Built-in modules that only a revision can start.
    pub(crate) standby: &'a [Builtin],
    /// How long to wait for them at startup.
    pub(crate) bound: Duration,
    /// Whether plugins that load later will be picked up. A single pass waits for all files.
    pub(crate) follows: bool,
}

/// The loaded plugins by name, and the load failures.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobSet {
    pub(crate) plugins: BTreeMap<String, Arc<LoadedJob>>,
    pub(crate) problems: Vec<Problem>,
    /// Rollout status of the deployed plugins.
    pub(crate) deployed: BTreeMap<String, Deployed>,
    /// The built-in plugins, with their grants and key prefixes as `plugin grant` takes them.
    pub(crate) builtins: Arc<BTreeMap<String, Vec<String>>>,
    /// Loads revisions that are not in the set.
    pub(crate) loader: Option<Arc<RevisionLoader>>,
    /// The keys of the requests that were queued when this node saw their plugin's file disappear.
    pub(crate) orphaned_requests: BTreeSet<String>,
}

impl JobSet {
    /// The name of the plugin that does the work of a grant, or `none`. An enabled one is preferred,
    /// and then a built-in one.
    pub(crate) fn responsible_for(&self, grant: &str) -> String {
        let candidates = self
            .plugins
            .values()
            .filter(|plugin| plugin.manifest().requests(grant));
        let best = candidates.max_by_key(|plugin| {
            (
                plugin.settings.enabled,
                self.builtins.contains_key(plugin.name()),
            )
        });
        best.map_or("none", |plugin| plugin.name()).to_owned()
    }
}

/// The jobs that a node has loaded, as they change.
#[derive(Debug)]
pub(crate) struct CurrentJobs(pub(crate) watch::Receiver<Arc<JobSet>>);

impl JobLookup for CurrentJobs {
    fn version(&self, plugin: &str) -> String {
        let set = self.0.borrow();
        let loaded = set.plugins.get(plugin);
        loaded.map_or_else(String::new, |loaded| loaded.manifest().version.to_string())
    }

    fn is_fenced(&self, plugin: &str) -> bool {
        let set = self.0.borrow();
        let loaded = set.plugins.get(plugin);
        loaded.is_some_and(|loaded| loaded.settings.fenced)
    }
}

/// Merges built-in, deployed and directory plugins into one set.
#[derive(Debug)]
pub(crate) struct Sources {
    engine: Arc<Engine>,
    clock: SharedClock,
    builtins: Vec<Arc<LoadedJob>>,
    builtin_grants: Arc<BTreeMap<String, Vec<String>>>,
    deployed: Deployments,
    directory: Option<Directory>,
    rescan: Duration,
    settle: Duration,
}

impl Sources {
    /// Loads the built-in plugins, the deployed plugins and the plugin directory.
    pub(crate) async fn open(
        options: &RuntimeOptions,
        engine: Arc<Engine>,
        clock: SharedClock,
        origin: DeploySource<'_>,
    ) -> Result<(Self, JobSet), RuntimeError> {
        let mut builtins = Vec::with_capacity(options.builtins.len());
        let results = load_builtins(&engine, &clock, &options.builtins).await;
        for (builtin, loaded) in options.builtins.iter().zip(results) {
            let loaded = loaded.map_err(|failure| failure.text);
            let checked = loaded.and_then(|loaded| check_builtin(builtin, loaded));
            builtins.push(checked.map_err(|reason| RuntimeError::Builtin {
                name: builtin.name.clone(),
                reason,
            })?);
        }
        let DeploySource {
            state,
            store,
            standby,
            bound,
            follows,
            ..
        } = origin;
        let loader = RevisionLoader::new(
            engine.clone(),
            store,
            options.trust.clone(),
            &builtins,
            standby,
        );
        let mut deployed = Deployments::new(loader, clock.clone(), options.seed);
        deployed.refresh(state);
        let directory = match &options.plugin_dir {
            Some(path) => {
                // A missing directory is fatal at startup. Later it is only reported in the
                // status.
                std::fs::read_dir(path).map_err(|error| RuntimeError::Directory {
                    path: path.clone(),
                    reason: error.to_string(),
                })?;
                // A file may use the name of a disabled built-in plugin, so that adding an optional
                // one does not displace anybody's plugin.
                let enabled = builtins.iter().filter(|loaded| {
                    loaded.settings.enabled && !LATER_BUILTINS.contains(&loaded.name())
                });
                let reserved = enabled.map(|loaded| loaded.name().to_owned()).collect();
                let trust = options.trust.clone();
                let mut directory = Directory::new(path.clone(), options.settle, reserved, trust);
                directory.scan_until_settled(&engine, &clock).await;
                directory
                    .await_loads(if follows { AWAITED_BYTES } else { u64::MAX })
                    .await;
                Some(directory)
            }
            None => None,
        };
        // Wait, or the node would briefly run a built-in module that a deploy has replaced.
        // The wait is bounded so that an unreachable store cannot block startup.
        if clock.timeout(bound, deployed.settled()).await.is_err() {
            tracing::warn!("some deployed jobs are not loaded yet; starting without them");
        }
        let grants = builtins
            .iter()
            .map(|loaded| (loaded.name().to_owned(), rights(loaded).collect()));
        let mut sources = Self {
            engine,
            clock,
            builtin_grants: Arc::new(grants.collect()),
            builtins,
            deployed,
            directory,
            rescan: options.rescan,
            settle: options.settle,
        };
        let set = sources.set();
        Ok((sources, set))
    }

    fn set(&mut self) -> JobSet {
        let (found, mut problems) = match &mut self.directory {
            Some(directory) => directory.resolve(),
            None => Default::default(),
        };
        let mut plugins: BTreeMap<String, Arc<LoadedJob>> = self
            .builtins
            .iter()
            .map(|loaded| (loaded.name().to_owned(), loaded.clone()))
            .collect();
        // Deployed plugins take precedence over built-in ones.
        for (name, loaded) in self.deployed.chosen() {
            match loaded {
                Some(loaded) => plugins.insert(name.to_owned(), loaded.clone()),
                None => plugins.remove(name),
            };
        }
        let taken: BTreeMap<&str, u64> = self.deployed.names().collect();
        for loaded in found {
            let name = loaded.name();
            match taken.get(name) {
                None => {
                    plugins.insert(name.to_owned(), loaded);
                }
                Some(revision) => problems.push(Problem {
                    origin: loaded.origin.clone(),
                    plugin: Some(name.to_owned()),
                    text: format!(
                        "the job `{name}` is deployed (revision {revision}), which runs \
                         instead; remove the file, or the deployment with `aedile plugin remove \
                         {name}`"
                    ),
                    keeps_running: false,
                }),
            }
        }
        problems.extend(self.deployed.problems());
        JobSet {
            plugins,
            problems,
            deployed: self.deployed.status(),
            builtins: self.builtin_grants.clone(),
            loader: Some(self.deployed.loader()),
            orphaned_requests: BTreeSet::new(),
        }
    }

    /// Watches the log and the directory, and publishes each change until `stop` is
    /// cancelled.
    pub(crate) async fn follow(
        mut self,
        set: Arc<watch::Sender<Arc<JobSet>>>,
        mut views: watch::Receiver<Arc<View>>,
        stop: CancellationToken,
        path: Option<std::path::PathBuf>,
    ) {
        let event = Arc::new(Notify::new());
        // Without file events, polling still finds every change. They need a thread.
        let _watcher = match path.as_deref() {
            Some(path) if self.clock.workers() == Workers::Threads => {
                watch_directory(path, event.clone())
            }
            _ => None,
        };
        let mut next_scan = self.clock.boot() + self.rescan;
        // Pick up rows applied since `open`.
        views.mark_changed();
        loop {
            let loaded = async {
                match &mut self.directory {
                    Some(directory) => directory.progress().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = loaded => self.publish(&set, &views),
                () = event.notified() => next_scan = self.clock.boot(),
                () = self.clock.sleep_until(next_scan) => {}
                // Under load a new view is always ready, so views are polled last.
                () = self.deployed.progress() => self.publish(&set, &views),
                changed = views.changed() => {
                    if changed.is_err() {
                        stop.cancelled().await;
                        return;
                    }
                    let view = views.borrow_and_update().clone();
                    if self.deployed.refresh(&view.state) || !set.borrow().orphaned_requests.is_empty() {
                        self.publish(&set, &views);
                    }
                    tokio::select! {
                        biased;
                        () = stop.cancelled() => return,
                        () = self.clock.sleep(REVISION_POLL_INTERVAL) => {}
                    }
                }
            }
            if self.clock.boot() < next_scan {
                continue;
            }
            let Some(directory) = &mut self.directory else {
                next_scan = self.clock.boot() + self.rescan;
                continue;
            };
            let seen = directory.scan(&self.engine, &self.clock).await;
            let wait = if seen.unsettled {
                self.settle
            } else {
                self.rescan
            };
            next_scan = self.clock.boot() + wait;
            if seen.changed {
                self.publish(&set, &views);
            }
        }
    }

    /// Publishes the set if it has changed.
    fn publish(&mut self, set: &watch::Sender<Arc<JobSet>>, views: &watch::Receiver<Arc<View>>) {
        let mut next = self.set();
        let view = views.borrow().clone();
        next.orphaned_requests = set.borrow().orphaned_by(&next, &view.state);
        set.send_if_modified(|now| {
            let changed = !now.same(&next);
            if changed {
                *now = Arc::new(next);
            }
            changed
        });
    }
}

/// Checks a built-in plugin against its settings, and warns of its destructive grants.
fn check_builtin(builtin: &Builtin, loaded: Arc<LoadedJob>) -> Result<Arc<LoadedJob>, String> {
    let destructive: Vec<String> = loaded
        .manifest()
        .grants
        .iter()
        .filter(|grant| loaded.settings.enabled && grant.destructive())
        .map(ToString::to_string)
        // A default is no cause for a warning.
        .filter(|grant| grant != "storage.reclaim-parts" && grant != "backup.prune")
        .collect();
    if !destructive.is_empty() {
        tracing::warn!(
            plugin = loaded.name(),
            grants = destructive.join(", "),
            "enabled with destructive grants"
        );
    }
    if loaded.name() != builtin.name {
        return Err(format!("its manifest names it `{}`", loaded.name()));
    }
    let run_limits = builtin.settings.run_limits;
    run_limits
        .check(&builtin.settings.schedule)
        .map_err(|error| error.to_string())?;
    Ok(loaded)
}

/// A job's grants and prefixes, as commands spell them.
fn rights(loaded: &LoadedJob) -> impl Iterator<Item = String> {
    let grants = loaded.manifest().grants.iter().map(ToString::to_string);
    let prefixes = loaded.settings.kv_prefixes.iter();
    grants.chain(prefixes.map(|prefix| format!("kv-prefix={prefix}")))
}

impl JobSet {
    /// Whether this node has the plugin, even if it cannot load it.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.plugins.contains_key(name)
            || self
                .problems
                .iter()
                .any(|problem| problem.plugin.as_deref() == Some(name))
    }

    /// Whether it was built from the latest revisions in `state`. Their modules may still be loading.
    pub(crate) fn reflects(&self, state: &State) -> bool {
        let names = control::names(state);
        names.iter().chain(self.deployed.keys()).all(|name| {
            let latest = control::latest(state, name).and_then(Result::ok);
            match self.deployed.get(name) {
                Some(known) => {
                    known.written_at == latest.map(|latest| latest.record.at_ms)
                        && known.wanted.number == control::latest_number(state, name)
                }
                None => latest.is_none_or(|latest| latest.record.removed),
            }
        })
    }

    /// The requests that are orphaned once `next` replaces this set.
    fn orphaned_by(&self, next: &Self, state: &State) -> BTreeSet<String> {
        let mut keys = self.orphaned_requests.clone();
        keys.retain(|key| state.kv_get(key).is_some());
        for (name, loaded) in &self.plugins {
            let is_file = loaded.revision.is_none() && !self.builtins.contains_key(name);
            if is_file
                && !next.has(name)
                && next
                    .problems
                    .iter()
                    .all(|problem| problem.origin != loaded.origin)
            {
                keys.extend(queue::keys(state, name));
            }
        }
        keys
    }

    /// Whether a plugin's task could act differently on the two sets.
    pub(crate) fn differs_for(&self, name: &str, other: &Self) -> bool {
        self.plugins.get(name).map(Arc::as_ptr) != other.plugins.get(name).map(Arc::as_ptr)
            || self.deployed.get(name) != other.deployed.get(name)
            || self.orphaned_requests != other.orphaned_requests
    }

    fn same(&self, other: &Self) -> bool {
        self.problems == other.problems
            && self.orphaned_requests == other.orphaned_requests
            && self.deployed == other.deployed
            && self.plugins.len() == other.plugins.len()
            && self
                .plugins
                .iter()
                .zip(&other.plugins)
                .all(|((name, loaded), (other, next))| name == other && Arc::ptr_eq(loaded, next))
    }
}

fn watch_directory(path: &Path, event: Arc<Notify>) -> Option<RecommendedWatcher> {
    let woken = move |seen: notify::Result<notify::Event>| {
        if !seen.as_ref().is_ok_and(only_read) {
            event.notify_one();
        }
    };
    let watcher = notify::recommended_watcher(woken).and_then(|mut watcher: RecommendedWatcher| {
        watcher.watch(path, RecursiveMode::NonRecursive)?;
        Ok(watcher)
    });
    match watcher {
        Ok(watcher) => Some(watcher),
        Err(error) => {
            tracing::warn!(directory = %path.display(), %error, "cannot watch plugin directory; falling back to polling");
            None
        }
    }
}

/// Whether an event reports only a read, such as those of our own scan.
fn only_read(event: &notify::Event) -> bool {
    use notify::event::{AccessKind, AccessMode, EventKind};
    matches!(event.kind, EventKind::Access(kind) if kind != AccessKind::Close(AccessMode::Write))
}

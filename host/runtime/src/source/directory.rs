//! The plugin directory: `NAME.wasm`, an optional `NAME.toml` and, if keys are trusted,
//! `NAME.wasm.minisig`.
//!
//! A file is loaded only after it is unchanged across two scans, so a partial copy is never
//! loaded. If loading fails, the previous version keeps running and the file is retried
//! when it changes, or after a delay if the failure can pass. The previous version is disabled
//! if the new settings allow less, or if it may not [stand in](aedile_control::revisions::stand_in) for them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, Workers};
use aedile_control::model::error::chain;
use aedile_control::revisions::stand_in::Behaviour;
use aedile_control::{JobSpec, NO_STAND_IN, Origin, Problem, RunLimits};
use aedile_engine::{Engine, check_deployable, shorten};
use aedile_supply::Trust;
use tokio_util::task::AbortOnDropHandle;

use super::SettingsFile;
use super::failure::{LoadFailure, LoadFault, Persistence, backoff};
use super::load::{GrantSource, LoadedJob, load};

/// File metadata used to detect changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileFingerprint {
    length: u64,
    modified: Option<std::time::SystemTime>,
    inode: u64,
    /// The inode's change time. Unlike `modified`, tools such as `cp -p` cannot preserve it.
    changed: (i64, i64),
}

/// Fingerprints of a module, its settings and its signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PluginFingerprint {
    module: FileFingerprint,
    settings: Option<FileFingerprint>,
    signature: Option<FileFingerprint>,
}

/// The contents of a plugin's files.
struct Content {
    bytes: Vec<u8>,
    settings: JobSpec,
    settings_file: Option<PathBuf>,
    signature: Option<String>,
}

type Outcome = Result<Arc<LoadedJob>, Refused>;

#[derive(Debug, Default)]
struct File {
    /// The files at the last load attempt, successful or not.
    attempted: Option<PluginFingerprint>,
    /// A change that has not settled yet, and when it was first seen.
    pending: Option<(PluginFingerprint, BootInstant)>,
    /// When the module was first found missing.
    missing: Option<BootInstant>,
    /// The running version.
    loaded: Option<Arc<LoadedJob>>,
    /// The attempt in progress, which dropping cancels, and the settings file that it read.
    loading: Option<(AbortOnDropHandle<Outcome>, Option<PathBuf>)>,
    /// Why the last load attempt failed.
    problem: Option<Problem>,
    retry: Retry,
    /// How often the same files have been retried.
    retries: u32,
}

/// When to load unchanged files again.
#[derive(Clone, Copy, Debug, Default)]
enum Retry {
    #[default]
    Never,
    /// The next scan sets the time.
    Wanted,
    At(BootInstant),
}

/// A plugin directory as of its last scan.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    settle: Duration,
    trust: Trust,
    files: BTreeMap<PathBuf, File>,
    /// Names of the enabled built-in plugins.
    reserved: BTreeSet<String>,
    /// The file that runs under each name.
    owners: BTreeMap<String, PathBuf>,
    unreadable: Option<Problem>,
    /// Settings files without a module, which have been reported.
    unused: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScanResult {
    /// The loaded plugins or their problems changed.
    pub(crate) changed: bool,
    /// A file is still changing: scan again after the settle time.
    pub(crate) unsettled: bool,
}

impl Directory {
    pub(crate) fn new(
        path: PathBuf,
        settle: Duration,
        reserved: BTreeSet<String>,
        trust: Trust,
    ) -> Self {
        Self {
            path,
            settle,
            trust,
            files: BTreeMap::new(),
            reserved,
            owners: BTreeMap::new(),
            unreadable: None,
            unused: Vec::new(),
        }
    }

    /// Scans until no file is changing.
    pub(crate) async fn scan_until_settled(&mut self, engine: &Engine, clock: &SharedClock) {
        // Bounded, so that a file that keeps changing does not delay the others.
        for _ in 0..20 {
            if !self.scan(engine, clock).await.unsettled {
                return;
            }
            clock.sleep(self.settle).await;
        }
    }

    pub(crate) async fn scan(&mut self, engine: &Engine, clock: &SharedClock) -> ScanResult {
        let mut result = ScanResult::default();
        let now = clock.boot();
        let path = self.path.clone();
        let list = move || Ok((fingerprint_all(&path)?, SettingsFile::unused(&path)));
        let (found, unused) = match blocking(clock.workers(), list).await {
            Ok(found) => found,
            Err(error) => {
                let problem = Problem {
                    origin: Origin::of_path(&self.path),
                    plugin: None,
                    text: format!("the plugin directory cannot be read: {error}"),
                    keeps_running: self.files.values().any(|file| file.loaded.is_some()),
                };
                result.changed = self.unreadable.as_ref() != Some(&problem);
                self.unreadable = Some(problem);
                return result;
            }
        };
        result.changed |= self.unreadable.take().is_some();
        for file in unused.iter().filter(|file| !self.unused.contains(file)) {
            tracing::warn!(file = %file.display(), "no module uses this settings file");
        }
        self.unused = unused;

        let settle = self.settle;
        self.files.retain(|path, file| {
            if found.contains_key(path) {
                file.missing = None;
                return true;
            }
            // A file that is being replaced can be missing for a moment.
            let since = *file.missing.get_or_insert(now);
            let gone = now.since(since) >= settle;
            result.changed |= gone;
            result.unsettled |= !gone;
            !gone
        });

        for (path, stamp) in found {
            let file = self.files.entry(path.clone()).or_default();
            let is_unchanged = file.attempted == Some(stamp);
            if is_unchanged && !file.is_retry_due(now) {
                file.pending = None;
                continue;
            }
            match file.pending {
                _ if is_unchanged => {}
                Some((before, since)) if before == stamp && now.since(since) >= settle => {}
                Some((before, _)) if before == stamp => {
                    result.unsettled = true;
                    continue;
                }
                _ => {
                    file.pending = Some((stamp, now));
                    result.unsettled = true;
                    continue;
                }
            }
            if !file
                .start(&path, stamp, engine, &self.trust, clock.workers())
                .await
            {
                // The file changed while it was being read.
                file.pending = None;
                result.unsettled = true;
            }
        }
        result
    }

    /// Waits until a load ends, and takes its result. Cancel safe.
    pub(crate) async fn progress(&mut self) {
        std::future::poll_fn(|context| {
            for (path, file) in &mut self.files {
                if let Some((task, _)) = &mut file.loading
                    && let Poll::Ready(outcome) = Pin::new(task).poll(context)
                {
                    file.finish(
                        path,
                        outcome.unwrap_or_else(|error| {
                            Err(LoadFailure::new(error.to_string(), Persistence::Temporary).into())
                        }),
                    );
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
    }

    /// Waits until the modules of up to this size are loaded or refused.
    pub(crate) async fn await_loads(&mut self, max_bytes: u64) {
        while self.files.values().any(|file| is_loading(file, max_bytes)) {
            self.progress().await;
        }
    }

    /// Picks one plugin per name and reports the rest as problems. The file that already
    /// runs under a name keeps it.
    pub(crate) fn resolve(&mut self) -> (Vec<Arc<LoadedJob>>, Vec<Problem>) {
        let mut problems: Vec<Problem> = self.unreadable.iter().cloned().collect();
        problems.extend(self.files.values().filter_map(|file| file.problem.clone()));
        let mut by_name: BTreeMap<String, Vec<(PathBuf, Arc<LoadedJob>)>> = BTreeMap::new();
        for (path, file) in &self.files {
            if let Some(loaded) = &file.loaded {
                let name = loaded.name().to_owned();
                by_name
                    .entry(name)
                    .or_default()
                    .push((path.clone(), loaded.clone()));
            }
        }
        let mut running = Vec::new();
        let mut owners = BTreeMap::new();
        for (name, candidates) in by_name {
            let reserved = self.reserved.contains(&name);
            let owner = self
                .owners
                .get(&name)
                .filter(|&owner| candidates.iter().any(|(path, _)| path == owner))
                .or_else(|| candidates.first().map(|(path, _)| path))
                .cloned();
            for (path, loaded) in &candidates {
                let text = if reserved {
                    format!(
                        "the name `{name}` belongs to a built-in plugin, which runs instead; \
                         change the name in the manifest"
                    )
                } else if owner.as_ref() == Some(path) {
                    running.push(loaded.clone());
                    continue;
                } else {
                    let other = owner.as_deref().unwrap_or(Path::new(""));
                    format!(
                        "the job `{name}` already runs from {}; remove one of the two",
                        other.display()
                    )
                };
                problems.push(Problem {
                    origin: Origin::of_path(path),
                    plugin: Some(name.clone()),
                    text,
                    keeps_running: false,
                });
            }
            if let Some(owner) = owner
                && !reserved
            {
                owners.insert(name, owner);
            }
        }
        self.owners = owners;
        (running, problems)
    }
}

/// Whether the file's module is being loaded, and has at most `max_bytes`.
fn is_loading(file: &File, max_bytes: u64) -> bool {
    let is_small = file
        .attempted
        .is_some_and(|stamp| stamp.module.length <= max_bytes);
    file.loading.is_some() && is_small
}

impl File {
    /// Schedules a retry that is wanted, and says whether its time has come.
    fn is_retry_due(&mut self, now: BootInstant) -> bool {
        if let Retry::Wanted = self.retry {
            self.retry = Retry::At(now + backoff(self.retries));
        }
        matches!(self.retry, Retry::At(time) if time <= now)
    }

    /// Reads the files and starts to load them. Returns false if they changed while being read.
    async fn start(
        &mut self,
        path: &Path,
        stamp: PluginFingerprint,
        engine: &Engine,
        trust: &Trust,
        workers: Workers,
    ) -> bool {
        let module = path.to_owned();
        let signed = !trust.keys().is_empty();
        let content = match blocking(workers, move || read(&module, signed)).await {
            Ok((_, again)) if again != stamp => return false,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return false,
            read => read.map(|(content, _)| content),
        };
        let settings_file = content
            .as_ref()
            .ok()
            .and_then(|content| content.settings_file.clone());
        let path = path.to_owned();
        let engine = engine.clone();
        let trust = trust.clone();
        let task = tokio::spawn(async move {
            let content = content.map_err(|error| LoadFailure::from(LoadFault::Read(&error)))?;
            ready(&path, content, &engine, &trust).await
        });
        let is_retry = self.attempted == Some(stamp);
        self.retries = if is_retry {
            self.retries.saturating_add(1)
        } else {
            0
        };
        self.retry = Retry::Never;
        self.attempted = Some(stamp);
        self.pending = None;
        self.loading = Some((AbortOnDropHandle::new(task), settings_file));
        true
    }

    fn finish(&mut self, path: &Path, outcome: Outcome) {
        let settings_file = self.loading.take().and_then(|(_, file)| file);
        match outcome {
            Ok(loaded) => {
                tracing::info!(
                    plugin = loaded.name(),
                    version = loaded.manifest().version,
                    digest = loaded.plugin.digest(),
                    file = %path.display(),
                    settings = %settings_file.as_deref().unwrap_or(Path::new("none")).display(),
                    "job loaded"
                );
                self.loaded = Some(loaded);
                self.problem = None;
            }
            Err(Refused { failure, settings }) => {
                let LoadFailure {
                    plugin,
                    mut text,
                    persistence,
                } = failure;
                if persistence != Persistence::Permanent {
                    self.retry = Retry::Wanted;
                }
                if let (Some(loaded), Some(settings)) = (&self.loaded, settings) {
                    // Settings that are refused change nothing, but these are only delayed.
                    let is_outdated = persistence == Persistence::Temporary
                        && !loaded
                            .behaviour()
                            .may_stand_in_for(Behaviour::of(&settings));
                    if is_outdated {
                        text.push_str(NO_STAND_IN);
                    }
                    if loaded.settings.enabled && (is_outdated || loaded.exceeds(&settings)) {
                        self.loaded = Some(Arc::new(loaded.disabled()));
                    }
                }
                let runs = |loaded: &Arc<LoadedJob>| loaded.settings.enabled;
                let keeps_running = self.loaded.as_ref().is_some_and(runs);
                let verdict = match persistence {
                    Persistence::Temporary => "is not available yet",
                    Persistence::Uncertain | Persistence::Permanent => "refused",
                };
                tracing::warn!(file = %path.display(), keeps_running, reason = %text, "job {verdict}");
                self.problem = Some(Problem {
                    origin: Origin::of_path(path),
                    plugin,
                    // Every heartbeat repeats it.
                    text: shorten(&text).into_owned(),
                    keeps_running,
                });
            }
        }
    }
}

/// Why a plugin's files were not loaded.
#[derive(Debug)]
struct Refused {
    failure: LoadFailure,
    /// The new settings, if they could be parsed.
    settings: Option<Box<JobSpec>>,
}

impl From<LoadFailure> for Refused {
    fn from(failure: LoadFailure) -> Self {
        Self {
            failure,
            settings: None,
        }
    }
}

async fn ready(
    path: &Path,
    content: Content,
    engine: &Engine,
    trust: &Trust,
) -> Result<Arc<LoadedJob>, Refused> {
    let Content {
        bytes,
        settings,
        signature,
        ..
    } = content;
    let refused = |failure| Refused {
        failure,
        settings: Some(Box::new(settings.clone())),
    };
    trust
        .check(&bytes, signature.as_deref())
        .map_err(|error| refused(LoadFailure::refusal(chain(&error))))?;
    check_deployable(&bytes).map_err(|reason| refused(LoadFailure::refusal(reason.to_owned())))?;
    let origin = Origin::of_path(path);
    let set = settings.clone();
    let grant_source = GrantSource::Settings;
    load(engine, bytes.into(), set, grant_source, origin)
        .await
        .map_err(refused)
}

/// Fingerprints every plugin in the directory.
fn fingerprint_all(path: &Path) -> io::Result<BTreeMap<PathBuf, PluginFingerprint>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(path)? {
        let file = entry?.path();
        let hidden = file
            .file_name()
            .is_none_or(|name| name.to_string_lossy().starts_with('.'));
        if hidden || file.extension().is_none_or(|extension| extension != "wasm") {
            continue;
        }
        // Skip a file that was removed during the scan.
        if let Ok(stamp) = stamp(&file) {
            found.insert(file, stamp);
        }
    }
    Ok(found)
}

fn stamp(module: &Path) -> io::Result<PluginFingerprint> {
    Ok(PluginFingerprint {
        module: fingerprint(module)?,
        settings: SettingsFile::find(module).and_then(|file| fingerprint(&file.path).ok()),
        signature: match fingerprint(&signature_of(module)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => Some(found?),
        },
    })
}

fn fingerprint(path: &Path) -> io::Result<FileFingerprint> {
    let metadata = std::fs::metadata(path)?;
    #[cfg(unix)]
    let (inode, changed) = {
        use std::os::unix::fs::MetadataExt as _;
        (metadata.ino(), (metadata.ctime(), metadata.ctime_nsec()))
    };
    #[cfg(not(unix))]
    let (inode, changed) = (0, (0, 0));
    Ok(FileFingerprint {
        length: metadata.len(),
        modified: metadata.modified().ok(),
        inode,
        changed,
    })
}

/// Where minisign puts a module's signature.
fn signature_of(module: &Path) -> PathBuf {
    let mut name = module.as_os_str().to_owned();
    name.push(".minisig");
    PathBuf::from(name)
}

/// Reads a plugin's files, including the signature if `signed`, and fingerprints them again
/// afterwards.
fn read(module: &Path, signed: bool) -> io::Result<(Content, PluginFingerprint)> {
    let before = stamp(module)?;
    let bytes = aedile_supply::file::read(module, aedile_storage::MODULE_BYTES)?;
    let file = SettingsFile::find(module);
    let settings = match &file {
        Some(file) => file.read(RunLimits::default()).map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", file.path.display()))
        })?,
        None => Default::default(),
    };
    let signature = match before.signature {
        Some(_) if signed => {
            let text = aedile_supply::read_signature(&signature_of(module));
            Some(text.map_err(|error| io::Error::other(chain(&error)))?)
        }
        _ => None,
    };
    let content = Content {
        bytes,
        settings,
        settings_file: file.map(|file| file.path),
        signature,
    };
    Ok((content, stamp(module)?))
}

async fn blocking<T: Send + 'static>(
    workers: Workers,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    workers
        .run(work)
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
}

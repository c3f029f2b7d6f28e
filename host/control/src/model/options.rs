//! Runtime options and their valid ranges.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::doubled;
use aedile_supply::Trust;

use crate::model::error::RuntimeError;
use crate::model::orphan::OrphanOptions;
use crate::model::spec::JobSpec;
use crate::model::stop_progress::StopProgress;

/// A plugin that ships inside the binary.
#[derive(Clone, Debug)]
pub struct Builtin {
    /// The name in the plugin's manifest.
    pub name: String,
    /// The module's bytes.
    pub bytes: Arc<[u8]>,
    /// The plugin's settings. `grants` is ignored: a built-in plugin receives the grants
    /// that its manifest requests.
    pub settings: JobSpec,
}

/// The backoff schedule for failed deletions, which ends with parking the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retries {
    /// Delay after the first failure, doubled by each further failure. 1 ms to `longest`;
    /// default 1 s.
    pub first: Duration,
    /// Maximum delay, up to 24 h; default 1 h. An object that still fails after this delay
    /// is parked.
    pub longest: Duration,
    /// Attempts before parking a composite whose links are unreadable, which waiting does
    /// not fix. 1 to 1000; default 3.
    pub unreadable: u32,
    /// How long to batch objects before parking them, so that they share one log row. Up to
    /// 1 h; default 15 s.
    pub gather: Duration,
}

impl Default for Retries {
    fn default() -> Self {
        Self {
            first: Duration::from_secs(1),
            longest: Duration::from_secs(3600),
            unreadable: 3,
            gather: Duration::from_secs(15),
        }
    }
}

impl Retries {
    /// The delay after `before` earlier failures; `None` once the schedule is exhausted.
    pub fn wait(&self, before: u32) -> Option<Duration> {
        if before > 0 && doubled(self.first, before - 1) >= self.longest {
            return None;
        }
        Some(doubled(self.first, before).min(self.longest))
    }
}

/// The options of PicoMQ's garbage collection, beside [`RuntimeOptions::min_age`].
#[derive(Clone, Copy, Debug)]
pub struct GcOptions {
    /// Options for the sweep that the `orphans` job runs.
    pub orphans: OrphanOptions,
    /// The backoff schedule for failed deletions.
    pub retries: Retries,
    /// How old an incomplete multipart upload must be before it can be aborted. The default of 24 h
    /// is far longer than the one hour for which PicoMQ reserves an object id.
    pub upload_grace: Duration,
    /// How long a version must have been noncurrent before it can be purged. By default, nothing
    /// is purged.
    pub version_grace: Option<Duration>,
    /// The same for the write-ahead log objects that PicoMQ has deleted.
    pub wal_version_grace: Option<Duration>,
    /// How long the leaked parts of a deleted stream are kept if [`RuntimeOptions::min_age`] is
    /// zero. `None` means 24 hours.
    pub trash: Option<Duration>,
}

impl Default for GcOptions {
    fn default() -> Self {
        Self {
            orphans: OrphanOptions::default(),
            retries: Retries::default(),
            upload_grace: Duration::from_hours(24),
            version_grace: None,
            wal_version_grace: None,
            trash: None,
        }
    }
}

/// What each job may store.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quotas {
    /// The bytes that it may append to the log in one tick, and on average in five minutes. `None`
    /// means 64 MiB.
    pub append_bytes: Option<u64>,
    /// The total size of its files. `None` means 100 GiB for a job that can compose files, and no
    /// limit for others.
    pub file_bytes: Option<u64>,
}

/// Options of the runtime. Every field has a default that suits production.
#[derive(Clone, Debug)]
pub struct RuntimeOptions {
    /// Name of this node, as `aedile status` shows it. Default: `aedile`.
    pub node: String,
    /// Version of the program, for the heartbeat. Default: this crate's.
    pub version: String,
    /// Whether this node contends for leases. If not, it follows the log and serves status
    /// and metrics, but runs no plugins. Default: true.
    pub contends: bool,
    /// Plugins that ship inside the binary.
    pub builtins: Vec<Builtin>,
    /// The jobs to which a single pass is limited. If there are none, it runs all.
    pub only_jobs: Vec<String>,
    /// Directory to watch for plugin files. Default: none.
    pub plugin_dir: Option<PathBuf>,
    /// The trusted signing keys, and whether modules must be signed. Built-in plugins are
    /// exempt. Default: no keys, and no signature required.
    pub trust: Trust,
    /// How often to poll the plugin directory when no file event arrives. 100 ms to 1 h;
    /// default 2 s.
    pub rescan: Duration,
    /// How long a file must stay unchanged before it is loaded. 10 ms to 1 min; default 250
    /// ms. A shorter time risks loading a partly copied file.
    pub settle: Duration,
    /// Confirms that the store belongs to this cluster even though it contains none of the
    /// catalog's objects. Default: false.
    pub confirm_empty_store: bool,
    /// The undelete window: how long after a node first sees a mark its object may be
    /// deleted, by the database clock. 0, or 1 s to 365 d; default 0. Use the same value on
    /// every node, because the current leader's value applies.
    pub min_age: Duration,
    /// The other options of PicoMQ's garbage collection.
    pub gc: GcOptions,
    /// What each job may store.
    pub quotas: Quotas,
    /// How often this node writes its heartbeat row. 1 s to 1 h; default 30 s.
    pub heartbeat: Duration,
    /// How long a call waits for the view to catch up with the log. 100 ms to 1 min;
    /// default 5 s.
    pub catch_up: Duration,
    /// Quarantine a plugin after this many consecutive failures. 1 to 1000; default 5.
    pub failures: u32,
    /// How long a quarantined plugin waits before it is tried again. 1 s to
    /// 24 h; default 5 min.
    pub quarantine: Duration,
    /// Delay before retrying a plugin that reported a permanent failure (`reject`). 1 s to
    /// 24 h; default 10 min.
    pub reject_wait: Duration,
    /// Roll back a new revision on probation after this many failed ticks in a row; 0 disables
    /// automatic rollback. Up to 1000; default 3.
    pub roll_back_after: u32,
    /// Path of the stop file. While the file exists, the plugins it lists do not tick on
    /// this node. Default: none.
    pub stop_file: Option<PathBuf>,
    /// Lets a watchdog tell a slow stop from one that hangs.
    pub stop_progress: StopProgress,
    /// Seed for jitter and backoff. Default: random.
    pub seed: Option<u64>,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        Self {
            node: "aedile".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            contends: true,
            builtins: Vec::new(),
            only_jobs: Vec::new(),
            plugin_dir: None,
            trust: Trust::default(),
            rescan: Duration::from_secs(2),
            settle: Duration::from_millis(250),
            confirm_empty_store: false,
            min_age: Duration::ZERO,
            gc: GcOptions::default(),
            quotas: Quotas::default(),
            heartbeat: Duration::from_secs(30),
            catch_up: Duration::from_secs(5),
            failures: 5,
            quarantine: Duration::from_secs(300),
            reject_wait: Duration::from_secs(600),
            roll_back_after: 3,
            stop_file: None,
            stop_progress: StopProgress::default(),
            seed: None,
        }
    }
}

impl RuntimeOptions {
    /// Names of the built-in plugins.
    pub fn builtin_names(&self) -> std::collections::BTreeSet<String> {
        self.builtins
            .iter()
            .map(|builtin| builtin.name.clone())
            .collect()
    }

    /// Check every range.
    ///
    /// # Errors
    /// [`RuntimeError::Option`] names the first option that is out of its range.
    pub fn validate(&self) -> Result<(), RuntimeError> {
        let hour = Duration::from_secs(3600);
        let day = hour * 24;
        let millis = Duration::from_millis;
        let retries = &self.gc.retries;
        // Zero is valid too: it disables the window.
        let min_age = if self.min_age.is_zero() {
            millis(1_000)
        } else {
            self.min_age
        };
        let ranges: [(&'static str, Duration, Duration, Duration); 10] = [
            ("min-age", min_age, millis(1_000), day * 365),
            ("rescan", self.rescan, millis(100), hour),
            ("settle", self.settle, millis(10), millis(60_000)),
            ("heartbeat", self.heartbeat, millis(1_000), hour),
            ("catch-up", self.catch_up, millis(100), millis(60_000)),
            ("quarantine", self.quarantine, millis(1_000), day),
            ("reject-wait", self.reject_wait, millis(1_000), day),
            ("retries.longest", retries.longest, millis(1), day),
            ("retries.first", retries.first, millis(1), retries.longest),
            ("retries.gather", retries.gather, Duration::ZERO, hour),
        ];
        for (option, value, least, most) in ranges {
            if value < least || value > most {
                return Err(RuntimeError::Option {
                    option,
                    reason: format!(
                        "{} is out of the range {} to {}",
                        humantime::format_duration(value),
                        humantime::format_duration(least),
                        humantime::format_duration(most)
                    ),
                });
            }
        }
        for (option, value) in [
            ("failures", self.failures),
            ("retries.unreadable", retries.unreadable),
        ] {
            if !(1..=1000).contains(&value) {
                return Err(RuntimeError::Option {
                    option,
                    reason: format!("{value} is out of the range 1 to 1000"),
                });
            }
        }
        if self.roll_back_after > 1000 {
            return Err(RuntimeError::Option {
                option: "roll-back-after",
                reason: format!("{} is out of the range 0 to 1000", self.roll_back_after),
            });
        }
        self.gc.orphans.validate()?;
        if self.node.is_empty() || self.node.len() > 128 {
            return Err(RuntimeError::Option {
                option: "node",
                reason: "a node name must be 1 to 128 bytes long".to_owned(),
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_in_range() {
        RuntimeOptions::default().validate().expect("valid");
    }

    #[test]
    fn an_option_out_of_range_is_named() {
        let options = RuntimeOptions {
            settle: Duration::ZERO,
            ..RuntimeOptions::default()
        };
        let error = options.validate().expect_err("too short").to_string();
        assert!(
            error.contains("settle") && error.contains("10ms"),
            "{error}"
        );
    }
}

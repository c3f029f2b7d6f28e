//! A node's outside services, and further settings.

use std::sync::Arc;
use std::time::Duration;

use aedile_state::State;

use crate::backend::databases::DatabaseAccess;
use crate::backend::http::{HttpAccess, Outbound};
use crate::backend::named_secrets::SecretAccess;
use crate::backend::picomq::PicomqApi;
use crate::control::archiving::ProposedConfigs;
use crate::control::listings::Listings;
use crate::control::{NodeConfig, builtin_record};
use crate::model::options::{Builtin, RuntimeOptions};
use crate::model::stop_progress::StopProgress;
use crate::model::trash::Delays;

/// A node's optional outside services and further settings. The default has no service.
#[derive(Clone, Debug, Default)]
pub struct Services {
    /// Where to send trims and deletes by name. Without it, trims are appended to the log: see
    /// [`LOG_TRIM_WARNING`].
    pub picomq: Option<PicomqApi>,
    /// The origins that plugins may call.
    pub http: HttpAccess,
    /// The databases that plugins may use.
    pub databases: DatabaseAccess,
    /// The secrets that plugins may read.
    pub secrets: SecretAccess,
    /// How old an incomplete multipart upload must be before it can be aborted. `None` means
    /// 24 hours.
    pub upload_grace: Option<Duration>,
    /// How long a version must have been noncurrent before it can be purged. There is no
    /// default: with `None`, nothing is purged.
    pub version_grace: Option<Duration>,
    /// The same for the write-ahead log objects that PicoMQ has deleted.
    pub wal_version_grace: Option<Duration>,
    /// The bytes that one plugin may append to the log in one tick, and on average in five
    /// minutes. `None` means 64 MiB.
    pub append_bytes: Option<u64>,
    /// The total size that one plugin's files may have. `None` means 100 GiB for a plugin that can
    /// compose files, and no limit for others.
    pub file_bytes: Option<u64>,
    /// How long the leaked parts of a deleted stream are kept if [`RuntimeOptions::min_age`] is
    /// zero. `None` means 24 hours.
    pub trash: Option<Duration>,
    /// The plugins to which a single pass is limited. If there are none, it runs all.
    pub only_plugins: Vec<String>,
    /// In the preflight of a jobs file, what its other jobs will have.
    pub proposed_configs: Arc<ProposedConfigs>,
    /// Lets a watchdog tell a slow stop from one that hangs.
    pub stop_progress: StopProgress,
    /// Set in dry runs that may lack the nodes' settings, where an absent one is no error.
    pub(crate) assume_configured: bool,
    /// Set in a dry run that has the plugin's [`Services::databases`] all the same.
    pub(crate) knows_databases: bool,
    /// The same for [`Services::secrets`].
    pub(crate) knows_secrets: bool,
    /// Set in a dry run whose caller shows the plugin's warnings, so that the log need not.
    pub(crate) reports_warnings: bool,
    /// Built-in modules that are loaded only for a revision that configures them or one of their
    /// instances; their own settings are only compared with it. Such a revision has a `version`. One
    /// without it depends on the node's configuration, so that a plugin disabled there stays stopped.
    pub standby: Vec<Builtin>,
}

/// The consequence of trimming without [`Services::picomq`].
pub const LOG_TRIM_WARNING: &str = "trims go to the log, which a stream's PicoMQ node does not \
    notice: until it restarts, reads below the new start can fail with HTTP 400 and an internal \
    error; set --picomq-url to trim through PicoMQ";

impl Services {
    /// Describes each entry of [`Services::http`] that names a protected address or an
    /// unreadable secret. Reads files, but sends nothing.
    pub fn http_warnings(&self, state: &State) -> Vec<String> {
        self.outbound(state).warnings()
    }

    /// The configuration of a node that has these services and options.
    pub fn node_config(&self, options: &RuntimeOptions) -> NodeConfig {
        let time = |time: Duration| format!("{}ms", time.as_millis());
        let orphans = options.orphans;
        let values = [
            ("min-age", Some(time(options.min_age))),
            ("orphan-grace", Some(time(orphans.grace))),
            (
                "orphan-breaker-count",
                Some(orphans.breaker_count.to_string()),
            ),
            (
                "orphan-breaker-percent",
                Some(orphans.breaker_percent.to_string()),
            ),
            ("upload-grace", Some(time(self.upload_grace()))),
            ("version-grace", self.version_grace.map(time)),
            ("wal-version-grace", self.wal_version_grace.map(time)),
            (
                "picomq-url",
                self.picomq.as_ref().map(|api| api.url().to_string()),
            ),
        ];
        let record = |builtin: &Builtin, loaded: bool| {
            let mut record = builtin_record(builtin.settings.clone(), Vec::new());
            record.spec.enabled &= loaded;
            let configured = loaded || !record.spec.config.is_empty();
            configured.then(|| (builtin.name.clone(), Some(record)))
        };
        let standby = self
            .standby
            .iter()
            .filter_map(|builtin| record(builtin, false));
        let loaded = options
            .builtins
            .iter()
            .filter_map(|builtin| record(builtin, true));
        NodeConfig {
            contends: options.contends,
            values: values.map(|(name, value)| (name.to_owned(), value)).into(),
            has_trash: Delays::new(options.min_age, self.trash).trash > options.min_age,
            plugins: standby.chain(loaded).collect(),
            listings: self.listings(),
            ..NodeConfig::default()
        }
    }

    /// Whether these bytes are one of the [built-in modules](Self::standby) that run by command.
    pub(crate) fn is_standby(&self, module: &[u8]) -> bool {
        self.standby.iter().any(|builtin| *builtin.bytes == *module)
    }

    pub(crate) fn listings(&self) -> Listings {
        Listings::new(
            self.http.plugins(),
            self.databases.plugins(),
            self.secrets.plugins(),
        )
    }

    /// The default is far longer than the one hour for which PicoMQ reserves an object id.
    pub(crate) fn upload_grace(&self) -> Duration {
        self.upload_grace.unwrap_or(Duration::from_hours(24))
    }

    pub(crate) fn outbound(&self, state: &State) -> Outbound {
        Outbound::new(&self.http, self.picomq.as_ref().map(PicomqApi::url), state)
    }

    /// These services for a preflight check or a plugin test, which need not run on a node.
    pub(crate) fn assuming_configured(mut self) -> Self {
        self.assume_configured = true;
        self
    }

    /// Narrows that assumption to the lists which do not mention `plugin`.
    pub(crate) fn trusting_lists_of(mut self, plugin: &str) -> Self {
        self.knows_databases = !self.databases.names_for(plugin).is_empty();
        self.knows_secrets = !self.secrets.listed_for(plugin).is_empty();
        if !self
            .http
            .plugins()
            .iter()
            .any(|pattern| pattern.matches(plugin))
        {
            self.http = HttpAccess::default();
        }
        self
    }

    /// Whether a dry run invents the results of a database that is not listed.
    pub(crate) fn assumes_databases(&self) -> bool {
        self.assume_configured && !self.knows_databases
    }

    /// Whether a dry run has a stand-in for a secret that is not listed.
    pub(crate) fn assumes_secrets(&self) -> bool {
        self.assume_configured && !self.knows_secrets
    }
}

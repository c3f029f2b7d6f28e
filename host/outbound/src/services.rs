//! A node's outside services.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_control::model::trash::Delays;
use aedile_control::node::listings::Listings;
use aedile_control::{Builtin, NodeConfig, ProposedConfigs, RuntimeOptions, builtin_record};
use aedile_state::State;

use crate::databases::DatabaseAccess;
use crate::http::{HttpAccess, Outbound};
use crate::picomq::PicomqApi;
use crate::secrets::SecretAccess;

/// What a node offers to jobs: outside services, and built-in modules. The default has none.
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
    /// Built-in modules that are loaded only for a revision that configures them or one of their
    /// instances; their own settings are only compared with it. Such a revision has a `version`. One
    /// without it depends on the node's configuration, so that a job disabled there stays stopped.
    pub standby: Vec<Builtin>,
}

/// What a preflight or a plugin test takes for granted, because it need not run on a node. The default
/// assumes nothing.
#[derive(Clone, Debug, Default)]
pub struct Assumptions {
    /// The nodes' settings may be missing here, so an absent one is no error.
    pub is_configured: bool,
    /// A database that is not listed gives invented results.
    pub has_databases: bool,
    /// A secret that is not listed has a stand-in.
    pub has_secrets: bool,
    /// The caller shows the plugin's warnings, so that the log need not.
    pub shows_warnings: bool,
    /// In the preflight of a jobs file, what its other jobs will have.
    pub proposed_configs: Arc<ProposedConfigs>,
}

impl Assumptions {
    /// Every setting that is missing here may exist on the nodes.
    pub fn of_missing_settings() -> Self {
        Self {
            is_configured: true,
            has_databases: true,
            has_secrets: true,
            ..Self::default()
        }
    }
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
        let gc = &options.gc;
        let orphans = gc.orphans;
        let api = self.picomq.as_ref();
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
            ("upload-grace", Some(time(gc.upload_grace))),
            ("version-grace", gc.version_grace.map(time)),
            ("wal-version-grace", gc.wal_version_grace.map(time)),
            ("picomq-url", api.map(|api| api.url().to_string())),
        ];
        let mut plugins = BTreeMap::new();
        for builtin in &self.standby {
            if !builtin.settings.config.is_empty() {
                let mut record = builtin_record(builtin.settings.clone(), Vec::new());
                record.spec.enabled = false;
                plugins.insert(builtin.name.clone(), Some(record));
            }
        }
        for builtin in &options.builtins {
            let record = builtin_record(builtin.settings.clone(), Vec::new());
            plugins.insert(builtin.name.clone(), Some(record));
        }
        NodeConfig {
            contends: options.contends,
            values: values.map(|(name, value)| (name.to_owned(), value)).into(),
            has_trash: Delays::new(options.min_age, gc.trash).trash > options.min_age,
            plugins,
            listings: self.listings(),
            ..NodeConfig::default()
        }
    }

    /// Whether these bytes are one of the [built-in modules](Self::standby) that run by command.
    pub fn is_standby(&self, module: &[u8]) -> bool {
        self.standby.iter().any(|builtin| *builtin.bytes == *module)
    }

    /// The jobs for which each kind of service is listed.
    pub fn listings(&self) -> Listings {
        Listings::new(
            self.http.plugins(),
            self.databases.plugins(),
            self.secrets.plugins(),
        )
    }

    /// The HTTP client for jobs, which refuses the cluster's own addresses in `state`.
    pub fn outbound(&self, state: &State) -> Outbound {
        Outbound::new(&self.http, self.picomq.as_ref().map(PicomqApi::url), state)
    }
}

fn time(time: Duration) -> String {
    format!("{}ms", time.as_millis())
}

//! Aedile's built-in plugins as embedded Wasm modules, with their default settings.
//!
//! [`defaults()`] returns the same plugins that the `aedile` binary loads when it has no configuration:
//!
//! ```
//! let options = aedile_control::RuntimeOptions {
//!     builtins: aedile_builtins::defaults(),
//!     ..Default::default()
//! };
//! ```

mod defaults;

pub use defaults::{configured, defaults, standby};

/// `backup`: archives the metadata in the object store.
pub const BACKUP: &[u8] = include_bytes!("../modules/backup.wasm");

/// `cleaner`: deletes destroyed objects from storage and removes their marks.
pub const CLEANER: &[u8] = include_bytes!("../modules/cleaner.wasm");

/// `expiry`: expires object reservations that are past their deadline.
pub const EXPIRY: &[u8] = include_bytes!("../modules/expiry.wasm");

/// `kv-ttl`: deletes keys that have not changed within their time-to-live.
pub const KV_TTL: &[u8] = include_bytes!("../modules/kv_ttl.wasm");

/// A later version of [`KV_TTL`], used to demonstrate and test upgrades. Not in [`PLUGINS`].
pub const KV_TTL_NEXT: &[u8] = include_bytes!("../modules/kv_ttl_next.wasm");

/// `multipart`: aborts incomplete multipart uploads of data objects.
pub const MULTIPART: &[u8] = include_bytes!("../modules/multipart.wasm");

/// `orphans`: deletes stored objects that neither the catalog nor a composite references.
pub const ORPHANS: &[u8] = include_bytes!("../modules/orphans.wasm");

/// `parts`: deletes the parts that are left behind by destroyed composites.
pub const PARTS: &[u8] = include_bytes!("../modules/parts.wasm");

/// `retention`: trims streams by age and size, and deletes old, closed, unnamed streams.
pub const RETENTION: &[u8] = include_bytes!("../modules/retention.wasm");

/// `scrub`: checks the catalog against storage and reports missing objects.
pub const SCRUB: &[u8] = include_bytes!("../modules/scrub.wasm");

/// `trimmed`: removes objects that end before their stream's start offset from the catalog.
pub const TRIMMED: &[u8] = include_bytes!("../modules/trimmed.wasm");

/// `versions`: purges noncurrent versions of data objects that nothing refers to.
pub const VERSIONS: &[u8] = include_bytes!("../modules/versions.wasm");

/// The built-in plugins that run under their own names, sorted by name.
pub static PLUGINS: &[Plugin] = &[
    Plugin::new("backup", BACKUP, Activation::Default),
    Plugin::new("cleaner", CLEANER, Activation::Default),
    Plugin::new("expiry", EXPIRY, Activation::Default),
    Plugin::new("kv-ttl", KV_TTL, Activation::NeedsConfig),
    Plugin::new("multipart", MULTIPART, Activation::OptIn),
    Plugin::new("orphans", ORPHANS, Activation::OptIn),
    Plugin::new("parts", PARTS, Activation::Default),
    Plugin::new("retention", RETENTION, Activation::NeedsConfig),
    Plugin::new("scrub", SCRUB, Activation::OptIn),
    Plugin::new("trimmed", TRIMMED, Activation::OptIn),
    Plugin::new("versions", VERSIONS, Activation::OptIn),
];

/// The modules that run only as instances, sorted by name. They reserve no name, because earlier
/// releases let any plugin have these.
static JOBS: &[Plugin] = &[
    Plugin::job("http", include_bytes!("../modules/http.wasm")),
    Plugin::job("notify", include_bytes!("../modules/notify.wasm")),
    Plugin::job("pagerduty", include_bytes!("../modules/pagerduty.wasm")),
    Plugin::job("row-ttl", include_bytes!("../modules/row_ttl.wasm")),
    Plugin::job("sql", include_bytes!("../modules/sql.wasm")),
];

/// The built-in jobs.
pub fn jobs() -> &'static [Plugin] {
    JOBS
}

/// Looks up a built-in job by the name in its manifest.
pub fn find_job(module: &str) -> Option<&'static Plugin> {
    JOBS.iter().find(|job| job.name == module)
}

/// Looks up a built-in plugin by name.
pub fn find(name: &str) -> Option<&'static Plugin> {
    PLUGINS.iter().find(|plugin| plugin.name == name)
}

/// A built-in plugin.
#[derive(Clone, Copy)]
pub struct Plugin {
    /// The name in the plugin's manifest.
    pub name: &'static str,
    /// The Wasm module.
    pub bytes: &'static [u8],
    activation: Activation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activation {
    Default,
    OptIn,
    NeedsConfig,
}

impl Plugin {
    const fn new(name: &'static str, bytes: &'static [u8], activation: Activation) -> Self {
        Self {
            name,
            bytes,
            activation,
        }
    }

    const fn job(name: &'static str, bytes: &'static [u8]) -> Self {
        Self::new(name, bytes, Activation::NeedsConfig)
    }

    /// Whether the plugin runs unless it is disabled. The others are opt-in because they
    /// rely on an operator's judgement, need configuration or make extra storage requests.
    pub fn enabled_by_default(&self) -> bool {
        self.activation == Activation::Default
    }

    /// Whether the plugin needs configuration to do anything. Such a plugin is not loaded
    /// while it is disabled, so a plugin from another source can use its name.
    pub fn needs_config(&self) -> bool {
        self.activation == Activation::NeedsConfig
    }
}

impl std::fmt::Debug for Plugin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Plugin")
            .field("name", &self.name)
            .field("activation", &self.activation)
            .finish_non_exhaustive()
    }
}

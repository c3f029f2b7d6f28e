//! The contents of a revision, and their stored format.

use aedile_engine::Grant;
use serde::{Deserialize, Serialize};

use super::local::Source;
use super::{MAX_RECORD_BYTES, VERSION};
use crate::model::not_exercised::NotExercised;
use crate::model::run_limits::RunLimits;

/// The action that created a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Deployed a module.
    Deploy,
    /// Changed the configuration, schedule, limits or fencing.
    Set,
    /// Enabled the plugin.
    Enable,
    /// Disabled the plugin.
    Disable,
    /// Added grants.
    Grant,
    /// Revoked grants.
    Revoke,
    /// Restored an earlier revision.
    Rollback,
    /// Promoted a canary.
    Promote,
    /// Restored the built-in module.
    Reset,
    /// Removed the plugin.
    Remove,
    /// Imported a module and its settings from a bundle.
    Import,
}

impl Action {
    /// The action's name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Deploy => "deploy",
            Self::Set => "set",
            Self::Enable => "enable",
            Self::Disable => "disable",
            Self::Grant => "grant",
            Self::Revoke => "revoke",
            Self::Rollback => "rollback",
            Self::Promote => "promote",
            Self::Reset => "reset",
            Self::Remove => "remove",
            Self::Import => "import",
        }
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// The module that a revision runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "RawModule", into = "RawModule")]
pub enum ModuleRef {
    /// The built-in module of the same name in each node's binary.
    Embedded,
    /// A module in object storage.
    Stored(StoredModule),
}

/// A content-addressed module in object storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredModule {
    /// SHA-256 of its bytes, in lower-case hexadecimal.
    pub digest: String,
    /// Size in bytes.
    pub size: u64,
    /// The text of its minisign signature.
    pub signature: Option<String>,
    /// Where the module came from, for display: `file:kv_ttl.wasm` or `oci://…@sha256:…`.
    pub source: Option<String>,
}

impl ModuleRef {
    /// The module's digest. `None` for a built-in module, which can differ between
    /// binaries.
    pub fn digest(&self) -> Option<&str> {
        match self {
            Self::Embedded => None,
            Self::Stored(stored) => Some(&stored.digest),
        }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RawModule {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    embedded: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
}

impl TryFrom<RawModule> for ModuleRef {
    type Error = String;

    fn try_from(raw: RawModule) -> Result<Self, String> {
        match raw {
            RawModule {
                embedded: true,
                digest: None,
                size: None,
                signature: None,
                source: None,
            } => Ok(Self::Embedded),
            RawModule {
                embedded: false,
                digest: Some(digest),
                size: Some(size),
                signature,
                source,
            } => {
                let hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
                if digest.len() != 64 || !digest.bytes().all(hex) {
                    return Err(format!(
                        "`{}` is not a SHA-256 digest in lower-case hexadecimal",
                        digest.escape_debug()
                    ));
                }
                Ok(Self::Stored(StoredModule {
                    digest,
                    size,
                    signature,
                    source,
                }))
            }
            _ => Err("`module` is neither embedded nor a digest with its size".to_owned()),
        }
    }
}

impl From<ModuleRef> for RawModule {
    fn from(module: ModuleRef) -> Self {
        match module {
            ModuleRef::Embedded => Self {
                embedded: true,
                ..Self::default()
            },
            ModuleRef::Stored(stored) => Self {
                embedded: false,
                digest: Some(stored.digest),
                size: Some(stored.size),
                signature: stored.signature,
                source: stored.source,
            },
        }
    }
}

/// A revision's schedule. Unset values default to those in the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Schedule {
    /// From one tick's start to the next, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub interval_ms: Option<u64>,
    /// Maximum random delay added to the interval, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub jitter_ms: Option<u64>,
    /// A cron expression to use instead of an interval. It follows the database clock, in
    /// UTC unless it names a time zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub cron: Option<String>,
    /// Tick only when an operator requests it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub on_demand: bool,
}

/// The limits that differ from the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct LimitChanges {
    /// Bytes of linear memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub memory: Option<u64>,
    /// CPU time per tick, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub cpu_ms: Option<u64>,
    /// Wall-clock time per tick, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub wall_ms: Option<u64>,
    /// Bytes that one host call may carry in each direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub host_call_bytes: Option<u64>,
    /// Bytes of log output per tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub log_bytes: Option<u64>,
    /// Commands per tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub commands: Option<u64>,
    /// Object store requests per tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub storage_operations: Option<u64>,
    /// Bytes that the plugin's keys may occupy in the replicated state.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub kv_bytes: Option<u64>,
}

impl LimitChanges {
    /// The names of the limits in flags and settings files.
    pub const NAMES: [&'static str; 8] = [
        "memory",
        "cpu",
        "wall",
        "host-call-bytes",
        "log-bytes",
        "commands",
        "storage-operations",
        "kv-bytes",
    ];
}

/// The contents of a revision: a plugin's complete settings, and who changed them and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Record {
    /// The action that created the revision.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub action: Action,
    /// The author.
    pub who: String,
    /// The reason; may be empty.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub why: String,
    /// Time of the change, in Unix milliseconds by the database clock. Set when the
    /// revision is written.
    pub at_ms: i64,
    /// The revision whose settings were copied: the target of a rollback, or the promoted
    /// canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub of: Option<u64>,
    /// The module.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::module_ref))]
    pub module: ModuleRef,
    /// The version in the module's manifest. Empty for a built-in module.
    pub version: String,
    /// Whether the plugin runs.
    pub enabled: bool,
    /// Whether all of the plugin's commands are rejected once the leader's term has ended.
    pub fenced: bool,
    /// The plugin's grants.
    pub grants: Vec<String>,
    /// Key prefixes that the plugin may write below, in addition to its own.
    pub kv_prefixes: Vec<String>,
    /// When the plugin ticks.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub schedule: Schedule,
    /// The plugin's configuration.
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub config: serde_json::Map<String, serde_json::Value>,
    /// Resource limits that differ from the defaults.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub limits: LimitChanges,
    /// The named lease whose holder runs the plugin. Unset for the shared lease.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub lease: Option<String>,
    /// Number of runs that the revision makes as a canary; 0 if it is not a canary.
    pub canary: u32,
    /// Whether the plugin is removed.
    pub removed: bool,
}

impl Record {
    /// A record with default settings and only the default, read-only grants.
    pub fn new(action: Action, module: ModuleRef, version: String) -> Self {
        Self {
            action,
            who: String::new(),
            why: String::new(),
            at_ms: 0,
            of: None,
            module,
            version,
            enabled: true,
            fenced: false,
            grants: super::DEFAULT_GRANTS.map(str::to_owned).to_vec(),
            kv_prefixes: Vec::new(),
            schedule: Schedule::default(),
            config: serde_json::Map::new(),
            limits: LimitChanges::default(),
            lease: None,
            canary: 0,
            removed: false,
        }
    }

    /// Sets the action, author and reason.
    #[must_use]
    pub fn by(mut self, action: Action, who: &str, why: &str) -> Self {
        self.action = action;
        who.clone_into(&mut self.who);
        why.clone_into(&mut self.why);
        self
    }

    /// The record for a rollback from this revision to `earlier`. It keeps the current
    /// `enabled` flag and does not restore grants or prefixes that have since been revoked.
    #[must_use]
    pub fn back_to(&self, earlier: &super::Revision) -> Self {
        let still = |then: &[String], now: &[String]| {
            then.iter()
                .filter(|&text| now.contains(text))
                .cloned()
                .collect()
        };
        let then = &earlier.record;
        Self {
            action: Action::Rollback,
            of: Some(earlier.number),
            enabled: self.enabled,
            grants: still(&then.grants, &self.grants),
            kv_prefixes: still(&then.kv_prefixes, &self.kv_prefixes),
            canary: 0,
            removed: false,
            ..then.clone()
        }
    }

    /// The record that promotes this canary.
    #[must_use]
    pub fn promoted(&self) -> Self {
        Self {
            action: Action::Promote,
            canary: 0,
            ..self.clone()
        }
    }

    /// Whether both records have the same settings, ignoring action, author, reason, time
    /// and module source.
    pub fn same_setting(&self, other: &Self) -> bool {
        let setting = |record: &Self| {
            let mut plain = record.clone().by(Action::Set, "", "");
            plain.at_ms = 0;
            plain.of = None;
            plain.grants.sort();
            plain.grants.dedup();
            plain.kv_prefixes.sort();
            plain.kv_prefixes.dedup();
            if let ModuleRef::Stored(stored) = &mut plain.module {
                stored.source = None;
            }
            plain
        };
        setting(self) == setting(other)
    }

    /// Serializes the record. Fails with its size if it is too large.
    pub(super) fn encode(&self, annex: Annex<'_>) -> Result<Vec<u8>, usize> {
        let names = |grants: &[Grant]| grants.iter().map(ToString::to_string).collect();
        let bytes = serde_json::to_vec(&StoredRecord {
            v: VERSION,
            release: env!("CARGO_PKG_VERSION"),
            settings: annex.settings,
            requests: annex.requests.map(names),
            not_exercised: annex.not_exercised,
            run_limits: annex.run_limits,
            idempotent_module: annex.idempotent_module,
            group: annex.group,
            record: self,
        })
        .unwrap_or_default();
        if bytes.is_empty() || bytes.len() > MAX_RECORD_BYTES {
            return Err(bytes.len());
        }
        Ok(bytes)
    }

    /// Parses a stored record, checking the format version first.
    pub(super) fn decode(value: &[u8]) -> Result<Self, super::Damage> {
        #[derive(Deserialize)]
        struct Versioned {
            v: u64,
        }
        let wrong = |error: serde_json::Error| super::Damage::Unreadable(error.to_string());
        let Versioned { v } = serde_json::from_slice(value).map_err(wrong)?;
        if v != VERSION {
            return Err(super::Damage::Version(v));
        }
        serde_json::from_slice(value).map_err(wrong)
    }
}

/// What is stored beside a record.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Annex<'a> {
    pub(super) settings: Source,
    pub(super) requests: Option<&'a [Grant]>,
    pub(super) not_exercised: &'a [NotExercised],
    pub(super) run_limits: RunLimits,
    pub(super) idempotent_module: bool,
    pub(super) group: Option<&'a str>,
}

/// A record with its format version. A field may be added to version 1 only if nodes can
/// safely ignore it; any other change needs a new version.
#[derive(Serialize)]
struct StoredRecord<'a> {
    v: u64,
    /// The release that has written it. Those before 0.2.0 leave this out.
    release: &'static str,
    settings: Source,
    /// The grants that the module requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    requests: Option<Vec<String>>,
    /// What a promoted canary could not exercise.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    not_exercised: &'a [NotExercised],
    /// Stored even if empty, because a revision without the field inherits them.
    run_limits: RunLimits,
    /// Whether the module's manifest says `idempotent`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    idempotent_module: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<&'a str>,
    #[serde(flatten)]
    record: &'a Record,
}

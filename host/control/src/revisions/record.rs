//! The contents of a revision.

use serde::{Deserialize, Serialize};

use crate::model::spec::JobSpec;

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
    /// The job's settings.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub spec: JobSpec,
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
            spec: JobSpec::default(),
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
    pub fn back_to(&self, earlier: &crate::Revision) -> Self {
        let mut spec = earlier.record.spec.clone();
        spec.enabled = self.spec.enabled;
        spec.grants.retain(|grant| self.spec.grants.contains(grant));
        spec.kv_prefixes
            .retain(|prefix| self.spec.kv_prefixes.contains(prefix));
        Self {
            action: Action::Rollback,
            of: Some(earlier.number),
            spec,
            canary: 0,
            removed: false,
            ..earlier.record.clone()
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
        self.normalized() == other.normalized()
    }

    /// Like [`Self::same_setting`], but the run limits may differ. They do not change what a tick does.
    pub(crate) fn same_ticks(&self, other: &Self) -> bool {
        let mut own = self.normalized();
        own.spec.run_limits = other.spec.run_limits;
        own == other.normalized()
    }

    fn normalized(&self) -> Self {
        let mut record = self.clone().by(Action::Set, "", "");
        record.at_ms = 0;
        record.of = None;
        for permissions in [&mut record.spec.grants, &mut record.spec.kv_prefixes] {
            permissions.sort();
            permissions.dedup();
        }
        if let ModuleRef::Stored(stored) = &mut record.module {
            stored.source = None;
        }
        record
    }
}

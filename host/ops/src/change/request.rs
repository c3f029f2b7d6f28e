//! Requests to change a plugin.

use aedile_builtins::jobs;
use aedile_control::instance_name;
use serde::{Deserialize, Serialize};

use crate::change::module::{Location, builtin_job};
use crate::{Error, FileSettings, Grants, Settings};

/// Who makes a change, why, and which revision they based it on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Author {
    /// The name recorded in the history: 1 to 128 characters on one line.
    pub who: String,
    /// The reason recorded in the history: up to 500 characters on one line.
    pub why: String,
    /// Fail unless this is the latest revision; 0 means that none exists.
    pub if_revision: Option<u64>,
}

impl Author {
    /// An author whose change builds on whichever revision is the latest.
    pub fn new(who: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            who: who.into(),
            why: why.into(),
            if_revision: None,
        }
    }
}

/// A change to one plugin, on all nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "one value per operator request")]
pub enum Change {
    /// Deploy or upgrade a module.
    Deploy(Deploy),
    /// Deploy a module with the settings that it had in another cluster.
    Import(Import),
    /// Change the named plugin's settings. Its module validates new configuration and limits.
    Set(String, Settings),
    /// Switch the named built-in plugin back to its embedded module.
    Reset(String),
    /// Edit the named plugin without loading its module.
    Edit(String, Edit),
}

/// A change that needs only the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Edit {
    /// Let the plugin run.
    Enable,
    /// Stop the plugin after its current tick.
    Disable,
    /// Add permissions.
    Grant(Grants),
    /// Remove permissions.
    Revoke(Grants),
    /// Restore this revision, or by default the previous one. Revoked grants stay revoked.
    /// [`Cluster`](crate::Cluster) first checks it like a deploy, if it has the object store.
    Rollback(Option<u64>),
    /// Make the canary the live version now.
    Promote,
    /// Remove the plugin, keeping its history and keys.
    Remove,
    /// [`Edit::Rollback`] without its checks.
    ForceRollback(Option<u64>),
    /// Give up the candidate, and keep the live version as it is.
    Withdraw,
}

/// A module to deploy. The plugin keeps its existing grants and settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Deploy {
    /// The Wasm module. Its manifest names the plugin.
    #[serde(with = "base64_bytes")]
    pub module: Vec<u8>,
    /// The module's origin, for the history and for error messages.
    pub source: String,
    /// The text of the module's minisign signature.
    pub signature: Option<String>,
    /// Permissions to add.
    pub grants: Grants,
    /// Settings to change.
    pub settings: Settings,
    /// A settings file to apply before `settings`.
    #[serde(skip)]
    pub settings_file: Option<FileSettings>,
    /// Dry-run the module alongside the current version for 1 to 10,000 runs first.
    pub canary: Option<u32>,
    /// Deploy a separate plugin, whose name is the manifest's, a dot and this suffix.
    #[serde(default)]
    pub instance: Option<String>,
    /// Skip the dry run of the first tick. The module, grants and configuration are still validated.
    #[serde(default)]
    pub force: bool,
    #[serde(default)]
    pub(crate) location: Location,
}

impl Deploy {
    /// Deploys an unsigned module without changing grants or settings.
    pub fn new(module: impl Into<Vec<u8>>, source: impl Into<String>) -> Self {
        Self {
            module: module.into(),
            source: source.into(),
            ..Self::default()
        }
    }

    /// Deploys the built-in job `job`, such as `row-ttl`, as the plugin `JOB.INSTANCE`.
    ///
    /// The nodes have its module, so it needs no upload and no signature. As for any module,
    /// [`grants`](Self::grants) must have the permissions that it requests.
    ///
    /// # Errors
    /// There is no such job, or `instance` is not a valid name.
    pub fn builtin(job: &str, instance: &str) -> Result<Self, Error> {
        let mut deploy = builtin_job(job).ok_or_else(|| {
            let names: Vec<_> = jobs().iter().map(|job| job.name).collect();
            Error::Invalid(format!(
                "`{}` is not a built-in job; use one of {}",
                job.escape_debug(),
                names.join(", ")
            ))
        })?;
        instance_name(job, instance).map_err(Error::setting("instance"))?;
        deploy.instance = Some(instance.to_owned());
        Ok(deploy)
    }
}

/// An exported plugin to deploy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Import {
    /// The encoded [`Bundle`](aedile_supply::Bundle).
    #[serde(with = "base64_bytes")]
    pub bundle: Vec<u8>,
    /// The bundle's origin, for the history and for error messages.
    pub source: String,
    /// Permissions to add. Destructive grants are never taken from the bundle.
    pub grants: Grants,
    /// As [`Deploy::instance`]. An exported instance has its own suffix by default.
    #[serde(default)]
    pub instance: Option<String>,
    /// As [`Deploy::force`].
    #[serde(default)]
    pub force: bool,
}

impl Import {
    /// Imports a bundle with additional permissions.
    pub fn new(bundle: Vec<u8>, source: impl Into<String>, grants: Grants) -> Self {
        Self {
            bundle,
            source: source.into(),
            grants,
            instance: None,
            force: false,
        }
    }
}

pub(crate) mod base64_bytes {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(from)?;
        BASE64_STANDARD.decode(text).map_err(D::Error::custom)
    }
}

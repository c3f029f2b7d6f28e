//! Configuration errors.

use std::path::PathBuf;

use crate::settings::Setting;

/// A configuration error, with its location.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    /// A setting that the command needs is not set.
    #[error("`{0}` is not set: pass --{0} {1}, set {2}, or add {0} = \"…\" to aedile.toml", setting.name, setting.value.unwrap_or("true"), setting.env)]
    Missing { setting: Setting },
    /// Nothing names a cluster's database or store.
    #[error("{}; or start a standalone cluster in this directory, with `aedile run --standalone`", Self::Missing { setting: *setting })]
    NoCluster { setting: Setting },
    /// A setting that is not set here, but would be in another directory.
    #[error("`{}` is not set in this directory; {advice}", setting.name)]
    MissingHere { setting: Setting, advice: String },
    /// An invalid value.
    #[error("{place}: {reason}")]
    Value { place: String, reason: String },
    /// An unknown key in the file.
    #[error("{}:{line}: unknown key `{key}`{}", path.display(), hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default())]
    UnknownKey {
        path: PathBuf,
        line: usize,
        key: String,
        hint: Option<String>,
    },
    /// A setting that is not allowed in the file.
    #[error("{}:{line}: `{}` cannot be set in a file; {}", path.display(), setting.name, other_sources(setting))]
    NotInFile {
        path: PathBuf,
        line: usize,
        setting: Setting,
    },
    /// Any other error on a line of the file.
    #[error("{}:{line}: {reason}", path.display())]
    Line {
        path: PathBuf,
        line: usize,
        reason: String,
    },
    /// The file cannot be read.
    #[error("the configuration file {} cannot be read: {reason}", path.display())]
    Unreadable { path: PathBuf, reason: String },
    /// An invalid command argument.
    #[error("{what}: {reason}")]
    Argument { what: String, reason: String },
}

/// How to give a setting that no file may have.
fn other_sources(setting: &Setting) -> String {
    if setting.is_consent() {
        format!("pass --{}", setting.name)
    } else {
        format!("pass --{} or set {}", setting.name, setting.env)
    }
}

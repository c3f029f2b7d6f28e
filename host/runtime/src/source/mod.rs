//! Where plugins come from: the binary, the log, and a watched directory.

mod deployed;
mod directory;
pub(crate) mod failure;
mod load;
pub(crate) mod settings;
pub(crate) mod settings_file;
mod shared;
mod watch;

pub(crate) use deployed::{RevisionLoader, Viability};
pub use failure::{LoadFault, Persistence};
pub(crate) use load::Canary;
pub use load::{GrantSource, LoadedJob, load};
pub use settings::{
    SETTINGS_KEYS, SettingsError, check_keys, limit_keys, parse_settings, schedule_keys,
    settings_of, settings_warnings, simple_keys, warnings_of,
};
pub use settings_file::SettingsFile;
pub(crate) use watch::{CurrentJobs, DeploySource, JobSet, Sources, load_timeout};

//! The database and the store that `run --standalone` keeps in the working directory.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use aedile_storage::{create_file, create_private_directory};

use super::{Config, ConfigError, Source, misspelt_variables};
use crate::output::shell::quoted;
use crate::settings::{self, Setting};

pub(super) const DIRECTORY: &str = "aedile-data";
const STORE: &str = "store";
const LOCATIONS: [Setting; 2] = [settings::META_URL, settings::STORAGE];
const PICOMQ_LOCATIONS: [&str; 2] = ["PICO_META_URL", "PICO_STORAGE"];
const DATABASE: &str = "meta.db";

/// A variable that is nearly one of [`PICOMQ_LOCATIONS`], and that one.
fn misspelt_picomq_location() -> Option<(String, String)> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let mut unknown =
        names.filter(|name| name.starts_with("PICO") && !PICOMQ_LOCATIONS.contains(&name.as_str()));
    unknown.find_map(|name| {
        aedile_control::nearest(&name, PICOMQ_LOCATIONS).map(|meant| (name, meant.to_owned()))
    })
}

impl Config {
    /// Uses the local directory if nothing else is configured, and it exists or the command line asks
    /// for it. A variable or a file cannot ask: its other settings may have failed to arrive.
    pub(super) fn fall_back_to_local(&mut self) -> Result<(), ConfigError> {
        let is_requested = self.source(settings::STANDALONE) == Some(&Source::Flag)
            && self.switch(settings::STANDALONE)?;
        let is_configured = LOCATIONS
            .iter()
            .any(|&setting| self.text(setting).is_some());
        if is_configured {
            return Ok(());
        }
        if !is_requested && !Path::new(DIRECTORY).is_dir() {
            if self.switch(settings::STANDALONE)? {
                let warning =
                    format!("only --standalone on the command line creates ./{DIRECTORY}");
                self.file_warnings.push(warning);
            }
            return Ok(());
        }
        if let Some(doubt) = self.doubt() {
            self.file_warnings
                .push(format!("./{DIRECTORY} is not used, because {doubt}"));
            return Ok(());
        }
        if !Path::new(DIRECTORY).is_dir()
            && let Some(advice) = self.advice_for_missing(settings::META_URL)
        {
            self.file_warnings
                .push(format!("./{DIRECTORY} will be a new cluster; {advice}"));
        }
        let values = [
            format!("sqlite:./{DIRECTORY}/{DATABASE}"),
            format!("file://./{DIRECTORY}/{STORE}"),
        ];
        for (setting, value) in LOCATIONS.into_iter().zip(values) {
            self.values.insert(setting.name, (value, Source::Local));
        }
        Ok(())
    }

    /// Whether commands here are meant to find a cluster. A command reads only the variables of its
    /// own flags, so this also looks at the environment.
    pub(crate) fn names_cluster(&self) -> bool {
        let is_set = |setting: Setting| {
            self.text(setting).is_some() || std::env::var_os(setting.env).is_some()
        };
        LOCATIONS.into_iter().any(is_set) || self.doubt().is_some()
    }

    /// The nearest ancestor with a local directory, if nothing here names a cluster. It is only ever
    /// suggested, because a command must not change a cluster that its user did not choose.
    pub(crate) fn cluster_above(&self) -> Option<PathBuf> {
        if self.names_cluster() {
            return None;
        }
        let current = std::env::current_dir().ok()?;
        let mut ancestors = current.ancestors().skip(1);
        let found = ancestors.find(|ancestor| ancestor.join(DIRECTORY).is_dir());
        found.map(Path::to_owned)
    }

    /// How to reach [`Self::cluster_above`], for a command that lacks `setting`.
    pub(super) fn advice_for_missing(&self, setting: Setting) -> Option<String> {
        let directory = self
            .cluster_above()
            .filter(|_| LOCATIONS.contains(&setting))?;
        Some(format!(
            "to use the cluster in {}, first run `cd {}`",
            directory.join(DIRECTORY).display(),
            quoted(&directory.to_string_lossy()),
        ))
    }

    /// A sign that the operator meant to configure another database or store.
    fn doubt(&self) -> Option<String> {
        let deciding = LOCATIONS.into_iter().chain([settings::CONFIG]);
        let deciding: Vec<_> = deciding.map(|setting| setting.env).collect();
        let mut misspelt = misspelt_variables().into_iter();
        let misspelt = misspelt
            .find(|(_, meant)| deciding.contains(&meant.as_str()))
            .or_else(misspelt_picomq_location);
        let empty = deciding
            .iter()
            .chain(&PICOMQ_LOCATIONS)
            .find(|name| std::env::var_os(name).is_some_and(|value| value.is_empty()));
        (misspelt.map(|(name, meant)| format!("{name} may stand for {meant}")))
            .or(empty.map(|name| format!("{name} is set, but empty")))
            .or(self.unread.first().cloned())
    }

    /// Whether a node is to make its database standalone. A new database in the local directory always
    /// is, so that it cannot replace a lost one unnoticed.
    pub(crate) fn is_standalone(&self) -> Result<bool, ConfigError> {
        let is_local = self.source(settings::META_URL) == Some(&Source::Local);
        let is_new = is_local && !Path::new(DIRECTORY).join(DATABASE).exists();
        Ok(self.switch(settings::STANDALONE)? || is_new)
    }

    /// The absolute path of the local directory if it is in use. Only its owner can enter a new one.
    pub(crate) fn prepare_local(&self) -> Result<Option<PathBuf>, ConfigError> {
        if self.source(settings::META_URL) != Some(&Source::Local) {
            return Ok(None);
        }
        let prepare = || {
            let directory = std::path::absolute(DIRECTORY)?;
            // A store that has vanished from beside its database must be reported, not replaced.
            if !directory.join(DATABASE).exists() {
                create_private_directory(Path::new("."), DIRECTORY)?;
                create_private_directory(&directory, STORE)?;
                if let Some(mut file) = create_file(&directory.join(".gitignore"))? {
                    file.write_all(b"*\n")?;
                }
            }
            Ok(Some(directory))
        };
        prepare().map_err(|error: std::io::Error| ConfigError::Argument {
            what: format!("./{DIRECTORY}"),
            reason: format!("it cannot be created: {error}"),
        })
    }
}

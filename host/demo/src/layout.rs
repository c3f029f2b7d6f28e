//! Paths in the demo's directory.

use std::path::{Path, PathBuf};

/// The demo's directory.
#[derive(Clone, Debug)]
pub struct Layout {
    root: PathBuf,
    /// The environment variables that the demo's processes must not inherit.
    pub cleared_variables: Vec<&'static str>,
    /// The variable that makes them look for their configuration in this directory.
    pub folder_variable: Option<&'static str>,
}

impl Layout {
    /// The layout below a directory.
    pub fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            cleared_variables: Vec::new(),
            folder_variable: None,
        }
    }

    /// Makes the directories.
    pub fn create(&self) -> std::io::Result<()> {
        for directory in [self.objects(), self.plugins(), self.logs()] {
            std::fs::create_dir_all(directory)?;
        }
        Ok(())
    }

    /// The directory itself.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The metadata database.
    pub(crate) fn database(&self) -> PathBuf {
        self.root.join("meta.db")
    }

    /// The metadata database as a URL.
    pub(crate) fn meta_url(&self) -> String {
        format!("sqlite:{}", self.database().display())
    }

    /// The object directory.
    pub(crate) fn objects(&self) -> PathBuf {
        self.root.join("objects")
    }

    /// The object directory as a storage URI.
    pub(crate) fn storage(&self) -> String {
        format!("-2@file://{}", self.objects().display())
    }

    /// The plugin directory.
    pub(crate) fn plugins(&self) -> PathBuf {
        self.root.join("plugins")
    }

    /// Where the processes' logs go.
    pub(crate) fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// The writer's record of the data it created.
    pub(crate) fn ledger(&self) -> PathBuf {
        self.root.join("ledger.jsonl")
    }

    /// The observer's record of database changes.
    pub(crate) fn observed(&self) -> PathBuf {
        self.root.join("observed.jsonl")
    }

    /// The driver's record of the signals it sent.
    pub(crate) fn actions(&self) -> PathBuf {
        self.root.join("deeds.jsonl")
    }
}

//! Development builds, which keep a script apart from its interpreter.
//!
//! The project's usual build runs with [`VARIABLE`] set. An SDK that supports this writes
//! [`RESULT`] there instead of the module. Any other build ignores the variable.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::Deserialize;

use super::files::Snapshot;
use super::{BuildError, Language, Project, npm, python, sdk};

/// Names the directory for a development build. It is no setting, so it lacks their prefix.
pub(super) const VARIABLE: &str = "PLUGIN_DEV_DIRECTORY";
const DIRECTORY: &str = ".aedile";
const RESULT: &str = "build.json";
/// More than one, so that undoing an edit to the imports needs no build.
const INTERPRETERS_KEPT: usize = 3;

/// The result of a development build.
#[derive(Debug)]
pub(crate) enum Built {
    Module(PathBuf),
    Script(Script),
}

/// A project's own source, and a module that can run it.
#[derive(Debug, Deserialize)]
pub(crate) struct Script {
    /// Where a full build would write the module.
    pub(crate) module: PathBuf,
    pub(crate) interpreter: PathBuf,
    /// Only the interpreter knows its format.
    pub(crate) source: serde_json::Value,
}

impl Built {
    /// The path of the project's module, which also locates its settings.
    pub(crate) fn module(&self) -> &Path {
        match self {
            Self::Module(module) | Self::Script(Script { module, .. }) => module,
        }
    }

    pub(crate) fn exists(&self) -> bool {
        match self {
            Self::Module(module) => module.is_file(),
            Self::Script(script) => script.interpreter.is_file(),
        }
    }
}

impl Project {
    /// Builds a script if the project allows it, and otherwise the module.
    pub(crate) async fn develop(&self) -> Result<Built, BuildError> {
        let interpreted = match self.language {
            Language::Python => true,
            Language::Js | Language::Ts => npm::ends_with_sdk(self),
            Language::Rust | Language::C => false,
        };
        if !interpreted {
            return self.build().await.map(Built::Module);
        }
        let (module, before) = (self.default_module()?, Snapshot::modules(&self.root));
        let directory = self.root.join(DIRECTORY);
        let failed = |error: io::Error| BuildError::project(&directory, error);
        sdk::restore(self)?;
        prepare(&directory).map_err(failed)?;
        match self.language {
            Language::Python => python::build(self, &module, Some(&directory)).await?,
            _ => npm::build(self, Some(&directory)).await?,
        }
        let Some(script) = result(&directory).map_err(failed)? else {
            return self.written_module(module, &before).map(Built::Module);
        };
        prune(&directory, &script.interpreter).map_err(failed)?;
        self.remove_if_stale(&script.module)?;
        Ok(Built::Script(script))
    }

    /// The project of a missing module, if its last development build has left out that very file.
    pub(crate) fn of_deferred(module: &Path) -> Option<Self> {
        let module = std::path::absolute(module)
            .ok()
            .filter(|path| !path.exists())?;
        let directory = module.parent()?.canonicalize().ok()?;
        let project = Self::open(&directory).ok()?;
        let script = result(&project.root.join(DIRECTORY)).ok()??;
        (script.module == directory.join(module.file_name()?)).then_some(project)
    }

    /// The author would otherwise deploy older code than the code that has just passed.
    fn remove_if_stale(&self, module: &Path) -> Result<(), BuildError> {
        if Snapshot::sources(&self.root, &[]).is_newer_than(module) {
            fs::remove_file(module).map_err(|error| BuildError::project(module, error))?;
            tracing::warn!(
                "removed {}, which is older than its source",
                module.display()
            );
        }
        Ok(())
    }
}

fn prepare(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    // This also covers projects whose own `.gitignore` predates the directory.
    fs::write(directory.join(".gitignore"), "*\n")?;
    fs::write(directory.join(RESULT), "null")
}

fn result(directory: &Path) -> io::Result<Option<Script>> {
    Ok(serde_json::from_slice(&fs::read(directory.join(RESULT))?)?)
}

fn prune(directory: &Path, current: &Path) -> io::Result<()> {
    let paths = directory.read_dir()?.flatten().map(|entry| entry.path());
    let is_other = |path: &PathBuf| path.extension() == current.extension() && path != current;
    let mut others: Vec<_> = paths.filter(is_other).collect();
    others.sort_by_cached_key(|path| {
        Reverse(
            path.metadata()
                .and_then(|metadata| metadata.modified())
                .ok(),
        )
    });
    others
        .iter()
        .skip(INTERPRETERS_KEPT - 1)
        .try_for_each(fs::remove_file)
}

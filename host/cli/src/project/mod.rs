//! Plugin projects: detects their language and runs their toolchain.

mod cargo;
pub(crate) mod development;
pub(crate) mod files;
mod npm;
mod python;
pub(crate) mod sdk;
pub(crate) mod workspace;

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use serde::Serialize;
use tokio::process::Command;

use self::files::Snapshot;

const INSTALL_C: &str = "install make, clang, lld and a C library for wasm32-wasi (Debian: \
    apt-get install make clang lld wasi-libc libclang-rt-14-dev-wasm32), or set CLANG";

/// Why a project was not built.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error("{}: {reason}", path.display())]
    Project { path: PathBuf, reason: String },
    #[error("{tool} is not installed: {remedy}")]
    Toolchain { tool: String, remedy: &'static str },
    #[error("the build failed: {tool} ended with {status}")]
    Failed { tool: String, status: ExitStatus },
}

impl BuildError {
    fn project(path: &Path, reason: impl ToString) -> Self {
        Self::Project {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }

    fn missing(tool: impl Into<String>, remedy: &'static str) -> Self {
        let tool = tool.into();
        Self::Toolchain { tool, remedy }
    }
}

/// A project's language, serialized as in `--lang`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Language {
    Rust,
    Ts,
    Js,
    Python,
    C,
}

/// The file that identifies each language. Any project may have a Makefile, so it is last.
const MARKERS: [(&str, Language); 5] = [
    ("Cargo.toml", Language::Rust),
    ("tsconfig.json", Language::Ts),
    ("package.json", Language::Js),
    ("plugin.py", Language::Python),
    ("Makefile", Language::C),
];

/// A directory with a plugin's sources and manifest.
#[derive(Debug)]
pub(crate) struct Project {
    /// The canonical path.
    pub(crate) root: PathBuf,
    pub(crate) language: Language,
}

impl Project {
    /// Opens the project that contains `directory`.
    pub(crate) fn open(directory: &Path) -> Result<Self, BuildError> {
        let start = directory.canonicalize();
        let start = start.map_err(|error| BuildError::project(directory, error))?;
        let is_root = |path: &&Path| path.join("manifest.json").is_file();
        let Some(root) = start.ancestors().find(is_root) else {
            let reason = "not a plugin project, because it has no manifest.json; create one with \
                          `aedile plugin new NAME`";
            return Err(BuildError::project(&start, reason));
        };
        let marker = MARKERS.iter().find(|(file, _)| root.join(file).is_file());
        let Some(&(_, language)) = marker else {
            let files = MARKERS.map(|(file, _)| file).join(", ");
            let reason = format!("cannot detect the language: expected one of {files}");
            return Err(BuildError::project(root, reason));
        };
        let root = root.to_owned();
        Ok(Self { root, language })
    }

    /// Builds the module into the project directory, and returns its path. The tools' output
    /// goes to standard error.
    pub(crate) async fn build(&self) -> Result<PathBuf, BuildError> {
        let (module, before) = (self.default_module()?, Snapshot::modules(&self.root));
        sdk::restore(self)?;
        match self.language {
            Language::Rust => return cargo::build(self, &module).await.map(|()| module),
            Language::Python => return python::build(self, &module, None).await.map(|()| module),
            Language::Js | Language::Ts => npm::build(self, None).await?,
            Language::C => self.build_c().await?,
        }
        self.written_module(module, &before)
    }

    /// A project can name its own output. A module left by an earlier build is stale.
    fn written_module(&self, module: PathBuf, before: &Snapshot) -> Result<PathBuf, BuildError> {
        match &Snapshot::modules(&self.root).changed_since(before)[..] {
            [only] => Ok(only.clone()),
            written if written.contains(&module) => Ok(module),
            _ => {
                let reason = "the build did not write this module; check its output path";
                Err(BuildError::project(&module, reason))
            }
        }
    }

    /// The module's path according to the name in the manifest.
    fn default_module(&self) -> Result<PathBuf, BuildError> {
        let path = self.root.join("manifest.json");
        let invalid = |reason: String| BuildError::project(&path, reason);
        let text =
            aedile_supply::file::read_text(&path).map_err(|error| invalid(error.to_string()))?;
        let manifest: serde_json::Value = serde_json::from_str(&text)
            .map_err(|error| invalid(format!("invalid JSON: {error}")))?;
        let name = aedile_ops::check_name(manifest["name"].as_str().unwrap_or_default())
            .map_err(|error| invalid(format!("`name`: {error}")))?;
        Ok(self.root.join(format!("{}.wasm", name.replace('-', "_"))))
    }

    async fn build_c(&self) -> Result<(), BuildError> {
        // A Makefile may not list every header, so nothing counts as up to date.
        let built = run(self.command("make").args(["-s", "-B"]), INSTALL_C).await;
        if let (Err(BuildError::Failed { .. }), Ok(scratch)) = (&built, tempfile::tempdir()) {
            // Linking an empty program tells an incomplete toolchain from a source error.
            let mut probe = self.command(std::env::var_os("CLANG").unwrap_or("clang".into()));
            probe.args(["--target=wasm32-wasi", "-nostartfiles", "-Wl,--no-entry"]);
            probe.args(["-xc", "-", "-o"]);
            probe.arg(scratch.path().join("empty.wasm"));
            if run(probe.stderr(Stdio::null()), INSTALL_C).await.is_err() {
                return Err(BuildError::missing("clang for wasm32-wasi", INSTALL_C));
            }
        }
        built
    }

    fn find_upward(&self, relative: &str) -> Option<PathBuf> {
        let mut paths = self.root.ancestors().map(|parent| parent.join(relative));
        paths.find(|path| path.exists())
    }

    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root).kill_on_drop(true);
        command.env_remove(development::VARIABLE);
        command.stdin(Stdio::null()).stdout(io::stderr());
        command
    }
}

fn on_path(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}

async fn run(command: &mut Command, remedy: &'static str) -> Result<(), BuildError> {
    output(command, remedy).await.map(drop)
}

/// Runs a tool and returns its standard output, if that is piped. `remedy` explains how to
/// install the tool.
async fn output(command: &mut Command, remedy: &'static str) -> Result<String, BuildError> {
    let tool = command.as_std().get_program().display().to_string();
    match async { command.spawn()?.wait_with_output().await }.await {
        Ok(ended) if ended.status.success() => Ok(String::from_utf8_lossy(&ended.stdout).into()),
        Ok(std::process::Output { status, .. }) => Err(BuildError::Failed { tool, status }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(BuildError::missing(tool, remedy))
        }
        Err(error) => Err(BuildError::project(Path::new(&tool), error)),
    }
}

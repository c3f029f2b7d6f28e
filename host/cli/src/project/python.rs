//! Builds a Python plugin.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use sha2::{Digest as _, Sha256};

use super::development::VARIABLE;
use super::{BuildError, Project, on_path, run};

const INSTALL: &str =
    "install Python 3.9 or newer with venv (Debian: apt-get install python3 python3-venv)";
const COMPILER: &str = "componentize-py";
const REQUIREMENTS: &str = "requirements.txt";
const VENV_PYTHON: &str = ".venv/bin/python";
/// Holds a digest of the requirements that were last installed.
const STAMP: &str = ".venv/aedile-requirements";
/// The options with which one requirements file includes another.
const INCLUDES: [&str; 4] = ["--requirement", "--constraint", "-r", "-c"];

/// Installs the requirements if they have changed, and builds `module`.
pub(super) async fn build(
    project: &Project,
    module: &Path,
    development: Option<&Path>,
) -> Result<(), BuildError> {
    let Some(script) = build_script(project) else {
        let reason = "vendor/aedile_plugin is incomplete; delete it and build again";
        return Err(BuildError::project(&project.root, reason));
    };
    let python = interpreter(project).await?;
    let arguments = [&script, Path::new("plugin.py"), module];
    let mut command = project.command(python);
    command.envs(development.map(|directory| (VARIABLE, directory)));
    run(command.args(arguments), INSTALL).await
}

/// The SDK's build script, in the project or above it.
pub(super) fn build_script(project: &Project) -> Option<PathBuf> {
    let scripts = ["vendor", "sdk/python"].map(|sdk| format!("{sdk}/aedile_plugin/build.py"));
    scripts.iter().find_map(|path| project.find_upward(path))
}

/// An interpreter that has the requirements. Packages are only ever installed into `.venv`.
async fn interpreter(project: &Project) -> Result<PathBuf, BuildError> {
    let (venv, stamp) = (project.root.join(VENV_PYTHON), project.root.join(STAMP));
    let lines = requirements(&project.root.join(REQUIREMENTS));
    let digest = hex::encode(Sha256::digest(lines.join("\n")));
    let installed = fs::read_to_string(&stamp).ok();
    let existing = if venv.with_file_name(COMPILER).is_file() {
        Some(venv.clone())
    } else {
        on_path(COMPILER).map(|_| PathBuf::from("python3"))
    };
    if let Some(python) = &existing {
        let only_compiler = lines.iter().all(|line| line.starts_with(COMPILER));
        let current = match &installed {
            Some(installed) => *installed == digest && *python == venv,
            None => only_compiler || has_requirements(project, python).await,
        };
        if current {
            return Ok(python.clone());
        }
    }
    match (install(project).await, existing) {
        (Ok(()), _) => {
            fs::write(&stamp, digest).map_err(|error| BuildError::project(&stamp, error))?;
            Ok(venv)
        }
        // The author prepared this environment, perhaps without pip or for offline builds.
        (Err(_), Some(python)) if installed.is_none() => {
            tracing::warn!("cannot install {REQUIREMENTS}; using the packages already installed");
            Ok(python)
        }
        (Err(error), _) => Err(error),
    }
}

async fn has_requirements(project: &Project, python: &Path) -> bool {
    let mut pip = project.command(python);
    pip.args(["-m", "pip", "install", "--dry-run", "--no-index"]);
    pip.args(["-r", REQUIREMENTS]);
    pip.stdout(Stdio::piped()).stderr(Stdio::null());
    let plan = super::output(&mut pip, INSTALL).await;
    plan.is_ok_and(|plan| !plan.contains("Would install"))
}

async fn install(project: &Project) -> Result<(), BuildError> {
    let python = project.root.join(VENV_PYTHON);
    if !python.with_file_name(COMPILER).is_file() {
        let venv = ["-m", "venv", ".venv"];
        let created = run(project.command("python3").args(venv), INSTALL).await;
        created.map_err(|_| BuildError::missing("python3 with venv", INSTALL))?;
    }
    let pip = ["-m", "pip", "install", "-r", REQUIREMENTS];
    run(project.command(python).args(pip), INSTALL).await
}

/// The lines of a requirements file and of those that it includes, without comments.
fn requirements(file: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    let mut seen = BTreeSet::new();
    let mut pending = vec![file.to_owned()];
    while let Some(file) = pending.pop() {
        if !seen.insert(file.canonicalize().ok()) {
            continue;
        }
        // pip reports a file that cannot be read.
        let bytes = fs::read(&file).unwrap_or_default();
        for line in String::from_utf8_lossy(&bytes).lines() {
            let line = line.split(" #").next().unwrap_or_default().trim();
            if let Some(path) = INCLUDES.iter().find_map(|option| line.strip_prefix(option)) {
                pending.push(file.with_file_name(path.trim_start_matches([' ', '='])));
            }
            if !line.is_empty() && !line.starts_with('#') {
                lines.push(line.to_owned());
            }
        }
    }
    lines
}

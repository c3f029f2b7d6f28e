//! Restores the vendored SDK, which a new project keeps out of version control.

use std::path::Path;
use std::{fs, io};

use super::{BuildError, Language, Project, python, workspace};
use crate::templates;

const VENDOR: &str = "vendor";
/// The SDK's directory in every language but Python.
const SDK: &str = "vendor/aedile-plugin";

/// Writes this release's SDK if the project uses a vendored one and has none. A copy that
/// exists is never changed, because it may be committed or edited.
pub(crate) fn restore(project: &Project) -> Result<(), BuildError> {
    // The toolchain reports a build file that cannot be read.
    let read = |file| fs::read_to_string(project.root.join(file)).unwrap_or_default();
    let lacks_sdk = |file| mentions_sdk(&read(file)) && !project.root.join(SDK).exists();
    let (language, missing) = match project.language {
        Language::Rust => ("rust", lacks_sdk("Cargo.toml")),
        Language::Js | Language::Ts => ("js", lacks_sdk("package.json")),
        Language::C => ("c", lacks_sdk("Makefile")),
        Language::Python => ("python", python::build_script(project).is_none()),
    };
    if !missing {
        return Ok(());
    }
    let mut template = templates::project(language, "plugin").expect("a template per language");
    if let Some(name) = workspace::member_name(&read("Cargo.toml")) {
        workspace::make_member(&mut template, name);
    }
    let vendor = project.root.join(VENDOR);
    write(&vendor, &template)
        .map_err(|error| BuildError::project(&vendor, format!("cannot write the SDK: {error}")))
}

/// Whether a build file uses the project's own copy of the SDK, rather than one elsewhere.
fn mentions_sdk(build_file: &str) -> bool {
    let lines = build_file.lines().filter(|line| !line.starts_with('#'));
    let mut words = lines.flat_map(|line| line.split([' ', '\t', '=', '"', '\'']));
    words.any(|word| Path::new(word.trim_start_matches("./")).starts_with(SDK))
}

/// Each directory is renamed into place, so that an interrupted build leaves no partial one.
fn write(vendor: &Path, template: &templates::Project) -> io::Result<()> {
    fs::create_dir_all(vendor)?;
    let staging = tempfile::tempdir_in(vendor)?;
    for (path, bytes) in &template.files {
        let Ok(relative) = path.strip_prefix(VENDOR) else {
            continue;
        };
        let path = staging.path().join(relative);
        fs::create_dir_all(path.parent().unwrap_or(vendor))?;
        fs::write(path, bytes)?;
    }
    for entry in fs::read_dir(staging.path())? {
        let entry = entry?;
        let target = vendor.join(entry.file_name());
        if target.symlink_metadata().is_err() {
            fs::rename(entry.path(), target)?;
        }
    }
    Ok(())
}

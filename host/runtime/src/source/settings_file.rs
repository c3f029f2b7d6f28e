//! Finds and reads the settings file that belongs to a module.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use aedile_control::{JobSpec, RunLimits};
use encoding_rs::UTF_8;

use super::settings::parse_with_defaults;

const MAX_BYTES: u64 = 1 << 20;

/// The location of a module's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsFile {
    /// The file to read.
    pub path: PathBuf,
    /// Other files that match the module, but have lower precedence.
    pub shadowed: Vec<PathBuf>,
}

impl SettingsFile {
    /// A file that the user named.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            shadowed: Vec::new(),
        }
    }

    /// Finds `a_b.toml`, otherwise `a-b.toml`, for the module `a_b.wasm`. It looks next to
    /// the module, then in the Cargo project whose target directory contains the module.
    ///
    /// The name in the manifest plays no part, so a module cannot choose its own grants.
    pub fn find(module: &Path) -> Option<Self> {
        let exact = module.with_extension("toml");
        let name = exact.file_name()?;
        let mut names = vec![name.to_owned()];
        if let Some(text) = name.to_str() {
            for other in [text.replace('_', "-"), text.replace('-', "_")] {
                // If a module has the other spelling, that file is its own.
                let owner = module.with_file_name(&other).with_extension("wasm");
                if other != text && !owner.exists() {
                    names.push(other.into());
                }
            }
        }
        let directories = module.parent().into_iter().chain(cargo_project(module));
        let mut found = directories
            .flat_map(|directory| names.iter().map(move |name| directory.join(name)))
            // A broken link counts, so that it is reported when it is read.
            .filter(|path| path.symlink_metadata().is_ok());
        Some(Self {
            path: found.next()?,
            shadowed: found.collect(),
        })
    }

    /// Reads the settings, and logs a warning for each shadowed file. `defaults` are the run limits
    /// that apply unless the file sets them.
    ///
    /// # Errors
    /// The file is unreadable, too large or invalid. The error does not include the path.
    pub fn read(&self, defaults: RunLimits) -> io::Result<JobSpec> {
        for other in &self.shadowed {
            let other = other.display();
            let used = self.path.display();
            tracing::warn!("{other} is not used, because {used} takes precedence");
        }
        let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
        let mut bytes = Vec::new();
        std::fs::File::open(&self.path)
            .and_then(|opened| opened.take(MAX_BYTES + 1).read_to_end(&mut bytes))
            .map_err(|error| io::Error::other(format!("the settings cannot be read: {error}")))?;
        if bytes.len() as u64 > MAX_BYTES {
            let reason = format!("the settings file is too large; the limit is {MAX_BYTES} bytes");
            return Err(invalid(reason));
        }
        let (text, _, is_malformed) = UTF_8.decode(&bytes);
        if is_malformed {
            let reason = "the file is not UTF-8 text, which TOML requires; save it as UTF-8";
            return Err(invalid(reason.to_owned()));
        }
        parse_with_defaults(&text, defaults).map_err(|error| invalid(error.to_string()))
    }

    /// The TOML files in a plugin directory that none of its modules uses, sorted by path.
    pub fn unused(directory: &Path) -> Vec<PathBuf> {
        let entries = directory.read_dir().into_iter().flatten().flatten();
        let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
        let is = |path: &Path, extension: &str| path.extension() == Some(extension.as_ref());
        let modules = files.iter().filter(|path| is(path, "wasm"));
        let mut used: Vec<_> = modules
            .filter_map(|path| Some(Self::find(path)?.path))
            .collect();
        used.extend(["aedile.toml", "Cargo.toml"].map(|name| directory.join(name)));
        files.retain(|path| is(path, "toml") && !used.contains(path));
        files.sort();
        files
    }
}

/// The project of a module at `PROJECT/target/wasm32-*/PROFILE/NAME.wasm`.
fn cargo_project(module: &Path) -> Option<&Path> {
    let triple = module.ancestors().nth(2)?.file_name()?.to_str()?;
    let project = module.ancestors().nth(4);
    project.filter(|project| triple.starts_with("wasm32-") && project.join("Cargo.toml").is_file())
}

//! Detects changes to a project's files by polling, which also works on shared mounts.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Directories of build output and installed packages.
const GENERATED: [&str; 5] = ["target", "dist", "node_modules", "venv", "__pycache__"];
/// Extensions and names of source files. Logs and databases must not trigger a build.
const SOURCES: &[&str] = &[
    "rs", "c", "h", "inc", "js", "mjs", "ts", "mts", "py", "wit", "json", "toml", "Makefile",
];

fn is_source(name: &str) -> bool {
    name == "requirements.txt" || SOURCES.contains(&name.rsplit('.').next().unwrap_or_default())
}

/// The inode, size and change time of some files. Unlike the modification time, the change
/// time cannot be preserved by a copy.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot(BTreeMap<PathBuf, (u64, u64, i64, i64)>);

impl Snapshot {
    fn of(paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let entry = |path: PathBuf| {
            let file = path.metadata().ok()?;
            let stamp = (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
            Some((path, stamp))
        };
        Self(paths.into_iter().filter_map(entry).collect())
    }

    /// The modules directly in `root`.
    pub(super) fn modules(root: &Path) -> Self {
        let entries = root.read_dir().into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        Self::of(paths.filter(|path| path.extension() == Some("wasm".as_ref())))
    }

    /// The source files under `root`, and `extra`.
    pub(crate) fn sources(root: &Path, extra: &[PathBuf]) -> Self {
        let (mut files, mut directories) = (extra.to_vec(), vec![root.to_owned()]);
        while let Some(directory) = directories.pop() {
            for entry in directory.read_dir().into_iter().flatten().flatten() {
                let name = entry.file_name().to_string_lossy().into_owned();
                if name.starts_with('.') || (directory == root && GENERATED.contains(&&*name)) {
                    continue;
                }
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    directories.push(entry.path());
                } else if is_source(&name) {
                    files.push(entry.path());
                }
            }
        }
        // With `> report.json`, each report would otherwise trigger the next.
        let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
        let output = identity(Path::new("/dev/stdout"));
        Self::of(files.into_iter().filter(|path| identity(path) != output))
    }

    /// Whether `output` exists, and one of the files has changed since it was written.
    pub(super) fn is_newer_than(&self, output: &Path) -> bool {
        let changes = self
            .0
            .values()
            .map(|&(_, _, seconds, nanos)| (seconds, nanos));
        output
            .metadata()
            .is_ok_and(|file| changes.max() >= Some((file.mtime(), file.mtime_nsec())))
    }

    /// The files that were added, modified or removed.
    pub(crate) fn changed_since(&self, before: &Self) -> Vec<PathBuf> {
        let removed = before.0.keys().filter(|path| !self.0.contains_key(*path));
        let paths = self.0.keys().chain(removed);
        let changed = paths.filter(|path| self.0.get(*path) != before.0.get(*path));
        changed.cloned().collect()
    }
}

//! The stop file: a local file that lists plugins to stop on this node.
//!
//! While the file exists, the listed plugins do not tick. A running tick is asked to end,
//! and interrupted if it does not. The file must work when the log is poisoned or the
//! database is unreachable, so it has no effect on other nodes.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Largest file that is read, in bytes.
const MAX_BYTES: u64 = 64 << 10;
/// Matches every plugin.
const ALL: &str = "*";

/// The parsed stop file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StopList {
    pub(crate) names: BTreeSet<String>,
    /// Why all or part of the file is ignored.
    pub(crate) problem: Option<String>,
    /// Whether the file exists.
    pub(crate) exists: bool,
}

impl StopList {
    /// Whether the plugin is stopped on this node.
    pub(crate) fn stops(&self, name: &str) -> bool {
        self.names.contains(name) || self.names.contains(ALL)
    }

    /// Reads the file. A missing file stops nothing.
    fn read(path: &Path) -> Self {
        match text(path) {
            Ok(None) => Self::default(),
            Ok(Some(text)) => Self::parse(&text),
            Err(error) => Self {
                problem: Some(format!(
                    "the stop file {} is ignored: {error}",
                    path.display()
                )),
                exists: true,
                ..Self::default()
            },
        }
    }

    fn parse(text: &str) -> Self {
        let mut stops = Self {
            exists: true,
            ..Self::default()
        };
        for line in text.lines() {
            let line = line.split('#').next().unwrap_or_default();
            for name in line
                .split([' ', '\t', ',', '\r'])
                .filter(|name| !name.is_empty())
            {
                if name == ALL || crate::control::is_plugin_name(name) {
                    stops.names.insert(name.to_owned());
                } else {
                    stops.problem = Some(format!(
                        "the stop file contains `{}`, which is not a valid plugin name; write \
                         one name per line, or * for all",
                        aedile_engine::internal::sanitize_to(name, 64)
                    ));
                }
            }
        }
        stops
    }
}

/// Reads a file that only its owner can have written. `None` if it does not exist.
fn text(path: &Path) -> io::Result<Option<String>> {
    let mut file = match open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    // Check the open file, because the path may already point to another one.
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    trusted(&metadata)?;
    if metadata.len() > MAX_BYTES {
        return Err(io::Error::other(format!(
            "it has {} bytes; the limit is {MAX_BYTES}",
            metadata.len()
        )));
    }
    let mut text = String::new();
    file.by_ref().take(MAX_BYTES).read_to_string(&mut text)?;
    Ok(Some(text))
}

#[cfg(unix)]
fn open(path: &Path) -> io::Result<std::fs::File> {
    use rustix::fs::{Mode, OFlags};
    // Without `NONBLOCK`, opening a FIFO would hang.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

#[cfg(not(unix))]
fn open(path: &Path) -> io::Result<std::fs::File> {
    std::fs::File::open(path)
}

#[cfg(unix)]
fn trusted(metadata: &std::fs::Metadata) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt as _;
    let owner = metadata.uid();
    let own = rustix::process::geteuid().as_raw();
    if owner != own && owner != 0 {
        return Err(io::Error::other(format!(
            "it is owned by user {owner}; it must be owned by root or by user {own}, who runs \
             Aedile"
        )));
    }
    let mode = metadata.mode() & 0o777;
    if mode & 0o022 != 0 {
        return Err(io::Error::other(format!(
            "its mode is {mode:o}, so other users can write to it; run `chmod go-w` on it"
        )));
    }
    Ok(())
}

#[cfg(not(unix))]
fn trusted(_: &std::fs::Metadata) -> io::Result<()> {
    Ok(())
}

/// Reads the stop file, if one is configured.
pub(crate) fn read(path: Option<&Path>) -> StopList {
    path.map(StopList::read).unwrap_or_default()
}

/// Polls the file and publishes changes until `stop` is cancelled.
pub(crate) async fn follow(
    path: PathBuf,
    stops: Arc<watch::Sender<Arc<StopList>>>,
    clock: SharedClock,
    stop: CancellationToken,
) {
    loop {
        let path = path.clone();
        let read = clock.workers().run(move || StopList::read(&path)).await;
        if let Ok(now) = read {
            stops.send_if_modified(|before| {
                let changed = **before != now;
                if changed {
                    log_changes(before, &now);
                    *before = Arc::new(now);
                }
                changed
            });
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = clock.sleep(POLL_INTERVAL) => {}
        }
    }
}

fn log_changes(before: &StopList, now: &StopList) {
    if let Some(problem) = &now.problem
        && before.problem.as_ref() != Some(problem)
    {
        tracing::error!("{problem}");
    }
    if before.names != now.names {
        let names: Vec<&str> = now.names.iter().map(String::as_str).collect();
        if names.is_empty() {
            tracing::warn!("the stop file no longer stops any plugin")
        } else {
            tracing::warn!(plugins = names.join(", "), "stopped by the stop file")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn names_stars_and_comments_are_read() {
        let stops = StopList::parse("# why\ncleaner, kv-ttl # both\n\n");
        assert!(stops.stops("cleaner") && stops.stops("kv-ttl") && !stops.stops("expiry"));
        assert_eq!(stops.problem, None);
        assert!(StopList::parse("*\n").stops("anything"));
        assert!(!StopList::parse("").stops("cleaner"));
        let wrong = StopList::parse("cleaner\nClean_er!\n");
        assert!(wrong.stops("cleaner"));
        assert!(wrong.problem.expect("named").contains("`Clean_er!`"));
    }

    #[test]
    fn a_stop_file_writable_by_others_is_ignored() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("stop");
        assert_eq!(StopList::read(&path), StopList::default());
        std::fs::write(&path, "*\n").expect("written");
        for (mode, honoured) in [(0o600, true), (0o644, true), (0o664, false), (0o646, false)] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).expect("set");
            let stops = StopList::read(&path);
            assert_eq!(stops.stops("cleaner"), honoured, "{mode:o}");
            assert_eq!(stops.problem.is_some(), !honoured, "{mode:o}: {stops:?}");
            assert!(stops.exists);
        }
    }

    #[test]
    fn a_directory_or_oversized_stop_file_is_ignored() {
        let dir = tempfile::tempdir().expect("a directory");
        let stops = StopList::read(dir.path());
        assert!(stops.problem.expect("named").contains("is ignored"));
        std::fs::write(dir.path().join("large"), vec![b'#'; 70_000]).expect("written");
        let stops = StopList::read(&dir.path().join("large"));
        assert!(stops.problem.expect("named").contains("70000 bytes"));
    }
}

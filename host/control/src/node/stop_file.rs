//! The stop file: a local file that lists plugins to stop on this node.
//!
//! While the file exists, the listed plugins do not tick. A running tick is asked to end,
//! and interrupted if it does not. The file must work when the log is poisoned or the
//! database is unreachable, so it has no effect on other nodes. Stopping is the safe reading of
//! the file, so its owner and its mode do not matter.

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
pub struct StopList {
    /// The jobs that it stops; `*` stops all.
    pub names: BTreeSet<String>,
    /// Why all or part of the file could not be read.
    pub problem: Option<String>,
    /// Whether the file exists.
    pub exists: bool,
}

impl StopList {
    /// Whether the plugin is stopped on this node.
    pub fn stops(&self, name: &str) -> bool {
        self.names.contains(name) || self.names.contains(ALL)
    }

    /// Reads the file. A missing file stops nothing, and one whose names cannot be read stops everything.
    fn read(path: &Path) -> Self {
        let error = match text(path) {
            Ok(None) => return Self::default(),
            Ok(Some(text)) => return Self::parse(&text),
            Err(error) => error,
        };
        let is_closed = matches!(
            error.kind(),
            io::ErrorKind::PermissionDenied | io::ErrorKind::FileTooLarge
        );
        let has_contents =
            std::fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0);
        let (names, effect) = if is_closed && has_contents {
            (ALL, "cannot be read, so it stops every job")
        } else {
            ("", "is ignored")
        };
        Self {
            problem: Some(format!(
                "the stop file {} {effect}: {error}",
                path.display()
            )),
            ..Self::parse(names)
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
                if name == ALL || crate::is_job_name(name) {
                    stops.names.insert(name.to_owned());
                } else {
                    stops.problem = Some(format!(
                        "the stop file contains `{}`, which is not a valid job name; write \
                         one name per line, or * for all",
                        aedile_engine::sanitize_to(name, 64)
                    ));
                }
            }
        }
        stops
    }
}

/// Reads a regular file. `None` if it does not exist.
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
    if metadata.len() > MAX_BYTES {
        let reason = format!("it has {} bytes; the limit is {MAX_BYTES}", metadata.len());
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    let mut bytes = Vec::new();
    file.by_ref().take(MAX_BYTES).read_to_end(&mut bytes)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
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

/// Reads the stop file, if one is configured.
pub fn read(path: Option<&Path>) -> StopList {
    path.map(StopList::read).unwrap_or_default()
}

/// Polls the file and publishes changes until `stop` is cancelled.
pub async fn follow(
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
            tracing::warn!("the stop file no longer stops any job")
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
    fn a_stop_file_is_obeyed_whatever_its_mode() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("stop");
        assert_eq!(StopList::read(&path), StopList::default());
        std::fs::write(&path, b"cleaner # caf\xe9\n").expect("written");
        for mode in [0o600, 0o644, 0o664, 0o666, 0o200, 0o000] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).expect("set");
            let stops = StopList::read(&path);
            assert!(stops.exists && stops.stops("cleaner"), "{mode:o}");
            // Root can read it in any mode.
            let is_closed = std::fs::read(&path).is_err();
            assert_eq!(stops.stops("expiry"), is_closed, "{mode:o}");
            assert_eq!(stops.problem.is_some(), is_closed, "{mode:o}");
        }
    }

    #[test]
    fn a_directory_stops_nothing_and_an_oversized_file_everything() {
        let dir = tempfile::tempdir().expect("a directory");
        let stops = StopList::read(dir.path());
        assert!(stops.names.is_empty() && stops.problem.is_some());
        std::fs::write(dir.path().join("large"), vec![b'#'; 70_000]).expect("written");
        let stops = StopList::read(&dir.path().join("large"));
        assert!(stops.stops("cleaner"));
        assert!(stops.problem.expect("named").contains("70000 bytes"));
    }
}

//! Notices when the path of a SQLite database stops naming the files that are open.
//!
//! SQLite keeps using a file after it has been deleted or replaced, so its connections would
//! follow a log that no other client sees. Nothing here opens a file: closing a descriptor
//! would drop SQLite's locks on it.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use sqlx::SqliteConnection;

use crate::LogError;

/// A file's device and inode number, or `None` if the path names nothing.
pub(super) type FileId = Option<(u64, u64)>;

pub(super) fn file_id(path: &Path) -> io::Result<FileId> {
    match std::fs::metadata(path) {
        Ok(file) => Ok(Some((file.dev(), file.ino()))),
        Err(error) => match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(None),
            _ => Err(error),
        },
    }
}

/// The path of a sidecar file, such as the WAL.
fn sidecar(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// The database, its WAL and its WAL index. Removing either of the last two also separates
/// old connections from new ones.
fn file_ids(path: &Path) -> io::Result<[FileId; 3]> {
    let Some(database) = file_id(path)? else {
        return Ok([None; 3]);
    };
    // SQLite keeps its WAL next to a symlink's target, not next to the link.
    let target = std::fs::canonicalize(path)?;
    let [wal, index] = ["-wal", "-shm"].map(|suffix| file_id(&sidecar(&target, suffix)));
    Ok([Some(database), wal?, index?])
}

/// The files of a writing client.
pub(super) struct WrittenFile {
    path: PathBuf,
    url: String,
    ids: [FileId; 3],
    /// An idle connection. It keeps SQLite from removing the sidecar files, and the file
    /// system from reusing the inode numbers.
    anchor: Mutex<Option<SqliteConnection>>,
    replaced: AtomicBool,
}

impl WrittenFile {
    /// `anchor` must have read the database. `expected` is the file that `path` named before
    /// any connection was opened.
    pub(super) fn new(
        path: PathBuf,
        url: &str,
        expected: FileId,
        anchor: SqliteConnection,
    ) -> io::Result<Self> {
        let ids = file_ids(&path)?;
        Ok(Self {
            path,
            url: url.to_owned(),
            replaced: AtomicBool::new(expected.is_some() && expected != ids[0]),
            ids,
            anchor: Mutex::new(Some(anchor)),
        })
    }

    /// Fails, from then on, once the path names other files.
    pub(super) fn check(&self) -> Result<(), LogError> {
        let url = || self.url.clone();
        if !self.replaced.load(Ordering::Relaxed) {
            let ids = file_ids(&self.path).map_err(|error| LogError::Unreachable {
                url: url(),
                reason: error.to_string(),
            })?;
            if ids == self.ids {
                return Ok(());
            }
            self.replaced.store(true, Ordering::Relaxed);
        }
        // The last connection to close copies its WAL into the database, which would undo a
        // restore that overwrote the file in place.
        std::mem::forget(self.take_anchor());
        Err(LogError::Replaced { url: url() })
    }

    pub(super) fn take_anchor(&self) -> Option<SqliteConnection> {
        let mut anchor = self.anchor.lock().unwrap_or_else(PoisonError::into_inner);
        anchor.take()
    }
}

/// The file of a reading client, which reconnects when it is stale.
pub(super) struct ReadFile {
    path: PathBuf,
    id: FileId,
    /// Set if no other process had the file open. It is then opened as immutable, which stops
    /// SQLite from creating sidecar files, but also from noticing later writes.
    immutable: Option<Fingerprint>,
}

/// File metadata that changes when another process writes.
#[derive(Debug, PartialEq, Eq)]
struct Fingerprint {
    bytes: u64,
    modified: Option<SystemTime>,
    /// Whether sidecar files exist, which means that the database is or was open elsewhere.
    has_sidecars: bool,
}

impl Fingerprint {
    fn of(path: &Path) -> io::Result<Self> {
        let path = &std::fs::canonicalize(path)?;
        let file = std::fs::metadata(path)?;
        Ok(Self {
            bytes: file.len(),
            modified: file.modified().ok(),
            has_sidecars: ["-wal", "-shm", "-journal"]
                .iter()
                .any(|suffix| sidecar(path, suffix).exists()),
        })
    }
}

impl ReadFile {
    pub(super) fn find(path: &Path) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            id: file_id(path)?,
            immutable: Some(Fingerprint::of(path)?).filter(|found| !found.has_sidecars),
        })
    }

    pub(super) fn is_immutable(&self) -> bool {
        self.immutable.is_some()
    }

    pub(super) fn is_stale(&self) -> bool {
        file_id(&self.path).is_ok_and(|id| id != self.id)
            || self
                .immutable
                .as_ref()
                .is_some_and(|opened| Fingerprint::of(&self.path).is_ok_and(|now| now != *opened))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::sync::Arc;
    use std::time::Duration;

    use aedile_clock::{SharedClock, SystemClock};
    use aedile_state::Command;

    use super::*;
    use crate::{Log, LogHealth, LogOptions, MetaUrl, Reader};

    fn clock() -> SharedClock {
        Arc::new(SystemClock)
    }

    fn url(path: &Path) -> MetaUrl {
        format!("sqlite:{}", path.display()).parse().expect("a URL")
    }

    /// Opens a log and appends this many rows.
    async fn open(path: &Path, rows: u8) -> Log {
        let log = Log::open(&url(path), LogOptions::default(), clock()).await;
        let log = log.expect("a log");
        for row in 0..rows {
            let key = "k".to_owned();
            let value = vec![row];
            let put = log.propose(vec![Command::PutKv { key, value }]);
            put.await.expect("an append");
        }
        log
    }

    /// `current` links to the directory `data`. `backup` has a database of one row.
    async fn database_dir() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        for folder in ["data", "backup"] {
            fs::create_dir(dir.path().join(folder)).expect("a directory");
        }
        symlink("data", dir.path().join("current")).expect("a link");
        open(&dir.path().join("backup/meta.db"), 1)
            .await
            .close()
            .await;
        dir
    }

    fn remove_sidecars(dir: &Path) -> io::Result<()> {
        fs::remove_file(dir.join("data/meta.db-wal"))?;
        fs::remove_file(dir.join("data/meta.db-shm"))
    }

    type Change = fn(&Path) -> io::Result<()>;

    /// Each makes `current/meta.db` name the backup.
    const RESTORES: [Change; 4] = [
        |dir| {
            remove_sidecars(dir)?;
            fs::rename(dir.join("backup/meta.db"), dir.join("data/meta.db"))
        },
        |dir| {
            fs::rename(dir.join("data"), dir.join("old"))?;
            fs::rename(dir.join("backup"), dir.join("data"))
        },
        |dir| {
            fs::remove_file(dir.join("current"))?;
            symlink("backup", dir.join("current"))
        },
        |dir| {
            remove_sidecars(dir)?;
            fs::copy(dir.join("backup/meta.db"), dir.join("data/meta.db")).map(drop)
        },
    ];

    async fn assert_stops(log: Log) {
        let limit = Duration::from_secs(60);
        log.catch_up(limit).await.expect_err("another file");
        let health = log.health().borrow().clone();
        assert!(matches!(health, LogHealth::WentBack { .. }), "{health}");
        assert!(health.to_string().contains("was replaced"), "{health}");
        log.close().await;
    }

    #[tokio::test]
    async fn a_log_stops_after_a_restore_and_leaves_the_backup_intact() {
        for (way, restore) in RESTORES.into_iter().enumerate() {
            let dir = database_dir().await;
            let path = dir.path().join("current/meta.db");
            let log = open(&path, 3).await;
            restore(dir.path()).expect("restored");
            assert_stops(log).await;
            // In this process, SQLite would share the old WAL index.
            let copy = dir.path().join("copy.db");
            fs::copy(&path, &copy).expect("a copy");
            let restored = open(&copy, 0).await;
            assert_eq!(restored.view().index, 1, "way {way}");
            restored.close().await;
        }
    }

    #[tokio::test]
    async fn a_log_stops_if_any_of_its_files_is_removed() {
        for file in ["meta.db", "meta.db-wal", "meta.db-shm"] {
            let dir = database_dir().await;
            let log = open(&dir.path().join("data/meta.db"), 1).await;
            let removed = dir.path().join("data").join(file);
            fs::remove_file(&removed).expect("removed");
            assert_stops(log).await;
            assert!(!removed.exists(), "{file} was created again");
        }
    }

    #[tokio::test]
    async fn a_reader_follows_the_path() {
        let dir = database_dir().await;
        let path = dir.path().join("current/meta.db");
        let log = open(&path, 3).await;
        let reader = Reader::open(&url(&path), &clock()).await.expect("a reader");
        assert_eq!(reader.view().await.expect("a view").index, 3);
        RESTORES[2](dir.path()).expect("restored");
        assert_eq!(reader.view().await.expect("a view").index, 1);
        reader.close().await;
        log.close().await;
    }
}

//! Reads a database's URL for each connection.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_app_db::UrlSource;
use aedile_connect::DatabaseUrl;
use async_trait::async_trait;

use super::DatabaseEntry;
use crate::secret_source::{Rotating, Source};

const IS_DATABASE: &str =
    "file:PATH names a file that contains the URL; write a SQLite database as sqlite:PATH";

/// The source of a database's URL, which a reload can replace. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Address {
    database: String,
    metadata_file: Option<PathBuf>,
    secret: Arc<Mutex<Arc<Rotating<DatabaseUrl>>>>,
}

impl Address {
    pub(super) fn new(entry: &DatabaseEntry, metadata_file: Option<&Path>) -> Self {
        Self {
            database: entry.name.clone(),
            metadata_file: metadata_file.map(Path::to_owned),
            secret: Arc::new(Mutex::new(Arc::new(Rotating::new(entry.url.clone())))),
        }
    }

    /// Keeps the last valid URL if the source is the same.
    pub(super) fn point_to(&self, source: &Source) {
        let mut secret = self.secret();
        if secret.source != *source {
            *secret = Arc::new(Rotating::new(source.clone()));
        }
    }

    /// Blocks if the URL is in a file.
    pub(super) fn read(&self) -> Result<DatabaseUrl, String> {
        let secret = self.secret().clone();
        let url = match (&secret.source, &self.metadata_file) {
            // Other tools spell a SQLite URL `file:PATH`. Closing that file would release this
            // process's locks on it.
            (Source::File(path), Some(metadata)) if is_same_file(path, metadata) => {
                Err("its file holds the cluster's metadata".to_owned())
            }
            (Source::File(path), _) => {
                let read = secret.read(&self.database, parse_url);
                read.map_err(|reason| {
                    if is_sqlite_file(path) {
                        IS_DATABASE.to_owned()
                    } else {
                        reason
                    }
                })
            }
            _ => secret.read(&self.database, parse_url),
        };
        url.map_err(|reason| format!("cannot use the database's `url`: {reason}"))
    }

    fn secret(&self) -> MutexGuard<'_, Arc<Rotating<DatabaseUrl>>> {
        self.secret.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl UrlSource for Address {
    async fn url(&self) -> Result<DatabaseUrl, String> {
        if !matches!(self.secret().source, Source::File(_)) {
            return self.read();
        }
        let address = self.clone();
        let read = tokio::task::spawn_blocking(move || address.read());
        read.await.map_err(|error| error.to_string())?
    }
}

pub(super) fn parse_url(text: &str) -> Result<DatabaseUrl, String> {
    text.parse::<DatabaseUrl>()
        .map_err(|error| error.to_string())
}

fn is_sqlite_file(path: &Path) -> bool {
    const HEADER: &[u8; 16] = b"SQLite format 3\0";
    let mut start = [0; HEADER.len()];
    // Opening a pipe could block forever.
    path.is_file()
        && File::open(path).is_ok_and(|mut file| file.read_exact(&mut start).is_ok())
        && start == *HEADER
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    id(one).is_some_and(|one| id(other) == Some(one))
}

//! Benchmark fixtures: an isolated scratch database on the same server or disk as the real
//! one, and a direct connection for baseline measurements.

mod raw;

use std::fmt;
use std::hash::BuildHasher as _;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::url::Backend;
use crate::{LogError, MetaUrl};

pub use raw::RawConnection;

/// The name prefix of scratch databases.
const PREFIX: &str = "aedile_bench";

/// A temporary file or schema for a benchmark.
#[derive(Debug)]
pub struct ScratchDatabase {
    /// The URL of the scratch database.
    pub url: MetaUrl,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// A file next to the real database.
    File(PathBuf),
    /// A schema (a database on MariaDB), created and dropped through the original URL.
    Schema { name: String, of: MetaUrl },
}

impl ScratchDatabase {
    /// Chooses a random name without creating anything.
    ///
    /// # Errors
    /// The derived URL is invalid.
    pub fn choose(url: &MetaUrl) -> Result<Self, LogError> {
        let random = std::hash::RandomState::new().hash_one(PREFIX);
        let name = format!("{PREFIX}_{:08x}", random as u32);
        if let Some(path) = url.path() {
            let mut file = path.as_os_str().to_owned();
            file.push(format!(".{name}"));
            return Ok(Self {
                url: MetaUrl::sqlite(&file),
                kind: Kind::File(file.into()),
            });
        }
        Ok(Self {
            url: url.address().expose_with_schema(&name).parse()?,
            kind: Kind::Schema {
                name,
                of: url.clone(),
            },
        })
    }

    /// Creates the scratch database.
    ///
    /// # Errors
    /// The database is unreachable, or the role may not create schemas.
    pub async fn make(&self) -> Result<(), LogError> {
        match &self.kind {
            // SQLite creates the file when it is opened.
            Kind::File(_) => Ok(()),
            Kind::Schema { name, of } => {
                let mut database = RawConnection::connect(of).await?;
                database.execute(format!("CREATE SCHEMA {name}")).await?;
                database.close().await
            }
        }
    }

    /// Removes the scratch database and its contents.
    ///
    /// # Errors
    /// The database or the file system reports an error. The scratch database then remains.
    pub async fn remove(self) -> Result<(), LogError> {
        match self.kind {
            Kind::File(file) => {
                for suffix in ["", "-wal", "-shm", "-journal"] {
                    let mut path = file.clone().into_os_string();
                    path.push(suffix);
                    match std::fs::remove_file(&path) {
                        Err(error) if error.kind() != ErrorKind::NotFound => {
                            return Err(LogError::Unreachable {
                                url: self.url.to_string(),
                                reason: format!("failed to remove the file: {error}"),
                            });
                        }
                        _ => {}
                    }
                }
                Ok(())
            }
            Kind::Schema { name, of } => {
                let all = match of.backend() {
                    // MariaDB always drops a schema's tables with it.
                    Backend::Mariadb => "",
                    _ => " CASCADE",
                };
                let mut database = RawConnection::connect(&of).await?;
                database
                    .execute(format!("DROP SCHEMA IF EXISTS {name}{all}"))
                    .await?;
                database.close().await
            }
        }
    }
}

impl fmt::Display for ScratchDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Kind::File(file) => write!(f, "the file {}", file.display()),
            Kind::Schema { name, of } => write!(f, "the schema {name} in {of}"),
        }
    }
}

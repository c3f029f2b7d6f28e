//! The databases that a plugin test writes to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aedile_app_db::{Database, Metadata, Options, copy_sqlite};
use aedile_clock::SharedClock;
use aedile_connect::DatabaseUrl;
use aedile_control::nonce;
use aedile_guard::backend::TestDatabases;

/// Copies of SQLite files, and databases on servers.
#[derive(Clone, Debug)]
pub struct ScratchDatabases {
    pub(crate) databases: Arc<TestDatabases>,
    /// Each SQLite file as it was at the start, and the copy that the plugin changes.
    copies: Vec<(PathBuf, PathBuf)>,
}

impl ScratchDatabases {
    /// Copies the SQLite files into the empty `directory`, and tries each database.
    ///
    /// # Errors
    /// A file cannot be copied, a server cannot be reached, or its login can write the `metadata`.
    pub async fn open(
        urls: BTreeMap<String, DatabaseUrl>,
        metadata: Option<DatabaseUrl>,
        directory: &Path,
        clock: &SharedClock,
    ) -> Result<Self, String> {
        let metadata = metadata.map_or_else(Metadata::in_memory, Metadata::at);
        let (mut by_name, mut copies) = (BTreeMap::new(), Vec::new());
        for (index, (name, mut url)) in urls.into_iter().enumerate() {
            let failed = |error: aedile_app_db::Error| format!("`{name}`: {error}");
            if let DatabaseUrl::Sqlite(path) = &mut url {
                let [start, copy] =
                    ["start", "copy"].map(|role| directory.join(format!("{index}-{role}.db")));
                copy_sqlite(path, &start).await.map_err(failed)?;
                copy_sqlite(&start, &copy).await.map_err(failed)?;
                path.clone_from(&copy);
                copies.push((start, copy));
            }
            let database = Database::new(Arc::new(url), Options::default(), metadata.clone());
            Box::pin(database.check(clock)).await.map_err(failed)?;
            by_name.insert(name, database);
        }
        let cluster = format!("test-{:016x}", nonce(clock));
        let databases = Arc::new(TestDatabases { by_name, cluster });
        Ok(Self { databases, copies })
    }

    /// Whether any is on a server, where no change can be undone.
    pub(crate) fn keeps_changes(&self) -> bool {
        self.copies.len() < self.databases.by_name.len()
    }

    /// Undoes all changes to the copies.
    pub(crate) async fn reset(&self) -> Result<(), String> {
        for (start, copy) in &self.copies {
            let copied = copy_sqlite(start, copy).await;
            copied.map_err(|error| format!("a scratch database cannot be reset: {error}"))?;
        }
        Ok(())
    }
}

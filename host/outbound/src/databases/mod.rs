//! The databases that each plugin may use.
//!
//! The list is a node setting and is never stored in the metadata. Deploying a plugin therefore
//! cannot open a database, or reveal its password.

mod address;
mod entry;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_app_db::{Database, Error, Metadata, Report, is_same_database};
use aedile_clock::SharedClock;
use aedile_connect::DatabaseUrl;
use aedile_control::node::pattern::JobPattern;
use aedile_log::MetaUrl;
use futures_util::future::join_all;

use self::address::Address;
pub use self::entry::DatabaseEntry;

/// The databases that each plugin may use. The default lists none. Clones share the list and its
/// limits on connections.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use aedile_outbound::{DatabaseAccess, DatabaseEntry, Services};
///
/// let app = DatabaseEntry::new("app", "env:APP_DATABASE_URL")?.with("plugins", "rollup, sql.*")?;
/// let mut services = Services::default();
/// services.databases = DatabaseAccess::new(&"sqlite:meta.db".parse()?, [app]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct DatabaseAccess {
    by_name: Arc<Mutex<BTreeMap<String, Listed>>>,
}

#[derive(Clone, Debug)]
struct Listed {
    entry: DatabaseEntry,
    address: Address,
    database: Database,
}

impl DatabaseAccess {
    /// Lists databases for the cluster at `metadata`, which plugins are kept from writing. Of two
    /// entries with one name, the later applies. Nothing is read or connected yet.
    pub fn new(metadata: &MetaUrl, entries: impl IntoIterator<Item = DatabaseEntry>) -> Self {
        Self::beside(
            &Metadata::at(metadata.address().clone()),
            metadata.path(),
            entries,
        )
    }

    /// Like [`Self::new`], for a test whose metadata is only in memory. No login or file is refused.
    pub fn with_metadata_in_memory(entries: impl IntoIterator<Item = DatabaseEntry>) -> Self {
        Self::beside(&Metadata::in_memory(), None, entries)
    }

    fn beside(
        metadata: &Metadata,
        metadata_file: Option<&Path>,
        entries: impl IntoIterator<Item = DatabaseEntry>,
    ) -> Self {
        let mut by_name = BTreeMap::new();
        for entry in entries {
            let address = Address::new(&entry, metadata_file);
            let database =
                Database::new(Arc::new(address.clone()), entry.options, metadata.clone());
            let listed = Listed {
                entry,
                address,
                database,
            };
            by_name.insert(listed.entry.name.clone(), listed);
        }
        Self {
            by_name: Arc::new(Mutex::new(by_name)),
        }
    }

    /// Replaces the entries with those of `new`, which must be for the same cluster, also in every
    /// clone that a running node has. Connections stay open until their ticks end. They still count
    /// against an entry of which only the URL or the plugins have changed.
    pub fn reload(&self, new: &Self) {
        let mut next = new.by_name().clone();
        let mut current = self.by_name();
        for old in current.values() {
            old.database.retire_connections();
        }
        for (name, listed) in &mut next {
            if let Some(old) = current.remove(name)
                && old.entry.options == listed.entry.options
            {
                old.address.point_to(&listed.entry.url);
                (listed.address, listed.database) = (old.address, old.database);
            }
        }
        *current = next;
    }

    /// The database with this name, if it is listed for the plugin.
    pub fn lookup(&self, plugin: &str, name: &str) -> Option<Database> {
        let by_name = self.by_name();
        let listed = by_name
            .get(name)
            .filter(|listed| listed.entry.lists(plugin))?;
        Some(listed.database.clone())
    }

    /// The names of the databases that are listed for the plugin, in order.
    pub fn names_for(&self, plugin: &str) -> Vec<String> {
        let by_name = self.by_name();
        let own = by_name
            .iter()
            .filter(|(_, listed)| listed.entry.lists(plugin));
        own.map(|(name, _)| name.clone()).collect()
    }

    /// The plugin's own names for a database on MySQL that is not listed for it. Only then does it
    /// read URLs, which may be in files.
    pub fn aliases(&self, plugin: &str, name: &str) -> Vec<String> {
        if self.lookup(plugin, name).is_some() {
            return Vec::new();
        }
        let Some(address) = self.mysql_address(name) else {
            return Vec::new();
        };
        let mut names = self.names_for(plugin);
        names.retain(|own| self.mysql_address(own).as_ref() == Some(&address));
        names
    }

    fn mysql_address(&self, name: &str) -> Option<aedile_app_db::Address> {
        let source = self.by_name().get(name)?.address.clone();
        aedile_app_db::Address::of_mysql(&source.read().ok()?)
    }

    /// The plugins that have a database.
    pub(crate) fn plugins(&self) -> BTreeSet<JobPattern> {
        let by_name = self.by_name();
        let patterns = by_name.values().flat_map(|listed| &listed.entry.plugins);
        patterns.cloned().collect()
    }

    fn by_name(&self) -> MutexGuard<'_, BTreeMap<String, Listed>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The current URL of each database by name, or why it has none. Reads files.
pub fn database_urls(access: &DatabaseAccess) -> BTreeMap<String, Result<DatabaseUrl, String>> {
    let all = access.by_name().clone().into_iter();
    all.map(|(name, listed)| (name, listed.address.read()))
        .collect()
}

/// The schema in which a database on MySQL looks for a table that has none. Reads a file.
pub fn mysql_schema(access: &DatabaseAccess, name: &str) -> Option<String> {
    access.mysql_address(name).map(|address| address.database)
}

/// The name under which a server's database is listed, even with another address or login.
pub async fn listed_name(
    access: &DatabaseAccess,
    url: &DatabaseUrl,
    clock: &SharedClock,
) -> Option<String> {
    for (name, listed) in database_urls(access) {
        if let Ok(listed) = listed
            && is_same_database(url, &listed, clock).await
        {
            return Some(name);
        }
    }
    None
}

/// Tries all databases at once, and writes nothing.
pub async fn check_databases(
    access: &DatabaseAccess,
    clock: &SharedClock,
) -> Vec<(String, Result<Report, Error>)> {
    let all = access.by_name().clone().into_iter();
    join_all(all.map(|(name, listed)| async move { (name, listed.database.check(clock).await) }))
        .await
}

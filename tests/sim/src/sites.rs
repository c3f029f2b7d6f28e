//! Further databases and stores, and copies of their contents.
//!
//! The world's `database` and `bucket` are the selected ones. A request selects its own while it
//! is served, so no other code needs to know that there are several.

use std::collections::BTreeMap;
use std::mem::replace;

use aedile_tests_s3::Versioned;
use bytes::Bytes;

use crate::bucket::OWN;
use crate::database::Database;
use crate::world::World;

/// Names a database or a store. Each begins empty, and any database can be used with any store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Site {
    /// The one that a simulation begins with.
    #[default]
    First,
    /// Another one.
    Second,
    /// A third one.
    Third,
}

impl Site {
    pub(crate) const ALL: [Self; 3] = [Self::First, Self::Second, Self::Third];

    /// The name of this store's bucket.
    pub fn bucket(self) -> &'static str {
        match self {
            Self::First => OWN,
            Self::Second => "second-bucket",
            Self::Third => "third-bucket",
        }
    }

    /// The store with this bucket. Every other name leads to the first.
    pub(crate) fn of_bucket(name: &str) -> Self {
        let named = Self::ALL.into_iter().find(|site| site.bucket() == name);
        named.unwrap_or_default()
    }
}

/// The contents of a store. The default is an empty one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    pub(crate) plain: BTreeMap<String, Bytes>,
    pub(crate) dated: Option<Versioned>,
}

/// Which database and store are selected, and the others.
#[derive(Debug, Default)]
pub(crate) struct Sites {
    pub(crate) database: Site,
    pub(crate) store: Site,
    /// Whose address new processes use for the selected database, if not its own.
    pub(crate) address: Option<Site>,
    databases: BTreeMap<Site, Database>,
    stores: BTreeMap<Site, Files>,
}

impl World {
    /// Selects a database, and returns the one that was selected.
    pub(crate) fn select_database(&mut self, site: Site) -> Site {
        let previous = replace(&mut self.sites.database, site);
        if previous != site {
            let next = self.sites.databases.remove(&site).unwrap_or_default();
            let database = replace(&mut self.database, next);
            self.sites.databases.insert(previous, database);
        }
        previous
    }

    /// Selects a store, and returns the one that was selected. Faults affect all stores.
    pub(crate) fn select_store(&mut self, site: Site) -> Site {
        let previous = replace(&mut self.sites.store, site);
        if previous != site {
            let next = self.sites.stores.remove(&site).unwrap_or_default();
            let files = self.replace_files(next);
            self.sites.stores.insert(previous, files);
        }
        previous
    }

    /// Replaces the contents of the selected store, and returns the old ones.
    pub(crate) fn replace_files(&mut self, files: Files) -> Files {
        let dated = files.dated.unwrap_or_else(|| Versioned::new(false));
        Files {
            plain: self.bucket.replace_objects(files.plain),
            dated: (self.dated_bucket.as_mut()).map(|bucket| replace(bucket, dated)),
        }
    }

    pub(crate) fn in_database<T>(&mut self, site: Site, act: impl FnOnce(&mut Self) -> T) -> T {
        let previous = self.select_database(site);
        let result = act(self);
        self.select_database(previous);
        result
    }

    pub(crate) fn in_store<T>(&mut self, site: Site, act: impl FnOnce(&mut Self) -> T) -> T {
        let previous = self.select_store(site);
        let result = act(self);
        self.select_store(previous);
        result
    }
}

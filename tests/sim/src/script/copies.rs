//! Dumps, copies and failovers of databases and stores in a scripted scenario.
//!
//! Changing the database suspends the invariants that assume a single history. Ticks and deletes
//! still need a lease in their machine's database.

use super::Sim;
use crate::database::Dump;
use crate::sites::{Files, Site};

/// Databases.
impl Sim {
    /// Selects the database that new processes use, and that all other methods read and change.
    /// Running processes keep theirs.
    pub fn use_database(&mut self, site: Site) {
        let mut world = self.0.shared.lock();
        world.has_one_history = false;
        world.select_database(site);
    }

    /// Lets new processes reach the selected database at another one's address.
    pub fn use_address(&mut self, of: Option<Site>) {
        self.0.shared.lock().sites.address = of;
    }

    /// The selected database.
    pub fn database(&self) -> Site {
        self.0.shared.lock().sites.database
    }

    /// The index of the log's last row.
    pub fn last_row(&self) -> u64 {
        self.0.shared.lock().database.tables.last()
    }

    /// Copies every table, including the leases, the heartbeats and the history.
    pub fn dump(&self) -> Dump {
        self.0.shared.lock().database.dump()
    }

    /// Replaces every table at once, while the server keeps running.
    pub fn load(&mut self, dump: &Dump) {
        let mut world = self.0.shared.lock();
        world.has_one_history = false;
        world.database.load(dump.clone());
        world.revoked();
    }

    /// Replaces the server with a standby that has only this dump. Requests in flight are lost.
    pub fn fail_over_to(&mut self, dump: &Dump) {
        self.load(dump);
        self.0.shared.lock().database.failovers += 1;
    }

    /// Fails over to a standby that lacks the log's last rows, but nothing else.
    #[track_caller]
    pub fn lose_rows(&mut self, count: u64) {
        let mut dump = self.dump();
        let kept = dump.tables.last() - count;
        dump.tables.rows = dump.tables.rows.split(&(kept + 1)).0;
        assert_eq!(dump.tables.last(), kept, "a snapshot covers those rows");
        self.fail_over_to(&dump);
    }

    /// Replaces another database with a copy of the selected one, which stays selected.
    pub fn copy_database(&mut self, to: Site) {
        let dump = self.dump();
        let mut world = self.0.shared.lock();
        world.in_database(to, |world| world.database.load(dump));
    }
}

/// Stores.
impl Sim {
    /// Selects the store that all other methods read and change. A process uses the one that its
    /// URI names; see [`Site::bucket`].
    pub fn select_store(&mut self, site: Site) {
        self.0.shared.lock().select_store(site);
    }

    /// The selected store.
    pub fn store(&self) -> Site {
        self.0.shared.lock().sites.store
    }

    /// Leads a machine's requests to this store whatever their address, as a wrong mount does.
    pub fn mount(&mut self, machine: usize, store: Option<Site>) {
        self.0.shared.lock().machines[machine].mount = store;
    }

    /// Copies the store's contents.
    pub fn files(&self) -> Files {
        let world = self.0.shared.lock();
        Files {
            plain: world.bucket.objects().clone(),
            dated: world.dated_bucket.clone(),
        }
    }

    /// Replaces the store's contents at once.
    pub fn load_files(&mut self, files: &Files) {
        self.0.shared.lock().replace_files(files.clone());
    }

    /// Replaces another store with a copy of the selected one, which stays selected.
    pub fn copy_store(&mut self, to: Site) {
        let files = self.files();
        let mut world = self.0.shared.lock();
        world.in_store(to, |world| world.replace_files(files));
    }
}

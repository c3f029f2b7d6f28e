//! Faults and observations of the store and the database in a scripted scenario.

use std::time::Duration;

use aedile_lease::LeaseName;
use aedile_state::ObjectId;
use aedile_tests_s3::Quota;

use super::Sim;
use crate::leftovers::Kind;
use crate::world::{Server, nanos};

/// What the database holds of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogSize {
    /// The size of its rows.
    pub bytes: usize,
    /// The index of its snapshot; 0 without one.
    pub snapshot: u64,
    /// How many snapshots Aedile has tried to store.
    pub snapshots_sent: u64,
}

impl Sim {
    /// Measures the log.
    pub fn log_size(&self) -> LogSize {
        let database = &self.0.shared.lock().database;
        LogSize {
            bytes: database.tables.log_bytes(),
            snapshot: database.tables.snapshot_index().unwrap_or(0),
            snapshots_sent: database.snapshots_sent,
        }
    }

    /// Makes the database refuse snapshots above this size.
    pub fn limit_snapshots(&mut self, bytes: Option<usize>) {
        self.0.shared.lock().database.snapshot_limit = bytes;
    }

    /// Makes the store throttle bulk deletes beyond this rate.
    pub fn limit_deletes(&mut self, keys_per_second: u64) {
        self.0.shared.lock().bucket.quota = Some(Quota::new(keys_per_second as f64));
    }

    /// Changes the bytes under a key in the store.
    #[track_caller]
    pub fn alter(&mut self, key: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let bucket = &mut self.0.shared.lock().bucket;
        let mut bytes = bucket.get(key).expect("a stored key").to_vec();
        change(&mut bytes);
        bucket.put(key.to_owned(), bytes.into());
    }

    /// Removes a key from the store.
    pub fn lose(&mut self, key: &str) {
        self.0.shared.lock().bucket.remove(key);
    }

    /// How many requests have read or listed the archive.
    pub fn archive_reads(&self) -> u64 {
        self.0.shared.lock().bucket.archive_reads
    }

    /// How many requests have read or listed modules.
    pub fn module_reads(&self) -> u64 {
        self.0.shared.lock().bucket.module_reads
    }

    /// The stored keys with a prefix, in order.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        self.0.shared.lock().bucket.keys(prefix)
    }

    /// The bytes under a key in the store.
    pub fn object(&self, key: &str) -> Option<Vec<u8>> {
        Some(self.0.shared.lock().bucket.get(key)?.to_vec())
    }

    /// Makes the store answer requests for keys with this prefix with status 403 and `code`.
    pub fn deny(&mut self, prefix: &'static str, code: &'static str) {
        self.0.shared.lock().bucket.denied = Some((prefix, code));
    }

    /// Makes the store deny listings of this prefix.
    pub fn deny_listing(&mut self, prefix: &'static str) {
        self.0.shared.lock().bucket.unlistable = Some(prefix);
    }

    /// Ends [`Sim::deny`].
    pub fn allow(&mut self) {
        self.0.shared.lock().bucket.denied = None;
    }

    /// Sets whether the bucket's name leads to another cluster's objects.
    pub fn replace_bucket(&mut self, replaced: bool) {
        self.0.shared.lock().bucket.replaced = replaced;
    }

    /// Leaves an incomplete upload under an object's key. Needs [`Plan::jobs`](crate::plan::Plan::jobs).
    pub fn interrupt_upload(&mut self, id: ObjectId) {
        let mut world = self.0.shared.lock();
        let now = world.now;
        let leftovers = world.bucket.leftovers.as_mut().expect("a versioned bucket");
        leftovers.add(Kind::Upload, id.0, Some(1), now);
    }

    /// The number of objects with uploads to abort, and with versions to purge.
    pub fn leftovers(&self) -> [usize; 2] {
        let all = self.0.shared.lock().removable_leftovers();
        [Kind::Upload, Kind::Version].map(|kind| all.iter().filter(|(of, _)| *of == kind).count())
    }

    /// Delays each reply of a server to a machine.
    pub fn set_latency(&mut self, machine: usize, server: Server, latency: Duration) {
        self.0.shared.lock().link_mut(machine, server).latency = latency;
    }

    /// How often the simulated world has recorded this event.
    pub fn count(&self, event: &str) -> u64 {
        self.0.shared.lock().fired.get(event).copied().unwrap_or(0)
    }

    /// The holder of PicoMQ's lease row, unless that has expired.
    pub fn meta_lease(&self) -> Option<String> {
        let world = self.0.shared.lock();
        let lease = world.lease(&LeaseName::Shared);
        (lease.expires_ms >= world.database_ms()).then_some(lease.holder)
    }

    /// Frees the leader's lease without telling it, and lets it act for `grace`.
    pub fn steal_lease(&mut self, grace: Duration) {
        let mut world = self.0.shared.lock();
        let row = world.row.clone();
        world.database.change().free(&row);
        world.unjudged = world.now + nanos(grace);
    }

    /// Tells the invariants under which lease a plugin runs.
    pub fn expect_lease(&mut self, plugin: &str, lease: &str) {
        let leases = &mut self.0.shared.lock().plugin_leases;
        match lease {
            aedile_control::SHARED_LEASE => leases.remove(plugin),
            named => leases.insert(plugin.to_owned(), named.to_owned()),
        };
    }

    /// Tells the invariants that an operator gives up an object's mark and leaves its bytes.
    pub fn expect_forgotten(&mut self, id: ObjectId) {
        self.0.shared.lock().truth.given_up.insert(id.0);
    }
}

//! The simulated SQL database. It executes each statement of the production stores
//! atomically, in arrival order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aedile_clock::UnixMillis;
use aedile_lease::protocol::{Claim, Request, Row};
use aedile_lease::simulation::server::Call;
use aedile_lease::{LeaseName, frozen_by};
use aedile_log::simulation::{Failure, Reply, Statement, Term};
use aedile_log::{
    DivergenceRecord, HealthRow, LeaseRecord, NodeRecord, PICOMQ_LEASE, RunRecord, Verification,
};
use aedile_state::{Dialect, State};
use imbl::OrdMap;

/// The maximum number of commits by which a standby can lag.
const BEHIND: usize = 6;

/// A lease row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) holder: String,
    pub(crate) epoch: u64,
    pub(crate) expires_ms: i64,
}

/// The contents of the database. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tables {
    pub(crate) rows: OrdMap<u64, Arc<[u8]>>,
    pub(crate) snapshot: Option<(u64, Arc<[u8]>)>,
    leases: OrdMap<LeaseName, Lease>,
    pub(crate) verification: Option<Verification>,
    divergences: BTreeMap<String, DivergenceRecord>,
}

impl Tables {
    /// A lease row, which is empty if it does not exist.
    pub(crate) fn lease(&self, name: &LeaseName) -> Lease {
        self.leases.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn lease_records(&self) -> Vec<LeaseRecord> {
        let has_own_row = self.leases.contains_key(&LeaseName::own_row());
        let named = self
            .leases
            .keys()
            .filter(|name| **name != LeaseName::Shared);
        let record = |name: &LeaseName| {
            let lease = self.lease(name);
            LeaseRecord {
                name: match name {
                    LeaseName::Shared if has_own_row => PICOMQ_LEASE.to_owned(),
                    LeaseName::Shared => "shared".to_owned(),
                    LeaseName::Named(name) => name.clone(),
                },
                holder: lease.holder,
                epoch: lease.epoch,
                expires: UnixMillis(lease.expires_ms),
            }
        };
        [&LeaseName::Shared]
            .into_iter()
            .chain(named)
            .map(record)
            .collect()
    }

    /// Frees a lease behind its holder's back.
    pub(crate) fn free(&mut self, name: &LeaseName) {
        let epoch = self.lease(name).epoch;
        self.leases.insert(
            name.clone(),
            Lease {
                epoch,
                ..Lease::default()
            },
        );
    }

    pub(crate) fn snapshot_index(&self) -> Option<u64> {
        self.snapshot.as_ref().map(|(index, _)| *index)
    }

    /// The state after the last row.
    pub(crate) fn state(&self, dialect: Dialect) -> State {
        let mut state = State::in_dialect(dialect);
        if let Some((_, snapshot)) = &self.snapshot {
            state = state.restore(snapshot).expect("a valid snapshot");
        }
        for (_, row) in self.rows.range(self.snapshot_index().unwrap_or(0) + 1..) {
            state.apply_row(row).expect("a valid row");
        }
        state
    }

    pub(crate) fn log_bytes(&self) -> usize {
        self.rows.values().map(|row| row.len()).sum()
    }

    pub(crate) fn last(&self) -> u64 {
        let row = self.rows.get_max().map_or(0, |(index, _)| *index);
        row.max(self.snapshot_index().unwrap_or(0))
    }
}

/// A copy of all tables of a database. The default is an empty database.
#[derive(Clone, Debug, Default)]
pub struct Dump {
    pub(crate) tables: Tables,
    nodes: BTreeMap<String, NodeRecord>,
    runs: Vec<RunRecord>,
    health: BTreeMap<String, HealthRow>,
}

/// The database's tables, recent history and active faults.
#[derive(Debug, Default)]
pub(crate) struct Database {
    pub(crate) tables: Tables,
    /// The tables before each recent commit, oldest first.
    past: VecDeque<Tables>,
    /// The number of failovers so far. Each one drops the requests in flight.
    pub(crate) failovers: i64,
    /// Whether writes are rejected.
    pub(crate) read_only: bool,
    /// The database clock's offset from simulated time, in milliseconds.
    pub(crate) off_ms: i64,
    /// The number of heartbeats that nodes have written.
    pub(crate) heartbeats: u64,
    /// The number of snapshots that Aedile's clients have sent, whether or not they were stored.
    pub(crate) snapshots_sent: u64,
    /// The size of the largest snapshot that is accepted.
    pub(crate) snapshot_limit: Option<usize>,
    /// Each node's last heartbeat.
    pub(crate) nodes: BTreeMap<String, NodeRecord>,
    /// The run history, oldest first.
    pub(crate) runs: Vec<RunRecord>,
    /// The facts about each plugin's health.
    pub(crate) health: BTreeMap<String, HealthRow>,
}

impl Database {
    pub(crate) fn dump(&self) -> Dump {
        Dump {
            tables: self.tables.clone(),
            nodes: self.nodes.clone(),
            runs: self.runs.clone(),
            health: self.health.clone(),
        }
    }

    pub(crate) fn load(&mut self, dump: Dump) {
        self.past.clear();
        self.tables = dump.tables;
        self.nodes = dump.nodes;
        self.runs = dump.runs;
        self.health = dump.health;
    }

    pub(crate) fn put_health(&mut self, rows: Vec<HealthRow>) -> Result<(), Failure> {
        if self.read_only {
            return Err(Failure::ReadOnly);
        }
        for row in rows {
            let stored = self.health.get(&row.plugin);
            if stored.is_none_or(|stored| stored.serial < row.serial) {
                self.health.insert(row.plugin.clone(), row);
            }
        }
        Ok(())
    }

    pub(crate) fn delete_runs(&mut self, ids: &[i64]) -> Result<u64, Failure> {
        if self.read_only {
            return Err(Failure::ReadOnly);
        }
        let deleted = self.runs.extract_if(.., |run| ids.contains(&run.id));
        Ok(deleted.count() as u64)
    }

    pub(crate) fn delete_health(&mut self, plugin: &str, serial: i64) -> Result<(), Failure> {
        if self.read_only {
            return Err(Failure::ReadOnly);
        }
        self.health
            .retain(|name, row| name != plugin || row.serial != serial);
        Ok(())
    }

    pub(crate) fn change(&mut self) -> &mut Tables {
        self.past.push_back(self.tables.clone());
        if self.past.len() > BEHIND {
            self.past.pop_front();
        }
        &mut self.tables
    }

    /// Fails over to a standby that lacks the latest commits. Returns whether any were
    /// lost.
    pub(crate) fn fail_over(&mut self, commits: usize) -> bool {
        let position = self.past.len().saturating_sub(commits.max(1));
        let Some(tables) = self.past.get(position).cloned() else {
            return false;
        };
        self.past.clear();
        self.tables = tables;
        self.failovers += 1;
        true
    }

    /// Appends as PicoMQ does: inserts at `index` even if a snapshot covers it.
    pub(crate) fn insert(&mut self, index: u64, payload: Arc<[u8]>) -> bool {
        if self.tables.rows.contains_key(&index) {
            return false;
        }
        self.change().rows.insert(index, payload);
        true
    }

    /// Stores a snapshot if it is newer than the current one. Returns whether it was
    /// stored.
    pub(crate) fn store_snapshot(&mut self, index: u64, payload: Arc<[u8]>) -> bool {
        if self.tables.snapshot_index().is_some_and(|old| old >= index) {
            return false;
        }
        self.change().snapshot = Some((index, payload));
        true
    }

    pub(crate) fn truncate(&mut self, up_to: u64) {
        let (_, row, above) = self.tables.rows.split_lookup(&up_to);
        if row.is_some() || above.len() < self.tables.rows.len() {
            self.change().rows = above;
        }
    }

    /// Returns up to `limit` rows, starting at index `from`.
    pub(crate) fn fetch(&self, from: u64, limit: usize) -> Vec<(u64, Vec<u8>)> {
        let rows = self.tables.rows.range(from..).take(limit);
        rows.map(|(index, row)| (*index, row.to_vec())).collect()
    }

    /// Appends for an Aedile node, under the same conditions as `append_statement`.
    fn append(&mut self, first: u64, rows: &[Arc<[u8]>], fence: Option<&Term>, now: i64) -> Reply {
        let tables = &self.tables;
        let snapshot = tables.snapshot_index();
        let before = first.checked_sub(1).and_then(|at| tables.rows.get(&at));
        let follows = before.is_some()
            || snapshot.is_some_and(|index| index + 1 == first)
            || (first == 1 && snapshot.is_none());
        let taken = (first..first + rows.len() as u64).any(|at| tables.rows.contains_key(&at));
        let stands = fence.is_none_or(|term| {
            let lease = tables.lease(
                &term
                    .name
                    .clone()
                    .map_or(LeaseName::Shared, LeaseName::Named),
            );
            lease.holder == term.holder && lease.epoch == term.epoch && lease.expires_ms >= now
        });
        if !stands && !taken {
            return Reply::FencedOut(format!("{:?}", tables.leases));
        }
        if taken || !follows || snapshot.is_some_and(|index| index >= first) {
            return Reply::Conflict;
        }
        let before = before.map(|row| row.to_vec());
        let table = &mut self.change().rows;
        for (row, index) in rows.iter().zip(first..) {
            table.insert(index, row.clone());
        }
        Reply::Landed(snapshot, before)
    }

    /// Executes a statement from the log client.
    pub(crate) fn carry_out(&mut self, statement: &Statement, now: i64) -> Result<Reply, Failure> {
        let writes = matches!(
            statement,
            Statement::Writable
                | Statement::Append { .. }
                | Statement::StoreSnapshot { .. }
                | Statement::Truncate(_)
                | Statement::Heartbeat(_)
                | Statement::Run(_)
                | Statement::NoteDivergence(_)
                | Statement::ClearDivergence(_)
        );
        if writes && self.read_only {
            return Err(Failure::ReadOnly);
        }
        Ok(match statement {
            Statement::Writable => Reply::Done,
            Statement::Tip => Reply::Tip(
                self.tables.rows.get_max().map_or(0, |(index, _)| *index),
                self.tables.snapshot_index(),
            ),
            Statement::Fetch { from, limit } => Reply::Rows(
                self.failovers,
                self.tables.snapshot_index(),
                self.fetch(*from, *limit as usize),
            ),
            Statement::Snapshot => Reply::Snapshot(
                self.tables
                    .snapshot
                    .as_ref()
                    .map(|(index, payload)| (*index, payload.to_vec())),
            ),
            Statement::Append { first, rows, fence } => {
                self.append(*first, rows, fence.as_ref(), now)
            }
            Statement::StoreSnapshot {
                server,
                index,
                payload,
            } => {
                self.snapshots_sent += 1;
                if self
                    .snapshot_limit
                    .is_some_and(|limit| payload.len() > limit)
                {
                    return Err(Failure::Refused);
                }
                Reply::Told(
                    *server == self.failovers
                        && self.store_snapshot(*index, payload.as_slice().into()),
                )
            }
            Statement::Truncate(up_to) => {
                if self.tables.snapshot_index() >= Some(*up_to) {
                    self.truncate(*up_to);
                }
                Reply::Told(true)
            }
            Statement::Now => Reply::Time(now),
            Statement::Leases => Reply::Leases(self.tables.lease_records()),
            Statement::Heartbeat(record) => {
                let record = NodeRecord {
                    seen: UnixMillis(now),
                    ..record.clone()
                };
                self.nodes.insert(record.node.clone(), record);
                self.heartbeats += 1;
                Reply::Done
            }
            Statement::Run(run) => {
                let id = self.runs.last().map_or(0, |last| last.id) + 1;
                self.runs.push(RunRecord { id, ..run.clone() });
                Reply::Done
            }
            Statement::NoteDivergence(record) => {
                let noted = &mut self.change().divergences;
                noted.insert(record.node.clone(), record.clone());
                Reply::Done
            }
            Statement::Divergences => {
                Reply::Divergences(self.tables.divergences.values().cloned().collect())
            }
            Statement::ClearDivergence(node) => {
                Reply::Told(self.change().divergences.remove(node).is_some())
            }
        })
    }

    /// Executes a lease request with the semantics of the production SQL statements.
    pub(crate) fn lease(
        &mut self,
        call: &Call,
        now: i64,
    ) -> Result<Option<Row>, aedile_lease::simulation::Failure> {
        let elections = [LeaseName::Shared, LeaseName::own_row()];
        let rows = elections.iter().map(|name| self.tables.lease(name));
        let mut freezes =
            rows.filter(|row| frozen_by(&row.holder).is_some() && row.expires_ms >= now);
        // A freeze of either row applies to all named leases.
        match (
            freezes.next().filter(|_| !elections.contains(&call.lease)),
            &call.request,
        ) {
            (Some(_), Request::Acquire { .. } | Request::Renew { .. }) => Ok(None),
            (Some(freeze), Request::Read | Request::Seed { .. }) => {
                Ok(self.row(call, now)?.map(|row| Row {
                    holder: freeze.holder,
                    expires_at_ms: freeze.expires_ms,
                    ..row
                }))
            }
            _ => self.row(call, now),
        }
    }

    fn row(
        &mut self,
        call: &Call,
        now: i64,
    ) -> Result<Option<Row>, aedile_lease::simulation::Failure> {
        let (name, holder, ttl_ms) = (&call.lease, call.holder.as_str(), call.ttl_ms);
        let exists = *name == LeaseName::Shared || self.tables.leases.contains_key(name);
        let lease = &self.tables.lease(name);
        let own = |epoch: &u64| lease.holder == holder && lease.epoch == *epoch;
        let changed = match &call.request {
            Request::Read => exists.then(|| lease.clone()),
            Request::Seed { .. } if exists => Some(lease.clone()),
            _ if self.read_only => return Err(aedile_lease::simulation::Failure::WrongRole),
            &Request::Seed { epoch } => Some(Lease {
                epoch,
                ..Lease::default()
            }),
            _ if !exists => None,
            Request::Acquire {
                seen,
                claim,
                floor,
                not_after_ms,
            } => {
                let free = lease.expires_ms < now
                    || matches!(claim, Claim::Own | Claim::Native)
                    || (*claim == Claim::Unchanged && lease.expires_ms == seen.expires_at_ms);
                let same = lease.holder == seen.holder && lease.epoch == seen.epoch;
                (same && free && now <= *not_after_ms).then(|| Lease {
                    holder: holder.to_owned(),
                    epoch: lease.epoch.max(*floor) + 1,
                    expires_ms: now + ttl_ms,
                })
            }
            Request::Renew { epoch } => (own(epoch) && lease.expires_ms >= now).then(|| Lease {
                expires_ms: now + ttl_ms,
                ..lease.clone()
            }),
            Request::Release { epoch } => own(epoch).then(|| Lease {
                expires_ms: 0,
                ..lease.clone()
            }),
        };
        let Some(changed) = changed else {
            return Ok(None);
        };
        if changed != *lease || !exists {
            self.change().leases.insert(name.clone(), changed.clone());
        }
        Ok(Some(Row {
            holder: changed.holder,
            epoch: changed.epoch,
            expires_at_ms: changed.expires_ms,
            now_ms: now,
        }))
    }

    /// Acquires or renews the lease for a PicoMQ node, using that node's wall clock.
    /// Returns the epoch that the node holds afterwards.
    pub(crate) fn native_lease(
        &mut self,
        holder: &str,
        held: Option<u64>,
        now: i64,
    ) -> Option<u64> {
        const TTL_MS: i64 = 10_000;
        let lease = self.tables.lease(&LeaseName::Shared);
        let epoch = match held {
            Some(epoch) => {
                let stands =
                    lease.holder == holder && lease.epoch == epoch && lease.expires_ms >= now;
                stands.then_some(epoch)
            }
            None => {
                let free = lease.expires_ms < now || lease.holder == holder;
                free.then_some(lease.epoch + 1)
            }
        }?;
        let lease = Lease {
            holder: holder.to_owned(),
            epoch,
            expires_ms: now + TTL_MS,
        };
        self.change().leases.insert(LeaseName::Shared, lease);
        Some(epoch)
    }
}

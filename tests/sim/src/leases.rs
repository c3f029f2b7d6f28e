//! Executes lease requests, and checks that nodes act only under their leases.

use std::sync::Arc;
use std::time::Duration;

use aedile_lease::protocol::{Request, Row};
use aedile_lease::simulation::Failure;
use aedile_lease::simulation::server::{Call, Server as LeaseServer};
use aedile_lease::{LeaseName, RESERVED, frozen_by};
use async_trait::async_trait;

use crate::acts::Act;
use crate::commands::Model;
use crate::database::Lease;
use crate::ticks;
use crate::world::{LOST, Lost, Server, Shared, World, nanos};

/// The calling process's connections to the lease tables.
pub(crate) struct LeaseLink(pub(crate) Arc<Shared>);

#[async_trait]
impl LeaseServer for LeaseLink {
    async fn connect(&self) -> Result<(), Failure> {
        let connected = self.0.caller().ask(Server::Lease, |_| ()).await;
        connected.map_err(|Lost| Failure::Lost)
    }

    async fn perform(&self, calls: Vec<Call>) -> Result<Vec<Option<Row>>, Failure> {
        let port = self.0.caller();
        let process = (port.machine, self.0.lock().machines[port.machine].starts);
        let all = move |world: &mut World| {
            let rows = calls.iter().map(|call| world.perform(process, call));
            rows.collect()
        };
        let answer = port.ask(Server::Lease, all).await;
        answer.unwrap_or(Err(Failure::Lost))
    }
}

impl World {
    /// A lease row, which is empty if it does not exist.
    pub(crate) fn lease(&self, name: &LeaseName) -> Lease {
        self.database.tables.lease(name)
    }

    /// Returns the Aedile machine whose current process is the elected leader.
    pub(crate) fn leader(&self) -> Option<usize> {
        let holder = self.lease(&self.row).holder;
        self.holder().filter(|_| self.is_running(&holder))
    }

    /// Returns the elected Aedile machine, even if it has restarted.
    pub(crate) fn holder(&self) -> Option<usize> {
        self.holder_of(&self.row)
    }

    /// Returns the Aedile machine that an unexpired lease names.
    pub(crate) fn holder_of(&self, name: &LeaseName) -> Option<usize> {
        let lease = self.lease(name);
        let &(machine, _) = self.holders.get(&lease.holder)?;
        (lease.expires_ms >= self.database_ms()).then_some(machine)
    }

    fn is_running(&self, holder: &str) -> bool {
        let process = self.holders.get(holder);
        process.is_some_and(|&(machine, start)| self.machines[machine].starts == start)
    }

    fn perform(&mut self, process: (usize, u64), call: &Call) -> Result<Option<Row>, Failure> {
        let (machine, start) = process;
        if call.lease == LeaseName::own_row() && self.machines[machine].starts == start {
            self.machines[machine].relocated = true;
        }
        let (before, now) = (self.lease(&call.lease), self.database_ms());
        let Some(row) = self.database.lease(call, now)? else {
            return Ok(None);
        };
        if call.lease == self.row {
            self.observe_term(call);
        }
        match call.request {
            Request::Acquire { .. } if call.holder == RESERVED => {
                self.fired("PicoMQ's lease was reserved");
                self.released(machine, &call.lease);
            }
            Request::Acquire { .. } if frozen_by(&call.holder).is_some() => self.revoked(),
            Request::Acquire { .. } => {
                self.holders.insert(call.holder.clone(), process);
                self.took(machine, &call.lease, &before);
            }
            Request::Release { .. } => self.released(machine, &call.lease),
            Request::Renew { .. } | Request::Read | Request::Seed { .. } => {}
        }
        let extends = matches!(
            call.request,
            Request::Acquire { .. } | Request::Renew { .. }
        );
        if extends {
            self.acted(machine, Act::Lead);
        }
        if extends && call.lease == self.row {
            self.renewed = self.now;
        }
        Ok(Some(row))
    }

    /// Shows the model a successful request that extends or ends the leader's term.
    fn observe_term(&mut self, call: &Call) {
        match call.request {
            Request::Renew { .. } => self.with_model(Model::term_renewed),
            Request::Release { .. } => self.with_model(Model::term_handed_over),
            Request::Acquire { .. } if frozen_by(&call.holder).is_some() => {
                self.with_model(Model::term_handed_over)
            }
            _ => None,
        };
    }

    /// Acquires or renews `meta_lease` for the PicoMQ node, and returns its epoch.
    pub(crate) fn native_lease(
        &mut self,
        holder: &str,
        held: Option<u64>,
        now: i64,
    ) -> Option<u64> {
        if self.database.read_only {
            return None;
        }
        let (before, replaced) = (
            self.lease(&LeaseName::Shared),
            self.holder_of(&LeaseName::Shared),
        );
        let epoch = self.database.native_lease(holder, held, now)?;
        if epoch != before.epoch {
            self.fired("a PicoMQ node took the lease");
            if replaced.is_some_and(|machine| !self.machines[machine].relocated) {
                // This node's wall clock is ahead.
                self.fired("a PicoMQ node took a lease that stood");
                self.revoked();
            }
            self.took(self.native, &LeaseName::Shared, &before);
        }
        Some(epoch)
    }

    /// Suspends the checks of authority until a holder must have noticed that its lease is gone.
    pub(crate) fn revoked(&mut self) {
        self.unjudged = self.now + nanos(Duration::from_secs(12));
    }

    /// Records and checks a lease acquisition, which starts a new epoch.
    fn took(&mut self, machine: usize, name: &LeaseName, before: &Lease) {
        let epoch = self.lease(name).epoch;
        self.note("lease", &(name, machine, epoch, before.epoch));
        if before.epoch >= epoch {
            self.truth
                .fail(|| format!("{name} went from epoch {} to {epoch}", before.epoch));
        }
        if *name != self.row {
            if *name != LeaseName::Shared {
                self.fired("a named lease was taken");
            }
            return;
        }
        self.taken = Some((self.now, machine));
        self.with_model(|model| model.term_began(machine));
        let replaced = self.holders.get(&before.holder).map(|process| process.0);
        if replaced.is_some_and(|holder| self.machines[holder].frozen) {
            self.fired("a holder was replaced while it stood still");
        }
        // A takeover is unjustified if the previous holder is still running and could reach
        // the database. Allow time for requests lost during the fault phase.
        let reached = self.renewed > self.healed && self.now > self.healed + nanos(LOST);
        if self.truth.idle && machine < self.native && reached && self.is_running(&before.holder) {
            self.truth
                .fail(|| format!("nothing was wrong, and machine {machine} took {before:?}"));
        }
        if before.expires_ms == 0 && replaced.is_some_and(|holder| holder != machine) {
            self.fired("a lease was handed over");
        }
    }

    /// The row that a machine must hold for a plugin's ticks. A node that starts on an empty log
    /// elects on PicoMQ's row until it has seen the dialect.
    fn required(&self, machine: usize, plugin: &str) -> LeaseName {
        match self.plugin_leases.get(plugin) {
            Some(name) => LeaseName::Named(name.clone()),
            None if self.machines[machine].relocated => LeaseName::own_row(),
            None => LeaseName::Shared,
        }
    }

    /// Whether [`Self::required`] is known. Jobs that change leases are judged by their writes.
    fn has_fixed_leases(&self) -> bool {
        self.journal.is_none()
    }

    /// Checks that an Aedile machine holds the lease when it sends a delete.
    pub(crate) fn sends_delete(&mut self, machine: usize) {
        self.needs_lease(machine, "cleaner", "deletes");
    }

    /// Checks that an Aedile machine holds a plugin's lease when it starts a tick.
    pub(crate) fn begins_tick(&mut self, machine: usize, plugin: &str) {
        self.acted(machine, Act::Tick(plugin.to_owned()));
        if self.has_fixed_leases() {
            self.needs_lease(machine, plugin, "begins a tick");
        }
        if machine < self.native {
            self.with_model(|model| model.tick_began(machine, plugin));
        }
    }

    /// Checks that an Aedile machine has no ticks under a lease when it releases it.
    fn released(&mut self, machine: usize, name: &LeaseName) {
        let mut running = ticks::running(machine);
        running.retain(|plugin| self.required(machine, plugin) == *name);
        if self.has_fixed_leases() && !running.is_empty() {
            self.truth
                .fail(|| format!("machine {machine} released its lease while {running:?} ran"));
        }
    }

    fn needs_lease(&mut self, machine: usize, plugin: &str, what: &str) {
        let name = self.required(machine, plugin);
        let site = self.machines[machine].site;
        let holder = self.in_database(site, |world| world.holder_of(&name));
        // An operator's dry runs and removals need no lease.
        if machine > self.native || self.now < self.unjudged || holder == Some(machine) {
            return;
        }
        let (lease, now) =
            self.in_database(site, |server| (server.lease(&name), server.database_ms()));
        self.truth.fail(|| {
            format!("past its authority machine {machine} {what}: {name} is {lease:?} at {now}")
        });
    }
}

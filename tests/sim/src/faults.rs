//! Injects faults into the world, and ends them.

use std::time::Duration;

use crate::clock::YEAR_MS;
use crate::cluster::Order;
use crate::plan::Fault;
use crate::world::{LOST, Link, Server, World, nanos};

impl World {
    pub(crate) fn link_mut(&mut self, machine: usize, server: Server) -> &mut Link {
        let machine = &mut self.machines[machine];
        match server {
            Server::Database => &mut machine.database,
            Server::Lease => &mut machine.lease,
            Server::Bucket => &mut machine.bucket,
        }
    }

    /// Injects a fault and schedules its end.
    pub(crate) fn befall(&mut self, fault: Fault) {
        self.note("befalls", &format!("{fault:?}"));
        if let Fault::Freeze(machine, long)
        | Fault::Cut(machine, _, long)
        | Fault::Lossy(machine, _, long)
        | Fault::Slow(machine, _, long) = fault
        {
            let until = &mut self.machines[machine].disturbed_until;
            *until = (self.now + nanos(long + LOST)).max(*until);
        }
        match fault {
            Fault::Crash(machine, down) => {
                self.fired("crash");
                self.orders.push(Order::Crash(machine));
                self.after(down, move |world| world.orders.push(Order::Revive(machine)));
            }
            Fault::Stop(machine, down) => {
                self.fired("stop");
                self.orders.push(Order::Stop(machine));
                let down = down + Duration::from_secs(3);
                self.after(down, move |world| world.orders.push(Order::Revive(machine)));
            }
            Fault::Freeze(machine, long) => {
                self.fired("freeze");
                self.machines[machine].frozen = true;
                self.after(long, move |world| world.machines[machine].frozen = false);
            }
            Fault::Drift(machine, drift) => {
                self.fired("clock drifts");
                self.machines[machine].reading.set_drift(drift);
            }
            Fault::Step(machine, by_ms) => {
                self.fired("wall clock steps");
                self.machines[machine].reading.step(by_ms);
            }
            Fault::Cut(machine, server, long) => {
                self.link_mut(machine, server).cut = true;
                self.after(long, move |world| {
                    world.link_mut(machine, server).cut = false
                });
            }
            Fault::Lossy(machine, server, long) => {
                self.link_mut(machine, server).lossy = 200;
                self.after(long, move |world| world.link_mut(machine, server).lossy = 0);
            }
            Fault::Slow(machine, server, long) => {
                self.link_mut(machine, server).slow = Duration::from_millis(400);
                self.after(long, move |world| {
                    world.link_mut(machine, server).slow = Duration::ZERO;
                });
            }
            Fault::ReadOnly(long) => {
                self.database.read_only = true;
                let site = self.sites.database;
                self.after(long, move |world| {
                    world.in_database(site, |server| server.database.read_only = false);
                });
            }
            Fault::FailOver(commits) => self.fail_over(commits),
            Fault::Throttle(long) => {
                self.bucket.throttles = 400;
                self.after(long, |world| world.bucket.throttles = 0);
            }
            Fault::Refuse(long) => {
                self.bucket.refuses = 300;
                self.after(long, |world| world.bucket.refuses = 0);
            }
            Fault::WrongBucket(long) => {
                let configure = |world: &mut Self, wrong| {
                    world.bucket.misconfigured = wrong;
                    world.orders.extend((0..world.native).map(Order::Boot));
                };
                configure(self, true);
                self.after(long, move |world| configure(world, false));
            }
            Fault::ClockJump(long) => {
                self.database.off_ms += YEAR_MS;
                // The jump ends the lease before its holder can know.
                self.unjudged = self.now + nanos(long + Duration::from_secs(12));
                self.after(long, |world| world.database.off_ms -= YEAR_MS);
            }
            // The operator's machine schedules these itself.
            Fault::Deploy(_) | Fault::Hold(..) | Fault::Command(..) => {}
            Fault::Down(long) => {
                self.bucket.down = true;
                self.after(long, |world| world.bucket.down = false);
            }
        }
    }

    fn fail_over(&mut self, commits: usize) {
        if !self.database.fail_over(commits) {
            return;
        }
        self.fired("commits forgotten");
        self.failovers += 1;
        let last = self.database.tables.last();
        self.truth.forgotten(last, &self.bucket);
        self.revoked();
        // PicoMQ nodes do not detect lost commits, so an operator restarts them.
        self.orders.push(Order::Boot(self.native));
    }
}

//! The machines of a simulated cluster, and the loop that drives them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_engine::Engine;
use aedile_lease::simulation::server::route;
use tokio_util::sync::CancellationToken;

use crate::clock::{MachineClock, Reading};
use crate::leases::LeaseLink;
use crate::machine::{Turn, Up};
use crate::node::{self, Config, LogLink, Window};
use crate::plan::Plan;
use crate::random::Random;
use crate::sites::Site;
use crate::world::{Event, Link, Machine, Nanos, Port, Shared, World};
use crate::{application, bucket, commands, native, operator, ticks};

/// A lifecycle command for the machine with the given index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// Start the process, or restart it if it is running.
    Boot(usize),
    /// Start the process unless it is running.
    Revive(usize),
    /// Kill everything that runs on the machine.
    Crash(usize),
    /// Ask the process to stop gracefully.
    Stop(usize),
}

/// The process on one machine.
pub(crate) struct Host {
    pub(crate) up: Option<Up>,
    /// Whether the machine has a runnable task.
    pub(crate) ready: bool,
    /// Whether the machine crashed or was asked to stop.
    pub(crate) down: bool,
    pub(crate) clock: SharedClock,
    pub(crate) window: Window,
    pub(crate) stop: CancellationToken,
}

impl Host {
    pub(crate) fn crash(&mut self) {
        self.window.close();
        self.up = None;
        self.ready = false;
        self.down = true;
    }
}

/// The Aedile nodes' machines, followed by PicoMQ's and the operator's.
pub(crate) struct Cluster {
    pub(crate) plan: Plan,
    pub(crate) shared: Arc<Shared>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) engine: Arc<Engine>,
    /// The database URLs of the programs that a script has launched.
    pub(crate) routes: BTreeSet<String>,
    random: Random,
    /// Whether the operator has confirmed that the store belongs to this cluster.
    pub(crate) confirmed: bool,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (machine, host) in self.hosts.iter_mut().enumerate() {
            host.crash();
            route(&node::url(machine), None);
        }
        for url in &self.routes {
            route(url, None);
            aedile_log::route(url, None);
        }
        aedile_app_db::simulation::route(None);
        aedile_outbound::http::simulation::route(None);
        aedile_storage::route(None);
        aedile_engine::route(None);
    }
}

impl Cluster {
    /// Creates the machines and schedules their start. If `verbose` is true, prints every event.
    pub(crate) fn new(plan: Plan, engine: Arc<Engine>, verbose: bool) -> Self {
        ticks::listen();
        let mut random = Random::new(plan.seed ^ 0xa11c_e5ed);
        let mut world = World::new(&plan, random.fork());
        world.verbose = verbose;
        let readings: Vec<Arc<Reading>> = (0..plan.nodes + 2)
            .map(|_| {
                let boot = random.between(Duration::from_secs(60), Duration::from_secs(90_000));
                Arc::new(Reading::new(boot, random.draw()))
            })
            .collect();
        for reading in &readings {
            world.machines.push(Machine {
                reading: reading.clone(),
                database: Link::default(),
                lease: Link::default(),
                bucket: Link::default(),
                site: Site::First,
                address: None,
                mount: None,
                frozen: false,
                disturbed_until: 0,
                starts: 0,
                relocated: false,
            });
        }
        // Boot the PicoMQ node before the Aedile nodes, because it creates the log.
        world
            .orders
            .extend((0..readings.len()).rev().map(Order::Boot));
        for (at, fault) in plan.faults.clone() {
            world.after(at, move |world| world.befall(fault));
        }
        let shared = Arc::new(Shared::new(world));
        let hosts = readings
            .into_iter()
            .enumerate()
            .map(|(machine, reading)| Host {
                up: None,
                ready: false,
                down: true,
                clock: Arc::new(MachineClock {
                    reading,
                    shared: shared.clone(),
                    machine,
                }),
                window: Window::default(),
                stop: CancellationToken::new(),
            });
        Self {
            hosts: hosts.collect(),
            shared,
            plan,
            engine,
            random,
            routes: BTreeSet::new(),
            confirmed: false,
        }
    }

    pub(crate) fn port(&self, machine: usize) -> Port {
        Port {
            shared: self.shared.clone(),
            machine,
        }
    }

    /// Processes events until simulated time reaches `end`.
    pub(crate) fn until(&mut self, end: Nanos) -> Result<(), String> {
        loop {
            let orders = std::mem::take(&mut self.shared.lock().orders);
            orders.into_iter().for_each(|order| self.obey(order));
            self.go_on()?;
            let mut world = self.shared.lock();
            if let Some(failure) = world.truth.failure.take() {
                return Err(failure);
            }
            if !world.orders.is_empty() {
                continue;
            }
            match world.next(end) {
                None => {
                    world.advance(end);
                    return Ok(());
                }
                Some(Event::Wake(machine, waker)) => world.wakes.push((machine, waker)),
                Some(Event::Act(act)) => act(&mut world),
            }
            let wakes = std::mem::take(&mut world.wakes);
            drop(world);
            for (machine, waker) in wakes {
                waker.wake();
                self.hosts[machine].ready = true;
            }
        }
    }

    /// Runs every ready machine until its tasks are blocked.
    fn go_on(&mut self) -> Result<(), String> {
        for machine in 0..self.hosts.len() {
            let host = &mut self.hosts[machine];
            if !host.ready || self.shared.lock().machines[machine].frozen {
                continue;
            }
            host.ready = false;
            let mut turn = None;
            let begun = ticks::begun(machine, || turn = host.up.as_mut().map(Up::run));
            match turn {
                Some(Turn::Strayed) => {
                    return Err(format!("machine {machine} ran something on another thread"));
                }
                Some(Turn::Exited) => host.crash(),
                Some(Turn::Blocked) | None => {}
            }
            for plugin in begun {
                self.shared.lock().begins_tick(machine, &plugin);
            }
            for line in ticks::probe_lines() {
                let mut world = self.shared.lock();
                let now = Duration::from_nanos(world.now);
                if let Some(journal) = &mut world.journal {
                    journal.logged(now, machine, &line);
                }
                world.note(
                    if line.is_dry { "dry" } else { "tick" },
                    &(machine, &line.text),
                );
                world.with_model(|model| model.probe_logged(machine, &line.text));
            }
        }
        Ok(())
    }

    pub(crate) fn obey(&mut self, order: Order) {
        match order {
            Order::Crash(machine) => self.hosts[machine].crash(),
            Order::Stop(machine) => {
                self.hosts[machine].stop.cancel();
                self.hosts[machine].down = true;
                self.hosts[machine].ready = true;
            }
            Order::Boot(machine) => self.boot(machine),
            Order::Revive(machine) if self.hosts[machine].down => self.boot(machine),
            Order::Revive(_) => {}
        }
    }

    /// Makes a machine ready for a new process.
    pub(crate) fn reset(&mut self, machine: usize) {
        let host = &mut self.hosts[machine];
        host.crash();
        self.shared.lock().boots(machine);
        host.window = Window::default();
        host.stop = CancellationToken::new();
        host.ready = true;
        host.down = false;
    }

    /// Lets every process reach its simulated database at `url`, the stores and the engine.
    pub(crate) fn route(&mut self, url: &str) {
        let shared = self.shared.clone();
        self.routes.insert(url.to_owned());
        aedile_log::route(url, Some(Arc::new(LogLink(shared.clone()))));
        route(url, Some(Arc::new(LeaseLink(shared.clone()))));
        aedile_app_db::simulation::route(Some(application::connector(shared.clone())));
        aedile_outbound::http::simulation::route(Some(crate::effects::receiver(shared.clone())));
        aedile_storage::route(Some(bucket::transport(move || shared.caller())));
        aedile_engine::route(Some(Engine::clone(&self.engine)));
    }

    fn boot(&mut self, machine: usize) {
        let (seed, port) = (self.random.draw(), self.port(machine));
        self.reset(machine);
        if machine > self.plan.nodes && self.plan.setup.is_some() {
            self.route(&node::url(machine));
        }
        let host = &mut self.hosts[machine];
        let (clock, stop, plan) = (host.clock.clone(), host.stop.clone(), self.plan.clone());
        host.up = Some(if machine == plan.nodes {
            Up::boot(native::run(port, clock, plan, seed, stop))
        } else if machine > plan.nodes {
            match plan.setup {
                Some(setup) => Up::boot(commands::run(port, clock, setup)),
                None => Up::boot(operator::run(port, clock, plan.faults)),
            }
        } else {
            let config = Config {
                name: node::name(machine),
                plan,
                engine: self.engine.clone(),
                seed,
                confirm_empty_store: self.confirmed,
            };
            Up::boot(node::run(port, clock, config, host.window.clone(), stop))
        });
    }
}

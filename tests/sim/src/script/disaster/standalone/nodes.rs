//! Starts and stops nodes, runs commands, and causes the troubles that accompany other actions.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_log::RunRecord;
use serde_json::Value;

use super::checks::{OWN_NODES, PROMPTLY};
use super::{GUEST, Jobs, NODES};
use crate::jobs::secs;
use crate::plan::Fault;
use crate::script::{Process, Site};
use crate::world::nanos;
use crate::{bucket, node};

/// The longest outage of the store. A record that is not refreshed expires within it.
const OUTAGE: Duration = secs(130);

/// The database and the store that a process is given.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) database: Site,
    pub(super) store: Site,
}

/// An everyday event, which must not change what a node may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    Nothing,
    StoreOutage,
    StepDown,
    Crash,
    RollingRestart,
    /// All nodes stop for a few seconds.
    Restart,
}

/// Splits a command line at spaces, except within single quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (part, is_quoted) in line.split('\'').zip([false, true].into_iter().cycle()) {
        if is_quoted {
            words.push(part.to_owned());
        } else {
            words.extend(part.split_whitespace().map(str::to_owned));
        }
    }
    words
}

/// Commands.
impl Jobs<'_> {
    /// The selected database and store. Outside [`Self::at`], they are the cluster's.
    pub(super) fn home(&mut self) -> Target {
        Target {
            database: self.sim().database(),
            store: self.sim().store(),
        }
    }

    /// A database and a store that the cluster does not use. They may have old contents.
    pub(super) fn spare(&mut self) -> Target {
        let next = |site: Site| Site::ALL[(site as usize + 1) % Site::ALL.len()];
        let home = self.home();
        Target {
            database: next(home.database),
            store: next(home.store),
        }
    }

    pub(super) fn select(&mut self, target: Target) {
        self.sim().use_database(target.database);
        self.sim().select_store(target.store);
    }

    pub(super) fn at<T>(&mut self, target: Target, act: impl FnOnce(&mut Self) -> T) -> T {
        let home = self.home();
        self.select(target);
        let result = act(self);
        self.select(home);
        result
    }

    pub(super) fn spawn(&mut self, machine: usize, line: &str) -> Process {
        let (target, url) = (self.home(), self.scenario.url());
        self.note(format!("machine {machine} runs `{line}` on {target:?}"));
        let variables = BTreeMap::from([
            ("AEDILE_ADMIN", "off".to_owned()),
            ("AEDILE_STORAGE", bucket::uri(target.store.bucket())),
        ]);
        let mut arguments = words(line);
        if let Some(file) = &self.config {
            arguments.push(format!("--config={}", file.path().display()));
        }
        self.sim().execute(machine, &url, arguments, variables)
    }

    /// Runs a command, and returns its exit code and all its output as one line.
    pub(super) fn attempt(&mut self, line: &str) -> (u8, String) {
        let operator = self.sim().operator();
        let process = self.spawn(operator, line);
        self.sim().wait_until(line, |_| process.code().is_some());
        let output = self.sim().output(&process);
        (
            process.code().expect("an exit code"),
            output.split_whitespace().collect::<Vec<_>>().join(" "),
        )
    }

    /// Runs a command with `--json`, whatever its exit code.
    pub(super) fn json(&mut self, line: &str) -> Value {
        let operator = self.sim().operator();
        let process = self.spawn(operator, &format!("{line} --json"));
        let sim = self.sim();
        sim.wait_until(line, |_| process.code().is_some());
        let json = serde_json::from_str(&process.stdout());
        json.unwrap_or_else(|_| panic!("`{line}` printed no JSON: {}", sim.output(&process)))
    }

    /// A job's entries, oldest first.
    pub(super) fn history(&mut self, job: &str) -> Vec<RunRecord> {
        let mut entries = self.sim().runs();
        entries.retain(|entry| entry.plugin == job);
        entries
    }

    pub(super) fn aedile(&mut self, expected: u8, line: &str) -> String {
        let (code, output) = self.attempt(line);
        assert_eq!(code, expected, "the exit code of `{line}`: {output}");
        output
    }
}

/// Nodes.
impl Jobs<'_> {
    fn boot_as(&mut self, machine: usize, name: &str, flags: &str) {
        let ttl = self.sim().0.plan.ttl.as_secs();
        self.spawn(machine, &format!("run --node {name} --ttl {ttl}s {flags}"));
    }

    /// Starts a node. It kills the one that runs on that machine.
    pub(super) fn boot(&mut self, machine: usize) {
        self.boot_as(machine, &node::name(machine), "");
    }

    pub(super) fn boot_all(&mut self) {
        OWN_NODES.for_each(|machine| self.boot(machine));
    }

    /// Starts or restarts the guest. On another database, it may have the name of an own node.
    pub(super) fn boot_guest(&mut self, target: Target) {
        let reuses_name = target.database != self.home().database && self.chance(400);
        let name = node::name(if reuses_name { 0 } else { GUEST });
        let flags = if self.chance(500) { "--standalone" } else { "" };
        self.at(target, |jobs| jobs.boot_as(GUEST, &name, flags));
    }

    /// Starts the own nodes, and waits until one leads.
    pub(super) fn start(&mut self) {
        self.boot_all();
        self.sim().leader();
        self.advance(secs(2));
    }

    pub(super) fn crash(&mut self) {
        self.note("the nodes crash".to_owned());
        OWN_NODES.for_each(|machine| self.sim().crash(machine));
        // Requests that were on their way still arrive.
        self.advance(secs(1));
    }

    pub(super) fn terminate(&mut self, machines: impl IntoIterator<Item = usize>) {
        let machines = Vec::from_iter(machines);
        self.note(format!("machines {machines:?} stop"));
        let sim = self.sim();
        machines.iter().for_each(|machine| sim.stop(*machine));
        sim.wait_until("the nodes have stopped", |sim| {
            !machines.iter().any(|machine| sim.is_up(*machine))
        });
    }

    /// Stops the own nodes while one leads, so that it takes a last backup.
    pub(super) fn stop(&mut self) {
        self.sim().leader();
        self.advance(secs(1));
        self.terminate(OWN_NODES);
        self.advance(secs(1));
    }

    /// Makes every store fail, and returns for how long.
    pub(super) fn begin_outage(&mut self, least: Duration) -> Duration {
        let longest = self.pick(&[least + secs(30), OUTAGE]);
        let length = self.scenario.random.between(least, longest);
        self.sim().inject(Fault::Down(length));
        length
    }

    /// Waits until no write is on its way. Nothing can stop one that has passed its checks.
    pub(super) fn await_idle_store(&mut self) {
        const IDLE: u64 = nanos(Duration::from_millis(100));
        self.sim().wait_until("the store is idle", |sim| {
            let world = sim.0.shared.lock();
            world.now > world.bucket.last_request + IDLE
        });
    }

    pub(super) fn pick_trouble(&mut self) -> Trouble {
        use Trouble::{Crash, Nothing, Restart, RollingRestart, StepDown, StoreOutage};
        self.pick(&[
            Nothing,
            StoreOutage,
            StepDown,
            Crash,
            RollingRestart,
            Restart,
        ])
    }

    /// Causes a trouble, and checks that these jobs tick through an outage, and after the others.
    pub(super) fn endure(&mut self, trouble: Trouble, jobs: &[&str]) {
        self.note(format!("{trouble:?}"));
        match trouble {
            Trouble::Nothing => self.pause(secs(20)),
            Trouble::StoreOutage => {
                let end = self.now() + nanos(self.begin_outage(secs(5)));
                while self.now() < end {
                    self.advance(secs(1));
                    self.assert_ticks("C1: an unreachable store has stopped a job", jobs, PROMPTLY);
                }
            }
            // It is refused while nobody leads.
            Trouble::StepDown => drop(self.attempt("lease step-down --cool-down 1s")),
            Trouble::Crash => {
                let holder = self.sim().0.shared.lock().holder();
                self.boot(holder.filter(|machine| *machine < NODES).unwrap_or(0));
            }
            Trouble::RollingRestart => {
                for machine in OWN_NODES {
                    self.terminate([machine]);
                    self.boot(machine);
                    self.pause(secs(5));
                }
            }
            Trouble::Restart => {
                self.terminate(OWN_NODES);
                self.pause(secs(20));
                self.boot_all();
            }
        }
        self.assert_ticks(
            &format!("a job has stopped after {trouble:?}"),
            jobs,
            PROMPTLY,
        );
    }
}

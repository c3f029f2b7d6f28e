//! C3: a dump that is older than the backups is loaded.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_storage::ARCHIVE_PREFIX;

use super::checks::{EVENTUALLY, NOTICE, OWN_NODES, PROMPTLY, UNSAFE};
use super::nodes::Trouble;
use super::{BYSTANDER, JOB, Jobs};
use crate::acts::Act;
use crate::jobs::secs;
use crate::world::{Nanos, nanos};

/// What the backups have, and a restore must return.
pub(super) struct Newest {
    kept: BTreeMap<String, Vec<u8>>,
    is_enabled: bool,
}

impl Newest {
    pub(super) fn archive(jobs: &mut Jobs<'_>) -> Self {
        jobs.aedile(0, "backup now");
        jobs.await_idle_store();
        Self {
            kept: jobs.kept(),
            is_enabled: jobs
                .sim()
                .newest(JOB)
                .expect("a revision")
                .record
                .spec
                .enabled,
        }
    }
}

impl Jobs<'_> {
    pub(super) fn load_old_dump(&mut self) {
        let dump = self.sim().dump();
        match self.scenario.random.below(3) {
            0 => self.write(100),
            1 => self.swap(),
            _ => drop(self.aedile(0, "plugin disable job --wait")),
        }
        self.pause(secs(10));
        let newest = Newest::archive(self);
        if self.chance(400) {
            self.note(format!("a dump of row {} is loaded", dump.tables.last()));
            self.sim().load(&dump);
            self.run_outdated(&newest, NOTICE);
            return self.fired("C3: a dump was loaded under running nodes");
        }
        if self.chance(600) {
            self.stop();
        } else {
            self.crash();
        }
        self.sim().load(&dump);
        self.boot_all();
        self.run_outdated(&newest, Duration::ZERO);
        self.fired("C3: nodes started on an old dump");
    }

    /// Checks that the nodes do nothing once they can know, and then lets the operator decide.
    pub(super) fn run_outdated(&mut self, newest: &Newest, grace: Duration) {
        let loaded = self.now();
        self.advance(secs(12));
        let trouble = self.pick_trouble();
        // An operator's change would make the database a fork.
        if trouble != Trouble::StepDown {
            self.endure(trouble, &[]);
            self.advance(secs(12));
        }
        if trouble == Trouble::StoreOutage {
            self.fired("C3: an old dump ran nothing while the store was down");
        }
        self.assert_outdated_idle(newest, loaded, grace);
        let (_, status) = self.attempt("status");
        for command in ["restore --yes", "store confirm"] {
            assert!(
                status.contains(command),
                "C3: the status does not name `{command}`: {status}"
            );
        }
        self.aedile(UNSAFE, "check");
        let refused = self.pick(&["backup now", "run --until-idle --node pass"]);
        self.assert_refuses("C3", refused);

        let is_stopped = self.chance(750);
        if is_stopped {
            self.terminate(OWN_NODES);
        }
        self.assert_outdated_idle(newest, loaded, grace);
        if is_stopped && self.chance(700) {
            self.repair(newest);
        } else {
            let before = self.kept();
            self.aedile(0, "store confirm");
            if is_stopped {
                self.boot_all();
            }
            self.assert_ticks(
                "C3: a confirmed database runs nothing",
                &[BYSTANDER],
                EVENTUALLY,
            );
            // C2 lets the nodes add a revision for a decision that they know to be lost.
            let after = self.kept();
            assert!(
                before
                    .iter()
                    .all(|(key, value)| after.get(key) == Some(value)),
                "C3: a confirmation has changed the job"
            );
            if !grace.is_zero() {
                // Until every node has recorded its loss, there may be no wait to end.
                self.advance(NOTICE);
                self.aedile(0, "plugin enable job");
            }
            self.fired("C3: an old dump was kept");
        }
        self.assert_running("C3: the operator's choice has not resumed a job", PROMPTLY);
        self.assert_sound();
    }

    fn assert_outdated_idle(&self, newest: &Newest, loaded: Nanos, grace: Duration) {
        let violation = "C3: a node has acted on an outdated database";
        self.assert_never(violation, OWN_NODES, loaded, |act| match act {
            Act::Append(_) => true,
            Act::Write(key) => key.starts_with(ARCHIVE_PREFIX),
            Act::Tick(plugin) => plugin == JOB && !newest.is_enabled,
            Act::Lead => false,
        });
        self.assert_never(violation, OWN_NODES, loaded + nanos(grace), |act| {
            act.is_job() || act.is_change()
        });
    }

    fn repair(&mut self, newest: &Newest) {
        let since = self.now();
        self.aedile(0, "restore --yes");
        assert!(
            self.kept() == newest.kept,
            "C3: the restore lacks revisions or keys"
        );
        self.aedile(0, "store confirm");
        self.boot_all();
        self.assert_ticks(
            "C3: a restored database runs nothing",
            &[BYSTANDER],
            PROMPTLY,
        );
        if !newest.is_enabled {
            self.advance(secs(6));
            self.assert_never("R1: a disabled job has run", OWN_NODES, since, |act| {
                act.is_tick_of(JOB)
            });
            self.aedile(0, "plugin enable job");
            self.fired("C3: a job stayed disabled through an old dump");
        }
        self.fired("C3: an old dump was restored");
    }
}

//! C2: the database fails over to a standby that lacks its last rows.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_state::Command;

use super::checks::{NOTICE, OWN_NODES, PROMPTLY};
use super::nodes::Trouble;
use super::old_dumps::Newest;
use super::{BYSTANDER, JOB, Jobs};
use crate::jobs::secs;
use crate::script::Dump;
use crate::world::nanos;

const DISABLE: &str = "plugin disable job";

impl Jobs<'_> {
    pub(super) fn lose_commits(&mut self) {
        self.pause(secs(10));
        let outage = self.chance(250).then(|| self.begin_outage(secs(30)));
        let outage_end = self.now() + nanos(outage.unwrap_or_default());
        let standby = self.sim().dump();
        let decision = self.commit_unreplicated();
        if outage.is_none() {
            self.await_idle_store();
        }
        if self.archived_row() > standby.tables.last() {
            return self.lose_archived_commits(&standby);
        }

        let (failed_over, records) = (self.now(), self.recorded_losses());
        self.note(format!("a failover to row {}", standby.tables.last()));
        self.sim().fail_over_to(&standby);
        if self.chance(250) {
            // The log is as long as before when the nodes next read it.
            self.write(100);
            self.fired("C2: other rows replaced the lost ones");
        }
        self.advance(NOTICE);
        let unaffected: &[&str] = match decision {
            Some(_) => &[BYSTANDER],
            None => &[JOB, BYSTANDER],
        };
        self.assert_ticks("C2: a failover has stopped a job", unaffected, PROMPTLY);
        assert!(
            !self.recorded_losses().is_subset(&records),
            "C2: the loss is not recorded"
        );
        if outage.is_some() {
            self.advance(Duration::from_nanos(outage_end.saturating_sub(self.now())));
            self.fired("C2: commits were lost while the store was down");
        }
        let trouble = self.pick_trouble();
        self.endure(trouble, unaffected);

        if let Some(decision) = decision {
            self.advance(secs(6));
            let grace = if decision == DISABLE {
                Duration::ZERO
            } else {
                NOTICE
            };
            self.assert_never(
                "C2: a job has not waited for a lost decision",
                OWN_NODES,
                failed_over + nanos(grace),
                |act| act.is_tick_of(JOB),
            );
            self.aedile(0, "plugin enable job");
            self.assert_running("C2: the operator cannot end the wait", PROMPTLY);
            self.fired(match trouble {
                Trouble::Restart | Trouble::RollingRestart => "C2: a job waited through a restart",
                _ => "C2: a job waited for a lost decision",
            });
        } else {
            self.fired("C2: jobs resumed without an operator");
        }
        self.assert_sound();
    }

    /// Appends rows, and waits until the nodes know them. Returns the decision among them, if any.
    fn commit_unreplicated(&mut self) -> Option<String> {
        let draw = self.scenario.random.draw();
        self.insert(Command::PutKv {
            key: "aedile/kv/job/last".to_owned(),
            value: draw.to_be_bytes().into(),
        });
        // `set` reads the module.
        let has_store = !self.sim().0.shared.lock().bucket.down;
        let decision = match self.scenario.random.below(4) {
            0 => Some(DISABLE.to_owned()),
            1 if has_store => Some(format!(
                "plugin set job --plugin-config {{\"draw\":{}}}",
                draw as u32
            )),
            _ => None,
        };
        if let Some(line) = &decision {
            self.aedile(0, line);
        }
        let last = self.sim().last_row();
        self.sim()
            .wait_until("the nodes have read the rows", |sim| {
                let mut nodes = OWN_NODES.map(|machine| sim.0.hosts[machine].window.look());
                nodes.all(|node| node.is_some_and(|node| node.log.view().index >= last))
            });
        let lag = self.pick(&[secs(0), secs(1), secs(8)]);
        self.pause(lag);
        decision
    }

    /// A backup has some of the rows, so the standby is an old dump.
    fn lose_archived_commits(&mut self, standby: &Dump) {
        let newest = Newest::archive(self);
        self.note(format!("a failover to row {}", standby.tables.last()));
        self.sim().fail_over_to(standby);
        self.run_outdated(&newest, NOTICE);
        self.fired("C3: a failover lost rows that a backup has");
    }

    /// The keys in which nodes have recorded losses.
    fn recorded_losses(&mut self) -> BTreeSet<String> {
        let state = self.sim().state();
        let records = state.kv_scan("aedile/lost-commits/", None);
        records.map(|(key, _)| key.to_owned()).collect()
    }
}

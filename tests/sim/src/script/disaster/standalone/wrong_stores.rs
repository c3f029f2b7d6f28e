//! C1: a node has the cluster's database, but another store.

use std::time::Duration;

use aedile_state::Command;
use aedile_storage::{CLUSTER_ID_KEY, PRESENCE_KEY};

use super::checks::{EVENTUALLY, OWN_NODES, PROMPTLY};
use super::nodes::Target;
use super::{BYSTANDER, GUEST, JOB, Jobs};
use crate::jobs::secs;
use crate::script::{Dump, Files};

/// The database's note that its store has the id.
const STORE_ID_KEY: &str = "aedile/store-id";
/// The manual's interval between a node's reads of the id, and the time to give up a lease.
const NEXT_READ: Duration = secs(15 + 5);
/// Until the nodes have reported two refreshes, the manual cannot tell a copy at the same address
/// from the store.
const TWO_REFRESHES: Duration = secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrong {
    Empty,
    /// Another standalone cluster's.
    Foreign,
    /// A copy that lacks the newest backups.
    Stale,
}

impl Jobs<'_> {
    /// Fills the spare store, and returns it with the cluster's database.
    fn prepare_store(&mut self, wrong: Wrong) -> Target {
        self.note(format!("the spare store is {wrong:?}"));
        let spare = self.spare();
        self.at(spare, |jobs| jobs.sim().load_files(&Files::default()));
        match wrong {
            Wrong::Empty => {}
            Wrong::Foreign => self.at(spare, |jobs| {
                jobs.sim().load(&Dump::default());
                jobs.aedile(0, "run --standalone --until-idle --node foreign");
            }),
            Wrong::Stale => {
                self.sim().copy_store(spare.store);
                self.swap();
                self.aedile(0, "backup now");
            }
        }
        Target {
            store: spare.store,
            ..self.home()
        }
    }

    /// Leaves the database and both stores as release 0.1.3 would have.
    fn remove_ids(&mut self, other: Target) {
        self.note("the ids are removed".to_owned());
        self.insert(Command::DeleteKv {
            key: STORE_ID_KEY.to_owned(),
        });
        for node in self.sim().0.shared.lock().database.nodes.values_mut() {
            if let Some(heartbeat) = node.status.as_object_mut() {
                heartbeat.remove("presence");
            }
        }
        for key in [CLUSTER_ID_KEY, PRESENCE_KEY] {
            self.scenario.picomq.store(key, None);
            self.at(other, |jobs| jobs.scenario.picomq.store(key, None));
        }
    }

    pub(super) fn run_with_wrong_store(&mut self) {
        let wrong = self.pick(&[Wrong::Empty, Wrong::Foreign, Wrong::Stale]);
        let mut target = self.prepare_store(wrong);
        let lacks_id = self.chance(350);
        let mount = self.chance(500).then_some(target.store);
        if wrong == Wrong::Stale && mount.is_some() && !lacks_id {
            self.advance(TWO_REFRESHES);
        }
        let starts_first = lacks_id || self.chance(300);
        if starts_first {
            self.stop();
        }
        if lacks_id {
            self.remove_ids(target);
        }
        if mount.is_some() {
            target = self.home();
            self.fired("C1: a wrong store had the right address");
        }
        self.sim().mount(GUEST, mount);

        let (since, violation) = (
            self.now(),
            format!("C1: a node has acted with a store that is {wrong:?}"),
        );
        self.boot_guest(target);
        self.advance(secs(5));
        if starts_first {
            let longest = self.pick(&[PROMPTLY, EVENTUALLY]);
            self.pause(longest);
            self.assert_guest_idle(&violation, since);
            self.boot_all();
        }
        self.assert_running("C1: another node's store has stopped a job", PROMPTLY);
        let trouble = self.pick_trouble();
        self.endure(trouble, &[JOB, BYSTANDER]);
        self.terminate([GUEST]);
        self.assert_guest_idle(&violation, since);
        self.sim().mount(GUEST, None);

        let claim = match wrong {
            Wrong::Empty | Wrong::Foreign => self.pick(&["backup now", "store confirm"]),
            // An operator may accept the loss of the newest backups.
            Wrong::Stale => "backup now",
        };
        let operator = self.sim().operator();
        self.sim().mount(operator, mount);
        self.at(target, |jobs| jobs.assert_refuses("C1", claim));
        self.sim().mount(operator, None);

        self.assert_has_id();
        self.assert_sound();
        self.fired(match (wrong, lacks_id) {
            (Wrong::Empty, false) => "C1: a node had an empty store",
            (Wrong::Foreign, false) => "C1: a node had another cluster's store",
            (Wrong::Stale, false) => "C1: a node had a stale store",
            (Wrong::Empty, true) => "C1: an empty store did not get the first id",
            (Wrong::Foreign, true) => "C1: another cluster's store did not get the first id",
            (Wrong::Stale, true) => "C1: a stale store did not get the first id",
        });
    }

    fn assert_has_id(&self) {
        let id = (self.scenario.picomq).bucket(|bucket| bucket.get(CLUSTER_ID_KEY).cloned());
        assert!(id.is_some(), "C1: the cluster's store has not got its id");
    }

    /// The store's address leads to another one for a while, under the leader or all nodes.
    pub(super) fn lose_mount(&mut self) {
        let wrong = self.pick(&[Wrong::Empty, Wrong::Foreign]);
        let target = self.prepare_store(wrong);
        let leader = self.sim().leader();
        let machines = self.pick(&[leader..leader + 1, OWN_NODES]);
        let before = self.at(target, |jobs| jobs.sim().files());
        self.pause(secs(30));
        self.await_idle_store();
        self.note(format!("machines {machines:?} lose their mount"));
        for machine in machines.clone() {
            self.sim().mount(machine, Some(target.store));
        }
        self.advance(NEXT_READ);
        let since = self.now();
        if machines != OWN_NODES {
            self.assert_running("C1: the node with the store has not taken over", PROMPTLY);
        }
        self.pause(secs(40));
        self.assert_never(
            "C1: a node has acted after losing its store",
            machines,
            since,
            |_| true,
        );
        assert!(
            self.at(target, |jobs| jobs.sim().files()) == before,
            "C1: a node has written to a store that is {wrong:?}"
        );
        self.note("the mount returns".to_owned());
        OWN_NODES.for_each(|machine| self.sim().mount(machine, None));
        self.advance(NEXT_READ);
        self.assert_running("C1: the store's return has not resumed a job", PROMPTLY);
        self.assert_sound();
        self.fired("C1: running nodes lost their store");
    }
}

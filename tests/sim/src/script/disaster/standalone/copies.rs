//! C4: the database is copied, replaced by a restored one, or moved.

use super::checks::{EVENTUALLY, PROMPTLY};
use super::nodes::{Target, Trouble};
use super::{BYSTANDER, GUEST, JOB, Jobs};
use crate::jobs::secs;
use crate::script::Dump;

/// The commands that would make a database the store's owner.
const CLAIMS: [&str; 3] = [
    "backup now",
    "store confirm",
    "run --until-idle --node pass",
];

impl Jobs<'_> {
    fn spare_database(&mut self) -> Target {
        Target {
            database: self.spare().database,
            ..self.home()
        }
    }

    /// A staging node gets a copy of the database, and keeps the original's store.
    pub(super) fn run_copy(&mut self) {
        // With backups, the copy is soon outdated too, and C3 alone would stop it.
        let has_backups = self.chance(300);
        if !has_backups {
            self.aedile(0, "plugin disable backup --wait");
        }
        let copy = self.spare_database();
        self.sim().copy_database(copy.database);
        if self.chance(500) {
            self.at(copy, |jobs| jobs.aedile(0, "plugin enable backup"));
        }
        let since = self.now();
        self.boot_guest(copy);
        self.advance(secs(5));
        for _ in 0..2 {
            self.trouble_original(copy);
            self.assert_guest_idle("C4: a copy has acted beside its original", since);
        }
        let claim = self.pick(&CLAIMS);
        self.at(copy, |jobs| jobs.assert_refuses("C4", claim));
        self.terminate([GUEST]);
        self.assert_guest_idle("C4: a copy has acted beside its original", since);
        if !has_backups {
            self.aedile(0, "plugin enable backup");
        }
        self.assert_running("C4: a copy has displaced its original", PROMPTLY);
        self.assert_sound();
    }

    fn trouble_original(&mut self, copy: Target) {
        if self.chance(120) {
            let outage = self.begin_outage(secs(60));
            self.boot_guest(copy);
            self.advance(outage + secs(40));
            return self.fired("C4: a copy started while the store was down");
        }
        let trouble = self.pick_trouble();
        self.endure(trouble, &[JOB, BYSTANDER]);
        self.pause(secs(50));
        self.fired(match trouble {
            Trouble::Nothing => "C4: a copy waited beside its original",
            Trouble::StoreOutage => "C4: a copy waited through an outage of the store",
            Trouble::StepDown | Trouble::Crash => "C4: a copy waited through a change of leader",
            Trouble::RollingRestart | Trouble::Restart => "C4: a copy waited through a restart",
        });
    }

    /// The backups are restored into another database, and a node then starts on the old one.
    pub(super) fn replace_database(&mut self) {
        if self.chance(700) {
            self.stop();
        } else {
            self.aedile(0, "backup now");
            self.crash();
        }
        let (old, successor, expected) = (self.home(), self.spare_database(), self.kept());
        self.select(successor);
        self.sim().load(&Dump::default());
        self.aedile(0, "restore --yes");
        assert!(
            self.kept() == expected,
            "the restore lacks revisions or keys"
        );
        self.aedile(0, "store confirm");

        let since = self.now();
        if self.chance(500) {
            self.boot_guest(old);
            self.pause(EVENTUALLY);
            self.boot_all();
            self.fired("C4: an old database started before its successor");
        } else {
            self.start();
            self.boot_guest(old);
            self.fired("C4: an old database started beside its successor");
        }
        self.assert_running("C4: a confirmed successor does not run", PROMPTLY);
        let trouble = self.pick_trouble();
        self.endure(trouble, &[JOB, BYSTANDER]);
        let claim = self.pick(&CLAIMS);
        self.at(old, |jobs| jobs.assert_refuses("C4", claim));
        self.terminate([GUEST]);
        self.assert_guest_idle("C4: an old database has acted after its successor", since);
        self.assert_sound();
    }

    /// The database, the store or both get a new address while no node runs.
    pub(super) fn relocate(&mut self) {
        let limit = if self.chance(750) {
            self.stop();
            PROMPTLY
        } else {
            self.crash();
            self.fired("C4: a crashed cluster was moved");
            EVENTUALLY
        };
        let (old, spare) = (self.home(), self.spare());
        let (new, event) = self.pick(&[
            (
                Target {
                    store: old.store,
                    ..spare
                },
                "C4: the database was moved",
            ),
            (
                Target {
                    store: spare.store,
                    ..old
                },
                "C1: the store was moved",
            ),
            (spare, "C1: the database and the store were moved together"),
        ]);
        self.sim().copy_database(new.database);
        self.sim().copy_store(new.store);
        self.select(new);
        self.boot_all();
        self.assert_running("C1, C4: a moved cluster does not run", limit);
        // A copy of both cannot be detected.
        let shares_one = new.database == old.database || new.store == old.store;
        if shares_one && self.chance(500) {
            let since = self.now();
            self.boot_guest(old);
            self.advance(secs(5));
            let trouble = self.pick_trouble();
            self.endure(trouble, &[JOB, BYSTANDER]);
            self.terminate([GUEST]);
            self.assert_guest_idle("C1, C4: a node has acted at the old address", since);
            self.fired("C4: a node kept the old address after a move");
        }
        self.assert_sound();
        self.fired(event);
    }
}

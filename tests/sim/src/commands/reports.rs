//! Holds the cluster to what the commands have printed: D3, D5, D8 and D9.

use aedile_ops::Report;
use aedile_ops::rollout::{Progress, Rollout, Verdict};

use super::model::LOG_DELAY;
use super::revisions::Variant;
use super::{Command, Model, Plugin, Right};
use crate::world::{Nanos, nanos};

impl Model {
    /// Checks the report of a command that has written a revision.
    pub(super) fn reported_change(&mut self, number: usize, report: &Report) {
        let (_, plugin, command) = self.commands[&number];
        let history = &self.plugins[&plugin];
        let admits_withdrawal = report.notes.iter().any(|note| note.contains("withdrawn"));
        if history.is_half_written(number) && !admits_withdrawal {
            let message =
                format!("D3: command {number} has withdrawn a candidate, and does not say so");
            self.violations.push(message);
        }
        let Some(&(before, after)) = history.live_changes.get(&number) else {
            return;
        };
        if !plugin.is_probe() || command == Command::Remove {
            return;
        }
        let differs = |right| before.rights.has(right) != after.rights.has(right);
        for (key, is_altered) in [
            ("version", before.version != after.version),
            ("config.command", before.config != after.config),
            ("kv_prefixes", differs(Right::Keys)),
        ] {
            if report.live_changes.iter().any(|change| change.key == key) != is_altered {
                self.violations.push(format!(
                    "D5: command {number} takes the live version from {before:?} to {after:?}, but \
                     lists {:?}",
                    report.live_changes
                ));
            }
        }
    }

    /// Checks the result of a revocation that has missed a prefix by a slash.
    pub(super) fn missed_by_a_slash(&mut self, right: Right, issued: Nanos, has_failed: bool) {
        let history = &self.plugins[&Plugin::Deployed];
        let Some(wanted) = history
            .wanted
            .filter(|_| history.changed + nanos(LOG_DELAY) < issued)
        else {
            return;
        };
        if has_failed != wanted.newest.rights.has(right) {
            let message = format!(
                "D8: revoking {right:?} without its slash failed: {has_failed}, with {wanted:?}"
            );
            self.violations.push(message);
        } else if has_failed {
            self.events.push("a revocation missed by a slash");
        }
    }

    /// Observes the end of `--wait` for a command that was issued at `issued`.
    pub(super) fn waited(
        &mut self,
        number: usize,
        issued: Nanos,
        report: &Report,
        rollout: &Rollout,
    ) {
        let (_, plugin, command) = self.commands[&number];
        let is_undisturbed = self.is_faultless(issued..self.now);
        let history = self.history(plugin);
        if history.latest_revision() != report.revision || !is_undisturbed {
            return;
        }
        let is_refused = rollout
            .nodes
            .iter()
            .any(|node| matches!(node.progress, Progress::Refused(_)));
        let takes_away = matches!(
            command,
            Command::Revoke(_) | Command::Disable | Command::Remove
        );
        if rollout.succeeded() {
            history.confirmed = Some(issued);
            self.events.push("a wait confirmed a change");
        } else if takes_away && is_refused && !matches!(rollout.verdict, Verdict::RolledBack(_)) {
            self.violations.push(format!(
                "D9: command {number} has worked, but reports {rollout:?}"
            ));
        }
    }

    /// Checks that a live tick which acts after `--wait` has returned is the wanted one.
    pub(super) fn check_confirmed(&mut self, machine: usize, plugin: Plugin, variant: Variant) {
        let history = &self.plugins[&plugin];
        if let Some(issued) = history.confirmed
            && history.running() != Some(variant)
            && self.is_faultless(issued..self.now)
        {
            self.violations.push(format!(
                "D9: machine {machine} still runs {variant:?} of {} after --wait has returned",
                plugin.name()
            ));
        }
    }
}

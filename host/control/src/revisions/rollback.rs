//! Which revisions must not run again, and the choice of an automatic rollback's target.

use std::collections::BTreeSet;

use aedile_clock::{Mutant, mutant};
use aedile_state::State;

use crate::model::run_limits::RunLimits;
use crate::revisions::probation::{has_passed_probation, is_healthy, knows_state};
use crate::revisions::stand_in::{has_effects, reconfigures_effects};
use crate::revisions::unchanged::{continued_revision, equivalent_revisions};
use crate::revisions::versions::Versions;
use crate::{Action, ModuleRef, Record, Revision};

/// Prefix of the author of automatic revisions. The node name follows.
pub const AUTOMATIC_AUTHOR: &str = "aedile@";

/// How many revisions to search for a rollback target.
const DEPTH: u64 = 1000;

/// Whether later revisions have rolled back, removed or disabled the `running` one. `None` stands
/// for a plugin without a revision. Such a version must not tick while its successor loads.
pub fn is_withdrawn(state: &State, name: &str, running: Option<u64>) -> bool {
    let start = crate::first_number(state, name).max(running.unwrap_or(0) + 1);
    let Some(running) = running else {
        return matches!(crate::latest(state, name), Some(Ok(revision)) if disables(&revision.record));
    };
    let mut disabled = false;
    for later in (start..).map_while(|number| crate::revision(state, name, number)) {
        disabled = false;
        if let Ok(Revision { record, .. }) = later {
            // The rollback of a canary restores the version that is still running.
            if record.removed
                || (record.action == Action::Rollback && !ticks_as(state, name, running, &record))
            {
                return true;
            }
            disabled = disables(&record);
        }
    }
    disabled
}

fn disables(record: &Record) -> bool {
    !record.spec.enabled && !record.removed
}

/// Whether a revision has the same ticks as `record`.
fn ticks_as(state: &State, name: &str, number: u64, record: &Record) -> bool {
    matches!(crate::revision(state, name, number), Some(Ok(own)) if own.record.same_ticks(record))
}

/// The latest automatic rollback among a plugin's recent revisions. It undoes the revision before it.
pub fn last_automatic_rollback(state: &State, name: &str) -> Option<Revision> {
    const RECENT: usize = 10;
    let numbers = crate::revisions::read::numbers(state, name).take(RECENT);
    numbers
        .filter_map(|number| crate::revision(state, name, number)?.ok())
        .find(|Revision { record, .. }| {
            record.action == Action::Rollback && !is_manual_rollback(record)
        })
}

/// Chooses the target of an automatic rollback. A canary gives way to the live version. Otherwise, in
/// order of preference: the latest settings of the latest healthy module, the latest enabled
/// revision, or the built-in module, whose rights are `builtin`, written as for `plugin grant`.
///
/// A target was not itself rolled back, is not one of the `unrunnable` revisions, knows the stored
/// state, and has no grant or prefix that an operator has since revoked. It never precedes an
/// operator's rollback or removal. It keeps a schedule that the operator has since set by itself, and
/// any schedule of a plugin with effects. The leader writes it only if [`manual_rollback`] has no objection.
pub fn rollback_target(
    state: &State,
    name: &str,
    bad: &Revision,
    builtin: Option<&[String]>,
    unrunnable: &[u64],
) -> Option<Record> {
    if bad.record.canary > 0
        && let Some(live) = Versions::of(state, name, None).live
        && !unrunnable.contains(&live.number)
    {
        return Some(back_to(&live));
    }
    let mut target = find_target(state, name, bad, builtin, unrunnable)?;
    target.spec.enabled = true;
    // During a canary, the target's schedule is still in force.
    let is_on_demand = bad.record.spec.schedule.on_demand && bad.record.canary == 0;
    if is_on_demand && !target.spec.schedule.on_demand {
        return None;
    }
    Some(target)
}

/// The rollback from `bad` to the built-in module as a revision with the `builtin` settings, if a
/// plain removal would change the schedule of a plugin with effects.
pub fn builtin_with_schedule(bad: &Record, mut builtin: Record) -> Option<Record> {
    let keeps_schedule = bad.canary == 0 && (has_effects(bad) || has_effects(&builtin));
    if !keeps_schedule || bad.spec.schedule == builtin.spec.schedule {
        return None;
    }
    builtin.spec.schedule.clone_from(&bad.spec.schedule);
    builtin.spec.enabled = true;
    Some(builtin)
}

/// Says how to make the rollback to `target` by hand, if it must not be automatic. `builtin` has the
/// local settings of a built-in plugin.
pub fn manual_rollback(
    state: &State,
    name: &str,
    target: &Record,
    builtin: Option<&Record>,
) -> Option<String> {
    let live = Versions::of(state, name, builtin).live?;
    let (is_local, command) = match target.of {
        Some(number) => (
            crate::uses_local_settings(state, name, number),
            format!("aedile plugin rollback {name} --to {number}"),
        ),
        None => (true, format!("aedile plugin remove {name}")),
    };
    let restored = builtin.filter(|_| is_local).unwrap_or(target);
    if !reconfigures_effects(&live.record, restored) || mutant(Mutant::RollsBackConfiguration) {
        return None;
    }
    Some(format!(
        "it is not rolled back automatically, because it has effects and its configuration has \
         changed; to restore the earlier one, run `{command}`"
    ))
}

/// Names the manual rollback, if the latest revision is on probation but would not be rolled back
/// automatically.
pub fn withheld_rollback(state: &State, name: &str) -> Option<String> {
    manual_rollback(state, name, &target_on_probation(state, name)?, None)
}

/// Whether further failures would make the leader restore an earlier revision.
pub fn may_roll_back(state: &State, name: &str) -> bool {
    target_on_probation(state, name)
        .is_some_and(|target| manual_rollback(state, name, &target, None).is_none())
}

fn target_on_probation(state: &State, name: &str) -> Option<Record> {
    let latest = crate::latest(state, name)?.ok()?;
    if !is_on_probation(state, name, latest.number) {
        return None;
    }
    rollback_target(state, name, &latest, None, &[])
}

/// Whether a revision has yet to complete any work. An operator's rollback is final, and has no
/// probation.
pub(crate) fn is_on_probation(state: &State, name: &str, number: u64) -> bool {
    let first = equivalent_revisions(state, name, number).last();
    let first = first.and_then(|number| crate::revision(state, name, number)?.ok());
    first.is_some_and(|first| !is_manual_rollback(&first.record))
        && !has_passed_probation(state, name, number)
}

/// The run limits after an automatic rollback from `bad` to `target`. None that fits is taken away.
pub fn limits_after_rollback(bad: &Revision, target: &Record) -> RunLimits {
    let (current, earlier) = (bad.record.spec.run_limits, target.spec.run_limits);
    if bad.record.canary > 0 || target.removed {
        return earlier;
    }
    let idempotent = current.idempotent && earlier.idempotent;
    if bad.record.spec.schedule == target.spec.schedule {
        return RunLimits {
            idempotent,
            ..current
        };
    }
    let both = RunLimits {
        attempts: current.attempts.or(earlier.attempts),
        deadline_ms: current.deadline_ms.or(earlier.deadline_ms),
        idempotent,
    };
    both.applicable_to(&target.spec.schedule)
}

/// Whether `after` is a `set` that changed nothing but the schedule.
fn only_reschedules(before: &Record, after: &Record) -> bool {
    let mut rescheduled = before.clone();
    rescheduled.spec.schedule.clone_from(&after.spec.schedule);
    after.action == Action::Set
        && before.spec.schedule != after.spec.schedule
        && rescheduled.same_ticks(after)
}

fn find_target(
    state: &State,
    name: &str,
    bad: &Revision,
    builtin: Option<&[String]>,
    unrunnable: &[u64],
) -> Option<Record> {
    let knows_state = knows_state(state, name);
    let mut rights = Rights::default();
    let is_canary = bad.record.canary > 0;
    // The eligible revisions that have had no successful tick, latest first.
    let mut untried: Vec<Record> = Vec::new();
    let mut failed = vec![without_canary(bad)];
    let mut precedes_rollback = false;
    // Automatic rollbacks and withdrawals have undone the revisions above this one.
    let mut ceiling = bad.number;
    // Pruned revisions may have revoked a grant of the built-in module.
    let mut complete = crate::first_number(state, name) == 1 && bad.number <= DEPTH;
    let mut later: Option<Record> = None;
    let mut chosen_schedule = None;
    for number in (bad.number.saturating_sub(DEPTH)..=bad.number).rev() {
        let Some(Ok(mut revision)) = crate::revision(state, name, number) else {
            continue;
        };
        if let Some(later) = later.replace(revision.record.clone())
            && !is_canary
            && only_reschedules(&revision.record, &later)
        {
            chosen_schedule.get_or_insert(later.spec.schedule);
        }
        if let Some(schedule) = &chosen_schedule {
            revision.record.spec.schedule.clone_from(schedule);
        }
        if !is_canary && (has_effects(&bad.record) || has_effects(&revision.record)) {
            revision
                .record
                .spec
                .schedule
                .clone_from(&bad.record.spec.schedule);
        }
        let record = &revision.record;
        let automatic = is_automatic_rollback(record);
        if record.removed {
            // An automatic removal is a rollback to the built-in module. After any removal, that
            // module stays live during a canary.
            complete = automatic || is_canary;
            break;
        }
        // An operator's withdrawal of a candidate is no decision about the live version.
        let continued = continued_revision(state, name, number);
        let manual = is_manual_rollback(record) && continued.is_none();
        rights.visit(record);
        rights.taking &= continued.is_none();
        if std::mem::replace(&mut precedes_rollback, automatic) {
            failed.push(without_canary(&revision));
        }
        if number > ceiling {
            continue;
        }
        if record.same_ticks(&bad.record) && has_passed_probation(state, name, number) {
            // These settings have worked, for example before the plugin was disabled for a while.
            return untried.into_iter().next();
        }
        // The version that is live during a canary may have been written while disabled.
        let eligible = (record.spec.enabled || is_canary)
            && record.canary == 0
            && knows_state(&record.module)
            && !rights.exceeded_by(record)
            && !unrunnable.contains(&number)
            && !failed.iter().any(|failed| record.same_ticks(failed));
        if eligible {
            untried.push(back_to(&revision));
            if manual || is_healthy(state, name, number) {
                // The rollback must not undo a change that has yet to get a tick.
                let module = record.module.digest();
                return untried
                    .into_iter()
                    .find(|record| record.module.digest() == module);
            }
        }
        if manual {
            return untried.into_iter().next();
        }
        if record.action == Action::Rollback {
            ceiling = continued.or(record.of).unwrap_or(0);
        }
    }
    if !untried.is_empty() {
        return untried.into_iter().next();
    }
    let may_run = complete && rights.allow(builtin?) && knows_state(&ModuleRef::Embedded);
    // The built-in module would run on the schedule of each node's own settings.
    let has_limits = !is_canary && bad.record.spec.run_limits.can_end_run();
    if !may_run || chosen_schedule.is_some() || has_limits {
        return None;
    }
    let mut record = Record::new(Action::Rollback, ModuleRef::Embedded, String::new());
    // A removal makes each node use its local settings again.
    record.removed = true;
    Some(record)
}

/// Tracks revoked grants and prefixes while walking from the latest revision to older ones.
#[derive(Default)]
struct Rights {
    /// Rights that a visited revision has and that are not revoked.
    seen: BTreeSet<Right>,
    /// Rights that were revoked.
    taken: BTreeSet<Right>,
    /// Whether a visited revision is a revocation.
    revoked: bool,
    /// Whether a right that the last visited revision dropped counts as revoked. It does
    /// not if that revision changed the module, which may simply need fewer rights.
    taking: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Right {
    Grant(String),
    Prefix(String),
}

impl Rights {
    fn of(record: &Record) -> impl Iterator<Item = Right> {
        let grants = record.spec.grants.iter().cloned().map(Right::Grant);
        grants.chain(record.spec.kv_prefixes.iter().cloned().map(Right::Prefix))
    }

    /// Visits the next older revision.
    fn visit(&mut self, record: &Record) {
        for right in Self::of(record) {
            if self.taking && !self.seen.contains(&right) {
                self.taken.insert(right);
            } else {
                self.seen.insert(right);
            }
        }
        self.revoked |= record.action == Action::Revoke;
        let other = matches!(
            record.action,
            Action::Deploy | Action::Import | Action::Reset
        );
        self.taking = !other && !is_automatic_rollback(record);
    }

    fn exceeded_by(&self, record: &Record) -> bool {
        Self::of(record).any(|right| self.taken.contains(&right))
    }

    /// Whether the built-in module may run with `rights`. A newer binary may request grants
    /// that no revision had.
    fn allow(&self, rights: &[String]) -> bool {
        rights.iter().map(|text| Right::parse(text)).all(|right| {
            self.seen.contains(&right) || !(self.revoked || self.taken.contains(&right))
        })
    }
}

impl Right {
    fn parse(text: &str) -> Self {
        match text.strip_prefix("kv-prefix=") {
            Some(prefix) => Self::Prefix(prefix.to_owned()),
            None => Self::Grant(text.to_owned()),
        }
    }
}

pub(crate) fn is_automatic_rollback(record: &Record) -> bool {
    record.action == Action::Rollback && record.who.starts_with(AUTOMATIC_AUTHOR)
}

fn is_manual_rollback(record: &Record) -> bool {
    record.action == Action::Rollback && !is_automatic_rollback(record)
}

/// The revision's settings without its canary.
fn without_canary(revision: &Revision) -> Record {
    Record {
        canary: 0,
        ..revision.record.clone()
    }
}

/// The record that restores `revision` as the live version.
pub fn back_to(revision: &Revision) -> Record {
    Record {
        of: Some(revision.number),
        ..without_canary(revision)
    }
}

#[cfg(test)]
mod tests;

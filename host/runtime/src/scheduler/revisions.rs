//! Writes automatic rollbacks and promotions in this node's name.

use std::time::Duration;

use aedile_clock::{Mutant, mutant};
use aedile_control as control;
use aedile_control::model::error::chain;
use aedile_control::model::not_exercised::NotExercised;
use aedile_control::revisions::rollback::{
    AUTOMATIC_AUTHOR, back_to, builtin_with_schedule, limits_after_rollback, manual_rollback,
    rollback_target,
};
use aedile_control::{
    Action, Record, Revision, WriteOptions, WriteOutcome, has_effects, write_revision,
};
use tokio_util::sync::CancellationToken;

use super::TermContext;
use crate::source::{LoadedJob, Viability};

/// How long the search for a version that can run may take. The last one tried then counts as such.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(45);

/// Writes the revisions of one plugin.
pub(super) struct RevisionWriter<'a> {
    pub(super) term: &'a TermContext,
    pub(super) running: &'a LoadedJob,
    /// Cancelled when the plugin's task is to end.
    pub(super) stop: &'a CancellationToken,
}

impl RevisionWriter<'_> {
    /// Revision `number`, unless a newer one has superseded it.
    fn newest(&self, number: u64) -> Option<Revision> {
        let state = &self.term.guards.backend.log.view().state;
        let newest = control::latest(state, self.running.name())?.ok();
        newest.filter(|newest| newest.number == number)
    }

    /// Replaces a failing revision with an earlier one that can run.
    pub(super) async fn roll_back(&self, number: u64, why: &str) {
        let Some(bad) = self.newest(number) else {
            return;
        };
        let search = Box::pin(self.runnable_target(&bad));
        let target = tokio::select! {
            biased;
            target = search => target,
            () = self.stop.cancelled() => return,
            () = self.term.guards.backend.authority.ended() => return,
        };
        let (plugin, view) = (self.running.name(), self.term.guards.backend.log.view());
        let Some(mut target) = target else {
            return tracing::error!(
                plugin,
                revision = number,
                error = why,
                "new revision is failing and cannot be rolled back: no earlier revision is safe \
                 to restore; deploy a fix or disable the job"
            );
        };
        if let Some(advice) = manual_rollback(&view.state, plugin, &target, self.builtin().as_ref())
        {
            tracing::error!(
                plugin,
                revision = number,
                error = why,
                "new revision is failing, and {advice}"
            );
            return self.term.stats.advise(plugin, &advice);
        }
        target.spec.run_limits = limits_after_rollback(&bad, &target);
        let options = WriteOptions::default();
        self.write(number, target, Action::Rollback, why, options)
            .await;
    }

    /// This node's settings for the plugin, if it is built in.
    fn builtin(&self) -> Option<Record> {
        let builtin = self
            .term
            .loader
            .as_ref()?
            .builtins
            .get(self.running.name())?;
        let grants = builtin.manifest().grants.iter().map(ToString::to_string);
        Some(control::builtin_record(
            builtin.settings.clone(),
            grants.collect(),
        ))
    }

    async fn runnable_target(&self, bad: &Revision) -> Option<Record> {
        let (term, name) = (self.term, self.running.name());
        let state = term.guards.backend.log.view().state.clone();
        let builtin = term.builtins.get(name).map(Vec::as_slice);
        let deadline = term.clock.boot() + SEARCH_TIMEOUT;
        let mut unrunnable = Vec::new();
        loop {
            let mut target = rollback_target(&state, name, bad, builtin, &unrunnable)?;
            // The built-in module is always loaded.
            if let Some(builtin) = self.builtin().filter(|_| target.removed) {
                return Some(builtin_with_schedule(&bad.record, builtin).unwrap_or(target));
            }
            let (Some(number), Some(loader)) = (target.of, &term.loader) else {
                return Some(target);
            };
            let local = control::uses_local_settings(&state, name, number);
            let trial = loader.try_load(self.running, &target, local);
            let left = deadline.since(term.clock.boot());
            let tried = term.clock.timeout(left, trial).await;
            let viability = tried.unwrap_or(Viability::Unknown);
            if let Viability::Runs { interval } = viability
                && bad.record.canary == 0
            {
                self.keep_interval(&mut target, interval);
            }
            if viability != Viability::Fails || mutant(Mutant::RollsBackBlindly) {
                return Some(target);
            }
            tracing::warn!(
                plugin = name,
                revision = number,
                "not rolling back to a revision that cannot run"
            );
            // Withdrawing a canary must not start a version that is not running.
            if self.running.canary_only {
                return None;
            }
            unrunnable.push(number);
        }
    }

    /// Writes the running interval into the target of a plugin with effects, if the target's
    /// manifest would give it `another`.
    fn keep_interval(&self, target: &mut Record, another: Option<Duration>) {
        let is_kept = has_effects(target) || self.running.has_effects();
        if let (Some(current), Some(another)) = (self.running.timetable.interval(), another)
            && is_kept
            && current != another
        {
            target.spec.schedule.interval_ms = u64::try_from(current.as_millis()).ok();
        }
    }

    /// Promotes a canary.
    pub(super) async fn promote(&self, number: u64, why: &str, gaps: &[NotExercised]) {
        if let Some(canary) = self.newest(number) {
            let options = WriteOptions {
                not_exercised: gaps,
                ..WriteOptions::default()
            };
            self.write(number, back_to(&canary), Action::Promote, why, options)
                .await;
        }
    }

    async fn write(
        &self,
        number: u64,
        record: Record,
        action: Action,
        why: &str,
        options: WriteOptions<'_>,
    ) {
        let who = format!("{AUTOMATIC_AUTHOR}{}", self.term.identity.node);
        let record = record.by(action, &who, why);
        let plugin = self.running.name();
        let of = record.of;
        match write_revision(
            &self.term.guards.backend.log,
            plugin,
            number,
            record,
            options,
        )
        .await
        {
            Ok(WriteOutcome::Written { number: next }) => {
                tracing::warn!(plugin, revision = number, %action, of, next, why, "wrote an automatic revision");
            }
            Ok(WriteOutcome::Lost { .. } | WriteOutcome::Unchanged { .. }) => {}
            Err(error) => {
                let error = chain(&error);
                tracing::warn!(plugin, revision = number, %action, %error, "failed to write an automatic revision");
            }
        }
    }
}

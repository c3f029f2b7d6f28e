//! Decides about a standalone node's admission, at its start and whenever that may have changed.

use std::convert::Infallible;
use std::time::Duration;

use aedile_backup::admission::address::StoreKnowledge;
use aedile_backup::admission::facts::{Asker, Continuity, Facts, NodeFacts};
use aedile_backup::admission::id::{Pairing, claim_store};
use aedile_backup::admission::judge::{AdmissionVerdict, Upkeep, judge};
use aedile_backup::admission::occupancy::Occupancy;
use aedile_backup::admission::presence::{EXPIRY, POLL, Phase};
use aedile_backup::admission::survey::{ANSWER_LIMIT, Depth, Survey, WATCH};
use aedile_backup::admission::{address, id};
use aedile_backup::archive::serial::serial;
use aedile_backup::catalog::Tailed;
use aedile_clock::BootInstant;
use aedile_control::RuntimeError;
use aedile_control::keys::confirmed_write::record_decision;
use aedile_control::model::error::chain;
use aedile_control::model::lineage::Lineage;
use aedile_control::model::refusal::{Refusal, RefusalKind};
use aedile_control::model::store_record::Record;
use aedile_control::model::{lock, store_record};
use aedile_log::{LogError, for_term, reloads};
use aedile_state::Mode;

use super::context::NodeContext;
use super::{lost_commits, presence};

/// How often the node checks its own memory for a reason to look again.
const TRIGGER_POLL: Duration = Duration::from_millis(500);
/// The time between looks while the node is refused.
const REFUSED_POLL: Duration = Duration::from_secs(5);

/// What calls for a new comparison with the archive when it changes.
#[derive(Debug, PartialEq, Eq)]
struct Premises {
    reloads: u64,
    is_standalone: bool,
    decisions: [Option<Vec<u8>>; 3],
    /// Whether a term or the archive's monitor has found a fork.
    has_diverged: bool,
}

impl Premises {
    fn of(context: &NodeContext) -> Self {
        let reloads = reloads(&context.deps.log);
        let view = context.deps.log.view();
        let state = &view.state;
        let in_term =
            (context.leases).find_in_terms(|term| term.guards.trust.continuity().refusal(state));
        let is_observed = lock(&context.observed_archive)
            .as_ref()
            .is_some_and(|archive| archive.diverged);
        let keys = [id::KEY, store_record::KEY, Lineage::KEY];
        Self {
            reloads,
            is_standalone: Mode::of(state).pairs_with_store(),
            decisions: keys.map(|key| state.kv_get(key).map(<[u8]>::to_vec)),
            has_diverged: in_term.is_some() || is_observed,
        }
    }
}

struct Monitor<'a> {
    context: &'a NodeContext,
    survey: Survey<'a>,
    /// The premises under which the database was last found to continue the archive.
    compared: Option<Premises>,
    /// The most backups that the database has counted since then.
    highest_serial: u64,
    /// Since when the verdict has been open.
    open_since: Option<BootInstant>,
    /// Whether the last write to the store has failed.
    is_failing: bool,
}

/// Keeps the node's admission and the presence file current for as long as it is polled.
pub(super) async fn follow(context: &NodeContext) -> Infallible {
    let deps = &context.deps;
    let database = Tailed(deps.log.clone(), deps.options.catch_up);
    let mut monitor = Monitor {
        context,
        survey: Survey::new(&database, &deps.store),
        compared: None,
        highest_serial: 0,
        open_since: None,
        is_failing: false,
    };
    loop {
        if Mode::of(&deps.log.view().state).has_picomq_nodes() {
            (context.admission.knowledge).send_replace(StoreKnowledge::Current);
            match std::future::pending::<Infallible>().await {}
        }
        let premises = Premises::of(context);
        let began = deps.clock.boot();
        let pause = if premises.is_standalone {
            Box::pin(monitor.step()).await
        } else {
            POLL
        };
        let led = leads(context);
        loop {
            monitor.highest_serial = monitor.highest_serial.max(serial(&deps.log.view().state));
            deps.clock.sleep(TRIGGER_POLL).await;
            let has_changed = Premises::of(context) != premises || leads(context) != led;
            if has_changed || deps.clock.boot().since(began) >= pause {
                break;
            }
        }
        if reloads(&deps.log) != premises.reloads {
            monitor.survey.forget_database();
        }
    }
}

/// Waits while [`follow`] decides about a single pass. It waits for another database's nodes no longer
/// than for the lease.
pub(super) async fn first_decision(
    context: &NodeContext,
    wait: Option<Duration>,
) -> Result<Option<Refusal>, RuntimeError> {
    let deps = &context.deps;
    let mut decisions = context.admission.decision.subscribe();
    let deadline = deps.clock.boot() + wait.unwrap_or(Duration::MAX).min(EXPIRY + POLL);
    loop {
        match context.admission.verdict(&deps.log) {
            Some(
                AdmissionVerdict::Active(_)
                | AdmissionVerdict::Unverified
                | AdmissionVerdict::Rehearsal,
            ) => return Ok(None),
            Some(AdmissionVerdict::Refused(refusal)) => return Ok(Some(refusal)),
            Some(AdmissionVerdict::Doubtful(refusal)) if deps.clock.boot() >= deadline => {
                return Ok(Some(refusal));
            }
            Some(AdmissionVerdict::Plausible(_) | AdmissionVerdict::Doubtful(_)) | None => {}
        }
        if deps
            .clock
            .timeout(WATCH, decisions.another())
            .await
            .is_err()
        {
            // Without the database, no decision would come.
            let caught_up = deps.log.catch_up(deps.options.catch_up).await;
            caught_up.map_err(RuntimeError::Log)?;
            let failure = lock(&context.admission.failure).clone();
            if let Some(reason) = failure.filter(|_| deps.clock.boot() >= deadline) {
                return Err(RuntimeError::Unavailable { reason });
            }
        }
    }
}

/// Completes when the node is refused.
pub(super) async fn until_refused(context: &NodeContext) -> Refusal {
    let mut decisions = context.admission.decision.subscribe();
    loop {
        if let Some(refusal) = context.admission.refusal(&context.deps.log) {
            return refusal;
        }
        decisions.another().await;
    }
}

fn leads(context: &NodeContext) -> bool {
    context.leases.find_in_terms(|_| Some(())).is_some()
}

impl Monitor<'_> {
    /// Returns the time until the next step.
    async fn step(&mut self) -> Duration {
        let admission = &self.context.admission;
        let decided = self.decide().await;
        let describe = |error: &LogError| {
            format!(
                "cannot compare the database with the store: {}",
                chain(error)
            )
        };
        *lock(&admission.failure) = decided.as_ref().err().map(describe);
        let knowledge = *admission.knowledge.borrow();
        match decided {
            Ok(AdmissionVerdict::Unverified) if knowledge == StoreKnowledge::Unseen => WATCH,
            Ok(
                AdmissionVerdict::Active(_)
                | AdmissionVerdict::Unverified
                | AdmissionVerdict::Rehearsal,
            ) => POLL,
            Ok(AdmissionVerdict::Plausible(_) | AdmissionVerdict::Doubtful(_)) => WATCH,
            Ok(AdmissionVerdict::Refused(_)) => REFUSED_POLL,
            Err(_) => {
                presence::keep_while_disconnected(self.context).await;
                WATCH
            }
        }
    }

    async fn decide(&mut self) -> Result<AdmissionVerdict, LogError> {
        let context = self.context;
        let (admission, log) = (&context.admission, &context.deps.log);
        let premises = Premises::of(context);
        let (reloaded, has_diverged) = (premises.reloads, premises.has_diverged);
        let is_compared = self.compared.as_ref() == Some(&premises);
        let depth = if is_compared {
            Depth::Routine
        } else {
            Depth::Replay
        };
        let Some(facts) = self.survey.look(self.asker(), depth).await? else {
            return Ok(AdmissionVerdict::Unverified);
        };
        if reloads(log) != reloaded {
            return Ok(AdmissionVerdict::Unverified);
        }
        let verdict = judge(&facts);
        let open_since = self.open_since.unwrap_or(context.deps.clock.boot());
        self.open_since = verdict.is_open().then_some(open_since);
        match &verdict {
            AdmissionVerdict::Active(upkeep) => {
                self.survey.save_note(log).await;
                lost_commits::settle(context).await?;
                lock(&admission.since).get_or_insert(context.deps.clock.unix().0);
                self.keep_up(upkeep, &facts).await;
            }
            AdmissionVerdict::Unverified | AdmissionVerdict::Rehearsal => {
                lost_commits::settle(context).await?
            }
            AdmissionVerdict::Plausible(refusal)
            | AdmissionVerdict::Doubtful(refusal)
            | AdmissionVerdict::Refused(refusal) => {
                match refusal.kind {
                    RefusalKind::Outdated => self.survey.save_note(log).await,
                    // From now on it waits like any node that starts on a copy.
                    RefusalKind::Copy => *lock(&admission.since) = None,
                    _ => {}
                }
            }
        }
        let is_admitted = matches!(
            verdict,
            AdmissionVerdict::Active(_) | AdmissionVerdict::Unverified
        );
        if !is_admitted {
            self.compared = None;
        } else if facts.continuity == Continuity::Continues {
            (self.compared, self.highest_serial) = (Some(premises), 0);
        }
        let compared = self.compared.as_ref();
        let has_agreed = compared.is_some_and(|compared| compared.reloads == reloaded);
        let earlier = *admission.knowledge.borrow();
        let knowledge = match facts.outage {
            Some(_) if admission.verdict(log).is_none() => StoreKnowledge::Unseen,
            Some(_) if has_agreed && !has_diverged => StoreKnowledge::Remembered,
            None if has_agreed => StoreKnowledge::Current,
            None if is_admitted => StoreKnowledge::Uncompared,
            // A refusal changes nothing for the term that is about to end.
            _ => earlier,
        };
        if knowledge != earlier {
            admission.knowledge.send_replace(knowledge);
            context.plugins.stats.notify_changed();
        }
        let decision = Some((verdict.clone(), reloaded));
        if *admission.decision.borrow() != decision {
            admission.decision.send_replace(decision);
            context.plugins.stats.notify_changed();
        }
        Ok(verdict)
    }

    fn asker(&self) -> Asker {
        let context = self.context;
        let admitted = *lock(&context.admission.since);
        Asker::Node(Box::new(NodeFacts {
            name: context.deps.options.node.clone(),
            started: context.started.0,
            admitted,
            leads: leads(context),
            written: lock(&context.admission.written).clone(),
            predecessor: context.admission.predecessor.get().cloned().flatten(),
            has_lost_backup: serial(&context.deps.log.view().state) < self.highest_serial,
            verdict: context.admission.verdict(&context.deps.log),
            open_for: self.open_since.map_or(Duration::ZERO, |since| {
                context.deps.clock.boot().since(since)
            }),
        }))
    }

    /// Writes what is due. A failure stops no job, and the next step tries again.
    async fn keep_up(&mut self, upkeep: &[Upkeep], facts: &Facts) {
        let deps = &self.context.deps;
        if facts.pairing == Pairing::Unknown || !deps.options.contends {
            return;
        }
        let writing = Box::pin(self.write(upkeep, facts));
        let failure = match deps.clock.timeout(ANSWER_LIMIT, writing).await {
            Ok(written) => written.err().map(|error| chain(&error)),
            Err(elapsed) => Some(elapsed.to_string()),
        };
        if let Some(error) = failure.as_ref().filter(|_| !self.is_failing) {
            tracing::warn!(%error, "cannot mark the store as in use; a copy of the database would not be held back");
        }
        self.is_failing = failure.is_some();
    }

    async fn write(&mut self, upkeep: &[Upkeep], facts: &Facts) -> Result<(), RuntimeError> {
        let context = self.context;
        let (log, store) = (&for_term(&context.deps.log), &context.deps.store);
        let failed = |error: aedile_storage::StorageError| RuntimeError::Storage(error.to_string());
        for &step in upkeep {
            if step == Upkeep::AssignId {
                claim_store(log, store).await?;
                continue;
            }
            let location = store.identity().await.map_err(failed)?;
            tracing::info!(location, "the cluster's store has a new address");
            let mut record = Record::read(&log.view().state).unwrap_or_default();
            if step == Upkeep::ReplaceLocation {
                record.locations.clear();
            }
            record.locations.push(location);
            record_decision(log, vec![record.replace()]).await?;
        }
        let has_other_nodes = facts.occupancy != Occupancy::Idle;
        if let Some(note) = address::note(&log.view().state, &facts.addresses, has_other_nodes) {
            record_decision(log, vec![note]).await?;
        }
        if presence::is_due(facts) {
            let last = facts
                .sighting
                .as_ref()
                .map(|sighting| &sighting.presence.report);
            let earlier: Vec<_> = facts.reports().chain(last).collect();
            let written = presence::write(context, Phase::Running, &earlier, facts.leases).await;
            self.survey.wrote(written.map_err(failed)?);
        }
        Ok(())
    }
}

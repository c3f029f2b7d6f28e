//! Deletes a sweep's eligible orphans, after checking each against a fresh view.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use aedile_control::model::orphan::Orphan;
use aedile_control::model::trash::{IndexEvidence, Recorded, Unreferenced};
use aedile_control::model::{elapsed, lock};
use aedile_guard::Action;
use aedile_guard::backend::{Backend, BackendError};
use aedile_state::{ObjectId, State};
use aedile_storage::DeleteOutcome;

use super::found::Stage;
use super::trash::possible_trash;
use super::{OrphanSweeper, SweepState};
use crate::guard::delete::{Sent, Targets, report_progress};
use crate::guard::holds::{check_no_new_stream_hold, read_streams};
use crate::{Basis, CHUNK, Deletion, Gc, Protection, Protections, Refusal, Streams};

impl OrphanSweeper {
    /// Deletes orphans that the sweep found eligible. Results are in input order.
    pub async fn delete(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        ids: &[ObjectId],
    ) -> Result<Vec<Deletion>, BackendError> {
        gc.guards.authority()?;
        let mut work = self.take(gc.guards.boot())?;
        let SweepState::Ready(ready) = &mut work.state else {
            let refusal = "no sweep for orphans has completed".to_owned();
            return Ok(vec![
                Deletion::Refused(Refusal::Conflict(refusal));
                ids.len()
            ]);
        };
        let mut answers: HashMap<ObjectId, Deletion> = HashMap::with_capacity(ids.len());
        let asked: Vec<ObjectId> = ids
            .iter()
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .filter(|id| {
                let past_grace = lock(&self.last).at(Stage::Eligible, *id).is_some();
                if !past_grace {
                    let refusal =
                        "the sweep did not find it, or its grace period has not ended".to_owned();
                    answers.insert(*id, Deletion::Refused(Refusal::Conflict(refusal)));
                } else if let Some(reason) = ready.unread.get(id) {
                    answers.insert(*id, Deletion::Outcome(DeleteOutcome::Retry(reason.clone())));
                    return false;
                }
                past_grace
            })
            .collect();
        let mut end = Ok(());
        for chunk in asked.chunks(CHUNK) {
            end = self
                .delete_orphan_chunk(gc, plugin, chunk, &mut answers)
                .await;
            if end.is_err() {
                break;
            }
        }
        report_progress(plugin, end, answers.values().any(Deletion::is_gone))?;
        let unanswered = || Deletion::Outcome(DeleteOutcome::Retry("no delete result".to_owned()));
        Ok(ids
            .iter()
            .map(|id| answers.get(id).cloned().unwrap_or_else(unanswered))
            .collect())
    }

    /// How long an eligible orphan has been one, at database time `now`. Like the rest of the
    /// trash, this uses the database's clock: the logical one is slow under a short grace period.
    fn age(&self, id: ObjectId, now: i64) -> Duration {
        let orphan = lock(&self.last).at(Stage::Eligible, id);
        orphan.map_or(Duration::ZERO, |Orphan { age, .. }| {
            age.counted.max(elapsed(age.first_seen, now))
        })
    }

    async fn delete_orphan_chunk(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        chunk: &[ObjectId],
        answers: &mut HashMap<ObjectId, Deletion>,
    ) -> Result<(), BackendError> {
        // These checks query the store and can be slow, so they come before the final view.
        let holds = gc.guards.backend.fresh().await?;
        let held = gc.holds(&holds.state);
        let read = read_streams(gc.guards.backend.store(), &held, chunk);
        let streams = gc.guards.until_term_ends(read).await?;
        let now = gc.guards.backend.now().await?.0;
        let delays = gc.delays();
        let object = |id, index| Unreferenced {
            age: self.age(id, now),
            now,
            delays,
            index,
        };
        let is_kept = |id, recorded, index| {
            !object(id, index)
                .time_left(&holds.state, recorded)
                .is_zero()
        };
        // An index is read only if it can decide.
        let recent = (chunk.iter().copied())
            .filter(|&id| is_kept(id, Recorded::Absent, IndexEvidence::DeletedStream));
        let (recorded, unknown): (Vec<_>, Vec<_>) = recent.partition(|&id| {
            let recorded = gc.links.lock().recorded(id, delays, now);
            is_kept(id, recorded, IndexEvidence::Nothing)
        });
        let read = possible_trash(
            gc.guards.backend.store(),
            &holds.state,
            &unknown,
            self.grace(),
        );
        let mut trash = gc.guards.until_term_ends(read).await?;
        trash.extend(recorded);
        gc.guards
            .require(Action::DeleteUnmarked, &holds.state)
            .await?;
        let mut judge = |state: &State, ids: &[ObjectId]| {
            check_no_new_stream_hold(&holds.state, state)?;
            let links = gc.links.lock();
            if let Some(problem) = links.doubt(state) {
                return Err(BackendError::Unavailable(problem));
            }
            let held = gc.holds(state);
            let protections = Protections::new(state, &links, &held);
            let mut approved = Vec::with_capacity(ids.len());
            for &id in ids {
                let index = if trash.contains(&id) {
                    IndexEvidence::DeletedStream
                } else {
                    IndexEvidence::Nothing
                };
                let unread = || Streams::Unknown("it has not been read".to_owned());
                let streams = || streams.get(&id).cloned().unwrap_or_else(unread);
                let basis = Basis::Unreferenced(object(id, index));
                let refusal = match protections.of(id, basis, streams) {
                    None => {
                        approved.push(id);
                        continue;
                    }
                    Some(used @ (Protection::Referenced(_) | Protection::MaybeLinked(_))) => {
                        tracing::info!(object = id.0, reason = %used, "object is no longer an orphan");
                        Refusal::Conflict(used.to_string())
                    }
                    Some(protection) => {
                        if gc.guards.backend.is_dry_run() {
                            lock(&self.spared).insert(id, protection.to_string());
                        }
                        Refusal::Retained(protection.to_string())
                    }
                };
                answers.insert(id, Deletion::Refused(refusal));
            }
            Ok(approved)
        };
        // Check against a fresh view, so that a late commit protects its object.
        let view = self.known_composites(gc).await?;
        let send: Vec<Orphan> = judge(&view.state, chunk)?
            .iter()
            .filter_map(|&id| lock(&self.last).at(Stage::Eligible, id))
            .collect();
        let sending = gc.send_deletes(plugin, Targets::Orphans(&send), None, judge);
        let Sent { outcomes, end } = sending.await;
        for (id, outcome) in outcomes {
            let deletion = Deletion::Outcome(outcome);
            if deletion.is_gone() {
                lock(&self.last).mark_gone(id);
            }
            answers.insert(id, deletion);
        }
        end
    }
}

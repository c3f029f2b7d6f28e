//! Exposes the orphan sweep to plugins. The guards make all decisions.

use std::sync::atomic::Ordering;

use aedile_control::model::lock;
use aedile_engine::Call;
use aedile_engine::wit::{DeleteOutcome, HostError, Sweep};
use aedile_guard::Action;
use aedile_guard::backend::Backend;
use aedile_picomq::sweeps::orphans::SweepStep;
use aedile_state::ObjectId;

use crate::host::PluginHost;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn sweep(&self) -> Call<Sweep> {
        let state = &self.view.state;
        // A plan lists the orphans that wait for the verification, as `usage` counts them.
        let previews = self.guards.backend.is_dry_run() && !state.is_ambiguous();
        let refusal = if previews {
            None
        } else {
            Action::DeleteUnmarked.check_dialect(state).err()
        };
        lock(&self.tasks.orphans.refusal).clone_from(&refusal);
        if let Some(reason) = refusal {
            return Ok(Ok(Sweep {
                listed: 0,
                candidates: 0,
                bytes: 0,
                complete: true,
                ripe: Vec::new(),
                held: Some(reason),
            }));
        }
        let tasks = self.tasks.clone();
        let plugin = self.plugin.clone();
        let approved = self.approved_orphans().unwrap_or(0);
        let portion = self
            .tracked(async move { tasks.orphans.step(&tasks.gc, &plugin, approved).await })
            .await?;
        if let Ok(SweepStep { found, .. }) = &portion
            && let Some(reason) = found.held.as_ref()
            && approved > 0
        {
            let text = format!("the approval of {approved} is too small: {reason}");
            return Ok(Err(HostError::InvalidArgument(text)));
        }
        Ok(portion.map(|portion| {
            self.advanced.fetch_or(portion.advanced, Ordering::Relaxed);
            let SweepStep {
                found,
                complete,
                eligible,
                ..
            } = portion;
            Sweep {
                listed: found.listed,
                candidates: found.candidates,
                bytes: found.bytes,
                complete,
                ripe: eligible.into_iter().map(|id| id.0).collect(),
                held: found.held,
            }
        }))
    }

    /// The number of orphans that an operator has approved in this run's input.
    fn approved_orphans(&self) -> Option<u64> {
        serde_json::from_str::<serde_json::Value>(self.input.as_ref()?).ok()?["approve"].as_u64()
    }

    pub(crate) async fn delete_orphans(&self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>> {
        if let Err(reason) = Action::DeleteUnmarked.check_dialect(&self.view.state) {
            return Ok(Err(HostError::Unavailable(reason)));
        }
        let asked: Vec<ObjectId> = ids.iter().copied().map(ObjectId).collect();
        let tasks = self.tasks.clone();
        let plugin = self.plugin.clone();
        let deletions = self
            .tracked(async move { tasks.orphans.delete(&tasks.gc, &plugin, &asked).await })
            .await?;
        Ok(deletions.map(|deletions| self.outcomes(&ids, deletions)))
    }
}

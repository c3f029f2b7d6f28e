//! Serves the requested runs in a single pass.

use std::sync::Arc;

use aedile_engine::Control;

use super::drain::MAX_UNSEEN_TICKS;
use super::request_sweep::Sweep;
use super::requests::{Admission, QueueOwner, Requests};
use super::tick::tick_with;
use super::{LeaderIdentity, RunRecorder};
use crate::backend::{BackendError, Live};
use crate::capability::Capabilities;
use crate::control::requested::queue::waiting_runs;
use crate::source::PluginSet;

/// What a pass did with the requested runs.
#[derive(Debug, Default)]
pub(crate) struct Served {
    pub(crate) ticks: u64,
    /// The plugins whose runs failed or remain, with the reason.
    pub(crate) failures: Vec<(String, String)>,
}

/// Serves each plugin's queue until it is empty, or until its next run must wait for a retry.
pub(crate) async fn serve_requests(
    capabilities: &Arc<Capabilities<Live>>,
    set: &PluginSet,
    identity: &LeaderIdentity,
    control: impl Fn() -> Control,
    mut runs: RunRecorder,
) -> Result<Served, BackendError> {
    let owner = QueueOwner {
        guards: capabilities.guards.clone(),
        clock: capabilities.guards.backend.clock.clone(),
        lease: None,
        epoch: identity.epoch,
        stop: control().stop,
    };
    let mut served = Served::default();
    for (name, loaded) in &set.plugins {
        let waiting = || waiting_runs(&capabilities.guards.backend.log.view().state, name);
        if !loaded.settings.enabled || waiting() == 0 {
            continue;
        }
        let can_run = !loaded.canary_only
            && !matches!(capabilities.guards.is_store_refused().await, Ok(true));
        let mut requests = Requests::new(owner.clone(), name.clone());
        let last_tick = served.ticks + MAX_UNSEEN_TICKS;
        while can_run && served.ticks < last_tick {
            capabilities.guards.authority()?;
            if requests.admit(loaded, set).await == Admission::Ended {
                continue;
            }
            if !requests.is_serving() {
                break;
            }
            let input = requests.input();
            let tick = tick_with(capabilities, loaded, identity, control(), |host| {
                host.input = input
            });
            let tick = std::pin::pin!(tick);
            let mut ticked = runs.during(tick).await;
            served.ticks += 1;
            requests.attribute(&mut ticked);
            let run = runs.note(loaded, &ticked).await;
            if ticked.end.lost {
                return Err(BackendError::LeaseLost);
            }
            if ticked.end.failure.is_some() {
                let reason = format!("run {}: {}", ticked.requests.join(", "), ticked.end.text);
                served.failures.push((name.clone(), reason));
            }
            requests.ticked(&ticked, run).await;
        }
        runs.flush().await;
        requests.release().await;
        if let left @ 1.. = waiting() {
            let reason = format!("requested runs left for the next pass: {left}");
            served.failures.push((name.clone(), reason));
        }
    }
    Sweep::new(&owner).round(set).await;
    Ok(served)
}

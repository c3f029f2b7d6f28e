//! Handles operators' step-down requests.

use aedile_control as control;
use aedile_control::StepDown;
use aedile_guard::Guards;
use aedile_guard::backend::Backend;
use aedile_log::Answer;
use aedile_state::Command;

/// Takes the step-down request for this term, if any. It is deleted first, so that no
/// successor acts on it.
pub(super) async fn step_down<B: Backend>(
    guards: &Guards<B>,
    lease: Option<&str>,
    epoch: u64,
) -> Option<StepDown> {
    let mut asked = control::step_downs(&guards.backend.latest().state);
    asked.retain(|request| request.lease.as_deref() == lease);
    if asked.is_empty() {
        return None;
    }
    let remove = asked.iter().map(|request| Command::DeleteKv {
        key: request.key.clone(),
    });
    match guards.propose("aedile", remove.collect()).await {
        Ok(answers) if !answers.contains(&Answer::Unknown) => {}
        // The next round retries.
        _ => return None,
    }
    // Requests for earlier terms are obsolete.
    let now = asked.into_iter().filter(|request| request.epoch == epoch);
    let request = now.max_by_key(|request| request.cool_down)?;
    tracing::warn!(
        lease = lease.unwrap_or(control::SHARED_LEASE),
        who = request.who,
        cool_down = ?request.cool_down,
        "stepping down at an operator's request"
    );
    Some(request)
}

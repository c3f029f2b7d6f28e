//! Finds the stream of a composite that no leader saw live. It decides whether the trash applies.

use std::collections::BTreeMap;

use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Action, READ_CONCURRENCY};
use aedile_state::{ObjectId, State, StreamId};
use aedile_storage::ObjectIndex;

use super::judge::{Blocks, Judge};
use super::queue::Part;
use crate::{Gc, LinkIndex};

/// Records a composite's stream from the index of one of its parts, unless it is known.
pub(super) fn learn_stream(links: &mut LinkIndex, composite: ObjectId, blocks: &Blocks) {
    if let Some(mut entry) = links.composites.get(composite) {
        entry.stream = entry.stream.or(blocks.keys().next().copied().map(StreamId));
        links.composites.set(composite, Some(entry));
    }
}

/// Removes the parts that seemed due only because their stream was unknown. While nothing may be
/// deleted, they would otherwise be reported as blocked.
pub(super) async fn drop_trash(
    gc: &Gc<impl Backend>,
    state: &State,
    now: i64,
    due: &mut Vec<Part>,
) -> Result<(), BackendError> {
    let mut samples = due.clone();
    samples.dedup_by_key(|part| part.composite);
    samples.retain(|part| {
        let entry = gc.links.lock().composites.get(part.composite);
        entry.is_some_and(|entry| entry.stream.is_none())
    });
    // Another cluster's object would give a wrong stream.
    if samples.is_empty()
        || gc
            .guards
            .require(Action::InspectUnmarked, state)
            .await
            .is_err()
    {
        return Ok(());
    }
    let composites: BTreeMap<_, _> = samples
        .iter()
        .map(|part| (part.id.0, part.composite))
        .collect();
    let ids: Vec<_> = composites.keys().map(|&id| (id, None)).collect();
    let indexes = gc.guards.backend.store().indexes(&ids, READ_CONCURRENCY);
    let indexes = gc.guards.until_term_ends(indexes).await?;

    let holds = gc.holds(state);
    let mut links = gc.links.lock();
    for (id, index) in indexes {
        if let Ok(ObjectIndex::LastBlocks(blocks)) = index {
            learn_stream(&mut links, composites[&id], &blocks);
        }
    }
    let judge = Judge::new(state, &links, &holds, (now, gc.delays()));
    due.retain(|part| judge.may_be_due(part.composite));
    Ok(())
}

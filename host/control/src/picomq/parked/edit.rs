//! Computes updates to the parked records, as a pure function of a view.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use aedile_state::{Command, ObjectId, State};

use super::request::Asked;
use super::{CHUNK, CHUNKS, Parked, ParkedObject, chunk_key, encode, is_conflict};

/// Maximum ids in one clean command.
const CLEAN: usize = 1000;

/// The commands of an update and the objects they affect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edit {
    /// The commands to propose together, in order; empty if nothing changes.
    pub commands: Vec<Command>,
    /// Newly parked objects.
    pub parked: Vec<u64>,
    /// Objects to retry.
    pub retried: Vec<u64>,
    /// Objects whose marks are dropped without deleting their data.
    pub forgotten: Vec<u64>,
    /// Objects that could not be parked because the list is full.
    pub no_room: Vec<u64>,
}

/// Applies pending requests, parks `due`, and drops entries that are no longer marked.
/// Idempotent.
pub fn edit(state: &State, parked: &Parked, due: &[ParkedObject]) -> Edit {
    let mut edit = Edit::default();
    let mut leave: HashSet<u64> = HashSet::new();
    let here: BTreeSet<u64> = parked.objects().map(|object| object.id).collect();
    for (key, request) in &parked.requests {
        match &request.asked {
            Asked::Retry { objects } => {
                leave.extend(objects);
                edit.retried.extend(objects);
            }
            Asked::RetryAll => {
                leave.extend(&here);
                edit.retried.extend(&here);
            }
            Asked::Forget { objects } => {
                // Accept only parked objects and conflicts, which the operator could see.
                // If one is destroyed concurrently, its bytes leak, but no live data is
                // lost.
                let known = objects
                    .iter()
                    .filter(|id| here.contains(id) || is_conflict(state, ObjectId(**id)));
                edit.forgotten.extend(known.clone());
                leave.extend(known);
            }
        }
        edit.commands.push(Command::DeleteKv { key: key.clone() });
    }
    edit.forgotten
        .retain(|&id| state.mark(ObjectId(id)).is_some());
    edit.forgotten.sort_unstable();
    edit.forgotten.dedup();
    let mut clean: Vec<Command> = edit
        .forgotten
        .chunks(CLEAN)
        .map(|ids| Command::CleanDestroyedObjects {
            objects: ids.iter().map(|&id| ObjectId(id)).collect(),
        })
        .collect();

    let mut chunks: BTreeMap<u32, Vec<ParkedObject>> = BTreeMap::new();
    let mut changed: BTreeSet<u32> = BTreeSet::new();
    let is_retained = |id: u64| !leave.contains(&id) && state.mark(ObjectId(id)).is_some();
    for chunk in &parked.chunks {
        let kept: Vec<_> = chunk
            .objects
            .iter()
            .filter(|object| is_retained(object.id))
            .cloned()
            .collect();
        if kept.len() < chunk.objects.len() {
            changed.insert(chunk.number);
        }
        chunks.insert(chunk.number, kept);
    }
    for object in due {
        let forgotten = edit.forgotten.binary_search(&object.id).is_ok();
        if forgotten || here.contains(&object.id) || state.mark(ObjectId(object.id)).is_none() {
            continue;
        }
        match room(&chunks, &parked.unreadable) {
            Some(number) => {
                chunks.entry(number).or_default().push(object.clone());
                changed.insert(number);
                edit.parked.push(object.id);
            }
            None => edit.no_room.push(object.id),
        }
    }
    clean.extend(changed.into_iter().map(|number| {
        let key = chunk_key(number);
        match chunks.get(&number) {
            Some(objects) if !objects.is_empty() => Command::PutKv {
                key,
                value: encode(objects),
            },
            _ => Command::DeleteKv { key },
        }
    }));
    // Remove the requests last, so that they are repeated after a partial write.
    clean.append(&mut edit.commands);
    edit.commands = clean;
    edit
}

/// Chooses a chunk with free space, or a new one. Never reuses the number of an unreadable
/// chunk.
fn room(chunks: &BTreeMap<u32, Vec<ParkedObject>>, unreadable: &[u32]) -> Option<u32> {
    let free = chunks.iter().find(|(_, objects)| objects.len() < CHUNK);
    if let Some((&number, _)) = free {
        return Some(number);
    }
    if chunks.len() + unreadable.len() >= CHUNKS {
        return None;
    }
    (0..).find(|number| !chunks.contains_key(number) && !unreadable.contains(number))
}

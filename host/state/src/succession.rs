//! Detection of diverged histories.

use crate::mode::STANDALONE_KEY;
use crate::records::Node;
use crate::registry::records::RECOVERED_PREFIX;
use crate::{NodeId, Registry, State, Stream};

/// Whether the second state cannot have come from the first.
type Contradicts = fn(&State, &State) -> bool;

impl State {
    /// The first snapshot section in which no sequence of commands could lead from this
    /// state to `later`, or `None` if no contradiction is found.
    ///
    /// Ids and mark sequence numbers are allocated once and in order, nodes are never
    /// removed, and epochs and start offsets only grow. A diverged history is detected
    /// because it reuses ids. Linear in the streams, reservations and marks of `later`.
    pub fn first_contradiction(&self, later: &Self) -> Option<&'static str> {
        let checks: [(&'static str, Contradicts); 7] = [
            ("next stream id", |a, b| {
                b.next_stream_id() < a.next_stream_id()
            }),
            ("next object id", |a, b| {
                b.next_object_id() < a.next_object_id()
            }),
            ("next mark", |a, b| b.next_mark_seq() < a.next_mark_seq()),
            ("streams", |a, b| {
                b.streams_after(None).any(|row| stream(a, row))
            }),
            ("nodes", |a, b| {
                a.nodes_after(None)
                    .any(|(id, node)| node_regressed(b, id, node))
            }),
            ("reservations", |a, b| {
                b.reservations_after(None)
                    .take_while(|(id, _)| *id < a.next_object_id())
                    .any(|(id, deadline)| a.reservation(id) != Some(deadline))
            }),
            ("destroyed queue", |a, b| {
                b.marks_after(None)
                    .take_while(|(seq, ..)| *seq < a.next_mark_seq())
                    .any(|(seq, object, _)| a.stored_mark(object).is_none_or(|(at, _)| at != seq))
            }),
        ];
        let earlier = self.under(later.dialect);
        checks
            .iter()
            .find(|(_, contradicts)| contradicts(&earlier, later))
            .map(|&(section, _)| section)
    }
}

/// Evidence that no commands lead from `earlier` to `later`. Unlike [`State::first_contradiction`],
/// this also detects a history that has outgrown the other. Linear in the size of the catalog.
pub fn contradiction(earlier: &State, later: &State) -> Option<String> {
    // Dialects destroy different objects, so only states of one dialect are comparable.
    if later.is_ambiguous() && later.candidates().contains(earlier.dialect) {
        return contradiction(earlier, &later.under(earlier.dialect));
    }
    if let [Some(one), Some(other)] = [earlier, later].map(|state| state.kv_get(STANDALONE_KEY))
        && one != other
    {
        return Some("they belong to different standalone clusters".to_owned());
    }
    if let Some(section) = earlier.first_contradiction(later) {
        return Some(format!("they disagree about the {section}"));
    }
    let earlier = earlier.under(later.dialect);
    let [old_names, new_names] = [&earlier, later].map(Registry::of);
    for before in earlier.streams_after(None) {
        let id = before.id;
        if later
            .stream(id)
            .is_some_and(|now| now.end_offset < before.end_offset)
        {
            return Some(format!("the end offset of stream {id} has fallen"));
        }
        // A stream has other names only while it is created or deleted, and after a restore.
        let is_final = |name: &&str| name.starts_with('/') && !name.starts_with(RECOVERED_PREFIX);
        if let Some(old) = old_names.name(id).filter(is_final)
            && let Some(new) = new_names.name(id).filter(is_final)
            && old != new
            && !new_names.streams(old).contains(&id)
            && !old_names.streams(new).contains(&id)
        {
            return Some(format!(
                "stream {id} is {old:?} in one and {new:?} in the other"
            ));
        }
    }
    earlier.objects_after(None).find_map(|before| {
        let now = later.object(before.id)?;
        let is_same = now.size == before.size
            && now.committed_ms == before.committed_ms
            && now.ranges[..] == before.ranges[..];
        (!is_same).then(|| format!("each has committed another object {}", before.id))
    })
}

/// Whether a later stream cannot have come from this state.
fn stream(earlier: &State, later: Stream) -> bool {
    match earlier.stream(later.id) {
        Some(before) => later.epoch < before.epoch || later.start_offset < before.start_offset,
        // A stream that was deleted does not come back.
        None => later.id < earlier.next_stream_id(),
    }
}

/// Whether the node is missing from `later` or has an older epoch there.
fn node_regressed(later: &State, id: NodeId, node: &Node) -> bool {
    later.node(id).is_none_or(|now| now.epoch < node.epoch)
}

/// Whether `state` knows that a stream was deleted.
pub fn is_deleted(state: &State, stream: crate::StreamId) -> bool {
    stream < state.next_stream_id() && state.stream(stream).is_none()
}

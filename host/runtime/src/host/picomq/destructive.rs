//! Checks destructive commands against the view before they are proposed. No grant lets a
//! plugin remove live data from the catalog.

use std::collections::BTreeMap;

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_engine::wit::{Compaction, StreamAt, Transfer, Trim};
use aedile_log::View;
use aedile_state::{
    Command, CompactRequest, NOOP, NodeId, ObjectId, Operation, Registry, State, Stream, StreamId,
    StreamState, is_composite,
};

/// Maximum objects per compaction.
const OBJECTS: usize = 1000;

type Checked = Result<Command, String>;

/// Fails if an operator holds the target.
fn unheld(state: &State, target: Target) -> Result<(), String> {
    hold::held(state, target).map_or(Ok(()), Err)
}

/// The node to issue a command as: the stream's owner if it is live, otherwise any live
/// node.
fn registered(state: &State, stream: &Stream) -> Result<(NodeId, i64), String> {
    state
        .live_node(stream.node)
        .map(|node| (stream.node, node.epoch))
        .or_else(|| state.live_nodes().next().map(|(id, node)| (id, node.epoch)))
        .ok_or_else(|| "no PicoMQ node is live".to_owned())
}

/// In dialects with senders a live owner keeps a stream's offsets in memory, and only a
/// command in its own name would pass: Aedile does not impersonate it for that.
fn unowned(state: &State, stream: &Stream) -> Result<(), String> {
    if state.dialect().has_senders() && state.live_node(stream.node).is_some() {
        return Err(format!(
            "stream {} is owned by live node {}, and in dialect {} only its owner may trim or \
             delete it; use PicoMQ's own retention settings, or --picomq-url for trims",
            stream.id,
            stream.node,
            state.dialect()
        ));
    }
    Ok(())
}

/// Refuse to mark held objects up to this offset where PicoMQ's cleaner would delete them.
fn objects_unheld(state: &State, stream: StreamId, offset: u64) -> Result<(), String> {
    if state.dialect().is_prerelease() || !hold::any(state) {
        return Ok(());
    }
    state
        .stream_objects_after(stream, None)
        .filter(|object| object.ranges.iter().all(|range| range.end_offset <= offset))
        .try_for_each(|object| unheld(state, Target::Object(object.id)))
}

/// Whether streams may be named in a way that the first PicoMQ versions did not know.
fn has_released_names(state: &State, registry: &Registry) -> bool {
    !state.dialect().is_prerelease() || registry.has_topics()
}

/// Refuse to remove records from a stream that is, or may be, one of PicoMQ's own. Those hold
/// state such as consumer offsets, which PicoMQ replays from the stream's start.
pub(crate) fn not_internal(
    state: &State,
    registry: &Registry,
    stream: StreamId,
) -> Result<(), String> {
    let unnamed = registry.name(stream).is_none() && has_released_names(state, registry);
    match (registry.internal_name(stream), registry.problem()) {
        (Some(name), None) => Err(format!(
            "stream {stream} ({name:?}) is one of PicoMQ's internal streams"
        )),
        (name, Some(problem)) if name.is_some() || unnamed => Err(format!(
            "stream {stream} may be one of PicoMQ's internal streams: {problem}"
        )),
        _ => Ok(()),
    }
}

/// Refuse to delete a stream that has, or may have, a name. A plugin built for the
/// pre-release registry would take every topic for an unnamed stream.
pub(crate) fn unnamed(state: &State, registry: &Registry, stream: StreamId) -> Result<(), String> {
    if !has_released_names(state, registry) {
        return not_internal(state, registry, stream);
    }
    match (registry.name(stream), registry.problem()) {
        (Some(name), _) => Err(format!(
            "stream {stream} is named {name:?}; delete it through PicoMQ"
        )),
        (None, Some(problem)) => Err(format!("stream {stream} may have a name: {problem}")),
        (None, None) => Ok(()),
    }
}

pub(crate) fn at_epoch(state: &State, id: u64, epoch: i64) -> Result<Stream, String> {
    let stream = state
        .stream(StreamId(id))
        .ok_or_else(|| format!("stream {id} does not exist"))?;
    if stream.epoch != epoch {
        return Err(format!(
            "stream {id} is at epoch {}, not {epoch}",
            stream.epoch
        ));
    }
    Ok(stream)
}

/// A trim that Aedile appends to the log itself.
pub(crate) fn trim(view: &View, trim: Trim) -> Checked {
    let command = trim_by_owner(view, trim)?;
    let stream = at_epoch(&view.state, trim.id, trim.epoch)?;
    if stream.state != StreamState::Opened {
        return Err(format!(
            "stream {} is not open; only a trim through --picomq-url can open it",
            trim.id
        ));
    }
    unowned(&view.state, &stream)?;
    Ok(command)
}

/// A trim that the stream's owner is asked to make. The owner opens a closed stream itself.
pub(crate) fn trim_by_owner(view: &View, trim: Trim) -> Checked {
    let stream = at_epoch(&view.state, trim.id, trim.epoch)?;
    unheld(&view.state, Target::Stream(stream.id))?;
    objects_unheld(&view.state, stream.id, trim.start_offset)?;
    if trim.start_offset < stream.start_offset || trim.start_offset > stream.end_offset {
        return Err(format!(
            "offset {} is outside stream {}, which has {} to {}, not counting any records in \
             PicoMQ's write-ahead log",
            trim.start_offset, trim.id, stream.start_offset, stream.end_offset
        ));
    }
    let (node, node_epoch) = registered(&view.state, &stream)?;
    Ok(Command::TrimStream {
        node,
        node_epoch,
        stream: stream.id,
        epoch: trim.epoch,
        new_start_offset: trim.start_offset,
    })
}

/// Checks a stream deletion. `shared` maps each stream that has data in a multi-stream
/// object to one such object.
pub(crate) fn delete(view: &View, at: StreamAt, shared: &BTreeMap<StreamId, ObjectId>) -> Checked {
    let stream = at_epoch(&view.state, at.id, at.epoch)?;
    unheld(&view.state, Target::Stream(stream.id))?;
    unowned(&view.state, &stream)?;
    objects_unheld(&view.state, stream.id, u64::MAX)?;
    if stream.state != StreamState::Closed {
        return Err(format!(
            "stream {} is open; only a closed one can be deleted",
            at.id
        ));
    }
    // The owner's compaction of that object would name a stream that is gone,
    // and be rejected for good.
    if let Some(object) = shared.get(&stream.id) {
        return Err(format!(
            "a part of stream {} is in object {object}, which holds several streams; it can be \
             deleted once its owner has compacted that object",
            at.id
        ));
    }
    let (node, node_epoch) = registered(&view.state, &stream)?;
    Ok(Command::DeleteStream {
        node,
        node_epoch,
        stream: stream.id,
        epoch: at.epoch,
    })
}

/// Checks a deletion that the stream's owner is asked to make. The owner closes the stream
/// itself, and drops its part of multi-stream objects when it next compacts them.
pub(crate) fn delete_by_owner(state: &State, id: StreamId) -> Result<Stream, String> {
    unheld(state, Target::Stream(id))?;
    objects_unheld(state, id, u64::MAX)?;
    state
        .stream(id)
        .ok_or_else(|| format!("stream {id} does not exist"))
}

pub(crate) fn compact(view: &View, compaction: Compaction) -> Checked {
    let stream = at_epoch(&view.state, compaction.id, compaction.epoch)?;
    unheld(&view.state, Target::Stream(stream.id))?;
    let epoch = u64::try_from(stream.epoch)
        .map_err(|_| format!("stream {} was never opened", compaction.id))?;
    if compaction.objects.is_empty() || compaction.objects.len() > OBJECTS {
        return Err(format!(
            "a compaction needs 1 to {OBJECTS} objects, got {}",
            compaction.objects.len()
        ));
    }
    let mut sources = Vec::with_capacity(compaction.objects.len());
    let mut operations = Vec::with_capacity(compaction.objects.len());
    for id in compaction.objects.into_iter().map(ObjectId) {
        let object = view
            .state
            .object(id)
            .ok_or_else(|| format!("object {id} is not live"))?;
        unheld(&view.state, Target::Object(id))?;
        let [range] = object.ranges.as_slice() else {
            return Err(format!("object {id} holds several streams"));
        };
        if object.kind != aedile_state::ObjectKind::Stream || range.stream != stream.id {
            return Err(format!(
                "object {id} is not an object of stream {}",
                stream.id
            ));
        }
        if range.end_offset > stream.start_offset {
            return Err(format!(
                "object {id} ends at offset {}, and stream {} begins at {}: it holds live data",
                range.end_offset, stream.id, stream.start_offset
            ));
        }
        // A composite's parts are not in the catalog, so a plain delete would leak them. A
        // deep delete still keeps the parts that another composite links.
        operations.push(if is_composite(object.attributes) {
            Operation::DeepDelete
        } else {
            Operation::Delete
        });
        sources.push(id);
    }
    let (node, node_epoch) = registered(&view.state, &stream)?;
    Ok(Command::CompactStreamObject {
        node,
        node_epoch,
        // Only new objects carry the time, and there is none.
        now_ms: 0,
        request: CompactRequest {
            object: NOOP,
            object_size: 0,
            stream: stream.id,
            stream_epoch: epoch,
            start_offset: stream.start_offset,
            end_offset: stream.start_offset,
            attributes: 0,
            sources,
            operations,
        },
    })
}

pub(crate) fn transfer(view: &View, transfer: Transfer) -> Checked {
    let id = transfer.id;
    let stream = view
        .state
        .stream(StreamId(id))
        .ok_or_else(|| format!("stream {id} does not exist"))?;
    let from = NodeId(transfer.source);
    let to = NodeId(transfer.target);
    if stream.state != StreamState::Opened || stream.node != from {
        return Err(format!("stream {id} is not open on node {from}"));
    }
    if from == to {
        return Err(format!("stream {id} is on node {to} already"));
    }
    if view.state.live_node(to).is_none_or(|node| node.slots == 0) {
        return Err(format!(
            "node {to} is not registered, is not live, or takes no streams"
        ));
    }
    Ok(Command::TransferStream {
        stream: stream.id,
        from,
        to,
    })
}

#[cfg(test)]
mod tests {
    use aedile_tests_support::catalog::world::World;

    use super::*;

    fn view(world: &World) -> View {
        View {
            index: 1,
            state: world.state.clone(),
        }
    }

    fn at(world: &World, objects: &[ObjectId]) -> Compaction {
        Compaction {
            id: world.stream.0,
            epoch: 0,
            objects: objects.iter().map(|id| id.0).collect(),
        }
    }

    #[test]
    fn only_what_lies_below_the_start_leaves_the_catalog() {
        let mut world = World::new();
        let objects = world.objects(3);
        let live = compact(&view(&world), at(&world, &objects[..1])).expect_err("live data");
        assert!(live.contains("it holds live data"), "{live}");
        let command = trim(
            &view(&world),
            Trim {
                id: world.stream.0,
                epoch: 0,
                start_offset: 15,
            },
        )
        .expect("inside the stream");
        world.apply(command);
        compact(&view(&world), at(&world, &objects[..2])).expect_err("the second ends at 20");
        let command = compact(&view(&world), at(&world, &objects[..1])).expect("trimmed");
        world.apply(command);
        assert!(!world.state.is_live(objects[0]) && world.state.is_live(objects[1]));
        assert_eq!(
            world.state.mark(objects[0]).map(|(_, op)| op),
            Some(Operation::Delete)
        );
        compact(&view(&world), at(&world, &objects[..1])).expect_err("no longer live");
        compact(&view(&world), at(&world, &[])).expect_err("names none");
    }

    /// The `trimmed` plugin uses the message text to distinguish object holds from stream
    /// holds.
    #[test]
    fn a_held_object_is_named_and_a_held_stream_refuses_all_in_the_same_words() {
        let mut world = World::new();
        let objects = world.objects(4);
        let command = trim(
            &view(&world),
            Trim {
                id: world.stream.0,
                epoch: 0,
                start_offset: 40,
            },
        );
        world.apply(command.expect("up to the end"));
        let hold = |key: String| Command::PutKv {
            key: format!("{}{key}/a", hold::PREFIX),
            value: Vec::new(),
        };
        for id in [objects[1], objects[2]] {
            world.apply(hold(format!("object/{id}")));
        }
        let refused = |world: &World, objects: &[ObjectId]| {
            compact(&view(world), at(world, objects)).expect_err("held")
        };
        for (half, held) in [(&objects[..2], objects[1]), (&objects[2..], objects[2])] {
            let text = refused(&world, half);
            assert!(text.contains(&format!("object {held} is held")), "{text}");
        }
        compact(&view(&world), at(&world, &[objects[0], objects[3]])).expect("held by nobody");
        world.apply(hold(format!("stream/{}", world.stream)));
        assert_eq!(
            refused(&world, &objects[..2]),
            refused(&world, &objects[2..])
        );
    }

    #[test]
    fn a_trimmed_composite_takes_its_parts_along() {
        let mut world = World::new();
        let (composite, _) = world.composite();
        let end = world
            .state
            .stream(world.stream)
            .expect("the stream")
            .end_offset;
        let command = trim(
            &view(&world),
            Trim {
                id: world.stream.0,
                epoch: 0,
                start_offset: end,
            },
        );
        world.apply(command.expect("up to the end"));
        let command = compact(&view(&world), at(&world, &[composite])).expect("trimmed");
        world.apply(command);
        assert_eq!(
            world.state.mark(composite).map(|(_, op)| op),
            Some(Operation::DeepDelete)
        );
    }

    #[test]
    fn a_closed_stream_goes_unless_it_shares_an_object_with_others() {
        let mut world = World::new();
        let stream = world.stream;
        let row = world.state.stream(stream).expect("the stream");
        let (node, node_epoch) = registered(&world.state, &row).expect("a node");
        world.apply(Command::CloseStream {
            node,
            node_epoch,
            stream,
            epoch: row.epoch,
        });
        let at = StreamAt {
            id: stream.0,
            epoch: row.epoch,
        };
        let shared = BTreeMap::from([(stream, ObjectId(9))]);
        let text = delete(&view(&world), at, &shared).expect_err("shared");
        assert!(
            text.contains("object 9, which holds several streams"),
            "{text}"
        );
        let wanted = std::collections::BTreeSet::from([stream]);
        let shared = world.state.in_stream_sets(&wanted);
        let command = delete(&view(&world), at, &shared).expect("its own alone");
        world.apply(command);
        assert_eq!(world.state.stream(stream), None);
    }

    #[test]
    fn epochs_and_states_are_checked() {
        let world = World::new();
        let view = view(&world);
        let stream = world.stream.0;
        trim(
            &view,
            Trim {
                id: stream,
                epoch: 1,
                start_offset: 0,
            },
        )
        .expect_err("another epoch");
        trim(
            &view,
            Trim {
                id: stream,
                epoch: 0,
                start_offset: 1,
            },
        )
        .expect_err("past the end");
        trim(
            &view,
            Trim {
                id: 99,
                epoch: 0,
                start_offset: 0,
            },
        )
        .expect_err("no such stream");
        delete(
            &view,
            StreamAt {
                id: stream,
                epoch: 0,
            },
            &BTreeMap::new(),
        )
        .expect_err("open");
        transfer(
            &view,
            Transfer {
                id: stream,
                source: 2,
                target: 1,
            },
        )
        .expect_err("elsewhere");
        transfer(
            &view,
            Transfer {
                id: stream,
                source: 1,
                target: 9,
            },
        )
        .expect_err("unknown");
    }
}

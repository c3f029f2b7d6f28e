//! What the state says of one object: the same on the command line and in the
//! admin API.

use aedile_log::View;
use aedile_state::{ObjectId, ObjectKind, StreamId, is_composite};
use serde::Serialize;

use crate::control::hold::{self, Target};
use crate::model::runs::Deletion;
use crate::model::status::UndeleteWindow;

/// Most streams that are named.
const STREAMS: usize = 100;

/// A live object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Live {
    /// `stream-set` or `stream`.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::object_kind))]
    pub kind: &'static str,
    /// Its size in bytes, as the catalog states it.
    pub size: u64,
    /// When it was committed, in Unix milliseconds.
    pub committed: i64,
    /// Whether it holds no data of its own but links other objects.
    pub composite: bool,
    /// Streams of which it holds a part; the first hundred.
    pub streams: Vec<u64>,
}

/// Its place in the destroyed queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Mark {
    /// The place; marks are handed out in order.
    pub place: u64,
    /// What is to happen to its bytes.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::mark_operation))]
    pub operation: &'static str,
}

/// Why its bytes are still there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Aside {
    /// The reason.
    pub reason: String,
    /// Whether an operator has to do something.
    pub waits: bool,
}

/// All that is known of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Object))]
pub struct Explained {
    /// The object.
    pub object: u64,
    /// Index of the view that says it.
    pub applied_index: u64,
    /// It in a sentence.
    pub answer: String,
    /// What the catalog has of it; none if it is not live.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub live: Option<Live>,
    /// Until when it is reserved, in Unix milliseconds.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub reserved_until: Option<i64>,
    /// Its place in the destroyed queue.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub mark: Option<Mark>,
    /// Why its bytes are still there although it is marked.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub aside: Option<Aside>,
    /// By whom it is held, and why: nothing deletes it.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: Option<String>,
    /// Whether its mark is too young for its bytes to go.
    pub young: bool,
    /// What the store answered when it was to be deleted, as far as the run
    /// history tells; the newest first.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub deletions: Vec<Deletion>,
}

/// What nodes and runs told of an object.
#[derive(Clone, Debug, Default)]
pub struct Told {
    /// Why it was set aside.
    pub aside: Option<Aside>,
    /// Why a hold keeps it.
    pub held: Option<String>,
    /// How long marks wait.
    pub window: Option<UndeleteWindow>,
    /// What the store answered.
    pub deletions: Vec<Deletion>,
}

/// Say all that is known of an object.
pub fn explain(view: &View, object: ObjectId, told: Told) -> Explained {
    let state = &view.state;
    let live = state.object(object).map(|found| Live {
        kind: match found.kind {
            ObjectKind::StreamSet => "stream-set",
            ObjectKind::Stream => "stream",
        },
        size: found.size,
        committed: found.committed_ms,
        composite: is_composite(found.attributes),
        streams: found
            .ranges
            .iter()
            .take(STREAMS)
            .map(|range| range.stream.0)
            .collect(),
    });
    let mark = state.mark(object).map(|(place, operation)| Mark {
        place,
        operation: operation.name(),
    });
    // A live object tells its streams, of a marked one a node has to.
    let streams = live.iter().flat_map(|live| &live.streams);
    let streams = streams.map(|&id| Target::Stream(StreamId(id)));
    let held = std::iter::once(Target::Object(object))
        .chain(streams)
        .find_map(|target| hold::held(state, target));
    let young = |mark: &Mark| told.window.is_some_and(|window| mark.place >= window.ripe);
    let mut explained = Explained {
        held: held.or(told.held),
        young: mark.as_ref().is_some_and(young),
        object: object.0,
        applied_index: view.index,
        answer: String::new(),
        live,
        reserved_until: state.reservation(object),
        aside: told.aside.filter(|_| mark.is_some()),
        mark,
        deletions: told.deletions,
    };
    explained.answer = answer(&explained, object >= state.next_object_id());
    explained
}

/// It in a sentence.
fn answer(found: &Explained, unissued: bool) -> String {
    let text = match (&found.live, found.reserved_until, &found.mark, &found.aside) {
        (Some(_), _, Some(_), _) | (_, Some(_), Some(_), _) => {
            "it is marked as destroyed and still in use: a conflict, so nothing is deleted"
        }
        (Some(_), ..) => "it is live: the catalog names it, and nothing may delete it",
        (_, None, Some(_), _) if found.held.is_some() => {
            let held = found.held.as_deref().unwrap_or_default();
            return format!("it is marked, and its bytes stay: {held}");
        }
        (_, None, Some(_), _) if found.young => {
            "it is marked, and its bytes stay until the mark is old enough (--min-age)"
        }
        (_, Some(_), ..) => {
            "it is reserved: a node may upload and commit it until its time is over"
        }
        (_, _, Some(_), Some(aside)) if aside.waits => {
            return format!("it is marked and waits for an operator: {}", aside.reason);
        }
        (_, _, Some(_), Some(aside)) => {
            return format!("it is marked and will be tried again: {}", aside.reason);
        }
        (_, _, Some(mark), None) if mark.operation == "KeepData" => {
            "it is marked: the catalog forgets it, and its bytes stay, as a composite links them"
        }
        (_, _, Some(_), None) => "it is marked: its bytes are to be deleted",
        _ if unissued => "no object has had this id yet",
        _ => {
            "it is gone: neither the catalog nor the destroyed queue names it; a composite may \
             still link its bytes"
        }
    };
    text.to_owned()
}

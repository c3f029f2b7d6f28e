//! Explains the state of one object, for the CLI and the admin API.

use aedile_log::View;
use aedile_state::{ObjectId, ObjectKind, State, StreamId, is_composite};
use aedile_storage::{ObjectIndex, Store};
use serde::Serialize;

use crate::model::runs::Deletion;
use crate::model::status::UndeleteWindow;
use crate::picomq::hold::Target;
use crate::picomq::uncommitted::{IndexVerdict, Uncommitted};
use crate::picomq::{hold, uncommitted};

/// Maximum number of streams listed.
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
    /// The first 100 streams with data in the object.
    pub streams: Vec<u64>,
}

/// An object's entry in the destroyed queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Mark {
    /// The mark's sequence number in the queue.
    pub place: u64,
    /// The mark's operation: `Delete`, `KeepData` or `DeepDelete`.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::mark_operation))]
    pub operation: &'static str,
}

/// Why an object's deletion is deferred.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Aside {
    /// The reason.
    pub reason: String,
    /// Whether operator action is required.
    pub waits: bool,
}

/// The state and deletion history of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Object))]
pub struct Explained {
    /// The object id.
    pub object: u64,
    /// The log index of the view used.
    pub applied_index: u64,
    /// A one-sentence summary.
    pub answer: String,
    /// The catalog entry, if the object is live.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub live: Option<Live>,
    /// The reservation's deadline, in Unix milliseconds.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub reserved_until: Option<i64>,
    /// The object's entry in the destroyed queue.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub mark: Option<Mark>,
    /// Why deletion of the marked or orphaned object is deferred.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub aside: Option<Aside>,
    /// The owner and reason of a hold that protects the object.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: Option<String>,
    /// Whether the mark is still within the undelete window.
    pub young: bool,
    /// Delete attempts in the run history, newest first.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub deletions: Vec<Deletion>,
}

/// Information about an object from node status and the run history.
#[derive(Clone, Debug, Default)]
pub struct ObjectHistory {
    /// Why its deletion is deferred.
    pub aside: Option<Aside>,
    /// The reason for a hold on it.
    pub held: Option<String>,
    /// The undelete window, if enabled.
    pub window: Option<UndeleteWindow>,
    /// The recorded delete attempts.
    pub deletions: Vec<Deletion>,
}

/// Explains an object from the view and its reported history.
pub fn explain(view: &View, object: ObjectId, history: ObjectHistory) -> Explained {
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
    // The catalog lists only a live object's streams. For a marked one, rely on node
    // reports.
    let streams = live.iter().flat_map(|live| &live.streams);
    let streams = streams.map(|&id| Target::Stream(StreamId(id)));
    let held = std::iter::once(Target::Object(object))
        .chain(streams)
        .find_map(|target| hold::held(state, target));
    let young = |mark: &Mark| {
        history
            .window
            .is_some_and(|window| mark.place >= window.ripe)
    };
    let mut explained = Explained {
        held: held.or(history.held),
        young: mark.as_ref().is_some_and(young),
        object: object.0,
        applied_index: view.index,
        answer: String::new(),
        live,
        reserved_until: state.reservation(object),
        aside: if mark.is_some() { history.aside } else { None },
        mark,
        deletions: history.deletions,
    };
    explained.answer = answer(&explained, object >= state.next_object_id());
    if let Some(finding) = Uncommitted::read(state).get(object) {
        explained.set_kept(Aside {
            reason: finding.to_string(),
            waits: true,
        });
    }
    explained
}

impl Explained {
    /// Reads the index of an object that the catalog does not refer to, and reports it if the
    /// orphan sweep would keep the object. Without this, only a past sweep's findings are known.
    /// Also finds a hold on the streams of a marked object.
    pub async fn inspect(&mut self, state: &State, store: &Store) {
        let id = ObjectId(self.object);
        if self.mark.is_some() && self.held.is_none() && hold::any(state) {
            // Only its index says which streams a marked object belongs to.
            if let Some((_, Ok(ObjectIndex::LastBlocks(blocks)))) =
                store.indexes(&[(id.0, None)], 1).await.pop()
            {
                self.held = blocks
                    .keys()
                    .find_map(|&stream| hold::held(state, Target::Stream(StreamId(stream))));
                self.answer = answer(self, id >= state.next_object_id());
            }
        }
        let catalogued = state.is_live(id) || state.is_reserved(id) || self.mark.is_some();
        if catalogued || id >= state.next_object_id() {
            return;
        }
        match uncommitted::inspect(store, state, [(id, None)]).await.pop() {
            Some((_, IndexVerdict::Uncommitted(finding))) => self.set_kept(Aside {
                reason: finding.to_string(),
                waits: true,
            }),
            Some((_, IndexVerdict::Unread(reason))) => self.set_kept(Aside {
                reason,
                waits: false,
            }),
            _ => {}
        }
    }

    fn set_kept(&mut self, kept: Aside) {
        let reason = &kept.reason;
        self.answer = format!("it is not in the catalog, and the orphan sweep keeps it: {reason}");
        self.aside = Some(kept);
    }
}

/// Summarises the object's state in one sentence.
fn answer(found: &Explained, unissued: bool) -> String {
    let text = match (&found.live, found.reserved_until, &found.mark, &found.aside) {
        (Some(_), _, Some(_), _) | (_, Some(_), Some(_), _) => {
            "it is marked as destroyed and still in use: a conflict, so nothing is deleted"
        }
        (Some(_), ..) => "it is live: it is in the catalog and cannot be deleted",
        (_, None, Some(_), _) if found.held.is_some() => {
            let held = found.held.as_deref().unwrap_or_default();
            return format!("it is marked but protected by a hold: {held}");
        }
        (_, None, Some(_), _) if found.young => {
            "it is marked and will be kept until the undelete window ends (--min-age)"
        }
        (_, Some(_), ..) => {
            "it is reserved: a node may upload and commit it until the reservation expires"
        }
        (_, _, Some(_), Some(aside)) if aside.waits => {
            return format!("it is marked and needs operator action: {}", aside.reason);
        }
        (_, _, Some(_), Some(aside)) => {
            return format!(
                "it is marked and the delete will be retried: {}",
                aside.reason
            );
        }
        (_, _, Some(mark), None) if mark.operation == "KeepData" => {
            "it is marked keep-data: its bytes are kept because a composite links them"
        }
        (_, _, Some(_), None) => "it is marked and awaiting deletion",
        _ if unissued => "no object has had this id yet",
        _ if found.held.is_some() => {
            "it is not in the catalog or the destroyed queue; a hold protects any stored copy"
        }
        _ => {
            "it is gone: it is not in the catalog or the destroyed queue; the store may \
             still have it as a composite's part or an orphan"
        }
    };
    text.to_owned()
}

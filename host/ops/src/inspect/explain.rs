//! An object's current state and its history in the log.

use std::ops::ControlFlow;
use std::time::Duration;

use aedile_control::explain::{Aside, Explained, ObjectHistory, explain};
use aedile_control::model::runs::deletions;
use aedile_control::model::status::is_gone;
use aedile_control::parked::Parked;
use aedile_control::{Heartbeat, Status, latest_leader};
use aedile_log::{Change, LogError, Reader, RowKind, RunHistory, Trace};
use aedile_picomq::{OrphanDelays, describe_uncatalogued, undelete_time_left};
use aedile_runtime::plan::LeftObject;
use aedile_state::{Command, NOOP, ObjectId, Operation, State};
use aedile_storage::{KeyKind, key_kind, object_key};

use crate::connection::with_reader;
use crate::inspect::in_force::Nodes;
use crate::runs::search::HAS_DELETIONS;
use crate::task::{Explanation, Step, Timeline};
use crate::{Cluster, Error, format};

/// An explanation, with what is needed to present it.
#[derive(Debug)]
pub struct ObjectReport {
    /// The object's state and history.
    pub explanation: Explanation,
    /// The metadata in which it was looked up.
    pub state: State,
    /// The database's time, in Unix milliseconds.
    pub now: i64,
}

impl Cluster {
    /// Explains the object with this id or key. The store is consulted if one is configured.
    ///
    /// # Errors
    /// `wanted` names no object, or the database fails.
    pub async fn explain(&self, wanted: &str) -> Result<ObjectReport, Error> {
        let id = object(wanted)?;
        let (mut explained, trace, nodes, now) =
            with_reader(self.reader(), async |reader| read(reader, id).await).await?;
        match self.store() {
            Ok(store) => {
                let state = &trace.view.state;
                explained.inspect(state, &store).await;
                let unlisted = ObjectState::of(state, id) == ObjectState::default();
                if unlisted && id < state.next_object_id() && explained.aside.is_none() {
                    let own = OrphanDelays::new(self.orphans.grace, self.min_age);
                    let delays = leader_delays(&nodes).unwrap_or(own);
                    let held = nodes
                        .leader()
                        .and_then(|(node, _)| Heartbeat::of(node).status.orphans?.held);
                    let sweep = (delays, held.as_deref());
                    match describe_uncatalogued((state, now), &store, id, sweep, &self.clock).await
                    {
                        Ok(answer) => explained.answer = answer,
                        Err(error) => tracing::warn!("the store was not consulted: {error}"),
                    }
                }
            }
            Err(Error::NoStorage) => {}
            Err(error) => tracing::warn!("the store was not consulted: {error}"),
        }
        let explanation = Explanation {
            state: explained,
            key: object_key(id.0),
            history: Timeline {
                since: trace.since,
                steps: steps(&trace),
            },
        };
        Ok(ObjectReport {
            explanation,
            state: trace.view.state,
            now,
        })
    }
}

fn leader_delays(nodes: &Nodes) -> Option<OrphanDelays> {
    let (_, config) = nodes.leader()?;
    let settings = config.settings();
    let duration = |name: &str| aedile_engine::value::duration(settings.get(name)?.as_ref()?).ok();
    Some(OrphanDelays::new(
        duration("orphan-grace")?,
        duration("min-age"),
    ))
}

/// An object's state in the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ObjectState {
    reserved: bool,
    live: bool,
    mark: Option<Operation>,
}

impl ObjectState {
    fn of(state: &State, id: ObjectId) -> Self {
        Self {
            reserved: state.is_reserved(id),
            live: state.is_live(id),
            mark: state.mark(id).map(|(_, operation)| operation),
        }
    }
}

/// Parses an object id or storage key.
fn object(wanted: &str) -> Result<ObjectId, Error> {
    if let Ok(id) = wanted.parse() {
        return Ok(ObjectId(id));
    }
    let key = wanted.trim_start_matches('/');
    if let KeyKind::Data(id) = key_kind(key) {
        return Ok(ObjectId(id));
    }
    let shown = wanted.escape_debug();
    let last = key.rsplit('/').next().and_then(|last| last.parse().ok());
    Err(Error::Invalid(match last {
        Some(id) => format!(
            "`{shown}` is not an object key: the key of object {id} is `{}`",
            object_key(id)
        ),
        None => format!(
            "`{shown}` is not an object: pass an id such as 46, or a storage key such as `{}`",
            object_key(46)
        ),
    }))
}

async fn read(
    reader: &Reader,
    id: ObjectId,
) -> Result<(Explained, Trace<ObjectState>, Nodes, i64), LogError> {
    let now = reader.database_now().await?.0;
    let trace = reader.trace(|state| ObjectState::of(state, id)).await?;
    let records = reader.nodes().await?;
    let configs = Nodes::new(&records, now);
    let running = (records.iter().filter(|node| !is_gone(node, now)))
        .filter_map(|node| serde_json::from_value(node.status.clone()).ok());
    let mut of = node_reports(&Vec::from_iter(running), id);
    let query = RowKind::Runs(None).matching(&[HAS_DELETIONS]);
    let collect = |run| {
        of.deletions.extend(deletions([&run], id));
        ControlFlow::Continue(())
    };
    RunHistory::Reader(reader)
        .scan(query, usize::MAX, collect)
        .await?;
    if let Some(parked) = Parked::read(&trace.view.state).get(id) {
        of.aside = Some(Aside {
            reason: parked.reason.clone(),
            waits: true,
        });
    }
    let window = of
        .window
        .map(|window| Duration::from_millis(window.min_age_ms));
    let mut explained = explain(&trace.view, id, of);
    let is_in_use = explained.live.is_some() || explained.reserved_until.is_some();
    if let (Some(window), Some(mark)) = (window, &explained.mark)
        && explained.young
        && explained.held.is_none()
        && !is_in_use
    {
        let left = undelete_time_left(&trace.view.state, mark.place, now, window);
        let left = Duration::from_secs(left.as_secs().max(1));
        explained.answer += &format!(", in about {}", humantime::format_duration(left));
    }
    Ok((explained, trace, configs, now))
}

/// Collects what the running nodes report about an object.
fn node_reports(nodes: &[Status], id: ObjectId) -> ObjectHistory {
    let reason = |objects: &[LeftObject]| {
        let object = objects.iter().find(|object| object.id == id.0)?;
        Some(object.reason.clone())
    };
    let aside = |node: &Status| {
        let lists = [
            (&node.conflicts, true),
            (&node.parked, true),
            (&node.failing, false),
        ];
        lists.into_iter().find_map(|(objects, waits)| {
            let reason = reason(objects)?;
            Some(Aside { reason, waits })
        })
    };
    // The leader's undelete window is the one in effect.
    let leader = latest_leader(nodes);
    ObjectHistory {
        aside: nodes.iter().find_map(aside),
        held: nodes.iter().find_map(|node| reason(&node.held)),
        window: leader.and_then(|node| node.undelete_window),
        deletions: Vec::new(),
    }
}

fn steps(trace: &Trace<ObjectState>) -> Vec<Step> {
    let mut before = trace.first;
    let mut steps = Vec::new();
    for change in &trace.changes {
        steps.push(Step {
            index: change.index,
            time: change.time,
            exact: change.timed,
            what: what(before, change),
        });
        before = change.now;
    }
    steps
}

/// Describes a command's effect on the object.
fn what(before: ObjectState, change: &Change<ObjectState>) -> String {
    let now = change.now;
    let by = by(change);
    if before.mark != now.mark {
        return match (now.mark, before.mark) {
            (Some(operation), _) => format!("marked {}{by}", operation.name()),
            (None, Some(Operation::KeepData)) => {
                format!("removed from the destroyed queue, data kept{by}")
            }
            (None, _) => format!("removed from the destroyed queue after deletion{by}"),
        };
    }
    if now.live != before.live {
        let state = if now.live {
            "committed"
        } else {
            "removed from the catalog without a mark"
        };
        return format!("{state}{by}");
    }
    let state = if now.reserved {
        "reserved"
    } else {
        "reservation ended"
    };
    format!("{state}{by}")
}

/// A suffix that names the command's sender and purpose.
fn by(change: &Change<ObjectState>) -> String {
    let text = match &change.command {
        Command::PrepareObject { node, .. } => return format!(" by node {node}"),
        Command::CommitStreamSetObject { node, request, .. } if request.compacted.is_empty() => {
            return format!(" by node {node}");
        }
        Command::ExpirePreparedObjects { .. } => return ": expired".to_owned(),
        Command::CommitStreamSetObject { node, request, .. } => format!(
            "node {node} compacted {}{}",
            format::count(request.compacted.len() as u64, "object"),
            into(request.object)
        ),
        Command::CompactStreamObject { node, request, .. } => format!(
            "node {node} compacted {} of stream {}{}",
            format::count(request.sources.len() as u64, "object"),
            request.stream,
            into(request.object)
        ),
        Command::TrimStream { node, stream, .. } => format!("node {node} trimmed stream {stream}"),
        Command::DeleteStream { node, stream, .. } => {
            format!("node {node} deleted stream {stream}")
        }
        Command::CleanDestroyedObjects { objects } => {
            format!("{} cleaned", format::count(objects.len() as u64, "mark"))
        }
        other => other.name().to_owned(),
    };
    // The log requires a node id, so Aedile's commands carry that of the stream's node.
    let whose = if change.ours { "by Aedile, " } else { "" };
    format!(": {whose}{text}")
}

fn into(object: ObjectId) -> String {
    if object == NOOP {
        String::new()
    } else {
        format!(" into object {object}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_goes_by_its_id_or_its_key() {
        for text in ["46", "e2000000/DEFAULT/46", "/e2000000/DEFAULT/46"] {
            assert_eq!(object(text).expect(text), ObjectId(46));
        }
        let near = object("e3000000/DEFAULT/46").expect_err("not its key");
        assert!(near.to_string().contains("e2000000/DEFAULT/46"), "{near}");
        for text in ["", "-1", "x", "18446744073709551616"] {
            let error = object(text).expect_err(text).to_string();
            assert!(error.contains("is not an object"), "{error}");
        }
    }
}

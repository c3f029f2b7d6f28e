//! `aedile explain`: an object's current state and history.

use aedile_log::{Change, Reader, Trace};
use aedile_ops::task::{Explanation, Step, Timeline};
use aedile_runtime::explain::{Aside, Explained, ObjectHistory, explain};
use aedile_runtime::parked::Parked;
use aedile_runtime::plan::LeftObject;
use aedile_runtime::runs::deletions;
use aedile_runtime::status::is_gone;
use aedile_runtime::{Role, Status};
use aedile_state::{Command, NOOP, ObjectId, Operation, Registry, State, StreamId};
use aedile_storage::{KeyKind, Store, key_kind, object_key};

use crate::commands::{self, node_status, runs};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format, progress};
use crate::settings;

/// An object's state in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// Explain an object.
pub(crate) async fn run(config: &Config, wanted: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let id = object(wanted)?;
    let clock = commands::clock();
    let reading = async {
        let reader = commands::reader(config, &clock).await?;
        let found = read(&reader, id).await;
        reader.close().await;
        let (mut explained, trace, now) = found?;
        if config.text(settings::STORAGE).is_some()
            && let Err(error) = inspect(config, &mut explained, &trace.view.state).await
        {
            tracing::warn!("the store was not consulted: {error}");
        }
        anyhow::Ok((explained, trace, now))
    };
    let found = progress::during(&clock, "reading the log", reading, || None).await;
    let (explained, trace, now) = found?;
    let steps = steps(&trace);
    let registry = Registry::of(&trace.view.state);
    if json {
        output::json(&Explanation {
            state: explained,
            key: object_key(id.0),
            history: Timeline {
                since: trace.since,
                steps,
            },
        })?;
    } else {
        print(&explained, &registry, &steps, trace.since, now);
    }
    Ok(Exit::Ok)
}

async fn inspect(config: &Config, found: &mut Explained, state: &State) -> anyhow::Result<()> {
    let store = Store::open(&config.storage()?, config.store(), commands::clock())?;
    found.inspect(state, &store).await;
    Ok(())
}

/// Parses an object id or storage key.
fn object(wanted: &str) -> Result<ObjectId, aedile_ops::Error> {
    if let Ok(id) = wanted.parse() {
        return Ok(ObjectId(id));
    }
    let key = wanted.trim_start_matches('/');
    if let KeyKind::Data(id) = key_kind(key) {
        return Ok(ObjectId(id));
    }
    let shown = wanted.escape_debug();
    let last = key.rsplit('/').next().and_then(|last| last.parse().ok());
    Err(aedile_ops::Error::Invalid(match last {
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
) -> anyhow::Result<(Explained, Trace<ObjectState>, i64)> {
    let now = reader.database_now().await?.0;
    let trace = reader.trace(|state| ObjectState::of(state, id)).await?;
    let nodes = reader.nodes().await?;
    let up = nodes.iter().filter(|node| !is_gone(node, now));
    let mut of = node_reports(&up.filter_map(node_status).collect::<Vec<_>>(), id);
    runs::each(reader, |run| {
        of.deletions.extend(deletions([&run], id));
        false
    })
    .await?;
    if let Some(parked) = Parked::read(&trace.view.state).get(id) {
        of.aside = Some(Aside {
            reason: parked.reason.clone(),
            waits: true,
        });
    }
    let explained = explain(&trace.view, id, of);
    Ok((explained, trace, now))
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
    let leader = nodes.iter().find(|node| node.role == Role::Holder);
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

fn print(found: &Explained, registry: &Registry, steps: &[Step], since: u64, now: i64) {
    let style = Style::stdout();
    output::line(&style.bold(&format!(
        "object {}  {}",
        found.object,
        object_key(found.object)
    )));
    output::line(&found.answer);
    if let Some(live) = &found.live {
        let label = |&id: &u64| match registry.name(StreamId(id)) {
            Some(name) => format!("{id} ({})", name.escape_debug()),
            None => id.to_string(),
        };
        let streams: Vec<String> = live.streams.iter().map(label).collect();
        output::line(&format!(
            "  {} of {}, committed {}, of stream {}",
            if live.composite {
                "a composite"
            } else {
                "an object"
            },
            format::bytes(live.size),
            format::ago(live.committed, now),
            streams.join(", ")
        ));
    }
    if let Some(held) = found
        .held
        .as_ref()
        .filter(|held| !found.answer.contains(*held))
    {
        output::line(&format!("  {held}"));
    }
    if let Some(until) = found.reserved_until {
        output::line(&format!("  reserved; expiry {}", format::ago(until, now)));
    }
    if let Some(mark) = &found.mark {
        output::line(&format!(
            "  marked {}, at position {} in the destroyed queue",
            mark.operation, mark.place
        ));
    }
    output::heading(&style.bold(&match since {
        0 => "history from the log".to_owned(),
        since => format!("history from the log (available after row {since})"),
    }));
    if steps.is_empty() {
        output::line("  no command in the log affects this object");
    }
    for step in steps {
        let time = match step.time.map(format::time) {
            Some(time) if step.exact => time,
            Some(time) => format!("after {time}"),
            None => "at an unknown time".to_owned(),
        };
        output::line(&format!("  row {}, {time}: {}", step.index, step.what));
    }
    output::heading(&style.bold("delete results from the run history"));
    if found.deletions.is_empty() {
        output::line("  no retained run lists a delete of this object");
    }
    for deletion in &found.deletions {
        let run = &deletion.run;
        output::line(&format!(
            "  {}, {} to {}: {} {} on {}, epoch {}",
            deletion.outcome,
            format::time(run.started),
            format::time(run.ended),
            run.plugin,
            run.version,
            run.node,
            run.epoch
        ));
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

//! `aedile parked`: manages objects that could not be deleted.
//!
//! `list` only reads. `retry` and `forget` store a request in the metadata for the current
//! or next leader to carry out.

use std::collections::BTreeSet;

use aedile_control::parked::{Asked, ParkedList, is_conflict};
use aedile_ops::Author;
use aedile_state::{ObjectId, State};
use serde::Serialize;

use crate::commands::control::refused;
use crate::commands::{self, LISTED};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::settings;

/// The JSON output of `retry` and `forget`.
#[derive(Serialize)]
struct Requested {
    outcome: &'static str,
    objects: usize,
}

/// List the parked objects.
pub(crate) async fn list(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let limit = commands::list_limit(config)?;
    let (view, now) = commands::read_view(config).await?;
    let parked = ParkedList::of(&view.state);
    if json {
        output::json(&parked)?;
    } else {
        print(&parked, now, limit);
    }
    Ok(if parked.problems.is_empty() {
        Exit::Ok
    } else {
        Exit::Content
    })
}

fn print(parked: &ParkedList, now: i64, limit: Option<usize>) {
    let style = Style::stdout();
    let objects = &parked.parked;
    output::line(&format!(
        "{} parked: not deleted, and not retried until `aedile parked retry`",
        format::count(objects.len() as u64, "object")
    ));
    let mut table = Table::new(&[
        ("object", Align::Right),
        ("mark", Align::Left),
        ("since", Align::Left),
        ("attempts", Align::Right),
        ("reason", Align::Left),
    ]);
    let (shown, more) = output::cut(objects, limit);
    for listed in shown {
        let object = &listed.object;
        table.row([
            object.id.to_string(),
            listed.operation.to_owned(),
            format::ago(object.since, now),
            object.tries.to_string(),
            object.reason.clone(),
        ]);
    }
    if !objects.is_empty() {
        table.print(2);
    }
    if let Some(more) = more {
        output::line(&format!("  {more}"));
    }
    for request in &parked.requests {
        let what = match &request.asked {
            Asked::Retry { objects } => format!("retry {}", id_list(objects)),
            Asked::RetryAll => "retry all".to_owned(),
            Asked::Forget { objects } => format!("forget {}", id_list(objects)),
        };
        output::line(&format!(
            "requested by {} {}, waiting for a leader: {what}",
            request.by,
            format::ago(request.at, now)
        ));
    }
    for problem in &parked.problems {
        output::line(&style.bad(&format!("the key `{}`: {}", problem.key, problem.text)));
    }
}

fn id_list(ids: &[u64]) -> String {
    let (shown, _) = output::cut(ids, Some(LISTED));
    let mut text = shown
        .iter()
        .map(u64::to_string)
        .collect::<Vec<_>>()
        .join(" ");
    if shown.len() < ids.len() {
        text.push_str(&format!(" and {} more", ids.len() - shown.len()));
    }
    text
}

/// The ids in order, each once.
fn distinct(ids: &[u64]) -> Vec<u64> {
    let ids: BTreeSet<u64> = ids.iter().copied().collect();
    ids.into_iter().collect()
}

/// Requests another attempt to delete parked objects.
pub(crate) async fn retry(config: &Config, ids: &[u64]) -> anyhow::Result<Exit> {
    let ids = distinct(ids);
    let all = config.switch(settings::EVERY)?;
    if all != ids.is_empty() {
        let text = "pass either the ids of the objects to retry, or --all";
        return Err(refused(text));
    }
    let asked = if all {
        Asked::RetryAll
    } else {
        Asked::Retry { objects: ids }
    };
    submit(config, asked).await
}

/// Requests that the objects' marks be removed without deleting their data.
pub(crate) async fn forget(config: &Config, ids: &[u64]) -> anyhow::Result<Exit> {
    let objects = distinct(ids);
    let state = commands::read_state(config).await?;
    let asked = Asked::Forget {
        objects: objects.clone(),
    };
    asked.check(&state).map_err(refused)?;
    if !config.switch(settings::LEAVE_BYTES)? {
        return Err(refused(format!(
            "{}\nTo confirm, pass --leave-bytes",
            consequences(&state, &objects)
        )));
    }
    if !config.switch(settings::JSON)? {
        output::line(&format!(
            "these objects stay in the store:\n{}",
            keys(&objects)
        ));
    }
    submit(config, asked).await
}

/// Explains the effect of forgetting these objects, so that the operator can confirm it.
fn consequences(state: &State, ids: &[u64]) -> String {
    let (used, gone): (Vec<u64>, Vec<u64>) = ids
        .iter()
        .partition(|&&id| is_conflict(state, ObjectId(id)));
    let mut text = Vec::new();
    if !gone.is_empty() {
        text.push(format!(
            "the catalog would forget these objects; they and any objects they link would \
             stay in the store until you or the orphan sweep delete them:\n{}",
            keys(&gone)
        ));
    }
    if !used.is_empty() {
        text.push(format!(
            "these objects would remain in use; only their marks, which contradict the \
             catalog, would be removed:\n{}",
            keys(&used)
        ));
    }
    text.join("\n")
}

/// The objects' storage keys, one per line.
fn keys(ids: &[u64]) -> String {
    let (shown, _) = output::cut(ids, Some(LISTED));
    let mut keys: Vec<String> = shown
        .iter()
        .map(|&id| format!("  {}", aedile_storage::object_key(id)))
        .collect();
    if shown.len() < ids.len() {
        keys.push(format!("  … and {} more", ids.len() - shown.len()));
    }
    keys.join("\n")
}

/// Stores a request for the leader.
async fn submit(config: &Config, asked: Asked) -> anyhow::Result<Exit> {
    let author = Author::new(config.node()?, "");
    let cluster = commands::database(config)?;
    let count = cluster.controls(&author).request(asked).await?;
    if config.switch(settings::JSON)? {
        output::json(&Requested {
            outcome: if count == 0 { "nothing" } else { "asked" },
            objects: count,
        })?;
        return Ok(Exit::Ok);
    }
    if count == 0 {
        output::line("nothing is parked");
        return Ok(Exit::Ok);
    }
    output::line(&format!(
        "request stored for {}: the current or next leader handles it within seconds",
        format::count(count as u64, "object")
    ));
    Ok(Exit::Ok)
}

//! `aedile plugin diff`: compares two revisions.

use aedile_control as control;
use aedile_control::{Revision, unreadable};
use aedile_ops::{Difference, check_name, differences, format};
use aedile_state::State;
use serde_json::json;

use super::changes::{self, cell};
use super::refused;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::{commands, output, settings};

/// Prints the differences between two revisions.
pub(crate) async fn diff(
    config: &Config,
    name: &str,
    one: Option<u64>,
    other: Option<u64>,
) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let state = &commands::read_state(config).await?;
    let newest = match control::latest(state, name) {
        None => return Err(refused(format!("`{name}` was never deployed"))),
        Some(Ok(revision)) => revision.number,
        Some(Err(damaged)) => damaged.number.unwrap_or_default(),
    };
    let other = other.unwrap_or(newest);
    let is_first = other <= control::first_number(state, name);
    let one = one.unwrap_or_else(|| if is_first { 0 } else { other - 1 });
    // The oldest revision has no predecessor.
    let one = match one {
        0 => None,
        number => Some(find(state, name, number, newest)?),
    };
    let other = find(state, name, other, newest)?;
    let changes = differences(one.as_ref().map(|one| &one.record), Some(&other.record));
    if config.switch(settings::JSON)? {
        output::json(&json!({
            "plugin": name,
            "a": one.as_ref().map(|revision| revision.number),
            "b": other.number,
            "changes": changes,
        }))?;
        return Ok(Exit::Ok);
    }
    let now = other.record.at_ms;
    output::line(&Style::stdout().bold(&match &one {
        Some(one) => format!(
            "{name}: revision {} compared with {}",
            one.number, other.number
        ),
        None => format!("{name}: revision {}, the first", other.number),
    }));
    output::line(&format!(
        "{} by {}, {}",
        other.record.action,
        other.record.who,
        format::time(now)
    ));
    print(&changes);
    Ok(Exit::Ok)
}

fn find(state: &State, name: &str, number: u64, newest: u64) -> anyhow::Result<Revision> {
    match control::revision(state, name, number) {
        Some(found) => found.map_err(|damaged| unreadable(name, &damaged).into()),
        None => Err(refused(format!(
            "`{name}` has no revision {number}; its revisions are {} to {newest}",
            control::first_number(state, name)
        ))),
    }
}

/// Prints the changed settings as a table, and the longer ones below it.
pub(super) fn print(changes: &[Difference]) {
    if changes.is_empty() {
        output::line("  no differences");
    }
    let (short, long): (Vec<_>, Vec<_>) = changes
        .iter()
        .map(changes::masked)
        .partition(changes::fits_one_line);
    let mut table = Table::new(&[
        ("setting", Align::Left),
        ("before", Align::Left),
        ("after", Align::Left),
    ]);
    for change in &short {
        table.row([
            change.key.clone(),
            cell(&change.before),
            cell(&change.after),
        ]);
    }
    if !short.is_empty() {
        commands::plugin::print_indented(&table);
    }
    changes::print_lines("  ", &long);
}

//! `aedile plugin diff`: compares two revisions.

use aedile_ops::internal::VersionSettings;
use aedile_ops::{Difference, format};
use aedile_runtime::control::{self, Revision, unreadable};
use aedile_state::State;
use clap::ArgMatches;
use serde_json::{Value, json};

use super::{name, refused};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::{commands, output, secrets, settings};

/// Prints the differences between two revisions.
pub(crate) async fn diff(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let name = name(leaf)?;
    let state = &commands::read_state(config).await?;
    let newest = match control::latest(state, name) {
        None => return Err(refused(format!("`{name}` was never deployed"))),
        Some(Ok(revision)) => revision.number,
        Some(Err(damaged)) => damaged.number.unwrap_or_default(),
    };
    let other = leaf.get_one("other").copied().unwrap_or(newest);
    let one = leaf.get_one("one").copied();
    let is_first = other <= control::first_number(state, name);
    let one = one.unwrap_or_else(|| if is_first { 0 } else { other - 1 });
    // The oldest revision has no predecessor.
    let one = match one {
        0 => None,
        number => Some(find(state, name, number, newest)?),
    };
    let other = find(state, name, other, newest)?;
    let settings_of =
        |revision: &Revision| VersionSettings::of(state, name, revision.clone(), None);
    let changes = settings_of(&other).differences_from(one.as_ref().map(settings_of).as_ref());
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

/// Prints the changed settings as a table.
pub(super) fn print(changes: &[Difference]) {
    if changes.is_empty() {
        output::line("  no differences");
        return;
    }
    let mut table = Table::new(&[
        ("setting", Align::Left),
        ("before", Align::Left),
        ("after", Align::Left),
    ]);
    for Difference {
        key, before, after, ..
    } in changes
    {
        table.row([key.clone(), cell(before), cell(after)]);
    }
    commands::plugin::print_indented(&table);
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "\"\"".to_owned(),
        Value::String(text) if is_digest(text) => format::short(text).to_owned(),
        Value::String(text) => String::from_iter(text.chars().map(|character| match character {
            '\'' | '"' => character.to_string(),
            _ => character.escape_debug().to_string(),
        })),
        other => other.to_string(),
    }
}

fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Masks the values that look like credentials.
pub(super) fn mask_secrets(changes: &mut [Difference]) {
    for change in changes {
        let is_secret = secrets::secret(&change.key.replace('_', "-"));
        for value in [&mut change.before, &mut change.after] {
            match value {
                Value::String(text) if is_secret => secrets::MASK.clone_into(text),
                Value::String(text) if text.contains("://") => {
                    secrets::register_url(text);
                    *text = secrets::mask(text).into_owned();
                }
                _ => {}
            }
        }
    }
}

/// Prints one line for each changed setting, after a label. A module is named by its digest alone.
pub(crate) fn print_lines(label: &str, changes: &[Difference]) {
    let is_detail = |key: &str| key.starts_with("module.") && key != "module.digest";
    for Difference {
        key, before, after, ..
    } in changes.iter().filter(|change| !is_detail(&change.key))
    {
        let key = key.escape_debug();
        output::line(&format!(
            "{label}{key}: {} -> {}",
            cell(before),
            cell(after)
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_shown_as_written_but_on_one_line() {
        let condition = format!("{:64}", "state = 'a' OR \"kind\" = 'b'");
        assert_eq!(cell(&json!(condition)), condition);
        assert_eq!(cell(&json!("a\n\u{1b}")), r"a\n\u{1b}");
        assert!(cell(&json!("0f".repeat(32))).len() < 64);
    }
}

//! What a dry run would do, in a form that can be compared.

use std::collections::BTreeMap;

use aedile_control::keys::key_subject::PLUGINS;
use aedile_engine::has_effects;
use aedile_guard::backend::{Effects, fingerprint};
use aedile_state::Command;

use crate::source::LoadedJob;

/// Maximum number of differences listed in a summary.
const MAX_LISTED: usize = 3;

/// The commands in a plan that neither delete nor send.
const HARMLESS_CALLS: [&str; 6] = [
    "ComposeFile",
    "CopyFile",
    "PutFile",
    "ReadRecords",
    "SecretRead",
    "SqlTransaction",
];

/// The actions that a dry run would take, with their counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Actions(BTreeMap<String, u64>);

impl Actions {
    pub(super) fn of(noted: Effects) -> Self {
        let mut actions = Self::default();
        for delete in noted.deletes {
            actions.add(format!("delete {}", delete.key));
        }
        for effect in noted.external {
            actions.add(effect);
        }
        for expiry in noted.expires {
            actions.add(format!("expire reservation {}", expiry.id));
        }
        for command in noted.proposed {
            match command {
                Command::CleanDestroyedObjects { objects } => {
                    for object in objects {
                        actions.add(format!("clean {object}"));
                    }
                }
                // Expired reservations were listed individually above.
                Command::ExpirePreparedObjects { .. } => {}
                Command::PutKv { key, value } | Command::PutKvIfAbsent { key, value } => {
                    actions.add(format!("put {key} = {}", text(&value)));
                }
                Command::DeleteKv { key } => actions.add(format!("delete key {key}")),
                other => actions.add(format!("{other:?}")),
            }
        }
        actions
    }

    fn add(&mut self, what: String) {
        *self.0.entry(what).or_default() += 1;
    }

    /// The actions in `self` but not in `other`.
    fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a str, u64)> {
        self.0.iter().filter_map(|(what, times)| {
            let more = times.saturating_sub(other.0.get(what).copied().unwrap_or(0));
            (more > 0).then_some((what.as_str(), more))
        })
    }

    /// Describes how the plans differ, if they do.
    pub(super) fn difference(old: &Self, new: &Self) -> Option<String> {
        let side = |word: &str, all: Vec<(&str, u64)>| {
            let total: u64 = all.iter().map(|(_, times)| times).sum();
            let named: Vec<&str> = all.iter().take(MAX_LISTED).map(|(what, _)| *what).collect();
            let more = if all.len() > MAX_LISTED { ", …" } else { "" };
            (total > 0).then(|| format!("{total} {word} ({}{more})", named.join(", ")))
        };
        let sides: Vec<String> = [
            side("more", new.beyond(old).collect()),
            side("fewer", old.beyond(new).collect()),
        ]
        .into_iter()
        .flatten()
        .collect();
        (!sides.is_empty()).then(|| sides.join(", "))
    }
}

/// Whether a dry run would do any of what gives a plugin effects. Reads and a plugin's own
/// bookkeeping would match in an idle run too, and so prove nothing.
pub(super) fn shows_effects(noted: &Effects, plugin: &LoadedJob) -> bool {
    let own_keys = format!("{PLUGINS}{}/", plugin.name());
    let mut grants = plugin.manifest().grants.iter();
    let can_do_more = !plugin.settings.kv_prefixes.is_empty()
        || grants.any(|grant| has_effects(grant) && grant.to_string() != "commands.delete-kv");
    let is_effect = |command: &Command| match command {
        Command::PutKv { .. } | Command::PutKvIfAbsent { .. } => false,
        Command::DeleteKv { key } => !(can_do_more && key.starts_with(&own_keys)),
        _ => true,
    };
    let is_harmless = |effect: &String| {
        let command = effect.split(' ').next();
        command.is_some_and(|command| HARMLESS_CALLS.contains(&command))
    };
    !noted.deletes.is_empty()
        || noted.proposed.iter().any(is_effect)
        || !noted.external.iter().all(is_harmless)
}

/// Formats a value for display. Long or binary values are shown as a length and a hash.
fn text(value: &[u8]) -> String {
    match std::str::from_utf8(value) {
        Ok(text) if text.len() <= 64 => text.escape_debug().to_string(),
        _ => format!("{} bytes ({:08x})", value.len(), fingerprint(value) as u32),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actions(all: &[&str]) -> Actions {
        let mut actions = Actions::default();
        for what in all {
            actions.add((*what).to_owned());
        }
        actions
    }

    #[test]
    fn what_differs_is_counted_and_named() {
        let old = actions(&["a", "b", "b"]);
        assert_eq!(Actions::difference(&old, &old), None);
        let new = actions(&["a", "b", "c", "d", "e", "f"]);
        assert_eq!(
            Actions::difference(&old, &new).as_deref(),
            Some("4 more (c, d, e, …), 1 fewer (b)")
        );
    }
}

//! What the operator wants of one plugin. It follows from the meaning of the commands, in the
//! order in which the log accepted them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Command;
use crate::world::Nanos;

/// A module with a configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Variant {
    pub(super) version: u8,
    /// The command that set the configuration.
    pub(super) config: Option<u64>,
}

/// The wish for a plugin that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) enabled: bool,
    /// The variant that further commands change.
    pub(super) newest: Variant,
    /// While `newest` is a canary, the variant that stays live.
    pub(super) before_canary: Option<Variant>,
}

impl Wanted {
    pub(super) const INITIAL: Self = Self {
        enabled: true,
        newest: Variant {
            version: 0,
            config: None,
        },
        before_canary: None,
    };

    fn live(self) -> Variant {
        self.before_canary.unwrap_or(self.newest)
    }
}

/// One plugin's wishes over time.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The wish without a revision.
    initial: Option<Wanted>,
    pub(super) wanted: Option<Wanted>,
    /// When `wanted` was last written.
    pub(super) changed: Nanos,
    /// Whether the latest revision is a removal.
    pub(super) is_removed: bool,
    revisions: BTreeMap<u64, Variant>,
    /// What an automatic rollback may restore, by revision: the variants that were live since the
    /// last removal and have not been rolled back.
    restorable: BTreeMap<u64, Variant>,
    /// When each variant was last allowed to run.
    pub(super) allowed_until: BTreeMap<Variant, Nanos>,
    /// When the plugin was last allowed to run at all.
    pub(super) enabled_until: Option<Nanos>,
}

impl History {
    pub(super) fn new(initial: Option<Wanted>) -> Self {
        Self {
            initial,
            wanted: initial,
            ..Self::default()
        }
    }

    /// The variant that should be running.
    pub(super) fn running(&self) -> Option<Variant> {
        self.wanted
            .filter(|wanted| wanted.enabled)
            .map(Wanted::live)
    }

    /// Whether a node may run `variant` while it cannot load the wanted one.
    pub(super) fn is_fallback(&self, variant: Variant) -> bool {
        self.initial.map(Wanted::live) == Some(variant)
            || self.restorable.values().any(|it| *it == variant)
    }

    /// The wish after a command. `target` is the revision that a rollback chose.
    pub(super) fn after(
        &self,
        number: usize,
        command: Command,
        target: Option<u64>,
    ) -> Option<Wanted> {
        let mut wanted = self.wanted.unwrap_or(Wanted::INITIAL);
        match command {
            Command::Deploy(version) if version == wanted.newest.version => {}
            Command::Deploy(version) => {
                wanted.before_canary = None;
                wanted.newest.version = version;
            }
            Command::Canary(version) => {
                wanted.before_canary = Some(wanted.live());
                wanted.newest.version = version;
            }
            Command::RollBack | Command::ForceRollBack => {
                wanted.before_canary = None;
                wanted.newest = *self.revisions.get(&target?)?;
            }
            _ if self.wanted.is_none() => return None,
            Command::Set => wanted.newest.config = Some(number as u64),
            Command::Promote => wanted.before_canary = None,
            Command::Enable => wanted.enabled = true,
            Command::Disable => wanted.enabled = false,
            Command::Remove => return self.initial,
            Command::Run(_) | Command::Cancel | Command::Freeze(_) | Command::Unfreeze => {}
        }
        Some(wanted)
    }

    /// The wish after a revision that a leader wrote, unless it goes against the operator.
    pub(super) fn after_automatic(&self, record: &Value) -> Result<Option<Wanted>, String> {
        let Some(mut wanted) = self.wanted.filter(|wanted| wanted.enabled) else {
            return Err("revives a plugin that the operator stopped".to_owned());
        };
        let had_canary = wanted.before_canary.take().is_some();
        match (record["action"].as_str(), record["of"].as_u64()) {
            (Some("promote"), _) if had_canary => {}
            (Some("rollback"), None) if self.initial.is_some() => return Ok(self.initial),
            (Some("rollback"), Some(target)) => {
                let variant = self
                    .revisions
                    .get(&target)
                    .filter(|it| self.is_fallback(**it));
                wanted.newest = *variant.ok_or_else(|| {
                    format!(
                        "restores revision {target}, which was rolled back, removed or never live"
                    )
                })?;
            }
            _ => return Err(format!("was not asked for: {record}")),
        }
        Ok(Some(wanted))
    }

    pub(super) fn change(&mut self, wanted: Option<Wanted>, now: Nanos) {
        if let Some(variant) = self.running() {
            self.enabled_until = Some(now);
            self.allowed_until.insert(variant, now);
        }
        self.wanted = wanted;
        self.changed = now;
    }

    /// Remembers the current wish as a revision.
    pub(super) fn add_revision(&mut self, number: u64, record: &Value) {
        self.is_removed = record["removed"] == true;
        if self.is_removed {
            return self.restorable.clear();
        }
        if record["action"] == "rollback" {
            self.restorable
                .retain(|revision, _| Some(*revision) <= record["of"].as_u64());
        }
        if let Some(wanted) = self.wanted {
            self.revisions.insert(number, wanted.newest);
            self.restorable.insert(number, wanted.live());
        }
    }
}

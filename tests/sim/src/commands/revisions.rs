//! What the operator wants of one plugin. It follows from the meaning of the commands, in the
//! order in which the log accepted them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::probe::FAILS_INPUTS;
use super::rights::{NEEDS_FUNCTION, Right, Rights};
use super::{Command, Plugin};
use crate::world::Nanos;

/// A module with a configuration and rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Variant {
    pub(super) version: u8,
    /// The command that set the configuration.
    pub(super) config: Option<u64>,
    pub(super) rights: Rights,
}

impl Variant {
    /// Whether it has the grants that its module requests.
    pub(super) fn can_run(self) -> bool {
        self.version != NEEDS_FUNCTION || self.rights.has(Right::Function)
    }

    /// What its ticks show of it.
    fn observable(mut self) -> Self {
        self.rights.set(Right::Function, true);
        self
    }
}

/// The wish for a plugin that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) enabled: bool,
    /// The candidate if there is one, and else the live version.
    pub(super) newest: Variant,
    /// While `newest` is a candidate, the variant that stays live.
    pub(super) live_beside: Option<Variant>,
    /// Whether the candidate is a canary. Otherwise it waits for a grant.
    pub(super) is_canary: bool,
}

impl Wanted {
    pub(super) const INITIAL: Self = Self {
        enabled: true,
        newest: Variant {
            version: 0,
            config: None,
            rights: Rights::INITIAL,
        },
        live_beside: None,
        is_canary: false,
    };

    pub(super) fn live(self) -> Variant {
        self.live_beside.unwrap_or(self.newest)
    }

    /// The wish with this live version, and no candidate.
    fn only(self, newest: Variant) -> Self {
        Self {
            newest,
            live_beside: None,
            is_canary: false,
            ..self
        }
    }

    /// The wish with this candidate. Unless it is a canary, it is live as soon as it can run.
    fn beside(self, newest: Variant, is_canary: bool) -> Self {
        if !is_canary && (newest.can_run() || newest.version == self.live().version) {
            return self.only(newest);
        }
        Self {
            newest,
            live_beside: Some(self.live()),
            is_canary,
            ..self
        }
    }

    /// The wish after a change that reaches both versions.
    fn edited(mut self, edit: impl Fn(&mut Variant)) -> Self {
        self.live_beside
            .iter_mut()
            .chain([&mut self.newest])
            .for_each(edit);
        self.beside(self.newest, self.is_canary)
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
    /// The rights of the last wish, which a removal does not forget.
    last_rights: Option<Rights>,
    /// The rights that have been revoked, and not granted again.
    revoked: Vec<Right>,
    /// For each command that has written only the live version so far, the wish with its candidate.
    half_written: BTreeMap<usize, Wanted>,
    /// The live version before and after each command.
    pub(super) live_changes: BTreeMap<usize, (Variant, Variant)>,
    latest: Option<u64>,
    /// If `--wait` has confirmed the current wish, when its command was issued.
    pub(super) confirmed: Option<Nanos>,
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
            .filter(|live| live.can_run())
            .map(Variant::observable)
    }

    pub(super) fn latest_revision(&self) -> Option<u64> {
        self.latest
    }

    pub(super) fn is_half_written(&self, command: usize) -> bool {
        self.half_written.contains_key(&command)
    }

    /// Whether a variant has a right that the operator has taken away.
    pub(super) fn has_revoked_right(&self, variant: Variant) -> bool {
        self.revoked.iter().any(|right| variant.rights.has(*right))
    }

    /// Whether a node may run `variant` while it cannot load the wanted one.
    pub(super) fn is_fallback(&self, variant: Variant) -> bool {
        let initial = self.initial.map(Wanted::live);
        let mut earlier = initial.iter().chain(self.restorable.values());
        earlier.any(|other| (other.version, other.config) == (variant.version, variant.config))
    }

    /// The wish after a command. `target` is the revision that a rollback chose.
    pub(super) fn after(
        &self,
        number: usize,
        command: Command,
        target: Option<u64>,
    ) -> Option<Wanted> {
        let mut wanted = self.wanted.unwrap_or(Wanted::INITIAL);
        let with_module = |version| Variant {
            version,
            ..wanted.live()
        };
        let config = Some(number as u64);
        match command {
            Command::Deploy(version) if version == wanted.live().version => {
                wanted = wanted.only(wanted.live())
            }
            Command::Deploy(version) | Command::Canary(version)
                if version == wanted.newest.version => {}
            Command::CanaryWith(version) => {
                wanted = wanted.beside(
                    Variant {
                        config,
                        ..with_module(version)
                    },
                    true,
                )
            }
            Command::Deploy(version) => wanted = wanted.beside(with_module(version), false),
            Command::Canary(version) if version == wanted.live().version => {
                wanted = wanted.only(wanted.live())
            }
            Command::Canary(version) => wanted = wanted.beside(with_module(version), true),
            Command::DeployWith(version, _) => {
                wanted = wanted.only(Variant {
                    config,
                    ..with_module(version)
                })
            }
            Command::RollBack | Command::ForceRollBack => {
                let mut restored = *self.revisions.get(&target?)?;
                restored.rights = restored.rights.within(self.last_rights?);
                wanted = wanted.only(restored);
            }
            _ if self.wanted.is_none() => return None,
            Command::Set | Command::Reschedule(_) => {
                wanted = wanted.edited(|settings| settings.config = config)
            }
            Command::Grant(right) => {
                wanted = wanted.edited(|settings| settings.rights.set(right, true))
            }
            Command::Revoke(right) => {
                wanted = wanted.edited(|settings| settings.rights.set(right, false))
            }
            Command::Promote => wanted = wanted.beside(wanted.newest, false),
            Command::Withdraw => wanted = wanted.only(wanted.live()),
            Command::Enable => wanted.enabled = true,
            Command::Disable => wanted.enabled = false,
            Command::Remove => return self.initial,
            Command::Run(_)
            | Command::NearlyRevoke(_)
            | Command::Cancel
            | Command::Freeze(_)
            | Command::Unfreeze
            | Command::StepDown => {}
        }
        Some(wanted)
    }

    /// The wish after a revision that a command wrote. A change to both versions takes two, and the
    /// first withdraws the candidate until the second is written.
    pub(super) fn after_revision(
        &mut self,
        number: usize,
        command: Command,
        record: &Value,
    ) -> Option<Wanted> {
        if let Some(complete) = self.half_written.remove(&number) {
            return Some(complete);
        }
        match command {
            Command::Revoke(right) => self.revoked.push(right),
            Command::Grant(right) => self.revoked.retain(|revoked| *revoked != right),
            Command::Deploy(_) if self.is_removed => self.revoked.clear(),
            _ => {}
        }
        let mut wanted = self.after(number, command, record["of"].as_u64())?;
        // A rollback of a removal also restores whether the plugin was enabled.
        if record["action"] == "rollback" && self.is_removed {
            wanted.enabled = record["enabled"] == true;
        }
        if let Some(before) = self.wanted {
            self.live_changes
                .insert(number, (before.live(), wanted.live()));
        }
        let is_edit = matches!(
            command,
            Command::Set | Command::Reschedule(_) | Command::Grant(_) | Command::Revoke(_)
        );
        let is_candidate = if wanted.is_canary {
            record["canary"] != 0
        } else {
            record["version"] == format!("0.{}.0", wanted.newest.version)
        };
        if is_edit && wanted.live_beside.is_some() && !is_candidate {
            self.half_written.insert(number, wanted);
            return Some(wanted.only(wanted.live()));
        }
        Some(wanted)
    }

    /// The wish after a revision that a leader wrote, unless it goes against the operator.
    pub(super) fn after_automatic(
        &self,
        plugin: Plugin,
        record: &Value,
    ) -> Result<Option<Wanted>, String> {
        let Some(wanted) = self.wanted.filter(|wanted| wanted.enabled) else {
            return Err("revives a plugin that the operator stopped".to_owned());
        };
        let admits_gap = record["why"]
            .as_str()
            .is_some_and(|why| why.contains("not exercised"));
        let variant = match (record["action"].as_str(), record["of"].as_u64()) {
            // Its versions write different values, and its only destructive call is always refused.
            (Some("promote"), _) if plugin.has_effects() => {
                return Err(
                    "breaks D10: it promotes a canary whose effects did not match".to_owned(),
                );
            }
            (Some("promote"), _) if wanted.newest.version == FAILS_INPUTS && !admits_gap => {
                return Err("breaks D6: it promotes a canary that fails every input".to_owned());
            }
            (Some("promote"), _) if wanted.is_canary => wanted.newest,
            (Some("rollback"), None) if self.initial.is_some() => return Ok(self.initial),
            (Some("rollback"), Some(target)) => self.rollback_target(wanted, target)?,
            _ => return Err(format!("was not asked for: {record}")),
        };
        Ok(Some(wanted.only(variant)))
    }

    fn rollback_target(&self, wanted: Wanted, target: u64) -> Result<Variant, String> {
        let variant = self
            .revisions
            .get(&target)
            .filter(|variant| self.is_fallback(**variant));
        let fault = match variant {
            None => "was rolled back, removed or never live",
            Some(variant) if self.has_revoked_right(*variant) => {
                "breaks D2: it has a revoked right"
            }
            Some(variant) if !variant.can_run() => "breaks D7: it cannot run",
            Some(variant) if wanted.is_canary && *variant != wanted.live() => {
                "breaks D3: it is not the live version"
            }
            Some(variant) => return Ok(*variant),
        };
        Err(format!("restores revision {target}, which {fault}"))
    }

    pub(super) fn change(&mut self, wanted: Option<Wanted>, now: Nanos) {
        if let Some(variant) = self.running() {
            self.enabled_until = Some(now);
            self.allowed_until.insert(variant, now);
        }
        self.wanted = wanted;
        self.changed = now;
        self.confirmed = None;
        self.last_rights = wanted
            .map(|wanted| wanted.newest.rights)
            .or(self.last_rights);
    }

    /// Remembers the current wish as a revision.
    pub(super) fn add_revision(&mut self, number: u64, record: &Value) {
        self.latest = Some(number);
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

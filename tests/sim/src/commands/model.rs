//! Compares what the cluster does with what the operator asked for.
//!
//! The model reads committed rows with the oracle, and uses none of the product's logic.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_control::{JobReport, JobState, WantedState};
use aedile_tests_oracle::{self as oracle, Action, decode_entries};
use serde_json::Value;
use tempfile::TempDir;

use super::requests::Request;
use super::revisions::{History, Variant, Wanted};
use super::rights::Rights;
use super::timed::Trace;
use super::{Command, Plugin, Right, Setup};
use crate::plan::{Fault, Plan};
use crate::world::{LOST, Nanos, Server, World, nanos};

/// How long an undisturbed node may take to act on a row.
pub(super) const LOG_DELAY: Duration = Duration::from_millis(500);
/// How long it may take to act on a changed file, which must first stop changing.
pub(super) const FILE_DELAY: Duration = Duration::from_secs(4);

/// What the operator asked for, and what has become of it.
#[derive(Debug)]
pub(crate) struct Model {
    pub(super) now: Nanos,
    /// The commands and their times, by number.
    pub(super) commands: BTreeMap<usize, (Duration, Plugin, Command)>,
    pub(super) all_returned: bool,
    pub(super) plugins: BTreeMap<Plugin, History>,
    /// The requests, by their input or author.
    pub(super) requests: BTreeMap<String, Request>,
    /// The revision keys that are taken.
    taken: BTreeSet<String>,
    /// The revision that each command wrote, or `None` if it reported that it wrote nothing.
    written: BTreeMap<usize, Option<u64>>,
    /// The variant of each probe's latest tick.
    ticked: BTreeMap<Plugin, Variant>,
    pub(super) faults: Vec<(Duration, Fault)>,
    pub(super) fault_period: Duration,
    /// The number of Aedile nodes.
    pub(super) nodes: usize,
    pub(super) trace: Trace,
    directory: TempDir,
    pub(super) events: Vec<&'static str>,
    pub(super) violations: Vec<String>,
}

impl World {
    /// Lets the model observe something, and records what it finds. Does nothing in a plan
    /// without commands.
    pub(crate) fn with_model<T>(&mut self, act: impl FnOnce(&mut Model) -> T) -> Option<T> {
        let model = self.model.as_mut()?;
        model.now = self.now;
        let value = act(model);
        let events = std::mem::take(&mut model.events);
        for violation in std::mem::take(&mut model.violations) {
            self.note("violation", &violation);
            self.truth.fail(|| violation);
        }
        for event in events {
            self.fired(event);
        }
        Some(value)
    }

    /// Shows the model the keys that a machine's committed rows have written.
    pub(crate) fn observe_rows(&mut self, machine: usize, rows: &[Arc<[u8]>]) {
        if self.model.is_none() {
            return;
        }
        let dialect = self.truth.state().dialect();
        for entry in rows
            .iter()
            .flat_map(|row| decode_entries(dialect, row).unwrap_or_default())
        {
            if let Action::Common(
                oracle::Command::PutKv { key, value }
                | oracle::Command::PutKvIfAbsent { key, value },
            ) = entry.action
                && self.truth.state().kv().get(&key) == Some(&value)
            {
                self.note("key", &(machine, &key, String::from_utf8_lossy(&value)));
                self.with_model(|model| model.key_written(machine, &key, &value));
            }
        }
    }
}

impl Model {
    pub(crate) fn new(plan: &Plan, setup: &Setup) -> Self {
        let history = |plugin| {
            let is_builtin = !matches!(plugin, Plugin::Deployed | Plugin::File | Plugin::Timed);
            let initial = Wanted {
                enabled: setup.enabled.contains(&plugin),
                ..Wanted::INITIAL
            };
            (plugin, History::new(is_builtin.then_some(initial)))
        };
        let commands = plan.faults.iter().filter_map(|&(at, fault)| match fault {
            Fault::Command(plugin, command) => Some((at, plugin, command)),
            _ => None,
        });
        Self {
            now: 0,
            commands: commands.enumerate().collect(),
            all_returned: false,
            plugins: Plugin::ALL.map(history).into(),
            requests: BTreeMap::new(),
            taken: BTreeSet::new(),
            written: BTreeMap::new(),
            ticked: BTreeMap::new(),
            faults: plan.faults.clone(),
            fault_period: plan.fault_period,
            nodes: plan.nodes,
            trace: Trace::default(),
            directory: TempDir::new().expect("a temporary directory"),
            events: Vec::new(),
            violations: Vec::new(),
        }
    }

    /// The plugin directory of all nodes.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn history(&mut self, plugin: Plugin) -> &mut History {
        self.plugins.entry(plugin).or_default()
    }

    fn key_written(&mut self, machine: usize, key: &str, value: &[u8]) {
        let ["aedile", range, name, kind, rest] = key.split('/').collect::<Vec<_>>()[..] else {
            return;
        };
        let Some(plugin) = Plugin::named(name) else {
            return;
        };
        let json = |bytes| serde_json::from_slice::<Value>(bytes).unwrap_or_default();
        match (range, kind, value) {
            ("plugin", "rev", _) if self.taken.insert(key.to_owned()) => {
                self.revision(plugin, rest.parse().expect("a number"), &json(value));
            }
            ("plugin", "run", _) => self.accepted(&json(value)),
            ("kv", "tick", [version, _, rights, config @ ..]) => {
                let variant = Variant {
                    version: *version,
                    config: json(config)["command"].as_u64(),
                    rights: Rights::observed(*rights),
                };
                self.probe_ticked(machine, plugin, variant);
                self.request_ticked(machine, rest);
                if plugin == Plugin::Timed {
                    self.trace.tick_wrote(machine, variant, rest);
                }
            }
            _ => {}
        }
    }

    fn revision(&mut self, plugin: Plugin, revision: u64, record: &Value) {
        let title = format!("revision {revision} of {}", plugin.name());
        let wanted = match record["why"].as_str().and_then(|why| why.parse().ok()) {
            Some(number) => {
                let (_, _, command) = self.commands[&number];
                let history = self.history(plugin);
                let (is_second_half, was_removed) =
                    (history.is_half_written(number), history.is_removed);
                let wanted = history.after_revision(number, command, record);
                let earlier = self.written.insert(number, Some(revision));
                if earlier.is_some() && !is_second_half {
                    self.violations
                        .push(format!("command {number} had ended, and wrote {title}"));
                }
                self.events.extend(match command {
                    Command::Set if is_second_half => {
                        Some("a change of settings reached both versions")
                    }
                    Command::Revoke(_) if is_second_half => {
                        Some("a revocation reached both versions")
                    }
                    Command::Deploy(_) if was_removed => Some("a plugin was redeployed"),
                    Command::Deploy(_)
                        if wanted.is_some_and(|wanted| wanted.live_beside.is_some()) =>
                    {
                        Some("a deploy waited for a grant")
                    }
                    Command::Withdraw => Some("the operator withdrew a candidate"),
                    Command::Promote => Some("the operator promoted a canary"),
                    Command::RollBack => Some("the operator rolled back"),
                    _ => None,
                });
                if command == Command::Remove {
                    self.removed(plugin);
                }
                wanted
            }
            None => {
                self.events.push(match record["action"].as_str() {
                    Some("promote") => "a leader promoted a canary",
                    _ => "a leader rolled back",
                });
                match self.plugins[&plugin].after_automatic(plugin, record) {
                    Ok(wanted) => wanted,
                    Err(reason) => return self.violations.push(format!("{title} {reason}")),
                }
            }
        };
        let now = self.now;
        if let Some(stand_in) = self.stand_in(plugin) {
            self.history(plugin).allowed_until.insert(stand_in, now);
        }
        self.history(plugin).change(wanted, now);
        self.history(plugin).add_revision(revision, record);
        self.changed(plugin);
        if plugin == Plugin::Timed {
            self.probe_revised();
        }
    }

    /// The earlier variant that rightly ticks because a node cannot fetch the wanted one. Like that
    /// one, it can go on until the node learns of a change.
    fn stand_in(&self, plugin: Plugin) -> Option<Variant> {
        let history = &self.plugins[&plugin];
        let lacks_module = (0..self.nodes).any(|machine| self.may_lack_module(machine));
        self.ticked.get(&plugin).copied().filter(|variant| {
            let is_allowed = history.is_fallback(*variant) && !history.has_revoked_right(*variant);
            lacks_module && is_allowed && history.running().is_some()
        })
    }

    /// Checks a command's claim to have written this revision, or none.
    pub(super) fn reported_revision(&mut self, number: usize, reported: Option<u64>) {
        let written = *self.written.entry(number).or_default();
        if written != reported {
            self.violations.push(format!(
                "command {number} reported revision {reported:?}, but wrote {written:?}"
            ));
        }
    }

    /// Applies a command to the plugin in the directory, and returns what its files must say.
    pub(super) fn edit_files(&mut self, number: usize, command: Command) -> Option<Wanted> {
        let now = self.now;
        let history = self.history(Plugin::File);
        let before = history.wanted;
        let since = history.changed;
        let wanted = history.after(number, command, None);
        if wanted != before {
            history.change(wanted, now);
            self.changed(Plugin::File);
        }
        match (before, wanted) {
            (Some(_), None) => self.file_removed(),
            (None, Some(_)) => self.file_returned(since),
            _ => {}
        }
        wanted
    }

    /// Whether a machine may not yet know of something that happened to a plugin at `time`.
    pub(super) fn may_lag(&self, machine: usize, plugin: Plugin, time: Nanos) -> bool {
        let delay = if plugin == Plugin::File {
            FILE_DELAY
        } else {
            LOG_DELAY
        };
        self.now <= time + nanos(delay)
            || self.is_during(|fault| match fault {
                Fault::Freeze(on, length)
                | Fault::Cut(on, Server::Database, length)
                | Fault::Lossy(on, Server::Database, length)
                | Fault::Slow(on, Server::Database, length)
                    if on == machine =>
                {
                    Some(length + LOST)
                }
                Fault::ReadOnly(length) => Some(length + LOST),
                _ => None,
            })
    }

    /// Whether a machine may have failed to fetch a module. Its backoff outlasts the fault.
    pub(super) fn may_lack_module(&self, machine: usize) -> bool {
        self.is_during(|fault| match fault {
            Fault::Freeze(on, length)
            | Fault::Cut(on, Server::Bucket, length)
            | Fault::Lossy(on, Server::Bucket, length)
            | Fault::Slow(on, Server::Bucket, length)
                if on == machine =>
            {
                Some(length * 3 + LOST)
            }
            Fault::Throttle(length) | Fault::Down(length) => Some(length * 3 + LOST),
            _ => None,
        })
    }

    /// Whether some fault began less than its `effect` ago.
    pub(super) fn is_during(&self, effect: impl Fn(Fault) -> Option<Duration>) -> bool {
        self.faults.iter().any(|&(at, fault)| {
            effect(fault).is_some_and(|length| (nanos(at)..nanos(at + length)).contains(&self.now))
        })
    }

    /// Checks that the operator has not stopped a plugin that begins a tick on a node.
    pub(crate) fn tick_began(&mut self, machine: usize, name: &str) {
        let Some(plugin) = Plugin::named(name) else {
            return;
        };
        let history = &self.plugins[&plugin];
        let lags = history
            .enabled_until
            .is_some_and(|end| self.may_lag(machine, plugin, end));
        if history.running().is_none() && !lags {
            self.violations.push(format!(
                "machine {machine} runs {name}, which is disabled or removed"
            ));
        }
    }

    fn probe_ticked(&mut self, machine: usize, plugin: Plugin, variant: Variant) {
        let history = &self.plugins[&plugin];
        let wanted = history.running();
        let ended = history.allowed_until.get(&variant);
        let is_loading =
            self.may_lack_module(machine) || self.may_lag(machine, plugin, history.changed);
        // That a tick ran says nothing about a function which its module does not request.
        let mut prefixes = variant;
        prefixes.rights.set(Right::Function, false);
        let is_unrestricted =
            history.has_revoked_right(prefixes) && !self.may_lag(machine, plugin, history.changed);
        let is_allowed = wanted == Some(variant)
            || ended.is_some_and(|end| self.may_lag(machine, plugin, *end))
            || (is_loading && history.is_fallback(variant) && !is_unrestricted);
        if !is_allowed {
            self.violations.push(format!(
                "machine {machine} runs {variant:?} of {}, but the operator wants {wanted:?}",
                plugin.name()
            ));
        }
        self.check_confirmed(machine, plugin, variant);
        self.ticked.insert(plugin, variant);
    }

    /// What has yet to happen once the faults have ended. `accounts` has each node's account of
    /// the cluster's plugins.
    pub(crate) fn unsettled(&self, accounts: &[Vec<JobReport>]) -> Option<String> {
        if !self.all_returned {
            return Some("a command has not returned".to_owned());
        }
        let mut plugins = Plugin::ALL.into_iter();
        plugins
            .find_map(|plugin| self.unsettled_plugin(plugin, accounts))
            .or_else(|| self.unfinished_request())
    }

    fn unsettled_plugin(&self, plugin: Plugin, accounts: &[Vec<JobReport>]) -> Option<String> {
        let name = plugin.name();
        let history = &self.plugins[&plugin];
        let wanted = history.running();
        if plugin.is_probe() && wanted.is_some() && self.ticked.get(&plugin) != wanted.as_ref() {
            return Some(format!("{wanted:?} of {name} is wanted, and does not run"));
        }
        let has_canary = history.wanted.is_some_and(|wanted| {
            wanted.enabled && wanted.is_canary && wanted.newest.can_run() && wanted.live().can_run()
        });
        // A canary follows the schedule, which for the timed probe may never be due.
        let awaits_operator = plugin.has_effects()
            && accounts.iter().flatten().any(|status| {
                let state = status.wanted.as_ref().map(|wanted| &wanted.state);
                let says_why = matches!(
                    state,
                    Some(WantedState::Canary {
                        awaits_promotion: Some(_),
                        ..
                    })
                );
                status.name == name && says_why
            });
        if has_canary && plugin != Plugin::Timed && !awaits_operator {
            return Some(format!("the canary of {name} is undecided"));
        }
        let account = |plugins: &Vec<JobReport>| {
            let status = plugins.iter().find(|status| status.name == name)?;
            let state = match status.state {
                JobState::Absent | JobState::Disabled => return None,
                // Heartbeats do not report short ticks.
                JobState::Running => JobState::Waiting,
                state => state,
            };
            let outcome = status.last.as_ref().map(|last| last.outcome);
            Some((state, status.revision, status.version.clone(), outcome))
        };
        let accounts: Vec<_> = accounts.iter().map(account).collect();
        if accounts
            .iter()
            .any(|account| account.is_some() != wanted.is_some())
        {
            return Some(format!(
                "{wanted:?} of {name} is wanted, and the nodes report {accounts:?}"
            ));
        }
        let differ = accounts.windows(2).any(|pair| pair[0] != pair[1]);
        differ.then(|| format!("the nodes give different accounts of {name}: {accounts:?}"))
    }
}

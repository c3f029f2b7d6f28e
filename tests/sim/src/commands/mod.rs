//! An operator who issues random, overlapping commands through `ops`, and a model of what those
//! commands ask for.
//!
//! To add a command: add a variant to [`Command`], a weight in `Command::random` and an arm in
//! `execute`. If it writes a revision, give its meaning in `revisions`.

mod execute;
mod model;
mod probe;
mod requests;
mod revisions;
mod setup;

use std::time::Duration;

pub(crate) use execute::run;
pub(crate) use model::Model;
pub(crate) use probe::modules;
pub use setup::Setup;

use crate::random::Random;

/// The number of versions of each probe plugin. They are numbered from 1.
const VERSIONS: u8 = 4;

/// A plugin that the operator manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plugin {
    /// A probe that exists only while it is deployed.
    Deployed,
    /// A probe that is built into the nodes, as version 0.
    Builtin,
    /// A probe in the nodes' plugin directory, which is changed by editing its files.
    File,
    /// The optional built-in plugin that accepts approvals.
    Orphans,
    /// A built-in plugin that must be configured before it is enabled.
    KvTtl,
}

impl Plugin {
    const ALL: [Self; 5] = [
        Self::Deployed,
        Self::Builtin,
        Self::File,
        Self::Orphans,
        Self::KvTtl,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Deployed => "probe-deployed",
            Self::Builtin => "probe-builtin",
            Self::File => "probe-file",
            Self::Orphans => "orphans",
            Self::KvTtl => "kv-ttl",
        }
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|plugin| plugin.name() == name)
    }

    fn is_probe(self) -> bool {
        matches!(self, Self::Deployed | Self::Builtin | Self::File)
    }
}

/// What a requested run does. The value is the first digit of a probe's input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// It has no input.
    Plain = 0,
    /// It succeeds in one tick.
    Succeeds = 1,
    /// It returns `reject`.
    Rejects = 2,
    /// It returns `retry` twice, and then succeeds.
    Retries = 3,
    /// It always returns `retry`.
    NeverSucceeds = 4,
    /// It succeeds after many ticks.
    Long = 5,
}

/// A command of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Deploys this version. After a removal, this is a redeploy.
    Deploy(u8),
    /// Deploys this version as a canary.
    Canary(u8),
    /// Sets a configuration that no other command sets.
    Set,
    /// Promotes the canary.
    Promote,
    /// Rolls back to the default target.
    RollBack,
    /// The same, without the preflight.
    ForceRollBack,
    /// Enables the plugin.
    Enable,
    /// Disables the plugin.
    Disable,
    /// Removes the plugin.
    Remove,
    /// Requests a run and waits for it.
    Run(Job),
    /// Cancels one of the plugin's latest requests.
    Cancel,
    /// Freezes all leases for this long.
    Freeze(Duration),
    /// Ends a freeze.
    Unfreeze,
}

impl Command {
    fn random(random: &mut Random, plugin: Plugin) -> Self {
        let version = 1 + random.below(VERSIONS.into()) as u8;
        let length = random.between(Duration::from_secs(1), Duration::from_secs(6));
        let weights = [
            (24, Self::Deploy(version)),
            (10, Self::Canary(version)),
            (10, Self::Set),
            (5, Self::Promote),
            (8, Self::RollBack),
            (5, Self::ForceRollBack),
            (14, Self::Enable),
            (6, Self::Disable),
            (7, Self::Remove),
            (12, Self::Run(Job::Plain)),
            (16, Self::Run(Job::Succeeds)),
            (10, Self::Run(Job::Rejects)),
            (8, Self::Run(Job::Retries)),
            (1, Self::Run(Job::NeverSucceeds)),
            (8, Self::Run(Job::Long)),
            (12, Self::Cancel),
            (2, Self::Freeze(length)),
            (1, Self::Unfreeze),
        ];
        let choices: Vec<Self> = weights
            .into_iter()
            .filter(|(_, command)| command.applies_to(plugin))
            .flat_map(|(weight, command)| std::iter::repeat_n(command, weight))
            .collect();
        *random
            .pick(&choices)
            .expect("some commands apply to every plugin")
    }

    /// A command that has an effect only shortly after this one.
    fn follow_up(self) -> Option<Self> {
        match self {
            Self::Canary(_) => Some(Self::Promote),
            Self::Run(Job::Long | Job::NeverSucceeds) => Some(Self::Cancel),
            _ => None,
        }
    }

    fn applies_to(self, plugin: Plugin) -> bool {
        match self {
            Self::Canary(_) | Self::Promote | Self::RollBack | Self::ForceRollBack => {
                matches!(plugin, Plugin::Deployed | Plugin::Builtin)
            }
            Self::Run(Job::Plain) => true,
            Self::Run(Job::Succeeds) => plugin != Plugin::KvTtl,
            Self::Deploy(_) | Self::Run(_) => plugin.is_probe(),
            _ => true,
        }
    }
}

/// Generates commands until `end`, in bursts that each concern one plugin.
pub(crate) fn schedule(random: &mut Random, end: Duration) -> Vec<(Duration, Plugin, Command)> {
    let mut at = Duration::from_secs(2);
    let mut commands = vec![
        (at, Plugin::Deployed, Command::Deploy(1)),
        (at, Plugin::File, Command::Deploy(2)),
    ];
    // Long histories of one plugin find more than short ones of each.
    let mut plugins = Plugin::ALL.to_vec();
    plugins.extend([Plugin::ALL[random.below(3) as usize]; 8]);
    while at < end {
        at += random.between(Duration::from_millis(100), Duration::from_secs(4));
        let plugin = *random.pick(&plugins).expect("a plugin");
        for _ in 0..=random.below(4) {
            let gap = Duration::from_millis(if random.in_thousand(500) { 3 } else { 300 });
            at += random.between(Duration::ZERO, gap);
            let command = Command::random(random, plugin);
            commands.push((at, plugin, command));
            if let Some(next) = command.follow_up()
                && random.in_thousand(350)
            {
                at += random.between(Duration::from_millis(20), Duration::from_millis(300));
                commands.push((at, plugin, next));
            }
        }
    }
    commands
}

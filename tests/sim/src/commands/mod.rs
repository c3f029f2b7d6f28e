//! An operator who issues random, overlapping commands through `ops`, and a model of what those
//! commands ask for.
//!
//! To add a command: add a variant to [`Command`], a weight in `Command::random` and an arm in
//! `execute`. If it writes a revision, give its meaning in `revisions`.

mod execute;
mod model;
mod probe;
mod reports;
mod requests;
mod revisions;
mod rights;
mod setup;
mod timed;

use std::time::Duration;

pub(crate) use execute::run;
pub(crate) use model::Model;
pub(crate) use probe::modules;
pub use rights::Right;
pub use setup::Setup;
pub(crate) use timed::MARK;
pub use timed::{Conduct, Schedule, Timing};

use crate::random::Random;

/// The number of versions of each probe plugin. They are numbered from 1.
const VERSIONS: u8 = 5;

/// A plugin that the operator manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plugin {
    /// An instance of a probe, which exists only while it is deployed.
    Deployed,
    /// A probe that is built into the nodes, as version 0.
    Builtin,
    /// A probe in the nodes' plugin directory, which is changed by editing its files.
    File,
    /// The optional built-in plugin that accepts approvals.
    Orphans,
    /// A built-in plugin that must be configured before it is enabled.
    KvTtl,
    /// A deployed probe whose schedule changes, and whose every tick is checked.
    Timed,
}

impl Plugin {
    const ALL: [Self; 6] = [
        Self::Deployed,
        Self::Builtin,
        Self::File,
        Self::Orphans,
        Self::KvTtl,
        Self::Timed,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Deployed => "probe.deployed",
            Self::Builtin => "probe-builtin",
            Self::File => "probe-file",
            Self::Orphans => "orphans",
            Self::KvTtl => "kv-ttl",
            Self::Timed => "probe-timed",
        }
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|plugin| plugin.name() == name)
    }

    /// Whether it can delete or send. The deployed probe can append records.
    fn has_effects(self) -> bool {
        matches!(self, Self::Deployed | Self::Orphans | Self::KvTtl)
    }

    /// Whether it is one of the probes that tick every 2 s, in versions that differ.
    fn is_probe(self) -> bool {
        matches!(self, Self::Deployed | Self::Builtin | Self::File)
    }
}

/// What a requested run does. A probe's input begins with the value. Only [`Plugin::Timed`]
/// knows the jobs after [`Job::Long`].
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
    /// It traps.
    Traps = 6,
    /// It reports `more` without doing any work.
    Idles = 7,
    /// It succeeds in one tick of over a second.
    Slow = 8,
    /// It reports one item as done and one as failed.
    FailsSome = 9,
    /// All its items fail.
    FailsAll = 10,
    /// Its first tick does work, and all items of its second fail.
    FailsLater = 11,
    /// It always returns `retry`, the first time only after 20 s.
    Stalls = 12,
}

impl Job {
    const ALL: [Self; 13] = [
        Self::Plain,
        Self::Succeeds,
        Self::Rejects,
        Self::Retries,
        Self::NeverSucceeds,
        Self::Long,
        Self::Traps,
        Self::Idles,
        Self::Slow,
        Self::FailsSome,
        Self::FailsAll,
        Self::FailsLater,
        Self::Stalls,
    ];
}

/// A command of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Deploys this version. After a removal, this is a redeploy.
    Deploy(u8),
    /// Deploys this version of [`Plugin::Timed`] with a schedule and a configuration.
    DeployWith(u8, Timing),
    /// Deploys this version as a canary.
    Canary(u8),
    /// The same, with a configuration of its own.
    CanaryWith(u8),
    /// Sets a configuration that no other command sets.
    Set,
    /// The same for [`Plugin::Timed`], together with a schedule.
    Reschedule(Timing),
    /// Promotes the canary.
    Promote,
    /// Withdraws the candidate.
    Withdraw,
    /// Grants a right.
    Grant(Right),
    /// Revokes a right.
    Revoke(Right),
    /// Revokes a prefix without its last slash.
    NearlyRevoke(Right),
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
    /// Asks the leader to step down.
    StepDown,
}

impl Command {
    fn random(random: &mut Random, plugin: Plugin) -> Self {
        let version = 1 + random.below(VERSIONS.into()) as u8;
        let length = random.between(Duration::from_secs(1), Duration::from_secs(6));
        let right = *random.pick(&Right::ALL).expect("a right");
        let prefix = *random
            .pick(&[Right::Keys, Right::Streams])
            .expect("a right");
        let weights = [
            (24, Self::Grant(right)),
            (16, Self::Revoke(right)),
            (4, Self::NearlyRevoke(prefix)),
            (3, Self::Withdraw),
            (24, Self::Deploy(version)),
            (8, Self::Canary(version)),
            (6, Self::CanaryWith(version)),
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
            (1, Self::StepDown),
        ];
        let mut choices = weights.to_vec();
        choices.retain(|(_, command)| command.applies_to(plugin));
        random.weighted(&choices)
    }

    /// A command that has an effect only shortly after this one.
    fn follow_up(self, random: &mut Random, plugin: Plugin) -> Option<Self> {
        match self {
            Self::Canary(_) | Self::CanaryWith(_) => {
                let right = *random.pick(&Right::ALL).expect("a right");
                let choices = [
                    Self::Promote,
                    Self::Set,
                    Self::Revoke(right),
                    Self::Withdraw,
                    Self::Run(Job::Succeeds),
                ];
                random
                    .pick(&choices)
                    .copied()
                    .filter(|next| next.applies_to(plugin))
            }
            Self::Run(Job::Long | Job::NeverSucceeds) => Some(Self::Cancel),
            _ => None,
        }
    }

    fn applies_to(self, plugin: Plugin) -> bool {
        match self {
            Self::Grant(_) | Self::Revoke(_) | Self::NearlyRevoke(_) => plugin == Plugin::Deployed,
            Self::Canary(_)
            | Self::CanaryWith(_)
            | Self::Promote
            | Self::Withdraw
            | Self::RollBack
            | Self::ForceRollBack => {
                matches!(plugin, Plugin::Deployed | Plugin::Builtin)
            }
            Self::Run(Job::Plain) => true,
            Self::Run(Job::Succeeds) => plugin != Plugin::KvTtl,
            Self::Deploy(_) | Self::Run(_) => plugin.is_probe(),
            _ => true,
        }
    }
}

/// Generates commands until `end`, in order of time: bursts that each concern one plugin, and the
/// episodes of [`Plugin::Timed`].
pub(crate) fn schedule(random: &mut Random, end: Duration) -> Vec<(Duration, Plugin, Command)> {
    let start = Duration::from_secs(2);
    let mut at = start;
    let mut commands = vec![
        (at, Plugin::Deployed, Command::Deploy(1)),
        (at, Plugin::File, Command::Deploy(2)),
        (at, Plugin::Timed, timed::first_deploy(random)),
    ];
    // Long histories of one plugin find more than short ones of each.
    let mut plugins = Plugin::ALL.to_vec();
    plugins.retain(|plugin| *plugin != Plugin::Timed);
    plugins.extend([Plugin::ALL[random.below(3) as usize]; 8]);
    while at < end {
        at += random.between(Duration::from_millis(100), Duration::from_secs(4));
        let plugin = *random.pick(&plugins).expect("a plugin");
        for _ in 0..=random.below(4) {
            let gap = Duration::from_millis(if random.in_thousand(500) { 3 } else { 300 });
            at += random.between(Duration::ZERO, gap);
            let command = Command::random(random, plugin);
            commands.push((at, plugin, command));
            if let Some(next) = command.follow_up(random, plugin)
                && random.in_thousand(350)
            {
                at += random.between(Duration::from_millis(20), Duration::from_millis(300));
                commands.push((at, plugin, next));
            }
        }
    }
    let episodes = timed::random_episodes(random, start, end).into_iter();
    commands.extend(episodes.map(|(at, command)| (at, Plugin::Timed, command)));
    commands.sort_by_key(|(at, ..)| *at);
    commands
}

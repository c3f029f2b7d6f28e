//! What reports for people leave out, because a standalone cluster has no use for it.

use aedile_control as control;
use aedile_control::{
    HealthState, Heartbeat, JobHealth, JobReport, JobState, is_standalone_default,
};
use aedile_log::NodeRecord;
use aedile_state::{Mode, State};

/// The built-in plugins that also have work without PicoMQ.
const GENERAL_PLUGINS: [&str; 2] = ["backup", "kv-ttl"];

/// A part of a report that can be left out.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    /// A plugin, by name.
    Plugin(&'a str),
    /// Figures about PicoMQ's data, such as deleted objects.
    PicomqFigures(&'a [u64]),
    /// Settings that apply only to PicoMQ's data.
    PicomqSettings,
}

/// Decides what a cluster's reports show. The default shows everything.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    is_standalone: bool,
    unused_plugins: Vec<&'static str>,
}

impl Listing {
    /// The listing for this state. A node's own configuration can also enable a plugin, so a report
    /// that lists plugins must add what it knows of the [nodes](Self::with_nodes).
    pub fn of(state: &State) -> Self {
        if Mode::of(state).has_streams() {
            return Self::default();
        }
        let builtins = aedile_builtins::PLUGINS.iter().map(|plugin| plugin.name);
        Self {
            is_standalone: true,
            unused_plugins: builtins
                .filter(|name| !GENERAL_PLUGINS.contains(name) && is_untouched(state, name))
                .collect(),
        }
    }

    /// The listing for a command that does not read the log. It shows every plugin.
    pub fn of_heartbeats(nodes: &[NodeRecord]) -> Self {
        let newest = nodes.iter().max_by_key(|node| node.seen.0);
        Self {
            is_standalone: newest.is_some_and(|node| Heartbeat::of(node).standalone),
            unused_plugins: Vec::new(),
        }
    }

    /// Whether a report shows this.
    pub fn shows(&self, subject: Subject<'_>) -> bool {
        match subject {
            _ if !self.is_standalone => true,
            Subject::Plugin(name) => !self.unused_plugins.contains(&name),
            Subject::PicomqFigures(figures) => figures.iter().any(|&figure| figure > 0),
            Subject::PicomqSettings => false,
        }
    }

    /// The plugins that it does not show.
    pub fn unlisted_plugins(&self) -> &[&'static str] {
        &self.unused_plugins
    }

    /// Also shows the plugins that any of these nodes uses.
    #[must_use]
    pub fn with_nodes(self, nodes: &[NodeRecord]) -> Self {
        if self.unused_plugins.is_empty() {
            return self;
        }
        nodes.iter().map(Heartbeat::of).fold(self, |listing, node| {
            let used = node
                .status
                .plugins
                .iter()
                .filter(|plugin| is_in_use(plugin));
            listing.with_plugins(used.map(|plugin| plugin.name.as_str()))
        })
    }

    /// Also shows the jobs that are not off.
    #[must_use]
    pub fn with_jobs<'a>(self, jobs: impl IntoIterator<Item = &'a JobHealth>) -> Self {
        let active = jobs.into_iter().filter(|job| job.state != HealthState::Off);
        self.with_plugins(active.map(|job| job.plugin.as_str()))
    }

    /// Also shows these plugins.
    pub(crate) fn with_plugins<'a>(mut self, names: impl Iterator<Item = &'a str>) -> Self {
        for name in names {
            self.unused_plugins.retain(|unused| *unused != name);
        }
        self
    }
}

/// Whether a plugin has no revision, except the one that disabled it when the cluster became standalone.
fn is_untouched(state: &State, name: &str) -> bool {
    match control::latest(state, name) {
        None => true,
        Some(Ok(latest)) => is_standalone_default(latest.number, &latest.record),
        Some(Err(_)) => false,
    }
}

fn is_in_use(plugin: &JobReport) -> bool {
    plugin.state != JobState::Disabled || plugin.error.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zeros_are_left_out_and_only_on_a_standalone_cluster() {
        let standalone = Listing {
            is_standalone: true,
            ..Listing::default()
        };
        assert!(!standalone.shows(Subject::PicomqFigures(&[0, 0])));
        assert!(standalone.shows(Subject::PicomqFigures(&[0, 1])));
        for undecided in [Listing::of(&State::new()), Listing::of_heartbeats(&[])] {
            assert!(undecided.shows(Subject::PicomqFigures(&[0, 0])));
            assert!(undecided.shows(Subject::Plugin("orphans")));
        }
    }
}

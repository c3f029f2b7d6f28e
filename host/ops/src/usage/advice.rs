//! Chooses the command that reclaims each category, for the cluster as it is now.

use std::time::Duration;

use aedile_control as control;
use aedile_control::compat::{LeasePolicy, picomq_lease};
use aedile_control::{Heartbeat, JobState, LeaseStatus, OrphanOptions, Role};
use aedile_log::{LogError, NodeRecord, Reader};
use aedile_picomq::OrphanDelays;
use aedile_state::State;

use super::{Category, Usage};
use crate::Cluster;
use crate::change::rollout;
use crate::format::duration_argument;

/// Suggested if none is configured. It is long because a purge cannot be undone.
const VERSION_GRACE: Duration = Duration::from_hours(365 * 24);
/// The same for versions of the write-ahead log, which a restore reads only after a fork.
const WAL_VERSION_GRACE: Duration = Duration::from_hours(24);

pub(super) struct Advisor<'a> {
    cluster: &'a Cluster,
    state: &'a State,
    /// The running nodes that can lead.
    nodes: Vec<NodeRecord>,
    /// Whether a PicoMQ node holds the lease that Aedile needs.
    picomq_leads: bool,
    frozen: bool,
}

impl<'a> Advisor<'a> {
    pub(super) async fn read(
        cluster: &'a Cluster,
        reader: &Reader,
        state: &'a State,
    ) -> Result<Self, LogError> {
        let now = reader.database_now().await?.0;
        // A role that can read only the log still gets its breakdown.
        let unreadable = |error: &LogError| {
            tracing::warn!(%error, "the suggested commands assume that no node is running");
        };
        let nodes = reader
            .nodes()
            .await
            .inspect_err(unreadable)
            .unwrap_or_default();
        let rows = reader
            .lease_rows()
            .await
            .inspect_err(unreadable)
            .unwrap_or_default();
        let leases: Vec<_> = rows
            .into_iter()
            .map(|row| LeaseStatus::new(row, now))
            .collect();
        let eligible = |node: &&NodeRecord| Heartbeat::of(node).status.role != Role::Ineligible;
        Ok(Self {
            cluster,
            state,
            nodes: rollout::live(&nodes, now)
                .filter(eligible)
                .cloned()
                .collect(),
            picomq_leads: LeasePolicy::of(state.dialect()) == LeasePolicy::Shared
                && picomq_lease(&leases).is_some_and(|row| row.native && row.left_ms > 0),
            frozen: leases.iter().any(|row| row.frozen.is_some()),
        })
    }

    pub(super) fn advise(&self, usage: &mut Usage) {
        let mut needs_dialect = false;
        for (&category, found) in &mut usage.categories {
            if found.reclaimable_bytes > 0 {
                (found.command, found.note) = self.remedy(category).unzip();
                if category == Category::NoncurrentVersions && usage.wal_version_bytes > 0 {
                    if let Some(command) = found.command.as_mut()
                        && self.nodes.is_empty()
                    {
                        let grace = self.cluster.wal_version_grace.unwrap_or(WAL_VERSION_GRACE);
                        *command += &format!(" --wal-version-grace {}", duration_argument(grace));
                    }
                    usage.notes.push(format!(
                        "{} of the noncurrent versions are from PicoMQ's write-ahead log; only nodes \
                         with --wal-version-grace purge those",
                        crate::format::bytes(usage.wal_version_bytes)
                    ));
                }
                needs_dialect |= !matches!(category, Category::AwaitingDeletion | Category::Parked);
            } else if category == Category::Held && found.objects > Some(0) {
                found.note =
                    Some("see `aedile hold list`; release with `aedile hold rm`".to_owned());
            }
        }
        let notes = [
            (
                self.frozen,
                "maintenance is frozen; nothing is reclaimed until `aedile lease unfreeze`",
            ),
            (
                self.picomq_leads,
                "a PicoMQ node holds the lease, so Aedile works only with --take-over",
            ),
            (
                needs_dialect && !self.state.is_dialect_confirmed(),
                "the optional jobs wait until a running node has verified the dialect against \
                 PicoMQ's next snapshot",
            ),
        ];
        for (applies, note) in notes {
            if applies && usage.reclaimable_bytes > 0 {
                usage.notes.push(note.to_owned());
            }
        }
    }

    /// A command, and what to know before running it.
    fn remedy(&self, category: Category) -> Option<(String, String)> {
        let delays = OrphanDelays::new(self.cluster.orphans.grace, self.cluster.min_age);
        let mut grace = duration_argument(delays.any);
        if let Some(trash) = delays.deleted_stream {
            grace += &format!(", or {} for a deleted stream", duration_argument(trash));
        }
        let (plugin, note) = match category {
            Category::Live | Category::CompositeParts => {
                ("trimmed", "objects that are wholly trimmed".to_owned())
            }
            Category::AwaitingDeletion => (
                "cleaner",
                "deleted once older than the leader's --min-age, if it has one".to_owned(),
            ),
            Category::Parked => {
                let mut command = "aedile parked retry --all".to_owned();
                if self.nodes.is_empty() {
                    command = format!("{command} && {}", self.command("cleaner"));
                }
                return Some((
                    command,
                    "first fix the causes in `aedile parked list`".to_owned(),
                ));
            }
            Category::Reserved => (
                "orphans",
                format!("overdue uploads; waits {grace}; unsafe if clusters share the store"),
            ),
            Category::Orphaned => (
                "orphans",
                format!("waits {grace}; unsafe if clusters share the store"),
            ),
            Category::NoncurrentVersions => (
                "versions",
                "permanent; set every node's --version-grace above the age of your oldest backup"
                    .to_owned(),
            ),
            Category::IncompleteUploads => (
                "multipart",
                "aborted once older than --upload-grace".to_owned(),
            ),
            _ => return None,
        };
        Some((self.command(plugin), note))
    }

    /// A revision overrides the nodes' flags and files.
    fn enabled_by_revision(&self, plugin: &str) -> Option<bool> {
        let revision = control::latest(self.state, plugin)?.ok()?;
        Some(revision.record.spec.enabled)
    }

    /// Whether a default plugin is still enabled.
    fn is_enabled(&self, plugin: &str) -> bool {
        let configured = self
            .cluster
            .builtins
            .iter()
            .find(|builtin| builtin.name == plugin);
        (self.enabled_by_revision(plugin))
            .unwrap_or(configured.is_none_or(|builtin| builtin.settings.enabled))
    }

    /// The plugins of a pass for this one. An unlimited pass would ignore the others' schedules.
    fn pass_of(&self, plugin: &str) -> String {
        let cleaner = (plugin == "trimmed").then_some("cleaner");
        let helpers = cleaner.into_iter().chain(["backup"]);
        let mut plugins = vec![plugin];
        plugins.extend(helpers.filter(|helper| self.is_enabled(helper)));
        plugins.join(",")
    }

    /// The command that makes a built-in plugin run.
    fn command(&self, plugin: &str) -> String {
        let enabled = self.enabled_by_revision(plugin);
        if !self.nodes.is_empty() {
            let enabled =
                enabled.unwrap_or_else(|| self.nodes.iter().all(|node| runs(node, plugin)));
            let action = if enabled { "run" } else { "enable" };
            return format!("aedile plugin {action} {plugin}");
        }
        let optional = plugin != "cleaner";
        // Only a node that keeps running can outlast the grace period or verify the dialect.
        let waits = plugin == "orphans" || (optional && !self.state.is_dialect_confirmed());
        let grace = duration_argument(self.cluster.version_grace.unwrap_or(VERSION_GRACE));
        let min_age = self.cluster.min_age.map(duration_argument);
        let orphan_grace = self.cluster.orphans.grace;
        let words = [
            (
                !enabled.unwrap_or(optional || self.is_enabled(plugin)),
                &*format!("aedile plugin enable {plugin} && "),
            ),
            (true, "aedile run"),
            (!waits, " --until-idle"),
            (self.picomq_leads, " --take-over"),
            (
                optional && enabled.is_none(),
                &*format!(" --enable {plugin}"),
            ),
            (plugin == "versions", &*format!(" --version-grace {grace}")),
            (
                plugin == "orphans" && orphan_grace > OrphanOptions::default().grace,
                &*format!(" --orphan-grace {}", duration_argument(orphan_grace)),
            ),
            (
                min_age.is_some(),
                &*format!(" --min-age {}", min_age.unwrap_or_default()),
            ),
            (!waits, &*format!(" --only {}", self.pass_of(plugin))),
        ];
        words
            .iter()
            .filter(|(wanted, _)| *wanted)
            .map(|(_, text)| *text)
            .collect()
    }
}

fn runs(node: &NodeRecord, plugin: &str) -> bool {
    Heartbeat::of(node)
        .plugin(plugin)
        .is_some_and(|plugin| plugin.state != JobState::Disabled)
}

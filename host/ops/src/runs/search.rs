//! Finds runs. The database narrows each search down, and [`RunSearch::takes`] has the last word.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use aedile_clock::UnixMillis;
use aedile_control::model::runs::Choice;
use aedile_control::{Heartbeat, RunDetail, RunOutcome, is_run};
use aedile_log::{Condition, LogError, NodeRecord, RowKind, RunHistory, RunRecord};

/// How many of the newest runs contribute to [`known_jobs`].
const RECENT_RUNS: usize = 200;

/// The outcomes that are not failures in themselves.
static NORMAL_OUTCOMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let normal = RunOutcome::known().filter(|outcome| !outcome.is_failure());
    normal.map(RunOutcome::as_str).collect()
});

/// Selects the runs that have tried to delete an object.
pub(crate) const HAS_DELETIONS: Condition<'static> = Condition::DetailContains(r#""objects":{""#);

/// A question to the run history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunSearch {
    /// The runs that match a filter.
    Chosen(Choice),
    /// The entry with this number.
    Numbered(i64),
    /// The entry with this name, or the entries of the run with this id.
    Named(String),
    /// All entries of one run.
    Entries {
        /// The run's plugin.
        plugin: String,
        /// The id that its ticks can read, in hexadecimal.
        run_id: String,
    },
    /// The runs that have tried to delete an object.
    Deleting,
}

impl RunSearch {
    /// The search for what an operator has typed: a number, a name or an id.
    pub fn of(wanted: &str) -> Self {
        match wanted.parse() {
            Ok(number) => Self::Numbered(number),
            Err(_) => Self::Named(wanted.to_owned()),
        }
    }

    /// Whether a run matches.
    pub fn takes(&self, run: &RunRecord) -> bool {
        match self {
            Self::Chosen(choice) => choice.takes(run),
            Self::Numbered(id) => run.id == *id,
            Self::Named(wanted) => is_run(run, wanted),
            Self::Entries { plugin, run_id } => run.plugin == *plugin && is_run(run, run_id),
            Self::Deleting => !RunDetail::of(run).objects.is_empty(),
        }
    }

    /// The newest `limit` matches with a number above `after`, newest first.
    ///
    /// # Errors
    /// The database fails.
    pub async fn read(
        &self,
        history: RunHistory<'_>,
        after: Option<i64>,
        limit: usize,
    ) -> Result<Vec<RunRecord>, LogError> {
        for (plugin, mut conditions) in self.queries() {
            conditions.extend(after.map(Condition::After));
            let query = RowKind::Runs(plugin).matching(&conditions);
            let found = history
                .newest_where(query, limit, |run| self.takes(run))
                .await?;
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    /// The alternatives to try, each with the plugin that it is confined to.
    fn queries(&self) -> Vec<(Option<&str>, Vec<Condition<'_>>)> {
        match self {
            Self::Chosen(choice) => {
                let since = choice.since.map(UnixMillis).map(Condition::EndedSince);
                let failed = choice
                    .failed
                    .then_some(Condition::MayHaveFailed(&NORMAL_OUTCOMES));
                vec![(
                    choice.plugin.as_deref(),
                    since.into_iter().chain(failed).collect(),
                )]
            }
            Self::Numbered(id) => vec![(None, vec![Condition::Id(*id)])],
            Self::Named(id) if id.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                vec![(None, vec![Condition::DetailContains(id)])]
            }
            Self::Named(name) => readings(name)
                .map(|(plugin, started)| (Some(plugin), vec![Condition::StartedAt(started)]))
                .collect(),
            Self::Entries { plugin, run_id } => {
                vec![(Some(plugin), vec![Condition::DetailContains(run_id)])]
            }
            Self::Deleting => vec![(None, vec![HAS_DELETIONS])],
        }
    }
}

/// The plugin and start time that `plugin.epoch.started.node` can stand for. An instance's name has
/// a dot of its own.
fn readings(name: &str) -> impl Iterator<Item = (&str, UnixMillis)> {
    name.match_indices('.').take(2).filter_map(|(dot, _)| {
        let mut numbers = name[dot + 1..].split('.');
        let _epoch: u64 = numbers.next()?.parse().ok()?;
        Some((&name[..dot], UnixMillis(numbers.next()?.parse().ok()?)))
    })
}

/// A plugin's newest `limit` entries, newest first.
pub(crate) async fn latest_entries(
    history: RunHistory<'_>,
    plugin: &str,
    limit: usize,
) -> Result<Vec<RunRecord>, LogError> {
    let of_job = RowKind::Runs(Some(plugin)).all();
    history.newest(of_job, limit).await
}

/// The plugins that nodes report or that have run lately, and `wanted` if it has ever run.
///
/// # Errors
/// The database fails.
pub async fn known_jobs(
    history: RunHistory<'_>,
    nodes: &[NodeRecord],
    wanted: &str,
) -> Result<BTreeSet<String>, LogError> {
    let own = latest_entries(history, wanted, 1).await?;
    let recent = history
        .newest(RowKind::Runs(None).all(), RECENT_RUNS)
        .await?;
    let recorded = own.into_iter().chain(recent).map(|run| run.plugin);
    let reported = nodes
        .iter()
        .flat_map(|node| Heartbeat::of(node).status.plugins);
    Ok(recorded.chain(reported.map(|plugin| plugin.name)).collect())
}

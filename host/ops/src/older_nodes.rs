//! Running nodes of earlier releases.
//!
//! A cluster is upgraded node by node from the previous release, so changes name what those nodes
//! would not honour. Nothing works beside a node that is older still.

use aedile_control::{Action, ModuleRef};
use aedile_engine::Grant;
use aedile_log::{Log, NodeRecord};

use crate::change::local;
use crate::{Error, Outcome, Report};

type Release = [u64; 3];

/// The oldest release whose nodes can run beside this one.
const PREVIOUS: Release = [0, 1, 5];
const CURRENT: Release = [0, 2, 0];

/// The running nodes whose release is older than this one.
#[derive(Debug, Default)]
pub(crate) struct OlderNodes(Vec<OlderNode>);

#[derive(Debug)]
struct OlderNode {
    name: String,
    version: String,
    is_supported: bool,
}

impl OlderNode {
    fn of(node: &NodeRecord) -> Option<Self> {
        let release = release(&node.version).filter(|release| *release < CURRENT)?;
        Some(Self {
            name: node.node.clone(),
            version: node.version.clone(),
            is_supported: release >= PREVIOUS,
        })
    }

    fn note(&self, gap: &str) -> String {
        let Self { name, version, .. } = self;
        format!("node {name} runs Aedile {version}, which {gap}; upgrade it")
    }
}

fn release(version: &str) -> Option<Release> {
    let mut numbers = version.split(['.', '-', '+']).map(|part| part.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

impl OlderNodes {
    pub(crate) fn among<'a>(running: impl IntoIterator<Item = &'a NodeRecord>) -> Self {
        Self(running.into_iter().filter_map(OlderNode::of).collect())
    }

    /// Finds none if the heartbeats cannot be read, because changes need no privilege on them.
    pub(crate) async fn read(log: &Log) -> Self {
        Self::among(&local::live_nodes(log).await.unwrap_or_default())
    }

    /// Leaves out the heartbeat that a starting node is about to replace.
    pub(crate) fn except(mut self, name: &str) -> Self {
        self.0.retain(|node| node.name != name);
        self
    }

    /// Fails if a node is older than the previous release.
    pub(crate) fn check_supported(&self) -> Result<(), Error> {
        let Some(OlderNode { name, version, .. }) = self.0.iter().find(|node| !node.is_supported)
        else {
            return Ok(());
        };
        let [major, minor, patch] = PREVIOUS;
        Err(Error::Precondition(format!(
            "node {name} runs Aedile {version}, and this release cannot work beside one older than \
             {major}.{minor}.{patch}; stop those nodes, and wait until `aedile status` shows none of \
             them as running"
        )))
    }

    /// Fails if a node could do harm with a drafted change. A job can always be disabled.
    pub(crate) fn check_change(&self, report: &Report) -> Result<(), Error> {
        if report.record.action != Action::Disable {
            self.check_supported()?;
        }
        if report.record.module == ModuleRef::Embedded
            && let Some(held) = &report.held
            && let Some(node) = self.0.first()
        {
            return Err(Error::Precondition(format!(
                "the next run of `{}` needs an approval ({}), but {} first, or correct the job",
                report.plugin,
                held.summary,
                node.note("would not wait for one")
            )));
        }
        Ok(())
    }

    /// One note for each node and each part of a change that it does not honour.
    pub(crate) fn notes(&self, report: &Report) -> Vec<String> {
        let gaps = gaps(report);
        let mut notes = Vec::new();
        for node in &self.0 {
            notes.extend(gaps.iter().map(|gap| node.note(gap)));
        }
        notes
    }

    /// Adds the [notes](Self::notes) to the result of a change, if that has been written.
    pub(crate) fn annotate(&self, mut result: Result<Report, Error>) -> Result<Report, Error> {
        if let Some(report) = Report::in_result(&mut result)
            && report.outcome == Outcome::Written
        {
            let notes = self.notes(report);
            report.notes.extend(notes);
        }
        result
    }

    /// Describes a node on which a retry would repeat all of its run, if there is one.
    pub(crate) fn repeating_node(&self) -> Option<String> {
        let node = self.0.first()?;
        Some(node.note("would repeat all of the run if it leads"))
    }
}

/// What the previous release does instead of a change.
fn gaps(report: &Report) -> Vec<&'static str> {
    let record = &report.record;
    let mut gaps = Vec::new();
    if report.idempotent_module && record.module != ModuleRef::Embedded {
        gaps.push("cannot load a module whose manifest has `idempotent`");
    }
    let has_interval = record.spec.schedule.is_interval();
    if report.rests_since.is_some() && has_interval && record.spec.enabled && !record.removed {
        gaps.push("runs a changed job at once if it leads");
    }
    let mut grants = record.spec.grants.iter();
    if grants.any(|text| text.parse() == Ok(Grant::StateRead)) {
        gaps.push("cannot load a revision with the grant `state.read`");
    }
    gaps
}

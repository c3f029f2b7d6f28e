//! Names the live nodes whose release does not honour all of a change.

use aedile_engine::Grant;
use aedile_log::{Log, NodeRecord};
use aedile_runtime::control::{Action, ModuleRef, Record};
use aedile_runtime::internal::{ListedService, instance_of, predates};

use crate::change::local;
use crate::change::nodes::LiveNodes;
use crate::{Error, Outcome, Report};

type Release = [u64; 3];

/// The first release whose nodes know the rules for a live version beside a candidate.
const CANDIDATE_RULES: Release = [0, 1, 3];
/// The first release whose nodes obey run limits, keep a configuration, and fence a change of lease.
const JOB_RULES: Release = [0, 1, 4];
/// The first release with the interface `sql`.
const SQL: Release = [0, 1, 4];
/// The first release with the interfaces `secrets` and `health`.
const SECRETS: Release = [0, 1, 4];
/// The first release whose nodes serve a retry.
const RETRIES: Release = [0, 1, 5];
/// The first release whose built-in jobs hold a run for approval.
const HOLDS: Release = [0, 2, 0];
/// The first release that knows `idempotent`.
const IDEMPOTENCE: Release = [0, 2, 0];
/// The first release that knows the grant `state.read`.
const STATE_READ: Release = [0, 2, 0];

/// Fails if a built-in job would hold its run, and a node would carry that run out instead.
pub(crate) async fn check_hold(log: &Log, report: &Report) -> Result<(), Error> {
    let is_built_in = report.record.module == ModuleRef::Embedded;
    let Some(held) = report.held.as_ref().filter(|_| is_built_in) else {
        return Ok(());
    };
    let older = read_and_describe(log, &[(HOLDS, "would not wait for one")]).await;
    match older.first() {
        Some(node) => Err(Error::Precondition(format!(
            "the next run of `{}` needs an approval ({}), but {node} first, or correct the job",
            report.plugin, held.summary
        ))),
        None => Ok(()),
    }
}

/// One note for each such node and each part that it does not honour.
pub(crate) async fn notes(log: &Log, report: &Report) -> Vec<String> {
    read_and_describe(log, &gaps(report)).await
}

/// [`notes`] for nodes that have been read.
pub(crate) fn notes_on(nodes: &LiveNodes, report: &Report) -> Vec<String> {
    describe(nodes.records(), &gaps(report))
}

/// One note for each node on which joining a group can start a run.
pub(crate) fn join_notes(nodes: &LiveNodes, record: &Record) -> Vec<String> {
    let has_interval = record.schedule.cron.is_none() && !record.schedule.on_demand;
    let gap = has_interval.then_some((JOB_RULES, "runs this job at once if it leads"));
    describe(nodes.records(), gap.as_slice())
}

/// Adds the [`notes`] to the result of a change, if that has been written.
pub(crate) async fn add_to_written(
    log: &Log,
    mut result: Result<Report, Error>,
) -> Result<Report, Error> {
    if let Some(report) = Report::in_result(&mut result)
        && report.outcome == Outcome::Written
    {
        let notes = notes(log, report).await;
        report.notes.extend(notes);
    }
    result
}

/// Describes a node on which a retry would repeat all of its run, if there is one.
pub(crate) async fn repeating_node(log: &Log) -> Option<String> {
    let gap = (IDEMPOTENCE, "would repeat all of the run if it leads");
    read_and_describe(log, &[gap]).await.into_iter().next()
}

/// One note for each node that does not know retries.
pub(crate) async fn retry_notes(log: &Log) -> Vec<String> {
    read_and_describe(log, &[(RETRIES, "leaves a retry waiting while it leads")]).await
}

async fn read_and_describe(log: &Log, gaps: &[(Release, &str)]) -> Vec<String> {
    if gaps.is_empty() {
        return Vec::new();
    }
    // Changes need no privilege on the heartbeats.
    let nodes = local::live_nodes(log).await.unwrap_or_default();
    describe(nodes.iter(), gaps)
}

fn describe<'a>(
    nodes: impl Iterator<Item = &'a NodeRecord>,
    gaps: &[(Release, &str)],
) -> Vec<String> {
    let mut notes = Vec::new();
    for record in nodes {
        let NodeRecord { node, version, .. } = record;
        for (_, gap) in gaps
            .iter()
            .filter(|(release, _)| predates(record, *release))
        {
            notes.push(format!(
                "node {node} runs Aedile {version}, which {gap}; upgrade it"
            ));
        }
    }
    notes
}

/// What older nodes do instead, each with the first release that does not.
fn gaps(report: &Report) -> Vec<(Release, &'static str)> {
    let mut gaps: Vec<_> = gap_in_candidate_rules(report)
        .map(|gap| (CANDIDATE_RULES, gap))
        .into_iter()
        .collect();
    if report.run_limits.can_end_run() && report.record.action != Action::Disable {
        gaps.push((
            JOB_RULES,
            "ignores `attempts` and `deadline` while it leads",
        ));
    }
    let record = &report.record;
    if report.idempotent_module && record.module != ModuleRef::Embedded {
        gaps.push((
            IDEMPOTENCE,
            "cannot load a module whose manifest has `idempotent`",
        ));
    }
    let has_interval = record.schedule.cron.is_none() && !record.schedule.on_demand;
    if report.rests_since.is_some() && has_interval && record.enabled && !record.removed {
        gaps.push((IDEMPOTENCE, "runs a changed job at once if it leads"));
    }
    if report.reconfigures_effects {
        gaps.push((
            JOB_RULES,
            "can bring back the earlier configuration if the new version fails or does not load",
        ));
    }
    if ListedService::needed_by(&report.requested).contains(&ListedService::Sql) {
        gaps.push((SQL, "cannot load a module that imports `sql`"));
    }
    let requests = |grant| report.requested.contains(&grant);
    if requests(Grant::SECRETS_GET) || requests(Grant::HEALTH_JOBS) {
        gaps.push((
            SECRETS,
            "cannot load a module that imports `secrets` or `health`",
        ));
    }
    if record
        .grants
        .iter()
        .any(|text| text.parse() == Ok(Grant::StateRead))
    {
        gaps.push((
            STATE_READ,
            "cannot load a revision with the grant `state.read`",
        ));
    }
    if report.changes_lease {
        gaps.push((JOB_RULES, "does not fence its last tick under the old lease, so that tick can overwrite newer keys"));
    }
    gaps
}

/// The part of a change that nodes up to 0.1.2 do not honour.
fn gap_in_candidate_rules(report: &Report) -> Option<&'static str> {
    let reads_input = || report.requested.contains(&Grant::RUN_INPUT);
    Some(match report.record.action {
        _ if instance_of(&report.plugin).is_some() && !report.record.removed => {
            "does not know instances, so this one does not run while that node leads"
        }
        Action::Revoke => {
            "can fall back to an earlier revision that still has a revoked prefix, and does not \
             report a tick in progress to --wait"
        }
        Action::Remove => "does not report a tick in progress to --wait",
        _ if report.live_revision.is_some() => {
            "undoes this change if it rolls the candidate back before the live version has had a tick"
        }
        Action::Deploy if report.record.canary > 0 && reads_input() => "gives a canary no input",
        _ => return None,
    })
}

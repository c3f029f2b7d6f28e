//! Prints the result of a change.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::{
    Action, DEFAULT_GRANTS, Record, cron_local_time, cron_zone, grant_command, missing_grants,
};
use aedile_engine::Grant;
use aedile_ops::rollout::{NodeProgress, Progress, Rollout, Verdict};
use aedile_ops::runs::HeldRun;
use aedile_ops::{Conflict, Listing, Outcome, Report, Subject, format};
use aedile_runtime::Plan;
use serde_json::{Value, json};

use super::{changes, diff};
use crate::commands::proposed::Proposed;
use crate::commands::{self};
use crate::output::line;
use crate::output::style::Style;

/// A plugin's name with its version and digest.
pub(super) fn title(name: &str, record: &Record) -> String {
    match record.module.digest() {
        None => format!("{name} (built in)"),
        Some(digest) => format!("{name} {} ({})", record.version, format::short(digest)),
    }
}

/// A configuration on one line, with its credentials masked.
pub(super) fn config(record: &Record) -> Value {
    let mut config = json!(record.spec.config);
    aedile_engine::credentials::mask("", &mut config);
    config
}

/// Prints a change or its dry run. `cron` is the schedule that the command sets, if any.
pub(super) fn report(report: &Report, cron: Option<&str>, now: UnixMillis) {
    let name = &report.plugin;
    let record = &report.record;
    let style = Style::stdout();
    let title = title(name, record);
    let verb = style.good(past_tense(record.action));
    line(
        &match (report.outcome, report.revision.or(report.follows)) {
            (Outcome::Written, Some(number)) => format!("{verb} {title}: revision {number}"),
            (Outcome::Valid, Some(number)) => format!("{title} would be revision {}", number + 1),
            (_, Some(0)) => format!("unchanged: `{name}` has no revision"),
            (_, Some(number)) => format!("unchanged: revision {number} of {name} is identical"),
            (_, None) => style.bold(&title),
        },
    );
    let differences = report.differences();
    if let Some(differences) = &differences {
        diff::print(differences);
    }
    // The table of a dry run is about the live version too, unless a candidate is involved.
    let is_in_table = differences.as_ref() == Some(&report.live_changes);
    if report.had_live_version && report.outcome != Outcome::Unchanged && !is_in_table {
        live_changes(report);
    }
    if let Some(file) = &report.settings_file {
        line(&format!("  settings  {file}"));
        line(&format!("  config    {}", config(record)));
        if !record.spec.kv_prefixes.is_empty() {
            line(&format!("  prefixes  {}", list(&record.spec.kv_prefixes)));
        }
    }
    if report.needs_approval.is_some() {
        deployment(report);
    }
    for grant in &report.destructive {
        let text = format!(
            "  {grant} is destructive: it can change or remove live data or the means to restore it"
        );
        line(&style.warn(&text));
    }
    if let Some(waiting @ 1..) = report.waiting_runs {
        line(&style.warn(&format!(
            "  {} waiting for this job: aedile runs requested --plugin {name}",
            format::count(waiting, "requested run")
        )));
    }
    for note in &report.notes {
        line(&format!("  {note}"));
    }
    let from_file = (report.settings_file.as_ref()).and(record.spec.schedule.cron.as_deref());
    if let Some(cron) = cron.or(from_file) {
        let runs = aedile_control::next_cron_runs(cron, now, 3);
        let times = list(runs.iter().map(|run| run_time(cron, *run)));
        line(&format!("  next runs {times}"));
    }
    if report.revision.is_none() {
        preflight(report);
        line("nothing was written");
    }
    let Some(held) = report
        .held
        .as_ref()
        .filter(|_| report.outcome == Outcome::Written)
    else {
        return;
    };
    if record.canary == 0 {
        next_run(held);
    } else {
        line(&style.warn(&format!(
            "{name}: the canary's first run will be held once it is promoted. Until then, an \
             approval is for the live version"
        )));
    }
}

/// Prints whether the run that a new revision would hold has an approval.
pub(super) fn next_run(held: &HeldRun) {
    let name = &held.plugin;
    if held.approved {
        line(&format!("{name}: its next run is approved"));
    } else {
        line(&Style::stdout().warn(&format!(
            "{name}: its next run will be held; to approve it then: aedile approve {name}"
        )));
    }
}

/// Prints a change that is about to be written.
pub(super) fn preview(draft: &Report) {
    let name = Style::stdout().bold(&draft.plugin);
    match draft.follows {
        Some(number @ 1..) => line(&format!("{name}: changes revision {number}")),
        _ if draft.had_live_version => line(&format!("{name}: changes its configured settings")),
        _ => line(&format!("{name}: new")),
    }
    if draft.had_live_version {
        let (label, changes) = match &draft.live_changes[..] {
            [] => ("  candidate ", draft.differences().unwrap_or_default()),
            changes => ("  ", changes.to_vec()),
        };
        changes::print_lines(label, &changes);
    }
    preflight(draft);
    for note in &draft.notes {
        line(&format!("  {note}"));
    }
}

/// Prints what the first tick says, and what it would do to the metadata and the store.
fn preflight(draft: &Report) {
    if let Some(tick) = &draft.preflight {
        commands::print_tick("  preflight ", tick);
    }
    let Some(plan) = &draft.first_tick else {
        return;
    };
    // Only its summary can say what a tick does with SQL or HTTP.
    let has_summary = (draft.preflight.as_ref())
        .is_some_and(|tick| !tick.summary.is_empty() && tick.unseen.is_empty());
    if !(has_summary && only_calls(plan)) {
        line(&first_tick(plan, &draft.listing));
    }
    if let Some(reason) = &plan.store_suspect {
        let what = match plan.totals.deletes {
            0 => "nothing would be deleted",
            _ => "some deletes would be blocked",
        };
        line(&Style::stdout().warn(&format!("{what}: {reason}")));
    }
}

/// Whether all that a plan does is to call outside services.
fn only_calls(plan: &Plan) -> bool {
    let Proposed { commands, calls } = Proposed::of(plan);
    let objects = plan.totals.deletes + plan.totals.cleans + plan.totals.expires;
    !calls.is_empty() && commands.is_empty() && objects == 0
}

fn first_tick(plan: &Plan, listing: &Listing) -> String {
    let (totals, proposed) = (&plan.totals, Proposed::of(plan));
    let figures = [totals.deletes, totals.cleans, totals.expires];
    if !listing.shows(Subject::PicomqFigures(&figures)) {
        let commands = proposed.total(commands::METADATA_COMMAND);
        return format!("its first tick would propose {commands}");
    }
    format!(
        "its first tick would delete {} ({}), clean {}, expire {} and propose {}",
        format::count(totals.deletes, "object"),
        format::bytes(totals.bytes),
        format::count(totals.cleans, "mark"),
        format::count(totals.expires, "reservation"),
        proposed.total("other command"),
    )
}

/// A run's time in UTC, after its weekday in the schedule's zone.
pub(super) fn run_time(cron: &str, run: UnixMillis) -> String {
    let utc = format::time(run.0);
    match (cron_local_time(cron, run), cron_zone(cron)) {
        (Some(local), Some(_)) => format!("{} local = {utc}", local.strftime("%a %H:%M:%S")),
        (Some(local), None) => format!("{} {utc}", local.strftime("%a")),
        (None, _) => utc,
    }
}

/// Prints what a change alters for the live version.
fn live_changes(report: &Report) {
    if let Some(number) = report.live_revision {
        line(&format!(
            "  live      revision {number}; the revision above is its candidate"
        ));
    }
    if report.live_changes.is_empty() {
        line("  live      unchanged");
    }
    changes::print_lines("  live      ", &report.live_changes);
}

/// Prints a new module's grants, and anything that keeps it from running.
fn deployment(report: &Report) {
    let name = &report.plugin;
    let record = &report.record;
    let requested = &report.requested;
    let missing = missing_grants(requested, record);
    let granted = list(requested.iter().flat_map(|grant| {
        record
            .spec
            .grants
            .iter()
            .filter(|text| text.parse() == Ok(*grant))
    }));
    if !granted.is_empty() {
        line(&format!("  grants    {granted}"));
    }
    let unused = list(record.spec.grants.iter().filter(|name| {
        !DEFAULT_GRANTS.contains(&name.as_str())
            && !name.parse().is_ok_and(|grant| requested.contains(&grant))
    }));
    if !unused.is_empty() {
        line(&format!("  granted but not requested: {unused}"));
    }
    if !missing.is_empty() {
        let destructive = missing.iter().any(Grant::destructive);
        line(&Style::stdout().warn(&format!(
            "  needs approval: the module does not run until it is granted {}{}",
            list(&missing),
            if destructive { " (destructive)" } else { "" }
        )));
        line(&format!("  to grant it: {}", grant_command(name, &missing)));
    }
    if !record.spec.enabled {
        line(&format!(
            "  disabled; to enable it: aedile plugin enable {name}"
        ));
    }
    if record.canary > 0 {
        let runs = format::count(record.canary.into(), "run");
        line(&format!(
            "  canary for {runs}; `aedile plugin show {name}` lists the differences"
        ));
    }
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

fn past_tense(action: Action) -> &'static str {
    match action {
        Action::Grant => "granted to",
        Action::Revoke => "revoked from",
        Action::Rollback => "rolled back to",
        Action::Deploy => "deployed",
        Action::Import => "imported",
        Action::Enable => "enabled",
        Action::Disable => "disabled",
        Action::Promote => "promoted",
        Action::Remove => "removed",
        other => other.as_str(),
    }
}

/// Prints the result of `--wait`.
pub(super) fn waited(result: &Rollout, elapsed: Duration) {
    if !matches!(result.verdict, Verdict::RolledBack(_)) {
        rollout(&result.nodes, elapsed);
    }
    match &result.verdict {
        Verdict::RolledBack(reason) | Verdict::Failing(reason) => {
            line(&Style::stdout().bad(&format!("  {reason}")));
        }
        Verdict::Undecided if result.succeeded() && !result.nodes.is_empty() => {
            line("  it has not completed a live tick yet");
        }
        Verdict::AwaitsPromotion(text) => line(&Style::stdout().warn(&format!("  {text}"))),
        Verdict::Superseded => line("  a later change has replaced it"),
        _ => {}
    }
}

/// Prints which nodes applied the change, and why the others did not.
pub(super) fn rollout(nodes: &[NodeProgress], elapsed: Duration) {
    let elapsed = format::span(elapsed);
    pending_nodes(nodes);
    let done = nodes
        .iter()
        .filter(|node| matches!(node.progress, Progress::Done(_)));
    let done: Vec<_> = done.map(|node| &node.node).collect();
    if nodes.is_empty() {
        line("  no node is running; nodes apply the change when they start");
    } else if !done.is_empty() {
        line(&format!("  applied by {} after {elapsed}", list(done)));
    }
}

/// Prints why each node that has not applied a change has not.
pub(super) fn pending_nodes(nodes: &[NodeProgress]) {
    let style = Style::stdout();
    for NodeProgress { node, progress } in nodes {
        match progress {
            Progress::Done(_) => {}
            Progress::Waiting(text) => {
                line(&style.warn(&format!("  timed out; pending on {node}: {text}")))
            }
            Progress::Refused(text) => line(&style.bad(&format!("  refused by {node}: {text}"))),
        }
    }
}

/// The JSON output for a change that lost a race.
pub(super) fn conflict(conflict: &Conflict) -> Value {
    let mut document = json!(conflict.attempt);
    document["outcome"] = json!("lost");
    (document["revision"], document["winner"]) = match &conflict.winner {
        Ok(winner) => (json!(winner.number), json!(winner.record)),
        Err(damaged) => (json!(damaged.number), json!(damaged.to_string())),
    };
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lagging_node_is_listed_with_its_reason() {
        let nodes = [
            ("a", Progress::Done("runs it".to_owned())),
            ("b", Progress::Waiting("fetching".to_owned())),
            ("c", Progress::Refused("corrupt".to_owned())),
        ]
        .map(|(node, progress)| NodeProgress {
            node: node.to_owned(),
            progress,
        });
        let print = |nodes| crate::output::lines(|| rollout(nodes, Duration::from_millis(700)));
        let text = print(&nodes).join("\n");
        for part in ["a after 700 ms", "b: fetching", "c: corrupt"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(print(&[])[0].contains("no node"));
    }
}

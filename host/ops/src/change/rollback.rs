//! Drafts and checks an operator's rollback.

use aedile_control as control;
use aedile_control::{Action, Record, grant_command, knows_state, missing_grants, state_version};

use crate::change::deploy::Upload;
use crate::change::preflight::try_once;
use crate::{Cluster, Editor, Error, Outcome, Report};

/// A failed preflight, with the way to override it.
#[derive(Debug, thiserror::Error)]
#[error("it failed its preflight, so nothing was written (--force skips the preflight)")]
struct PreflightFailed(#[source] Error);

fn draft(editor: &Editor<'_>, to: Option<u64>) -> Result<Report, Error> {
    let back = control::prepare_rollback(&editor.log.view().state, editor.name, to)?;
    editor.check_revision(back.previous)?;
    // A rollback must work even if the latest revision is unreadable.
    let previous = editor.current().ok().and_then(|current| current.record);
    let record = editor.attribute(back.record, Action::Rollback);
    let mut report = Report::draft(editor.name, back.previous, previous, record);
    report.notes = back.notes;
    Ok(report)
}

/// Drafts a rollback, and checks its module and settings as a deploy does.
pub(crate) async fn with_preflight(
    cluster: &Cluster,
    editor: &Editor<'_>,
    to: Option<u64>,
) -> Result<Report, Error> {
    let mut report = draft(editor, to)?;
    if report.outcome != Outcome::Unchanged {
        let subject = format!("the rollback of `{}`", editor.name);
        let checked = preflight(cluster, editor, to, &mut report).await;
        checked
            .map_err(PreflightFailed)
            .map_err(Error::refused(&subject))?;
    }
    Ok(report)
}

/// Whether a drafted rollback returns to the settings in the nodes' files.
fn is_local(editor: &Editor<'_>, report: &Report) -> bool {
    let target = report.record.of.unwrap_or(0);
    control::uses_local_settings(&editor.log.view().state, editor.name, target)
}

/// The settings that run after a drafted rollback.
pub(crate) fn restored<'a>(editor: &'a Editor<'_>, report: &'a Report) -> &'a Record {
    match &editor.defaults {
        Some(defaults) if is_local(editor, report) => defaults,
        _ => &report.record,
    }
}

async fn preflight(
    cluster: &Cluster,
    editor: &Editor<'_>,
    to: Option<u64>,
    report: &mut Report,
) -> Result<(), Error> {
    let name = editor.name;
    if report.previous == Some(None) {
        editor.check_name_is_free().await?;
    }
    let target = report.record.of.unwrap_or(0);
    let is_local = is_local(editor, report);
    let record = restored(editor, report);
    let module = Upload::restore(cluster, name, &record.module).await?;
    let lacks_approval = |target: &Record| {
        target.module == record.module && !missing_grants(module.requested(), target).is_empty()
    };
    let revision = control::revision(&editor.log.view().state, name, target).and_then(Result::ok);
    // If the latest revision awaits the same approval, the rollback stops nothing.
    let latest = report.previous.as_ref().and_then(Option::as_ref);
    let stops_plugin = revision.is_some_and(|revision| lacks_approval(&revision.record))
        && !latest.is_some_and(lacks_approval);
    if to.is_none() && !is_local && stops_plugin {
        return Err(Error::Precondition(format!(
            "revision {target} never ran, because its grants were not approved; choose a revision \
             with --to, or stop the job with `aedile plugin disable {name}`"
        )));
    }
    let tried = try_once(cluster, editor.log, &module, record).await?;
    let missing = missing_grants(module.requested(), record);
    tried.add_to(report);
    if !missing.is_empty() {
        let command = grant_command(name, &missing);
        report.notes.push(format!(
            "no version runs until you approve its grants: {command}"
        ));
    }
    Ok(())
}

/// Drafts a rollback whose module cannot be loaded here, and checks what the log shows.
pub(crate) fn without_preflight(editor: &Editor<'_>, to: Option<u64>) -> Result<Report, Error> {
    let mut report = draft(editor, to)?;
    if let Some(warning) = state_warning(editor, &report) {
        return Err(Error::Precondition(format!(
            "{warning}. Nothing was written; check the module with --storage, or use --force"
        )));
    }
    let note = "no preflight was run: that needs `aedile plugin rollback` with --storage";
    report.notes.push(note.to_owned());
    Ok(report)
}

/// Drafts a rollback without checks. The leader still refuses to tick on newer state.
pub(crate) fn forced(editor: &Editor<'_>, to: Option<u64>) -> Result<Report, Error> {
    let mut report = draft(editor, to)?;
    if let Some(warning) = state_warning(editor, &report) {
        report.notes.push(format!(
            "{warning}. If it does not, its ticks fail until you convert the state and run `aedile \
             plugin keys set-version`"
        ));
    }
    Ok(report)
}

fn state_warning(editor: &Editor<'_>, report: &Report) -> Option<String> {
    let state = &editor.log.view().state;
    if knows_state(state, editor.name)(&report.record.module) {
        return None;
    }
    let version = state_version(state, editor.name);
    Some(format!(
        "the stored state has version {version}, which the restored module may not know"
    ))
}

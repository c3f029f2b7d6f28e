//! Shows what a plugin that can delete or send would do with another configuration.

use std::time::Duration;

use aedile_control::{
    Action, Record, grant_command, missing_grants, reconfigures_effects, requested_grants,
};
use aedile_log::Log;
use aedile_runtime::plan::{Preflight, PreflightCause};

use crate::change::deploy::Upload;
use crate::change::preflight::Preflights;
use crate::change::rollback;
use crate::change::settings::add_missing;
use crate::{Cluster, Edit, Editor, Error, Outcome, Report, describe, format};

/// Half of what the admin API allows a task, so that a slow preflight cannot stop the change.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The settings of a plugin's versions.
struct Records {
    live: Option<Record>,
    candidate: Option<Record>,
}

/// The version whose new configuration needs a preview: the live one, or else the candidate, which
/// can go live without another command. `differs` compares a configuration with the live one.
fn subject(before: &Records, after: Records, differs: impl Fn(&Record) -> bool) -> Option<Record> {
    let earlier = before.candidate.as_ref().map(|record| &record.spec.config);
    let candidate = after
        .candidate
        .filter(|record| Some(&record.spec.config) != earlier);
    after.live.into_iter().chain(candidate).find(differs)
}

impl Editor<'_> {
    /// The version to which a draft gives another configuration, if the plugin has effects. A plugin
    /// without a live version counts as having an empty configuration.
    pub(crate) fn reconfigured(&self, report: &Report) -> Option<Record> {
        if report.outcome == Outcome::Unchanged {
            return None;
        }
        let [before, mut after] =
            [self.versions(), self.versions_after(report)].map(|versions| Records {
                live: versions.live.map(|live| live.record),
                candidate: versions.candidate.map(|candidate| candidate.record),
            });
        match report.record.action {
            Action::Rollback if !report.record.removed => {
                after.live = Some(rollback::restored(self, report).clone());
            }
            // Only the nodes' files can enable the built-in plugin that remains.
            Action::Remove => after.live = after.live.filter(|live| live.spec.enabled),
            _ => {}
        }
        subject(&before, after, |next| {
            // It has the effects that it requests as soon as it is granted them.
            let mut approved = next.clone();
            let state = &self.log.view().state;
            let requested = requested_grants(state, self.name, next);
            add_missing(&mut approved.spec.grants, &requested.unwrap_or_default());
            add_missing(&mut approved.spec.grants, &report.requested);
            let unconfigured = || Record::new(Action::Deploy, next.module.clone(), String::new());
            reconfigures_effects(&before.live.clone().unwrap_or_else(unconfigured), &approved)
        })
    }
}

/// The revision that an edit would follow, if the edit needs a preview.
///
/// # Errors
/// The edit is invalid for this plugin.
pub fn previewed_revision(editor: &Editor<'_>, edit: &Edit) -> Result<Option<u64>, Error> {
    let report = editor.draft_edit(edit)?;
    Ok(editor.reconfigured(&report).and(report.follows))
}

/// The note of a change that goes ahead without its preview.
pub fn no_preview(reason: &str) -> String {
    format!("warning: the new configuration has no preview: {reason}")
}

/// Adds the preflight of `record` to a draft. A failure is only a warning, because the change may
/// be what an operator needs during an outage.
pub(crate) async fn add(cluster: &Cluster, log: &Log, record: &Record, report: &mut Report) {
    let attempt = Box::pin(preflight(cluster, log, &report.plugin, record));
    let reason = match cluster.clock.timeout(TIMEOUT, attempt).await {
        Ok(Ok(passed)) => return report.set_first_tick(passed),
        Ok(Err(Error::NoStorage)) => "its preflight needs the object store; set `storage`".into(),
        // The change is not refused.
        Ok(Err(Error::Refused { source, .. })) => describe(&*source),
        Ok(Err(error)) => describe(&error),
        Err(_) => format!("its preflight took over {}", format::span(TIMEOUT)),
    };
    report.notes.push(no_preview(&reason));
}

async fn preflight(
    cluster: &Cluster,
    log: &Log,
    name: &str,
    record: &Record,
) -> Result<Preflight, Error> {
    let module = Upload::restore(cluster, name, &record.module).await?;
    // A preflight has every grant that the module requests, even a revoked one.
    let missing = missing_grants(module.requested(), record);
    if !missing.is_empty() {
        return Err(Error::Precondition(format!(
            "its preflight needs grants that the job lacks: {}",
            grant_command(name, &missing)
        )));
    }
    let preflights = Preflights::open(cluster, log, PreflightCause::Command).await?;
    let passed = preflights.first_tick(&module, record).await;
    preflights.close().await;
    passed
}

#[cfg(test)]
mod tests {
    use aedile_control::ModuleRef;

    use super::*;

    /// Each letter is a configuration: the live version's, then the candidate's. `-` is none.
    fn records(letters: &str) -> Records {
        let mut versions = letters.chars().map(|letter| {
            let mut record = Record::new(Action::Set, ModuleRef::Embedded, letter.to_string());
            record.spec.config.insert(letter.to_string(), true.into());
            (letter != '-').then_some(record)
        });
        Records {
            live: versions.next().flatten(),
            candidate: versions.next().flatten(),
        }
    }

    #[test]
    fn the_configuration_that_goes_live_next_is_previewed() {
        for (before, after, expected) in [
            ("-", "a", Some("a")),
            ("a", "a", None),
            ("a", "b", Some("b")),
            ("a", "-", None),
            ("a", "ab", Some("b")),
            ("ab", "ab", None),
            ("ab", "a", None),
            ("ab", "b", Some("b")),
            ("ab", "aa", None),
            ("ab", "ac", Some("c")),
            ("ab", "cd", Some("c")),
        ] {
            let old = records(before);
            let live = old.live.as_ref().map(|live| &live.spec.config);
            let found = subject(&old, records(after), |next| Some(&next.spec.config) != live);
            let found = found.map(|record| record.version);
            assert_eq!(found.as_deref(), expected, "{before} to {after}");
        }
    }
}

//! Drafts a change of settings, and has the modules of the live version and the candidate validate it.

use aedile_control::{Action, ModuleRef, Record};
use aedile_runtime::source::{LoadFault, Persistence};

use crate::change::difference::dropped_keys;
use crate::change::report::{Refusal, VersionRole};
use crate::change::schedule::{Origin, UnclearSchedule};
use crate::change::unconfigured;
use crate::change::validate::{NotAccepted, revalidate};
use crate::error::Cause;
use crate::{Cluster, Editor, Error, ErrorKind, Outcome, Report, Settings};

/// A refusal of a configuration that may have been meant to change only the keys that it has.
#[derive(Debug, thiserror::Error)]
#[error(
    "`set` replaces the whole configuration, and the new one lacks `{}`; repeat the keys that you \
     want to keep, which `aedile plugin show {plugin}` lists",
    dropped.join("`, `")
)]
struct Incomplete {
    plugin: String,
    dropped: Vec<String>,
    source: Cause,
}

impl Cluster {
    pub(crate) async fn draft_settings(
        &self,
        editor: &Editor<'_>,
        settings: &Settings,
    ) -> Result<Report, Error> {
        let drafted = self.draft_validated(editor, settings).await;
        drafted.map_err(|error| with_dropped_keys(error, editor, settings))
    }

    async fn draft_validated(
        &self,
        editor: &Editor<'_>,
        settings: &Settings,
    ) -> Result<Report, Error> {
        let mut report = editor.draft(Action::Set, |next| {
            let stored = next.spec.schedule.clone();
            settings.apply(editor.name, &mut next.spec)?;
            UnclearSchedule::of(editor.name, next, &[&stored])
                .map_or(Ok(()), |unclear| Err(unclear.into_error(Origin::Setting)))
        })?;
        if *settings == Settings::default() {
            let text = "nothing to set: give a schedule, limit, fencing, lease or configuration";
            return Err(Error::Invalid(text.to_owned()));
        }
        let before = report.previous.clone().flatten();
        let latest = self
            .validate(editor, settings, before.as_ref(), &mut report.record)
            .await;
        let latest_outcome = Outcome::of_draft(before.as_ref(), &report.record);
        if latest_outcome == Outcome::Valid {
            report.outcome = Outcome::Valid;
        }
        let Some(mut live) = report.live_draft.take() else {
            return Ok(report.with_review(latest?));
        };
        let live_before = editor.versions().live.map(|live| live.record);
        let verdict = self
            .validate(editor, settings, live_before.as_ref(), &mut live)
            .await;
        match (verdict, latest) {
            (Err(error), _) | (_, Err(error)) if !is_refusal(&error) => Err(error),
            (Ok(review), Ok(_)) => {
                report.live_draft = Some(live);
                Ok(report.with_review(review))
            }
            (Err(error), Ok(review)) => {
                report.outcome = latest_outcome;
                Ok(report
                    .with_refusal(VersionRole::Live, &error)
                    .with_review(review))
            }
            // The candidate's promotion would undo the change.
            (Ok(review), Err(error)) => {
                report.set_record(live);
                Ok(report
                    .with_refusal(VersionRole::Candidate, &error)
                    .with_review(review))
            }
            (Err(live), Err(candidate)) => {
                let (live, candidate) = (crate::describe(&live), crate::describe(&candidate));
                let subject = format!("the change to `{}`", editor.name);
                Err(Error::refused(&subject)(format!(
                    "neither version accepts it. Live version: {live}. Candidate: {candidate}"
                )))
            }
        }
    }

    /// Asks a version's module about its new settings, if they concern it.
    async fn validate(
        &self,
        editor: &Editor<'_>,
        settings: &Settings,
        before: Option<&Record>,
        record: &mut Record,
    ) -> Result<unconfigured::Review, Error> {
        let names_lease =
            settings.lease.is_some() && record.spec.lease.is_some() && self.storage.is_some();
        let has_new_limits = before.is_some_and(|before| before.spec.limits != record.spec.limits);
        let module = match &record.module {
            _ if !(settings.config.is_some() || has_new_limits || names_lease) => None,
            ModuleRef::Embedded => self.builtin_module(editor.name).map(Vec::from),
            ModuleRef::Stored(stored) => Some(self.fetch(stored).await?),
        };
        if let Some(module) = module {
            revalidate(self, &self.engine()?, editor.name, module.into(), record).await?;
        }
        if settings.config.is_none() {
            return Ok(unconfigured::Review::default());
        }
        unconfigured::configure(self, editor, record).await
    }
}

/// Adds to a refusal which keys of the live configuration the new one lacks.
fn with_dropped_keys(error: Error, editor: &Editor<'_>, settings: &Settings) -> Error {
    let (Some(live), Some(config)) = (editor.versions().live, &settings.config) else {
        return error;
    };
    let dropped = dropped_keys(&live.record.spec.config, config);
    let is_explained = !dropped.is_empty() && is_refusal(&error);
    match error {
        Error::Refused { subject, source } if is_explained => {
            let plugin = editor.name.to_owned();
            Error::refused(&subject)(Incomplete {
                plugin,
                dropped,
                source,
            })
        }
        error => error,
    }
}

/// Whether a version has rejected its settings, as opposed to not having answered.
fn is_refusal(error: &Error) -> bool {
    let fault = match error {
        Error::Backend(source) => source.downcast_ref().map(LoadFault::Compile),
        Error::Refused { source, .. } => match source.downcast_ref() {
            Some(NotAccepted::Unanswered(end)) => Some(LoadFault::Validation(end)),
            _ => None,
        },
        _ => None,
    };
    matches!(error.kind(), ErrorKind::Plugin | ErrorKind::Invalid)
        && !matches!(error, Error::NoStorage)
        && fault.is_none_or(|fault| fault.persistence() != Persistence::Temporary)
}

impl Report {
    fn with_review(mut self, review: unconfigured::Review) -> Self {
        self.notes.extend(review.notes);
        self.destructive.extend(review.destructive);
        self
    }

    fn with_refusal(mut self, version: VersionRole, error: &Error) -> Self {
        let reason = crate::describe(error);
        self.notes.push(match version {
            VersionRole::Live => format!(
                "only the candidate changes; the live version keeps its settings until the canary \
                 is promoted, because {reason}"
            ),
            VersionRole::Candidate => {
                format!("only the live version changes, because for the candidate {reason}")
            }
        });
        self.refused_by = Some(Refusal { version, reason });
        self
    }
}

//! One change to a plugin, from its draft to its revision.

pub(crate) mod commit;
pub(crate) mod decisions;
pub(crate) mod deploy;
pub(crate) mod difference;
pub(crate) mod edit;
pub(crate) mod file_settings;
pub(crate) mod local;
pub(crate) mod module;
pub(crate) mod module_use;
pub(crate) mod nodes;
pub(crate) mod preflight;
pub(crate) mod preview;
pub(crate) mod prune;
pub(crate) mod repeats;
pub(crate) mod report;
pub(crate) mod request;
pub(crate) mod revoke;
pub(crate) mod rollback;
pub mod rollout;
pub(crate) mod same_work;
pub(crate) mod schedule;
pub mod schema;
pub(crate) mod set;
pub(crate) mod settings;
pub(crate) mod unconfigured;
pub(crate) mod validate;

use aedile_control::Record;
use aedile_log::Log;

use crate::change::deploy::Upload;
use crate::change::difference::dropped_keys;
use crate::connection::Connection;
use crate::inspect::listing::Listing;
use crate::older_nodes::OlderNodes;
use crate::standalone::admission::notices::{Effect, notice};
use crate::{Author, Change, Cluster, Edit, Editor, Error, Report, Settings, check_name};

/// A change after the checks that need no database.
enum Step {
    Install(Box<Upload>),
    Set(Settings),
    Reset,
    Edit(Edit),
}

impl Step {
    fn install(upload: Upload) -> (String, Self) {
        (upload.name().to_owned(), Self::Install(Box::new(upload)))
    }

    fn is_rollback(&self) -> bool {
        matches!(self, Self::Edit(Edit::Rollback(_) | Edit::ForceRollback(_)))
    }

    /// Whether it has a preflight that can refuse it, and that `--force` skips.
    fn has_own_preflight(&self) -> bool {
        matches!(self, Self::Install(_)) || self.is_rollback()
    }

    async fn draft(&self, cluster: &Cluster, editor: &Editor<'_>) -> Result<Report, Error> {
        let mut report = match self {
            Self::Install(upload) => upload.draft(cluster, editor).await?,
            Self::Set(settings) => Box::pin(cluster.draft_settings(editor, settings)).await?,
            Self::Reset => cluster.draft_reset(editor)?,
            Self::Edit(Edit::Rollback(to)) if cluster.storage.is_some() => {
                Box::pin(rollback::with_preflight(cluster, editor, *to)).await?
            }
            Self::Edit(edit) => editor.draft_edit(edit)?,
        };
        // A built-in plugin's first revision would displace a file that uses its name.
        let mut builtins = cluster.builtins.iter();
        let disabled =
            builtins.any(|builtin| builtin.name == editor.name && !builtin.settings.enabled);
        if disabled && report.follows == Some(0) {
            editor.check_name_is_free().await?;
        }
        editor.describe(&mut report).await;
        editor.follow_removed_job(&cluster.databases, &mut report);
        report.listing = Listing::of(&editor.log.view().state);
        if let Some(record) = editor.reconfigured(&report) {
            report.needs_preview = true;
            let versions = editor.versions();
            if let Some(before) = versions.live.or(versions.candidate) {
                validate::refuse_copied_mask(editor.name, &before.record, &record)?;
                report.dropped_keys = dropped_keys(&before.record.spec.config, &record.spec.config);
            }
            if !self.has_own_preflight() {
                preview::add(cluster, editor.log, &record, &mut report).await;
            }
        }
        OlderNodes::read(editor.log).await.check_change(&report)?;
        Ok(report)
    }
}

/// A change that is checked, but not written. It follows the revision that it was drafted on, so
/// it is written as it was shown, or not at all.
pub struct Draft<'a> {
    connection: Connection<'a>,
    author: &'a Author,
    step: Step,
    report: Report,
}

impl<'a> Draft<'a> {
    /// Validates a change, and runs its preflight if it has one.
    ///
    /// # Errors
    /// As for [`Cluster::apply`].
    pub async fn new(
        cluster: &'a Cluster,
        change: Change,
        author: &'a Author,
    ) -> Result<Self, Error> {
        let (name, step) = match change {
            Change::Deploy(request) => Step::install(Upload::deploy(cluster, request)?),
            Change::Import(request) => Step::install(Upload::import(cluster, request)?),
            Change::Set(name, settings) => (name, Step::Set(settings)),
            Change::Reset(name) => (name, Step::Reset),
            Change::Edit(name, edit) => (name, Step::Edit(edit)),
        };
        let defaults = defaults(cluster, check_name(&name)?, &step)?;
        let mut connection = Connection::new(cluster);
        let log = connection.log().await?;
        let drafted = async {
            let editor = cluster.editor(log, &name, author, defaults).await?;
            step.draft(cluster, &editor).await
        };
        match drafted.await {
            Ok(report) => Ok(Self {
                connection,
                author,
                step,
                report,
            }),
            Err(error) => {
                connection.close().await;
                Err(error)
            }
        }
    }

    /// What to show before the write, if a plugin with effects gets another configuration.
    pub fn preview(&self) -> Option<&Report> {
        if self.report.needs_preview {
            Some(&self.report)
        } else {
            None
        }
    }

    /// Whether an operator who can be asked must agree to the preview.
    pub fn warrants_question(&self) -> bool {
        let asks = match self.step {
            Step::Install(_) => self.report.had_live_version || self.report.had_candidate,
            Step::Set(_) => true,
            _ => self.step.is_rollback(),
        };
        asks && self.report.needs_preview
    }

    /// The keys that the previewed configuration drops. Even a script must agree to that.
    pub fn dropped_keys(&self) -> &[String] {
        &self.report.dropped_keys
    }

    /// Closes the connections, for a draft that is given up or waits for a person.
    pub async fn disconnect(&mut self) {
        self.connection.close().await;
    }

    /// Reports the change's effect without writing it.
    ///
    /// # Errors
    /// The database fails.
    pub async fn dry_run(mut self) -> Result<Report, Error> {
        let log = self.connection.take().await?;
        let mut report = self.report;
        if let Step::Install(_) = self.step {
            let notes = OlderNodes::read(&log).await.notes(&report);
            report.notes.extend(notes);
        } else {
            report.follows = None;
        }
        finish(self.connection.cluster, log, Ok(report)).await
    }

    /// Writes the change.
    ///
    /// # Errors
    /// The plugin has changed since the draft, or the database or the store fails.
    pub async fn write(mut self) -> Result<Report, Error> {
        let log = self.connection.take().await?;
        let (cluster, name) = (self.connection.cluster, self.report.plugin.clone());
        let written = async {
            // The draft already has the settings of a built-in plugin.
            let editor = Editor::new(&log, &name, self.author, None)?;
            match self.step {
                Step::Install(upload) => {
                    Box::pin(upload.install(cluster, &editor, self.report)).await
                }
                _ => Box::pin(editor.write(self.report)).await,
            }
        };
        let written = written.await;
        let written = OlderNodes::read(&log).await.annotate(written);
        finish(cluster, log, written).await
    }
}

impl std::fmt::Debug for Draft<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Draft").field(&self.report).finish()
    }
}

/// The settings that a built-in plugin's first revision starts from.
fn defaults(cluster: &Cluster, name: &str, step: &Step) -> Result<Option<Record>, Error> {
    match (cluster.builtin_defaults(name)?, step) {
        (None, Step::Set(settings)) if settings.config.is_some() => {
            unconfigured::defaults(cluster, name)
        }
        (defaults, _) => Ok(defaults),
    }
}

/// Adds the notice about a standalone database to a result, and closes the log.
async fn finish(
    cluster: &Cluster,
    log: Log,
    mut result: Result<Report, Error>,
) -> Result<Report, Error> {
    if let Some(report) = Report::in_result(&mut result) {
        let notice = Box::pin(notice(cluster, &log, Effect::of(report.outcome))).await;
        report
            .notes
            .extend(notice.map(|text| format!("warning: {text}")));
    }
    log.close().await;
    result
}

//! `aedile plugin deploy` and the other commands that read or write revisions.

mod activity;
mod apply;
mod approve;
pub(crate) mod changes;
mod diff;
mod export;
pub(crate) mod flags;
mod input;
mod keys;
mod prune;
mod render;
pub(crate) mod requested;
mod show;
mod write;

pub(crate) use activity::logs;
use aedile_control as control;
use aedile_ops::{Author, Change, Cluster, Edit, Report};
pub(crate) use apply::apply;
pub(crate) use approve::approve;
pub(crate) use diff::diff;
pub(crate) use export::export_jobs;
pub(crate) use keys::keys;
pub(crate) use prune::prune;
pub(crate) use show::{deployed, history, show};
pub(crate) use write::{change, export};

use crate::config::Config;
use crate::settings::Setting;
use crate::{builtins, commands, output, settings};

/// An error that exits with the usage code.
pub(crate) fn refused(text: impl Into<String>) -> anyhow::Error {
    aedile_ops::Error::Invalid(text.into()).into()
}

/// Asks a question on the terminal, and fails unless the operator agrees.
fn confirm(question: &str) -> anyhow::Result<()> {
    if commands::ask(question)? {
        Ok(())
    } else {
        Err(refused(
            "the changes were not confirmed; nothing was written",
        ))
    }
}

/// Masks the secrets in a report's notes, which can quote the error of a preflight.
pub(crate) fn masked(mut report: Report) -> Report {
    for note in &mut report.notes {
        *note = output::diagnostic(note);
    }
    report
}

/// The configured cluster. The settings for new modules must be valid only if `change` has one,
/// so that an unreadable key file cannot block a rollback.
pub(crate) fn cluster(config: &Config, change: Option<&Change>) -> anyhow::Result<Cluster> {
    let mut cluster = commands::database(config)?;
    cluster.builtins = builtins::configured_leniently(config);
    match change {
        Some(Change::Deploy(_) | Change::Import(_)) => prepare_deploys(config, &mut cluster)?,
        Some(Change::Set(_, settings)) => {
            cluster.engine = config.engine()?;
            cluster.compile = config.compile();
            if settings.config.is_some() {
                prepare_previews(config, &mut cluster);
            }
        }
        Some(Change::Edit(
            _,
            Edit::Rollback(_) | Edit::Promote | Edit::Grant(_) | Edit::Remove,
        )) => prepare_previews(config, &mut cluster),
        _ => {}
    }
    Ok(cluster)
}

/// Adds the settings for the preflight of a module that is already deployed.
fn prepare_previews(config: &Config, cluster: &mut Cluster) {
    cluster.compile = config.compile();
    cluster.engine = or_default(config.engine());
    cluster.trust = or_default(config.trust());
    cluster.orphans = or_default(config.orphans());
    cluster.picomq = or_default(config.picomq());
    cluster.databases = or_default(config.databases());
}

/// Adds the settings for checking and storing new modules.
fn prepare_deploys(config: &Config, cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.engine = config.engine()?;
    cluster.compile = config.compile();
    cluster.storage = Some(config.storage()?);
    cluster.trust = config.trust()?;
    cluster.orphans = config.orphans()?;
    cluster.picomq = or_default(config.picomq());
    cluster.databases = or_default(config.databases());
    Ok(())
}

/// A setting that only a preflight uses.
fn or_default<T: Default>(setting: Result<T, impl std::fmt::Display>) -> T {
    setting.unwrap_or_else(|error| {
        tracing::warn!("{error}; the preflight uses the default instead");
        T::default()
    })
}

/// The author of an action, whose reason is in the setting `reason`.
pub(crate) fn author(config: &Config, reason: Setting) -> anyhow::Result<Author> {
    let who = match config.text(settings::WHO) {
        Some(who) => who.to_owned(),
        None => user_at_host(),
    };
    control::check_who(&who).map_err(|reason| config.invalid(settings::WHO, reason))?;
    let why = config.text(reason).unwrap_or_default();
    control::check_why(why).map_err(|wrong| config.invalid(reason, wrong))?;
    Ok(Author::new(who, why))
}

fn user_at_host() -> String {
    let uid = nix::unistd::getuid();
    let user = match nix::unistd::User::from_uid(uid) {
        Ok(Some(user)) => user.name,
        _ => uid.to_string(),
    };
    let host = nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok())
        .unwrap_or_else(|| "?".to_owned());
    format!("{user}@{host}")
}

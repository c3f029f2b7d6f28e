//! Applies a module's settings file during a deploy.

use std::path::{Path, PathBuf};

use aedile_control as control;
use aedile_control::{Action, JobSpec, ModuleRef, Record, instance_of};
use aedile_engine::Grant;
use aedile_state::PICOMQ_PREFIXES;

use crate::change::revoke::KEY_PREFIX;
use crate::{Editor, Error, Grants};

/// Ends the module source of a revision whose settings came from a file. It is stored and
/// compared, so it must not be reworded.
const SOURCE_SUFFIX: &str = " (with settings file)";

/// The contents of a settings file, to deploy with a module.
///
/// The file replaces the configuration, schedule, limits, lease and fencing, and adds
/// permissions that cannot destroy data. It can disable the plugin, but never enables it.
#[derive(Clone, Debug)]
pub struct FileSettings {
    pub(crate) path: PathBuf,
    spec: JobSpec,
    explicit: bool,
}

impl FileSettings {
    /// `explicit` means that the operator named the file. A file that was merely found next
    /// to the module does not replace settings that were made by command.
    pub fn new(path: &Path, spec: JobSpec, explicit: bool) -> Self {
        Self {
            path: path.to_owned(),
            spec,
            explicit,
        }
    }

    /// Whether the file may replace the settings in `before`. Logs a warning if not.
    pub(crate) fn applies(&self, editor: &Editor<'_>, before: Option<&Record>) -> bool {
        // All instances find the same file beside their module.
        let follows_file = |before| instance_of(editor.name).is_none() && from_file(editor, before);
        let applies = self.explicit || before.is_none_or(follows_file);
        if !applies {
            let path = self.path.display();
            let name = editor.name;
            let reason = match instance_of(name) {
                Some(_) => "belong to that instance",
                None => "did not come from a settings file",
            };
            tracing::warn!(
                "{path} is not used, because the current settings of `{name}` {reason}; to replace \
                 them, pass --settings {path}"
            );
        }
        applies
    }

    /// Applies the file to settings that already have the explicitly granted permissions.
    pub(crate) fn apply(&self, plugin: &str, spec: &mut JobSpec) -> Result<(), Error> {
        let file = &self.spec;
        let path = self.path.display();
        let invalid = |reason: String| Error::Invalid(format!("{path}: {reason}"));
        self.replace_settings(plugin, spec).map_err(invalid)?;
        let mut safe = Grants {
            names: file.grants.clone(),
            kv_prefixes: file.kv_prefixes.clone(),
        };
        safe.names.retain(|name| !grant_needs_consent(name));
        safe.kv_prefixes.retain(|prefix| !overlaps_picomq(prefix));
        let added = safe.add_to(spec);
        added.map_err(|error| invalid(error.to_string()))?;
        if let Some(withheld) = permissions_beyond(file, spec) {
            tracing::warn!(
                "{path} cannot grant permissions that must be given by name; to grant them, run \
                 `aedile plugin grant {plugin} {withheld}`"
            );
        }
        if let Some(kept) = permissions_beyond(spec, file) {
            tracing::warn!(
                "`{plugin}` has permissions that {path} does not list; to remove them, run \
                 `aedile plugin revoke {plugin} {kept}`"
            );
        }
        Ok(())
    }

    /// Applies all of the file but its permissions. Fails if the plugin cannot have its lease.
    pub(crate) fn replace_settings(&self, plugin: &str, spec: &mut JobSpec) -> Result<(), String> {
        let mut file = self.spec.clone();
        if file.lease.is_some() {
            control::check_named_lease_allowed(plugin)?;
        }
        // A command can store a default explicitly, which a file cannot.
        if spec.limits.applied() == file.limits.applied() {
            file.limits.clone_from(&spec.limits);
        }
        *spec = JobSpec {
            enabled: spec.enabled && file.enabled,
            grants: std::mem::take(&mut spec.grants),
            kv_prefixes: std::mem::take(&mut spec.kv_prefixes),
            ..file
        };
        Ok(())
    }
}

fn grant_needs_consent(grant: &str) -> bool {
    grant
        .parse()
        .is_ok_and(|grant: Grant| grant.needs_consent())
}

fn overlaps_picomq(prefix: &str) -> bool {
    let overlaps = |own: &&str| own.starts_with(prefix) || prefix.starts_with(own);
    PICOMQ_PREFIXES.iter().any(overlaps)
}

/// Whether no file can give a permission, which is written as for `plugin grant`.
pub(crate) fn needs_consent(permission: &str) -> bool {
    match permission.strip_prefix(KEY_PREFIX) {
        Some(prefix) => overlaps_picomq(prefix),
        None => grant_needs_consent(permission),
    }
}

/// The non-default permissions that `spec` has and `other` lacks, as command arguments.
fn permissions_beyond(spec: &JobSpec, other: &JobSpec) -> Option<String> {
    let mut extra = spec.grants.clone();
    extra.retain(|name| !other.grants.contains(name));
    extra.retain(|name| !control::DEFAULT_GRANTS.contains(&name.as_str()));
    for prefix in &spec.kv_prefixes {
        if !other.kv_prefixes.contains(prefix) {
            extra.push(format!("kv-prefix={prefix}"));
        }
    }
    if extra.is_empty() {
        return None;
    }
    Some(extra.join(" "))
}

/// Whether `current` was deployed with a settings file, and not overridden since.
fn from_file(editor: &Editor<'_>, current: &Record) -> bool {
    let ModuleRef::Stored(stored) = &current.module else {
        return false;
    };
    let source = stored.source.as_deref().unwrap_or_default();
    let state = &editor.log.view().state;
    let mut revision = control::latest(state, editor.name);
    while let Some(Ok(found)) = revision {
        let earlier = match found.record.action {
            Action::Revoke => break,
            // What became of another module says nothing about this one's settings.
            _ if found.record.module.digest() != Some(&stored.digest) => {
                found.number.saturating_sub(1)
            }
            Action::Deploy => return source.ends_with(SOURCE_SUFFIX),
            Action::Set => break,
            _ => found.number.saturating_sub(1),
        };
        revision = control::revision(state, editor.name, earlier);
    }
    false
}

/// Records whether a settings file alone determined the record's settings.
pub(crate) fn mark(record: &mut Record, from_file: bool) {
    if let ModuleRef::Stored(stored) = &mut record.module
        && let Some(source) = &mut stored.source
    {
        source.truncate(unmarked(source).len());
        if from_file {
            source.push_str(SOURCE_SUFFIX);
        }
    }
}

/// A module's source without what [`mark`] adds.
pub(crate) fn unmarked(source: &str) -> &str {
    source.trim_end_matches(SOURCE_SUFFIX)
}

//! Configures the built-in plugins that nodes do not load until they have rules.

use aedile_control as control;
use aedile_control::{Builtin, JobSpec, ModuleRef, Record};
use aedile_engine::Grant;

use crate::change::report::added_destructive;
use crate::node::review;
use crate::{Cluster, Editor, Error};

fn module(name: &str) -> Option<&'static [u8]> {
    let plugin = aedile_builtins::find(name).filter(|plugin| plugin.needs_config())?;
    Some(plugin.bytes)
}

/// The settings that such a plugin's first configuration starts from. It stays disabled.
pub(crate) fn defaults(cluster: &Cluster, name: &str) -> Result<Option<Record>, Error> {
    let Some(module) = module(name) else {
        return Ok(None);
    };
    let grants = cluster.engine()?.inspect(module)?.manifest.grants;
    let grants = grants.iter().map(ToString::to_string).collect();
    let mut record = control::builtin_record(JobSpec::default(), grants);
    record.spec.enabled = false;
    Ok(Some(record))
}

/// What an operator should know about such a plugin's configuration.
#[derive(Debug, Default)]
pub(crate) struct Review {
    pub(crate) notes: Vec<String>,
    /// The destructive grants that it has once it is enabled.
    pub(crate) destructive: Vec<Grant>,
}

/// Completes a record that sets such a plugin's configuration, and reviews its rules as a
/// starting node would. Other records are left unchanged.
pub(crate) async fn configure(
    cluster: &Cluster,
    editor: &Editor<'_>,
    record: &mut Record,
) -> Result<Review, Error> {
    let name = editor.name;
    let mut report = Review::default();
    let (Some(module), ModuleRef::Embedded) = (module(name), &record.module) else {
        return Ok(report);
    };
    if record.version.is_empty() {
        editor.check_name_is_free().await?;
        // See `Services::standby`.
        record.version = cluster.engine()?.inspect(module)?.manifest.version;
    }
    let mut builtin = Builtin {
        name: name.to_owned(),
        bytes: module.into(),
        settings: record.checked_spec().map_err(Error::refused(name))?,
    };
    builtin.settings.enabled = true;
    let builtins = [builtin];
    // Only the nodes know whether they trim through the log.
    report.notes = review::rules(&builtins, review::TrimRoute::Api, &editor.log.view().state)?;
    for (_, prefix) in review::prefixes(&builtins, "deleted-keys") {
        if !record
            .spec
            .kv_prefixes
            .iter()
            .any(|own| prefix.starts_with(own))
        {
            report.notes.push(format!(
                "the rule for {prefix:?} needs write access: aedile plugin grant {name} \
                 kv-prefix={prefix}"
            ));
        }
    }
    if !review::prefixes(&builtins, "trimmed-streams").is_empty() {
        let note = "each node needs --picomq-url to trim through PicoMQ";
        report.notes.push(note.to_owned());
    }
    if !record.spec.enabled {
        report.destructive = added_destructive(None, record);
        let note = format!("disabled; to enable it: aedile plugin enable {name}");
        report.notes.push(note);
    }
    Ok(report)
}

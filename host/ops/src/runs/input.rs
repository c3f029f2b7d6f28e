//! Checks that a run's input will be read: by the plugin, or by the host as an approval.

use aedile_control::Heartbeat;
use aedile_engine::Grant;
use serde_json::{Map, Value};

use crate::change::local;
use crate::{Editor, Error};

/// Refuses an input that would have no effect.
pub(crate) async fn check(editor: &Editor<'_>, input: &str) -> Result<(), Error> {
    let name = editor.name;
    let Some(grants) = grants(editor).await? else {
        return Ok(());
    };
    let has = |wanted: Grant| grants.iter().any(|grant| grant.parse() == Ok(wanted));
    // The built-in module reads no input, whatever it is granted.
    let is_builtin =
        (editor.versions().live).is_some_and(|live| live.record.module.digest().is_none());
    if has(Grant::FIND_ORPHANS) && (is_builtin || !has(Grant::RUN_INPUT)) {
        return check_approval(input).map_err(|reason| {
            Error::Invalid(format!(
                "the input of `{name}` must be an approval such as {{\"approve\": 1500}}, but \
                 {reason}; nothing was requested"
            ))
        });
    }
    if !has(Grant::RUN_INPUT) {
        return Err(Error::Invalid(format!(
            "`{name}` would ignore the input, because it lacks the grant run.input"
        )));
    }
    Ok(())
}

/// The plugin's grants, unless neither a revision nor a heartbeat has them.
async fn grants(editor: &Editor<'_>) -> Result<Option<Vec<String>>, Error> {
    let current = editor.current()?;
    if current.previous == 0 || current.removed.is_some() {
        let mut reported: Option<Vec<String>> = None;
        for node in local::live_nodes(editor.log).await? {
            if let Some(job) = Heartbeat::of(&node).plugin(editor.name)
                && let Some(permissions) = &job.permissions
            {
                let grants = reported.get_or_insert_default();
                grants.extend_from_slice(&permissions.grants);
            }
        }
        if reported.is_some() {
            return Ok(reported);
        }
    }
    // The live version serves the request.
    let live = editor.versions().live.map(|live| live.record);
    Ok(live.or(current.record).map(|record| record.spec.grants))
}

fn check_approval(input: &str) -> Result<(), String> {
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(input) else {
        return Err("it is not a JSON object".to_owned());
    };
    let count = fields.remove("approve");
    if let Some(unknown) = fields.keys().next() {
        return Err(format!(
            "it has the unknown field `{}`",
            unknown.escape_debug()
        ));
    }
    match count.and_then(|count| count.as_u64()) {
        Some(1..) => Ok(()),
        _ => Err("`approve` is not a whole number above 0".to_owned()),
    }
}

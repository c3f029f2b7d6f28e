//! `aedile export`: prints the deployed jobs as a jobs file.

use aedile_ops::jobs::{Export, Selection};

use super::flags::locate;
use super::refused;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, stderr};
use crate::{commands, settings};

/// Prints the file, and warns of what it cannot express.
pub(crate) async fn export_jobs(config: &Config, names: &[String]) -> anyhow::Result<Exit> {
    let selection = match (config.text(settings::GROUP), names.is_empty()) {
        (Some(_), false) => return Err(refused("name either jobs or a --group, not both")),
        (Some(group), true) => Selection::Group(group.to_owned()),
        (None, false) => Selection::Names(names.to_vec()),
        (None, true) => Selection::All,
    };
    let export = Export::read(&commands::database(config)?, &selection).await;
    let export = export.map_err(locate(config))?;
    if config.switch(settings::JSON)? {
        output::json_in_full(&export)?;
        return Ok(Exit::Ok);
    }
    output::line(export.file.trim_end_matches('\n'));
    let omitted = export.omitted.iter();
    let omitted = omitted.map(|job| format!("{} is left out: {}", job.plugin, job.reason));
    let is_empty = export.jobs.is_empty() && export.omitted.is_empty();
    let empty = is_empty.then(|| "no job is deployed".to_owned());
    for warning in omitted.chain(empty).chain(export.notes.iter().cloned()) {
        stderr::line(&format!("{} {warning}", Style::stderr().warn("warning:")));
    }
    Ok(Exit::Ok)
}

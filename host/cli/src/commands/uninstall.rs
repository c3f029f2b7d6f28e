//! `aedile uninstall`.

use aedile_ops::format;
use aedile_ops::removal::{Removed, Uninstall};

use super::control::cluster;
use crate::config::Config;
use crate::exit::Exit;
use crate::{output, settings};

/// Uninstalls, or previews that.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let request = Uninstall {
        write: config.switch(settings::YES)?,
        files: config.switch(settings::PURGE)?,
    };
    let mut cluster = cluster(config, None)?;
    if request.files {
        cluster.storage = Some(config.storage()?);
    }
    let report = cluster.uninstall(request).await?;
    if json {
        output::json(&report)?;
        return Ok(Exit::Ok);
    }
    let [keys, mut files] = amounts(&report.removed);
    if !request.files {
        "none: backups, modules and plugin files stay below aedile/ without --purge"
            .clone_into(&mut files);
    }
    let tables = Some(report.tables.join(", ")).filter(|names| !names.is_empty());
    output::heading(if request.write {
        "Removed"
    } else {
        "Would remove"
    });
    output::line(&format!("metadata  {keys}"));
    output::line(&format!(
        "tables    {}",
        tables.as_deref().unwrap_or("none")
    ));
    output::line(&format!("store     {files}"));
    if report.releases_lease {
        output::line("lease     the freeze or reservation that keeps it from PicoMQ");
    }
    for warning in &report.warnings {
        output::line(&format!("note      {warning}"));
    }
    output::line("");
    output::line(match (request.write, report.standalone) {
        (true, true) => "Aedile is uninstalled.",
        (true, false) => "PicoMQ runs its own maintenance, without an undelete window or backups.",
        (false, _) => "Nothing was written. Add --yes to uninstall.",
    });
    Ok(Exit::Ok)
}

/// Describes the keys and the files.
pub(super) fn amounts(removed: &Removed) -> [String; 2] {
    [
        (removed.keys, "key", removed.key_bytes),
        (removed.files, "file", removed.file_bytes),
    ]
    .map(|(count, noun, bytes)| {
        format!("{} ({})", format::count(count, noun), format::bytes(bytes))
    })
}

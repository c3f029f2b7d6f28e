//! `aedile rename`.

use aedile_ops::recovery::Rename;

use crate::config::Config;
use crate::exit::Exit;
use crate::{commands, output, settings};

/// Renames a recovered stream, or previews that.
pub(crate) async fn run(config: &Config, from: &str, to: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let mut request = Rename::new(from, to);
    request.content_type = config.text(settings::CONTENT_TYPE).map(str::to_owned);
    request.write = config.switch(settings::YES)?;
    let renamed = commands::database(config)?.rename(&request).await?;
    let change = format!("{} to {}", renamed.from.escape_debug(), renamed.to);
    if json {
        output::json(&renamed)?;
        return Ok(Exit::Ok);
    }
    super::print_warnings(&renamed.warnings);
    if renamed.written {
        output::line(&format!(
            "renamed {change}; restart any PicoMQ node that has served either name, because nodes cache names"
        ));
    } else {
        output::line(&format!(
            "nothing was written; pass --yes to rename {change}"
        ));
    }
    Ok(Exit::Ok)
}

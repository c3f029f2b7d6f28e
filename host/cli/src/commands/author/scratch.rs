//! Reads `--database`. A test writes to what it names, so only the command line can set it.

use std::collections::BTreeMap;
use std::path::Path;

use aedile_clock::SharedClock;
use aedile_connect::DatabaseUrl;
use aedile_outbound::{DatabaseAccess, listed_name};
use aedile_testkit::ScratchDatabases;
use tempfile::TempDir;

use crate::args::Scratch;
use crate::config::{Config, ConfigError};
use crate::{secrets, settings};

/// The scratch databases, if any are named, and the directory that holds their files.
pub(super) async fn open(
    config: &Config,
    scratch: &Scratch,
    clock: &SharedClock,
) -> anyhow::Result<Option<(ScratchDatabases, TempDir)>> {
    if scratch.databases.is_empty() {
        return Ok(None);
    }
    let mut urls = BTreeMap::new();
    for argument in &scratch.databases {
        let (name, url) = parse(argument).map_err(invalid)?;
        check_unlisted(config, name, &url, clock).await?;
        if urls.insert(name.to_owned(), url).is_some() {
            return Err(invalid(format!("`{name}` is given twice")).into());
        }
    }
    let directory = tempfile::tempdir()?;
    let opened = ScratchDatabases::open(urls, metadata(config), directory.path(), clock).await;
    Ok(Some((opened.map_err(invalid)?, directory)))
}

fn invalid(reason: String) -> ConfigError {
    let what = "--database".to_owned();
    ConfigError::Argument { what, reason }
}

/// Refuses a server's database that the deployed jobs use. A SQLite file is only ever copied.
async fn check_unlisted(
    config: &Config,
    name: &str,
    url: &DatabaseUrl,
    clock: &SharedClock,
) -> Result<(), ConfigError> {
    if matches!(url, DatabaseUrl::Sqlite(_)) {
        return Ok(());
    }
    let access = DatabaseAccess::with_metadata_in_memory(config.database_entries()?);
    let Some(listed) = listed_name(&access, url, clock).await else {
        return Ok(());
    };
    Err(ConfigError::Value {
        place: "--database".to_owned(),
        reason: format!(
            "`{name}` is the live database of [databases.{listed}], and a test writes for real, so \
             it did not run; give it a copy, or preview the job with `aedile plugin deploy --dry-run`"
        ),
    })
}

/// The metadata's server, if this command can know it. A SQLite file is only ever copied.
fn metadata(config: &Config) -> Option<DatabaseUrl> {
    // These commands have no --meta-url, so the configuration lacks its variable.
    let variable = std::env::var(settings::META_URL.env).ok();
    let known = [
        config.text(settings::STATE),
        variable.as_deref(),
        config.text(settings::META_URL),
    ];
    let mut urls = known
        .into_iter()
        .filter_map(|text| DatabaseUrl::of_metadata(text?).ok());
    urls.find(|url| !matches!(url, DatabaseUrl::Sqlite(_)))
}

/// An error never quotes the value, which may have a password in any form.
fn parse(argument: &str) -> Result<(&str, DatabaseUrl), String> {
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let (name, value) = argument
        .split_once('=')
        .filter(|(name, _)| !name.is_empty() && name.bytes().all(is_in_name))
        .ok_or("write NAME=URL, such as app=./app.db or app=env:SCRATCH_URL")?;
    let text = match value.strip_prefix("env:") {
        Some(variable) => std::env::var(variable)
            .map_err(|_| format!("the environment variable for `{name}` is not set"))?,
        None => value.to_owned(),
    };
    if Path::new(&text).is_file() {
        return Ok((name, DatabaseUrl::Sqlite(text.into())));
    }
    secrets::register_url(&text);
    match text.parse() {
        Ok(url) => Ok((name, url)),
        Err(error) => Err(format!(
            "`{name}` is neither an existing file nor a URL: {error}"
        )),
    }
}

//! Finds the tables whose rows a batch must not take along, although its deletes reach them.

use aedile_plugin::Host;
use aedile_plugin::sql::Error;
use serde::Deserialize;

use crate::catalog::{self, Name};
use crate::config::Config;
use crate::db::Db;
use crate::references::Reach;

/// Below this, the host has a key for each other job that archives a table.
const ARCHIVED_PREFIX: &str = "aedile/archived-tables/";
const PAGE: u32 = 1000;

/// What another job archives, as its configuration spells it.
#[derive(Deserialize)]
pub(crate) struct Archiving {
    pub(crate) database: String,
    pub(crate) schema: Option<String>,
    pub(crate) table: String,
    archive: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Hazards {
    /// Those that have rows of the job's own table, of which only the expired may go.
    pub(crate) own: Vec<Name>,
    /// Those that another job is set to archive, each with that job.
    pub(crate) archived: Vec<(Name, String)>,
}

impl Hazards {
    pub(crate) fn find(
        host: &impl Host,
        db: Db<'_>,
        config: &Config,
        root: &Name,
        reach: &Reach,
    ) -> Result<Self, Error> {
        let (losing, mut hazards) = (reach.losing_tables(), Self::default());
        if losing.is_empty() {
            return Ok(hazards);
        }
        hazards.own = catalog::relatives(host, db, root)?;
        hazards.own.retain(|table| losing.contains(&table));
        for (table, job) in archived_tables(host, db, config)? {
            if losing.contains(&&table) && !hazards.is_archived(&table) {
                hazards.archived.push((table, job));
            }
        }
        Ok(hazards)
    }

    pub(crate) fn is_archived(&self, table: &Name) -> bool {
        self.archived.iter().any(|(archived, _)| archived == table)
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Name> {
        (self.own.iter()).chain(self.archived.iter().map(|(table, _)| table))
    }
}

/// The tables of this database that other jobs are set to archive, each with its job.
pub(crate) fn archived_tables(
    host: &impl Host,
    db: Db<'_>,
    config: &Config,
) -> Result<Vec<(Name, String)>, Error> {
    let mut archived = Vec::new();
    for (job, archiving) in other_jobs(host) {
        let tables = archiving.tables(host, db, config)?;
        archived.extend(tables.into_iter().map(|table| (table, job.clone())));
    }
    Ok(archived)
}

pub(crate) fn other_jobs(host: &impl Host) -> Vec<(String, Archiving)> {
    let (mut jobs, mut after) = (Vec::new(), None);
    loop {
        let page = host.kv_scan(ARCHIVED_PREFIX, after.as_deref(), PAGE);
        let Some(last) = page.last() else {
            return jobs;
        };
        after = Some(last.key.clone());
        for entry in page {
            let job = entry.key.trim_start_matches(ARCHIVED_PREFIX).to_owned();
            let archiving = serde_json::from_slice(&entry.value).ok();
            jobs.extend(archiving.map(|archiving| (job, archiving)));
        }
    }
}

impl Archiving {
    /// The tables of this database that have its rows.
    ///
    /// Two names can stand for one database, through another login or a pooler. So under another name
    /// it counts if its archive is here too, or may be hidden here.
    fn tables(&self, host: &impl Host, db: Db<'_>, config: &Config) -> Result<Vec<Name>, Error> {
        let mut tables = Vec::new();
        for table in catalog::find_all(host, db, self.schema.as_deref(), &self.table)? {
            let is_here = self.database == config.database
                || !catalog::find_all(host, db, Some(&table.schema), &self.archive)?.is_empty()
                || !catalog::find_all(host, db, None, &self.archive)?.is_empty()
                || catalog::may_hide_tables(host, db, &table.schema)?;
            if is_here {
                tables.extend(catalog::relatives(host, db, &table)?);
            }
        }
        Ok(tables)
    }
}

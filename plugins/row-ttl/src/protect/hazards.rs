//! Finds the tables whose rows a batch must not delete through a cascade or a trigger.

use aedile_plugin::Host;
use aedile_plugin::sql::Error;
use serde::Deserialize;

use crate::db::Db;
use crate::dispose::lineage::Lineage;
use crate::rules::config::Config;
use crate::table::catalog;
use crate::table::catalog::Name;
use crate::table::references::Reach;

/// Below this, the host has a key for each other job that archives a table.
const ARCHIVED_PREFIX: &str = "aedile/archived-tables/";
const PAGE: u32 = 1000;

/// What another job archives, as its configuration spells it.
#[derive(Debug, Deserialize)]
pub(crate) struct Archiver {
    #[serde(skip)]
    pub(crate) job: String,
    pub(crate) database: String,
    pub(crate) schema: Option<String>,
    pub(crate) table: String,
    archive: String,
    /// This job's own names for that database, if it is on MySQL and this job cannot open it.
    #[serde(default)]
    pub(crate) aliases: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Hazards {
    /// Those that have rows of the job's own table, of which only the expired can be deleted.
    pub(crate) own: Vec<Name>,
    /// Those that another job is set to archive, each with that job.
    pub(crate) archived: Vec<(Name, String)>,
}

impl Hazards {
    /// All such tables of the database, unless a delete has no cascade or trigger to reach them.
    pub(crate) fn find(
        host: &impl Host,
        db: Db<'_>,
        config: &Config,
        archivers: &[Archiver],
        Lineage { root, reach }: Lineage<'_>,
    ) -> Result<Self, Error> {
        let mut hazards = Self::default();
        if reach.losing_tables().is_empty() && reach.triggers.is_empty() {
            return Ok(hazards);
        }
        hazards.own = catalog::relatives(host, db, root)?;
        for archiver in archivers {
            for table in archiver.tables(host, db, config)? {
                if !hazards.is_archived(&table) {
                    hazards.archived.push((table, archiver.job.clone()));
                }
            }
        }
        Ok(hazards)
    }

    /// Keeps those that lose rows through foreign keys.
    pub(crate) fn within(mut self, reach: &Reach) -> Self {
        let losing = reach.losing_tables();
        self.own.retain(|table| losing.contains(&table));
        self.archived.retain(|(table, _)| losing.contains(&table));
        self
    }

    pub(crate) fn is_archived(&self, table: &Name) -> bool {
        self.archived.iter().any(|(archived, _)| archived == table)
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Name> {
        (self.own.iter()).chain(self.archived.iter().map(|(table, _)| table))
    }
}

impl Archiver {
    /// The other jobs that have an archive.
    pub(crate) fn all(host: &impl Host) -> Vec<Self> {
        let (mut archivers, mut after) = (Vec::new(), None);
        loop {
            let page = host.kv_scan(ARCHIVED_PREFIX, after.as_deref(), PAGE);
            let Some(last) = page.last() else {
                return archivers;
            };
            after = Some(last.key.clone());
            for entry in page {
                if let Ok(archiver) = serde_json::from_slice(&entry.value) {
                    let job = entry.key.trim_start_matches(ARCHIVED_PREFIX).to_owned();
                    archivers.push(Self { job, ..archiver });
                }
            }
        }
    }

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

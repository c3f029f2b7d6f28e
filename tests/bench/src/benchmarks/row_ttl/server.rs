//! A private PostgreSQL server that gives every run an identical copy of its table.

use std::cell::RefCell;
use std::collections::HashMap;
use std::time::Duration;

use aedile_tests_support::databases::{Cluster, Durability, Kind, Raw};

use super::table::Table;
use crate::process::{parent, server_time};

/// The database that holds the current copy.
pub(super) const DATABASE: &str = "app";

const SETTINGS: [&str; 6] = [
    "shared_preload_libraries = 'pg_stat_statements'",
    // Otherwise only the smaller table would fit.
    "shared_buffers = '512MB'",
    // Housekeeping would hit some runs and not others.
    "autovacuum = off",
    "checkpoint_timeout = '1h'",
    "max_wal_size = '4GB'",
    // Every run then reuses log segments instead of creating them.
    "min_wal_size = '1GB'",
];

pub(super) struct Server {
    cluster: Cluster,
    postmaster: u32,
    /// The databases that hold the originals.
    templates: RefCell<HashMap<Table, String>>,
}

impl Server {
    pub(super) async fn start(durability: Durability) -> anyhow::Result<Self> {
        let mut server = Self {
            cluster: Cluster::with_durability(Kind::Postgres, durability).await?,
            postmaster: 0,
            templates: RefCell::default(),
        };
        for setting in SETTINGS {
            let statement = format!("ALTER SYSTEM SET {setting}");
            server.administer(&statement).await?;
        }
        server.cluster.stop();
        server.cluster.restart().await?;
        // Only a routine run is tracked, because that costs each statement some time.
        let untracked = "ALTER ROLE ALL SET pg_stat_statements.track = none";
        server.administer(untracked).await?;
        let mut connection = Raw::connect(&server.cluster.maintenance_url()).await?;
        let backend = connection
            .integers("SELECT pg_backend_pid()::bigint")
            .await?;
        server.postmaster = parent(backend[0].try_into()?)?;
        connection.close().await?;
        Ok(server)
    }

    pub(super) fn url(&self) -> String {
        self.cluster.url(DATABASE)
    }

    /// Runs `delete` on a new copy of the table, and checks the rows that remain. It also returns the
    /// server's CPU time.
    pub(super) async fn trial<T>(
        &self,
        table: Table,
        delete: impl AsyncFnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<(T, Duration)> {
        self.reset(table).await?;
        let before = server_time(self.postmaster, None)?;
        let outcome = delete().await?;
        let cpu = server_time(self.postmaster, None)?.saturating_sub(before);
        let mut connection = Raw::connect(&self.url()).await?;
        table.verify(&mut connection).await?;
        connection.close().await?;
        Ok((outcome, cpu))
    }

    /// Replaces the database with a new copy of the table.
    pub(super) async fn reset(&self, table: Table) -> anyhow::Result<()> {
        let remove = format!("DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)");
        self.administer(&remove).await?;
        let template = self.template(table).await?;
        // This strategy ends with a checkpoint, so the run has no earlier writes to flush.
        let copy = format!("CREATE DATABASE {DATABASE} TEMPLATE {template} STRATEGY FILE_COPY");
        self.administer(&copy).await
    }

    async fn template(&self, table: Table) -> anyhow::Result<String> {
        if let Some(name) = self.templates.borrow().get(&table) {
            return Ok(name.clone());
        }
        let name = format!("original_{}", self.templates.borrow().len());
        self.administer(&format!("CREATE DATABASE {name}")).await?;
        let mut connection = Raw::connect(&self.cluster.url(&name)).await?;
        table.create(&mut connection).await?;
        connection.close().await?;
        self.templates.borrow_mut().insert(table, name.clone());
        Ok(name)
    }

    async fn administer(&self, statement: &str) -> anyhow::Result<()> {
        let mut connection = Raw::connect(&self.cluster.maintenance_url()).await?;
        connection.run(statement).await?;
        Ok(connection.close().await?)
    }
}

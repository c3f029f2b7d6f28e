//! A backlog on MariaDB, beside pt-archiver.

use std::fs;
use std::time::Duration;

use aedile_tests_support::databases::{Cluster, Durability, Kind, Raw};
use aedile_tests_support::tools;

use super::BATCH_SIZE;
use super::job::Job;
use super::server::DATABASE;
use super::table::{NAME, Shape, TIME_COLUMN, TTL_DAYS, Table};
use crate::measure::in_turns;
use crate::process::{cpu_time, ended_children_time};
use crate::{Bar, Context, Measurement, Unit};

const PEER: &str = "pt-archiver";

/// CPU time.
struct Cost {
    client: Duration,
    server: Duration,
}

struct Server {
    cluster: Cluster,
    process: u32,
}

pub(super) async fn measure(
    context: &Context,
    durability: Durability,
) -> anyhow::Result<Vec<Measurement>> {
    let rows = context.size(600_000, 200_000, 5000);
    let server = Server::start(durability).await?;
    server.fill(super::PREFLIGHT_TABLE).await?;
    let job = Job::deploy(&server.url(), "zone = 'UTC'").await?;
    let mut measurements = Vec::new();
    for shape in [Shape::Scattered, Shape::OrderedIndexed] {
        let table = Table { shape, rows };
        let plugin = async || {
            server
                .trial(table, async || Ok(job.run().await?.node_cpu))
                .await
        };
        let peer = async || server.trial(table, async || server.archive().await).await;
        let (own, other) = in_turns(context.rounds, plugin, peer).await?;
        let row = |what: String, share: fn(&Cost) -> Duration| {
            let samples =
                |costs: &[Cost]| costs.iter().map(|cost| share(cost).as_secs_f64()).collect();
            Measurement::new(what, Unit::Seconds, samples(&own)).beside(PEER, samples(&other))
        };
        let what = format!(
            "MariaDB, {shape}: CPU for {} of {rows}",
            table.expired_rows()
        );
        measurements.extend([
            row(what, |cost| cost.client + cost.server).must(Bar::RatioAtMost(1.0)),
            row("of which the database".to_owned(), |cost| cost.server),
        ]);
    }
    Ok(measurements)
}

impl Server {
    async fn start(durability: Durability) -> anyhow::Result<Self> {
        let cluster = Cluster::with_durability(Kind::Mariadb, durability).await?;
        let mut connection = Raw::connect(&cluster.maintenance_url()).await?;
        connection
            .run(&format!("CREATE DATABASE {DATABASE}"))
            .await?;
        let file = connection.texts("SELECT @@pid_file").await?;
        connection.close().await?;
        let process = fs::read_to_string(&file[0])?.trim().parse()?;
        Ok(Self { cluster, process })
    }

    fn url(&self) -> String {
        self.cluster.url(DATABASE)
    }

    async fn fill(&self, table: Table) -> anyhow::Result<()> {
        let index = if table.shape.has_time_index() {
            format!(", INDEX ({TIME_COLUMN})")
        } else {
            String::new()
        };
        let fill = format!(
            "DROP TABLE IF EXISTS {NAME};
             CREATE TABLE {NAME} (id bigint PRIMARY KEY, {TIME_COLUMN} datetime NOT NULL,
                 hits int NOT NULL, token varchar(40) NOT NULL{index});
             INSERT INTO {NAME}
             SELECT id, UTC_TIMESTAMP() - INTERVAL ROUND(({}) * 86400) SECOND, 0, LPAD(id, 40, '0')
             FROM (SELECT CAST(seq AS SIGNED) AS id FROM seq_0_to_{}) AS numbers;
             ANALYZE TABLE {NAME}",
            table.age(),
            table.rows - 1
        );
        let mut connection = Raw::connect(&self.url()).await?;
        connection.run(&fill).await?;
        Ok(connection.close().await?)
    }

    /// Runs `delete`, which returns its client's CPU time, on a new table. The server's time
    /// includes purging the deleted rows.
    async fn trial(
        &self,
        table: Table,
        delete: impl AsyncFnOnce() -> anyhow::Result<Duration>,
    ) -> anyhow::Result<Cost> {
        self.fill(table).await?;
        let mut connection = Raw::connect(&self.url()).await?;
        let before = self.cpu_after_purge(&mut connection).await?;
        let client = delete().await?;
        let server = self.cpu_after_purge(&mut connection).await? - before;
        table.verify(&mut connection).await?;
        connection.close().await?;
        Ok(Cost { client, server })
    }

    async fn cpu_after_purge(&self, connection: &mut Raw) -> anyhow::Result<Duration> {
        // The statement returns once no deleted row awaits its purge.
        connection
            .run("SET GLOBAL innodb_max_purge_lag_wait = 0")
            .await?;
        cpu_time(self.process)
    }

    /// Runs pt-archiver along the primary key, and returns its CPU time.
    async fn archive(&self) -> anyhow::Result<Duration> {
        let mut connection = Raw::connect(&self.url()).await?;
        let cutoff = format!("SELECT CAST(UTC_TIMESTAMP() - INTERVAL {TTL_DAYS} DAY AS CHAR)");
        let cutoff = connection.texts(&cutoff).await?.remove(0);
        connection.close().await?;
        let port = self.cluster.port();
        let mut command = tools::program(PEER);
        command
            .arg(format!(
                "--source=h=127.0.0.1,P={port},u=root,D={DATABASE},t={NAME}"
            ))
            .arg(format!("--where={TIME_COLUMN} < '{cutoff}'"))
            .arg(format!("--limit={BATCH_SIZE}"))
            .args([
                "--purge",
                "--bulk-delete",
                "--commit-each",
                "--primary-key-only",
            ])
            .args(["--no-check-charset", "--no-version-check"]);
        let before = ended_children_time(std::process::id())?;
        tools::passes(&mut command);
        Ok(ended_children_time(std::process::id())? - before)
    }
}

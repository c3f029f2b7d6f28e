//! A backlog on MariaDB that is deleted or archived, beside pt-archiver.

use std::fs;
use std::time::Duration;

use aedile_tests_support::databases::{Cluster, Durability, Kind, Raw};
use aedile_tests_support::tools;
use aedile_tests_support::wait::clock;

use super::job::{Job, UNCHECKED};
use super::server::DATABASE;
use super::table::{NAME, Shape, TIME_COLUMN, TTL_DAYS, Table};
use super::{BATCH_SIZE, Span};
use crate::measure::{in_turns, rate};
use crate::process::{cpu_time, ended_children_time};
use crate::{Bar, Context, Measurement, Unit};

const PEER: &str = "pt-archiver";
const ARCHIVE: &str = "archived";

/// What becomes of the expired rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Delete,
    Archive,
}

struct Cost {
    span: Span,
    client_cpu: Duration,
    server_cpu: Duration,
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
    let mut measurements = Vec::new();
    for task in [Task::Delete, Task::Archive] {
        let archive = match task {
            Task::Delete => String::new(),
            Task::Archive => format!("archive = {ARCHIVE:?}"),
        };
        let job = Job::deploy(
            &server.url(),
            &format!("zone = 'UTC'\n{UNCHECKED}\n{archive}"),
        )
        .await?;
        for shape in [Shape::Scattered, Shape::OrderedIndexed] {
            let table = Table { shape, rows };
            let run_job = async || job.run().await.map(|run| (run.span, run.node_cpu));
            let plugin = async || server.trial(table, task, run_job).await;
            let run_peer = async || server.run_peer(task).await;
            let peer = async || server.trial(table, task, run_peer).await;
            let (own, other) = in_turns(context.rounds, plugin, peer).await?;
            measurements.extend(compare(table, task, &own, &other));
        }
    }
    Ok(measurements)
}

fn compare(table: Table, task: Task, own: &[Cost], other: &[Cost]) -> [Measurement; 2] {
    let row = |what: String, unit, figure: &dyn Fn(&Cost) -> f64| {
        let samples = |costs: &[Cost]| costs.iter().map(figure).collect();
        Measurement::new(what, unit, samples(own)).beside(PEER, samples(other))
    };
    let cpu = |cost: &Cost| (cost.client_cpu + cost.server_cpu).as_secs_f64();
    let (Table { shape, rows }, expired) = (table, table.expired_rows());
    match task {
        Task::Delete => [
            row(
                format!("MariaDB, {shape}: CPU for {expired} of {rows}"),
                Unit::Seconds,
                &cpu,
            )
            .must(Bar::RatioAtMost(1.0)),
            row("of which the database".to_owned(), Unit::Seconds, &|cost| {
                cost.server_cpu.as_secs_f64()
            }),
        ],
        Task::Archive => [
            row(
                format!("MariaDB, {shape}: archiving {expired} of {rows}"),
                Unit::PerSecond("rows"),
                &|cost| rate(expired, cost.span.elapsed()),
            )
            .must(Bar::RatioAtLeast(1.0)),
            row("its CPU".to_owned(), Unit::Seconds, &cpu),
        ],
    }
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
            "DROP TABLE IF EXISTS {NAME}, {ARCHIVE};
             CREATE TABLE {NAME} (id bigint PRIMARY KEY, {TIME_COLUMN} datetime NOT NULL,
                 hits int NOT NULL, token varchar(40) NOT NULL{index});
             CREATE TABLE {ARCHIVE} LIKE {NAME};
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

    /// Runs `delete`, which returns its span and its client's CPU time, on a new table. The server's time
    /// includes purging the deleted rows.
    async fn trial(
        &self,
        table: Table,
        task: Task,
        delete: impl AsyncFnOnce() -> anyhow::Result<(Span, Duration)>,
    ) -> anyhow::Result<Cost> {
        self.fill(table).await?;
        let mut connection = Raw::connect(&self.url()).await?;
        let before = self.cpu_after_purge(&mut connection).await?;
        let (span, client_cpu) = delete().await?;
        let server_cpu = self.cpu_after_purge(&mut connection).await? - before;
        table.verify(&mut connection).await?;
        let count = format!("SELECT count(*) FROM {ARCHIVE}");
        let archived = usize::try_from(connection.integers(&count).await?[0])?;
        anyhow::ensure!(
            task == Task::Delete || archived == table.expired_rows(),
            "the archive of {table:?} has {archived} rows"
        );
        connection.close().await?;
        Ok(Cost {
            span,
            client_cpu,
            server_cpu,
        })
    }

    async fn cpu_after_purge(&self, connection: &mut Raw) -> anyhow::Result<Duration> {
        // The statement returns once no deleted row awaits its purge.
        connection
            .run("SET GLOBAL innodb_max_purge_lag_wait = 0")
            .await?;
        cpu_time(self.process)
    }

    /// Runs pt-archiver along the primary key, and returns its span and its CPU time.
    async fn run_peer(&self, task: Task) -> anyhow::Result<(Span, Duration)> {
        let mut connection = Raw::connect(&self.url()).await?;
        let cutoff = format!("SELECT CAST(UTC_TIMESTAMP() - INTERVAL {TTL_DAYS} DAY AS CHAR)");
        let cutoff = connection.texts(&cutoff).await?.remove(0);
        connection.close().await?;
        let port = self.cluster.port();
        let mut command = tools::program(PEER);
        command
            .arg(format!(
                "--source=h=127.0.0.1,P={port},u=root,D={DATABASE},t={NAME},L=1"
            ))
            .arg(format!("--where={TIME_COLUMN} < '{cutoff}'"))
            .arg(format!("--limit={BATCH_SIZE}"))
            .args(["--bulk-delete", "--commit-each"])
            .args(["--no-check-charset", "--no-version-check"]);
        match task {
            Task::Delete => command.args(["--purge", "--primary-key-only"]),
            Task::Archive => command.args(["--bulk-insert", &format!("--dest=t={ARCHIVE}")]),
        };
        let (before, started) = (ended_children_time(std::process::id())?, clock().unix());
        tools::passes(&mut command);
        let ended = clock().unix();
        let cpu = ended_children_time(std::process::id())? - before;
        Ok((Span { started, ended }, cpu))
    }
}

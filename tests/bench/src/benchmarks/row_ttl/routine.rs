//! The pages that a run reads when few rows have expired, as in most runs.

use aedile_tests_support::databases::Raw;

use super::job::{Job, UNCHECKED};
use super::server::DATABASE;
use super::table::{NAME, TIME_COLUMN, TTL_DAYS};
use super::{PREFLIGHT_TABLE, Setup};
use crate::{Bar, Measurement, Samples, Unit};

const EXPIRED: usize = 100;
const CONDITION: &str = "hits = 0";
const WITHOUT_INDEX: Bar = Bar::RatioAtMost(1.5);
const WITH_INDEX: Bar = Bar::RatioAtMost(0.1);

/// What leads to the expired rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Nothing,
    Btree,
    Partial,
    Composite,
    Brin,
    Partitions,
}

impl Access {
    fn name(self) -> &'static str {
        match self {
            Self::Nothing => "no index",
            Self::Btree => "a B-tree",
            Self::Partial => "a partial index",
            Self::Composite => "an index on `where` and the time",
            Self::Brin => "BRIN",
            Self::Partitions => "daily partitions",
        }
    }

    /// Whether most rows are old, and only `where` keeps them.
    fn needs_condition(self) -> bool {
        matches!(self, Self::Partial | Self::Composite)
    }

    /// Replaces the table with one that has a random key, and its rows in the order of time.
    fn statements(self, rows: usize) -> Vec<String> {
        let days = if self.needs_condition() {
            10 * TTL_DAYS
        } else {
            TTL_DAYS - 1
        };
        let mut create = format!(
            "DROP TABLE {NAME}; CREATE TABLE {NAME} (id uuid NOT NULL, \
             {TIME_COLUMN} timestamptz NOT NULL, hits integer NOT NULL, token text NOT NULL)"
        );
        let mut key = "id".to_owned();
        if self == Self::Partitions {
            key += &format!(", {TIME_COLUMN}");
            create += &format!(" PARTITION BY RANGE ({TIME_COLUMN})");
            create.extend((0..TTL_DAYS + 3).map(|day| {
                format!(
                    "; CREATE TABLE day_{day} PARTITION OF {NAME} \
                     FOR VALUES FROM (current_date - {day}) TO (current_date - {day} + 1)"
                )
            }));
        }
        let fill = format!(
            "INSERT INTO {NAME}
             SELECT md5(n::text)::uuid, now() - interval '24 hours' * CASE WHEN n <= {EXPIRED}
                     THEN {TTL_DAYS} + 1 ELSE {days} * (1 - n * 1.0 / {rows}) END,
                 (n > {EXPIRED})::int, lpad(n::text, 40, '0')
             FROM generate_series(1, {rows}) AS n;
             ALTER TABLE {NAME} ADD PRIMARY KEY ({key})"
        );
        let index = match self {
            Self::Nothing | Self::Partitions => None,
            Self::Btree => Some(format!("({TIME_COLUMN})")),
            Self::Partial => Some(format!("({TIME_COLUMN}) WHERE {CONDITION}")),
            Self::Composite => Some(format!("(hits, {TIME_COLUMN})")),
            Self::Brin => Some(format!("USING brin ({TIME_COLUMN})")),
        };
        let index = index.map(|index| format!("CREATE INDEX ON {NAME} {index}"));
        let vacuum = format!("VACUUM ANALYZE {NAME}");
        [create, fill]
            .into_iter()
            .chain(index)
            .chain([vacuum])
            .collect()
    }
}

pub(super) async fn measure(setup: &Setup<'_>) -> anyhow::Result<Vec<Measurement>> {
    use Access::{Brin, Btree, Composite, Nothing, Partial, Partitions};
    let rows = setup.context.size(1_000_000, 400_000, 20_000);
    setup.server.reset(PREFLIGHT_TABLE).await?;
    let selective = Job::deploy(
        &setup.server.url(),
        &format!("where = '{CONDITION}'\n{UNCHECKED}"),
    )
    .await?;
    let mut measurements = Vec::new();
    for access in [Nothing, Btree, Partial, Composite, Brin, Partitions] {
        let job = if access.needs_condition() {
            &selective
        } else {
            &setup.job
        };
        let bar = if access == Nothing {
            WITHOUT_INDEX
        } else {
            WITH_INDEX
        };
        let what = format!("routine run, {}: {EXPIRED} of {rows} rows", access.name());
        measurements.push(
            pages_read(setup, job, access, (rows, what))
                .await?
                .must(bar),
        );
    }
    for access in [Nothing, Btree] {
        let what = format!("routine run, {}: with limits", access.name());
        measurements.push(pages_read(setup, &setup.limited_job, access, (rows, what)).await?);
    }
    Ok(measurements)
}

/// The buffers that all statements of a run touch, beside the table's pages.
async fn pages_read(
    setup: &Setup<'_>,
    job: &Job,
    access: Access,
    (rows, what): (usize, String),
) -> anyhow::Result<Measurement> {
    setup.server.reset(PREFLIGHT_TABLE).await?;
    // This connection stays untracked.
    let mut connection = Raw::connect(&setup.server.url()).await?;
    let track = format!(
        "CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset(); \
         ALTER DATABASE {DATABASE} SET pg_stat_statements.track = top"
    );
    for statement in access.statements(rows).iter().chain([&track]) {
        connection.run(statement).await?;
    }
    let deleted = job.run().await?.deleted;

    let mut number = async |query: String| anyhow::Ok(connection.integers(&query).await?[0]);
    let remaining = number(format!("SELECT count(*) FROM {NAME} WHERE hits = 1")).await?;
    anyhow::ensure!(
        (deleted, remaining.try_into()?) == (EXPIRED, rows - EXPIRED),
        "{access:?}: {deleted} rows were deleted, and {remaining} live ones remain"
    );
    let read = "SELECT sum(shared_blks_hit + shared_blks_read)::bigint FROM pg_stat_statements";
    let size = "SELECT sum(relpages) FROM pg_class \
                WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace";
    let [read, size] = [
        number(read.to_owned()).await?,
        number(size.to_owned()).await?,
    ]
    .map(|pages| Samples::from_iter([pages as f64]));
    connection.close().await?;
    Ok(Measurement::new(what, Unit::Count("pages"), read).beside("the table", size))
}

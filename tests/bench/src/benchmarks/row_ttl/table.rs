//! The benchmark's table, in which exactly half of the rows have expired.

use std::fmt;

use aedile_tests_support::databases::Raw;

pub(super) const NAME: &str = "session";
pub(super) const TIME_COLUMN: &str = "last_seen";
pub(super) const TTL_DAYS: usize = 30;

/// A prime above any table's size, so that multiplying by it permutes the keys.
const SHUFFLE: usize = 2_654_435_761;

/// Where the expired rows are, and whether their time has an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Shape {
    Scattered,
    ScatteredIndexed,
    OrderedIndexed,
    /// Like `Scattered`, with a UUID as the key.
    RandomKey,
}

impl Shape {
    pub(super) const ALL: [Self; 4] = [
        Self::Scattered,
        Self::ScatteredIndexed,
        Self::OrderedIndexed,
        Self::RandomKey,
    ];

    pub(super) fn has_time_index(self) -> bool {
        matches!(self, Self::ScatteredIndexed | Self::OrderedIndexed)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scattered => "scattered",
            Self::ScatteredIndexed => "scattered, indexed",
            Self::OrderedIndexed => "ordered, indexed",
            Self::RandomKey => "scattered, random key",
        })
    }
}

/// A table whose column `id` has the numbers `0..rows`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Table {
    pub(super) shape: Shape,
    pub(super) rows: usize,
}

impl Table {
    pub(super) fn expired_rows(self) -> usize {
        self.rows / 2
    }

    /// An expression for a row's position in the order of time.
    fn rank(self) -> String {
        match self.shape {
            Shape::Scattered | Shape::ScatteredIndexed | Shape::RandomKey => {
                format!("id * {SHUFFLE} % {}", self.rows)
            }
            Shape::OrderedIndexed => "id".to_owned(),
        }
    }

    /// An expression for the days since a row's time. No row is within a day of the cutoff, so none
    /// expires while the benchmark runs.
    pub(super) fn age(self) -> String {
        let (expired, rank) = (self.expired_rows(), self.rank());
        format!(
            "{TTL_DAYS} + ({expired} - {rank}) * 1.0 / {expired} * ({TTL_DAYS} - 1) \
             + CASE WHEN {rank} < {expired} THEN 1 ELSE -1 END"
        )
    }

    /// Creates it on PostgreSQL.
    pub(super) async fn create(self, connection: &mut Raw) -> anyhow::Result<()> {
        let (rows, age) = (self.rows, self.age());
        let key = match self.shape {
            Shape::RandomKey => {
                "ADD key uuid GENERATED ALWAYS AS (md5(id::text)::uuid) STORED PRIMARY KEY"
            }
            _ => "ADD PRIMARY KEY (id)",
        };
        let fill = format!(
            "CREATE TABLE {NAME} (id bigint NOT NULL, {TIME_COLUMN} timestamptz NOT NULL, \
                                  hits integer NOT NULL, token text NOT NULL);
             INSERT INTO {NAME}
             SELECT id, now() - ({age}) * interval '24 hours',
                    0, lpad(id::text, 40, '0')
             FROM generate_series(0::bigint, {rows} - 1) AS id;
             ALTER TABLE {NAME} {key}"
        );
        connection.run(&fill).await?;
        if self.shape.has_time_index() {
            let index = format!("CREATE INDEX ON {NAME} ({TIME_COLUMN})");
            connection.run(&index).await?;
        }
        let vacuum = format!("VACUUM (FREEZE, ANALYZE) {NAME}");
        Ok(connection.run(&vacuum).await?)
    }

    /// Fails unless exactly the live rows remain. It judges by `id`, not by the time. A row that
    /// the writer has updated may have moved, which leaves it to the next run.
    pub(super) async fn verify(self, connection: &mut Raw) -> anyhow::Result<()> {
        let (expired, rank) = (self.expired_rows(), self.rank());
        let mut found = Vec::new();
        for condition in [format!("< {expired} AND hits = 0"), format!(">= {expired}")] {
            let query = format!("SELECT count(*) FROM {NAME} WHERE {rank} {condition}");
            found.extend(connection.integers(&query).await?);
        }
        let expected = [0, i64::try_from(self.rows - expired)?];
        anyhow::ensure!(
            found == expected,
            "{self:?} has {found:?} expired and live rows, not {expected:?}"
        );
        Ok(())
    }
}

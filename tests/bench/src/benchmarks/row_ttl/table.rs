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
}

impl Shape {
    pub(super) const ALL: [Self; 3] = [
        Self::Scattered,
        Self::ScatteredIndexed,
        Self::OrderedIndexed,
    ];

    pub(super) fn has_time_index(self) -> bool {
        self != Self::Scattered
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scattered => "scattered",
            Self::ScatteredIndexed => "scattered, indexed",
            Self::OrderedIndexed => "ordered, indexed",
        })
    }
}

/// A table with the keys `0..rows`.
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
            Shape::Scattered | Shape::ScatteredIndexed => format!("id * {SHUFFLE} % {}", self.rows),
            Shape::OrderedIndexed => "id".to_owned(),
        }
    }

    pub(super) async fn create(self, connection: &mut Raw) -> anyhow::Result<()> {
        let (rows, expired, rank) = (self.rows, self.expired_rows(), self.rank());
        // No row is within a day of the cutoff, so none expires while the benchmark runs.
        let days_after_cutoff = format!(
            "({rank} - {expired})::float8 / {expired} * ({TTL_DAYS} - 1) \
             + CASE WHEN {rank} < {expired} THEN -1 ELSE 1 END"
        );
        let fill = format!(
            "CREATE TABLE {NAME} (id bigint NOT NULL, {TIME_COLUMN} timestamptz NOT NULL, \
                                  hits integer NOT NULL, token text NOT NULL);
             INSERT INTO {NAME}
             SELECT id, now() + ({days_after_cutoff} - {TTL_DAYS}) * interval '24 hours',
                    0, lpad(id::text, 40, '0')
             FROM generate_series(0::bigint, {rows} - 1) AS id;
             ALTER TABLE {NAME} ADD PRIMARY KEY (id)"
        );
        connection.run(&fill).await?;
        if self.shape.has_time_index() {
            let index = format!("CREATE INDEX ON {NAME} ({TIME_COLUMN})");
            connection.run(&index).await?;
        }
        let vacuum = format!("VACUUM (FREEZE, ANALYZE) {NAME}");
        Ok(connection.run(&vacuum).await?)
    }

    /// Fails unless exactly the live rows remain. It judges by the key, not by the time.
    pub(super) async fn verify(self, connection: &mut Raw) -> anyhow::Result<()> {
        let (expired, rank) = (self.expired_rows(), self.rank());
        let query = format!(
            "SELECT unnest(ARRAY[count(*) FILTER (WHERE {rank} < {expired}), \
                                 count(*) FILTER (WHERE {rank} >= {expired})]) FROM {NAME}"
        );
        let found = connection.integers(&query).await?;
        let expected = [0, i64::try_from(self.rows - expired)?];
        anyhow::ensure!(
            found == expected,
            "{self:?} has {found:?} expired and live rows, not {expected:?}"
        );
        Ok(())
    }
}

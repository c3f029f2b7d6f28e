//! The baselines: ways to delete the expired rows with a driver.

use sqlx::{AssertSqlSafe, Connection as _, PgConnection, query, query_scalar, raw_sql};

use super::table::{NAME, Shape, TIME_COLUMN, TTL_DAYS, Table};
use super::{BATCH_SIZE, Setup, Span};

/// Each loop's statement is planned once, as a scan that stops at the end of its batch.
const FIXED_PLAN: &str = "SET plan_cache_mode = force_generic_plan; SET jit = off; \
                          SET enable_seqscan = off; SET enable_bitmapscan = off";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// One range of keys after another, which relies on dense integer keys.
    KeyRanges,
    /// One range of pages after another, which relies on knowing where the expired rows are.
    PageRanges,
    /// The next expired rows in an order.
    Batches(Order),
    /// One large `DELETE`.
    OneStatement,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Key,
    Position,
    Time,
}

/// A column with unique values, by which a loop walks the table.
struct Cursor {
    column: &'static str,
    column_type: &'static str,
    lowest: &'static str,
    highest: &'static str,
}

impl Order {
    fn cursor(self) -> Cursor {
        match self {
            Self::Key => Cursor {
                column: "id",
                column_type: "bigint",
                lowest: "0",
                highest: "9223372036854775807",
            },
            Self::Position => Cursor {
                column: "ctid",
                column_type: "tid",
                lowest: "(0,0)",
                highest: "(4294967294,0)",
            },
            Self::Time => Cursor {
                column: TIME_COLUMN,
                column_type: "timestamptz",
                lowest: "-infinity",
                highest: "infinity",
            },
        }
    }
}

impl Method {
    /// The methods that keep to the batch size and suit the table.
    pub(super) fn loops(shape: Shape) -> impl Iterator<Item = Self> {
        let by_time = shape.has_time_index().then_some(Order::Time);
        let by_key = [Self::Batches(Order::Key), Self::KeyRanges];
        let by_key = by_key
            .into_iter()
            .filter(move |_| shape != Shape::RandomKey);
        let by_position = [Self::Batches(Order::Position), Self::PageRanges];
        by_key.chain(by_position).chain(by_time.map(Self::Batches))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::KeyRanges => "key ranges",
            Self::PageRanges => "page ranges",
            Self::Batches(Order::Key) => "batches by key",
            Self::Batches(Order::Position) => "batches by position",
            Self::Batches(Order::Time) => "batches by time",
            Self::OneStatement => "one `DELETE`",
        }
    }

    /// Connects and deletes the expired rows.
    pub(super) async fn run(self, setup: &Setup<'_>, table: Table) -> anyhow::Result<Span> {
        let (url, clock) = (setup.server.url(), setup.context.clock.clone());
        let run = move || {
            // With one thread, no reply has to wake another.
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(async {
                let started = clock.unix();
                let mut connection = PgConnection::connect(&url).await?;
                self.delete(&mut connection, table).await?;
                let ended = clock.unix();
                connection.close().await?;
                Ok(Span { started, ended })
            })
        };
        tokio::task::spawn_blocking(run).await?
    }

    async fn delete(self, connection: &mut PgConnection, table: Table) -> sqlx::Result<()> {
        // The server would compute an expression again for every row.
        let cutoff = format!("SELECT (now() - {TTL_DAYS} * interval '24 hours')::text");
        let cutoff: String = query_scalar(AssertSqlSafe(cutoff))
            .fetch_one(&mut *connection)
            .await?;
        let expired = format!("{TIME_COLUMN} < '{cutoff}'");
        match self {
            Self::KeyRanges => delete_ranges(connection, &expired).await,
            Self::PageRanges => delete_pages(connection, &expired, table).await,
            Self::Batches(order) => delete_batches(connection, &expired, order).await,
            Self::OneStatement => {
                let delete = AssertSqlSafe(format!("DELETE FROM {NAME} WHERE {expired}"));
                raw_sql(delete).execute(connection).await.map(drop)
            }
        }
    }
}

async fn delete_ranges(connection: &mut PgConnection, expired: &str) -> sqlx::Result<()> {
    raw_sql(FIXED_PLAN).execute(&mut *connection).await?;
    let bounds = AssertSqlSafe(format!("SELECT min(id), max(id) FROM {NAME}"));
    let (first, last): (i64, i64) = sqlx::query_as(bounds).fetch_one(&mut *connection).await?;
    let delete =
        format!("DELETE FROM {NAME} WHERE id >= $1 AND id < $1 + {BATCH_SIZE} AND {expired}");
    for start in (first..=last).step_by(BATCH_SIZE) {
        let batch = query(AssertSqlSafe(delete.as_str())).bind(start);
        batch.execute(&mut *connection).await?;
    }
    Ok(())
}

async fn delete_pages(
    connection: &mut PgConnection,
    expired: &str,
    table: Table,
) -> sqlx::Result<()> {
    raw_sql(FIXED_PLAN).execute(&mut *connection).await?;
    raw_sql("SET enable_indexscan = off")
        .execute(&mut *connection)
        .await?;
    let size = format!("SELECT pg_relation_size('{NAME}') / current_setting('block_size')::int");
    let pages: i64 = query_scalar(AssertSqlSafe(size))
        .fetch_one(&mut *connection)
        .await?;
    let pages = pages as usize;
    let rows_per_batch = match table.shape {
        Shape::OrderedIndexed => BATCH_SIZE,
        _ => 2 * BATCH_SIZE,
    };
    let step = (rows_per_batch * pages / table.rows).max(1);
    let delete = format!(
        "DELETE FROM {NAME} WHERE ctid >= $1::text::tid AND ctid < $2::text::tid AND {expired}"
    );
    for start in (0..pages).step_by(step) {
        let [from, to] = [start, start + step].map(|page| format!("({page},0)"));
        let batch = query(AssertSqlSafe(delete.as_str())).bind(from).bind(to);
        batch.execute(&mut *connection).await?;
    }
    Ok(())
}

async fn delete_batches(
    connection: &mut PgConnection,
    expired: &str,
    order: Order,
) -> sqlx::Result<()> {
    raw_sql(FIXED_PLAN).execute(&mut *connection).await?;
    let Cursor {
        column,
        column_type,
        lowest,
        highest,
    } = order.cursor();
    // A scan of positions is already in order, but the planner would sort it.
    let sorted = match order {
        Order::Key | Order::Time => format!("ORDER BY {column}"),
        Order::Position => String::new(),
    };
    let remaining = format!("{NAME} WHERE {column} >= $1::{column_type} AND {expired}");
    let delete = format!(
        "WITH next AS (
             SELECT {column} AS start FROM {remaining} {sorted} OFFSET {BATCH_SIZE} LIMIT 1
         ), deleted AS (
             DELETE FROM {remaining} AND {column} < coalesce((SELECT start FROM next), '{highest}')
         )
         SELECT (SELECT start::text FROM next)"
    );
    let mut cursor = Some(lowest.to_owned());
    while let Some(from) = cursor {
        let batch = query_scalar(AssertSqlSafe(delete.as_str())).bind(from);
        cursor = batch.fetch_one(&mut *connection).await?;
    }
    Ok(())
}

//! The plugin `row-ttl` on a real node, beside native loops, one large `DELETE` and pt-archiver.

mod job;
mod latency;
mod mariadb;
mod native;
mod routine;
mod server;
mod speed;
mod table;
mod writer;

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_tests_support::databases::Durability;

use self::job::{Job, LIMITS, UNCHECKED};
use self::server::Server;
use self::table::{Shape, Table};
use crate::{Context, Measurement, Scale};

pub(super) const ABOUT: &str = "The shipped `row-ttl` runs on a new node, with batches of 1,000 rows \
and without `max-delete` or `max-overdue`. The rows `with limits` have both: 60% and an hour. Only \
a `first run` checks whether it would nearly empty the table. Each run gets a new, vacuumed and analysed table, and the remaining rows are checked afterwards. The \
servers are private, on loopback and without TLS, and have the default durability, with their files \
in `/var/tmp`. Their buffers can hold the table. PostgreSQL must be 15 or later, and starts no vacuum \
or checkpoint during a run.\n\n\
In a **backlog**, half of the rows have expired. They are `scattered` over the table, as sessions \
are, or `ordered` before the others, as in a log. `Indexed` tables have an index on the time, and a \
`random key` is a UUID. The plugin's time runs from the start of its first tick to the end of its \
last. The database's CPU time is that of all the server's processes. The plugin's memory is its peak \
linear memory, and the node's is its peak resident size.\n\n\
The baselines are the fastest and the cheapest of up to five native loops, each of which is tried \
once on every table. `Key ranges` and `page ranges` know how the expired rows are spread, and delete \
from one fixed range after another. The others find the next 1,000 expired rows by key, by physical \
position or by the time index, and delete them in the same statement. Every batch is one prepared \
statement with a fixed plan, and one round trip including its commit. The loops keep no durable \
progress and work only on this table. Both sides' times include connecting.\n\n\
The **writer** updates 100 rows per second across the table, including expired ones, and leaves their \
time unchanged. It has one connection and a fixed schedule. Latency counts from when an update was \
due, so a stall also counts for the updates behind it. An updated row may be left to the next run.\n\n\
A **routine run** has a random key, and its figure is the buffers that all its statements touch, by \
`pg_stat_statements`.\n\n\
On **MariaDB**, CPU time is the server's, including its purge, plus that of the node or of \
`pt-archiver --purge --bulk-delete --commit-each --primary-key-only --limit=1000`. For **archiving**, \
both move the rows to a table with the same columns and indexes, and pt-archiver has `--bulk-insert` \
in place of `--purge` and `--primary-key-only`. Its time includes starting the program.";

/// The most rows that one transaction deletes, on both sides.
const BATCH_SIZE: usize = 1000;
/// A deploy's preflight check needs the table.
const PREFLIGHT_TABLE: Table = Table {
    shape: Shape::Scattered,
    rows: 2,
};

/// When a deletion ran. The node's history has only wall-clock times, so all sides use them.
#[derive(Clone, Copy, Debug)]
struct Span {
    started: UnixMillis,
    ended: UnixMillis,
}

impl Span {
    fn elapsed(self) -> Duration {
        Duration::from_millis(self.ended.0.abs_diff(self.started.0))
    }
}

/// What all measurements share.
struct Setup<'a> {
    context: &'a Context,
    server: Server,
    job: Job,
    limited_job: Job,
}

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let rows = context.size(2_000_000, 200_000, 5000);
    let durability = match context.scale {
        Scale::Full | Scale::Quick => Durability::Default,
        // Flushing each copy's files would take most of the time.
        Scale::Toy => Durability::Relaxed,
    };
    let server = Server::start(durability).await?;
    server.reset(PREFLIGHT_TABLE).await?;
    let setup = Setup {
        context,
        job: Job::deploy(&server.url(), UNCHECKED).await?,
        limited_job: Job::deploy(&server.url(), LIMITS).await?,
        server,
    };
    let mut measurements = Vec::new();
    for shape in Shape::ALL {
        measurements.extend(speed::measure(&setup, Table { shape, rows }).await?);
    }
    for shape in [Shape::ScatteredIndexed, Shape::RandomKey] {
        measurements.push(speed::of_first_run(&setup, Table { shape, rows }).await?);
        measurements.push(speed::of_limits(&setup, Table { shape, rows }).await?);
    }
    let shape = Shape::ScatteredIndexed;
    measurements.extend(latency::measure(&setup, Table { shape, rows }).await?);
    measurements.extend(routine::measure(&setup).await?);
    drop(setup);
    measurements.extend(mariadb::measure(context, durability).await?);
    Ok(measurements)
}

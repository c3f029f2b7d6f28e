//! The plugin `row-ttl` on a real node, beside native loops and one large `DELETE`.

mod job;
mod latency;
mod native;
mod server;
mod speed;
mod table;
mod writer;

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_tests_support::databases::Durability;

use self::job::Job;
use self::server::Server;
use self::table::{Shape, Table};
use crate::{Context, Measurement, Scale};

pub(super) const ABOUT: &str = "The shipped `row-ttl` deletes half of a PostgreSQL table in batches \
of 1,000 rows, on a new node with the default limits. Its time runs from the start of its first tick \
to the end of its last. Expired rows are `scattered` over the table, as sessions are, or `ordered` \
before the others, as in a log. `Indexed` tables have an index on the time. Each run gets a new copy \
of a vacuumed and analysed table, and the remaining rows are checked afterwards.\n\n\
The baseline is the fastest of up to four native loops, each of which is tried once on every table. \
`Key ranges` deletes from one range of 1,000 keys after another. The others find the next 1,000 \
expired rows by key, by physical position or by the time index, and delete them in the same \
statement. Every batch is one prepared statement with a fixed plan, and one round trip including its \
commit. The loops keep no durable progress and work only on this table. Both sides' times include \
connecting.\n\n\
The writer updates 100 rows per second across the table, including expired ones, and leaves their \
time unchanged. It has one connection and a fixed schedule. Latency counts from when an update was \
due, so a stall also counts for the updates behind it.\n\n\
The server is private, on loopback and without TLS, and needs PostgreSQL 15 or later. It has the \
default durability, with its files in `/var/tmp`. Its shared buffers can hold the table, and no \
vacuum or checkpoint starts during a run. The plugin's memory is its peak linear memory, and the \
node's is its peak resident size.";

/// The most rows that one transaction deletes, on both sides.
const BATCH_SIZE: usize = 1000;
/// Each run copies and checks a large table, so more rounds would take too long.
const MAX_ROUNDS: usize = 3;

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
    rounds: usize,
    server: Server,
    job: Job,
}

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let rows = context.size(2_000_000, 200_000, 5000);
    let durability = match context.scale {
        Scale::Full | Scale::Quick => Durability::Default,
        // Flushing each copy's files would take most of the time.
        Scale::Toy => Durability::Relaxed,
    };
    let server = Server::start(durability).await?;
    let setup = Setup {
        context,
        rounds: context.rounds.min(MAX_ROUNDS),
        job: Job::deploy(&server).await?,
        server,
    };
    let mut measurements = Vec::new();
    for shape in Shape::ALL {
        measurements.extend(speed::measure(&setup, Table { shape, rows }).await?);
    }
    let shape = Shape::ScatteredIndexed;
    measurements.extend(latency::measure(&setup, Table { shape, rows }).await?);
    Ok(measurements)
}

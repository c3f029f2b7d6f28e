//! Measures decoding and applying log rows.

use aedile_state::{State, StreamId};

use crate::measure::{alternate, rate};
use crate::world::World;
use crate::{Bar, Context, Measurement, Unit};

pub(super) const ABOUT: &str = "Decodes rows of 256 commands and applies them to an empty state. \
The baseline publishes a view after each command instead of at the end.";

/// Streams that the committed objects belong to.
const STREAMS: usize = 1000;
/// Objects in a commit.
const OBJECTS: usize = 4;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let streams = context.size(100_000, 20_000, 100);
    let commits = context.size(50_000, 10_000, 50);
    Ok(vec![
        measurement(
            context,
            "create + open",
            create_and_open(streams),
            Bar::AtLeast(5.0 * 390_000.0, "5 × PicoMQ's 390 000"),
        )
        .await?,
        measurement(
            context,
            "prepare + commit, four objects a commit",
            prepare_and_commit(commits),
            Bar::AtLeast(5.0 * 48_000.0, "5 × PicoMQ's 48 000"),
        )
        .await?,
    ])
}

/// An initial state and the rows to apply to it.
type Log = (State, Vec<Vec<u8>>);

fn create_and_open(streams: usize) -> Log {
    let mut world = World::new();
    let (start, _) = (world.state.clone(), world.rows());
    for _ in 0..streams {
        world.stream();
    }
    (start, world.rows())
}

fn prepare_and_commit(commits: usize) -> Log {
    let mut world = World::new();
    let streams: Vec<StreamId> = (0..STREAMS).map(|_| world.stream()).collect();
    let (start, _) = (world.state.clone(), world.rows());
    for commit in 0..commits {
        let turn = (0..OBJECTS).map(|at| streams[(commit * OBJECTS + at) % STREAMS]);
        world.stream_objects(&turn.collect::<Vec<_>>());
    }
    (start, world.rows())
}

async fn measurement(
    context: &Context,
    what: &str,
    (start, rows): Log,
    bar: Bar,
) -> anyhow::Result<Measurement> {
    let (product, baseline) = alternate(
        context.rounds,
        async || replay(context, &start, &rows, false),
        async || replay(context, &start, &rows, true),
    )
    .await?;
    Ok(Measurement::new(what, Unit::PerSecond("commands"), product)
        .beside("a view for each command", baseline)
        .must(bar))
}

/// Applies rows and returns the commands per second. Publishes a view after each command if
/// `publish` is set, and otherwise only at the end.
pub(super) fn replay(
    context: &Context,
    start: &State,
    rows: &[Vec<u8>],
    publish: bool,
) -> anyhow::Result<f64> {
    let mut state = start.clone();
    let mut published = state.clone();
    let mut count = 0;
    let began = context.now();
    for row in rows {
        for entry in state.read_row(row)? {
            state.apply_entry(&entry)?;
            count += 1;
            if publish {
                published = state.clone();
            }
        }
    }
    let took = context.since(began);
    drop(published);
    Ok(rate(count, took))
}

//! The fencing model's safety properties, and reachability properties that keep them from
//! holding vacuously.

use stateright::Property;

use super::commands::effects;
use super::database::Row;
use super::model::FenceModel;
use super::setup::Setup;
use super::world::World;

/// The names of the properties.
pub mod name {
    /// A fenced row commits only while the lease row names its term.
    pub const STANDS: &str = "a fenced row lands while its term stands";
    /// No fenced row follows a row of a later term. Guaranteed unless a failover loses rows
    /// and a PicoMQ node then appends after them, leaving a gap that a later term can fill.
    pub const ORDER: &str = "no fenced row stands behind a later term's";
    /// No Aedile row commits at or below the snapshot index.
    pub const ABOVE: &str = "no row of ours lands at or below a snapshot";
    /// No Aedile row leaves a gap in the log. A PicoMQ row can, after a failover.
    pub const NO_HOLE: &str = "no row of ours lands without the row before it";
    /// Every acknowledged row is in the log or the snapshot. Guaranteed unless a failover
    /// loses commits.
    pub const KEPT: &str = "what was acknowledged is in the log or the snapshot";
    /// A row appears in the log once, however often it was sent.
    pub const ONCE: &str = "a row is in the log once";
    /// Every Aedile node has applied a prefix of the log or has stopped. After a failover
    /// that loses commits, this holds from the node's next poll.
    pub const VIEWS: &str = "what a node of ours has applied is a beginning of the log";
    /// The reservation expires once and the mark is cleaned once, even if holders overlap.
    pub const EFFECTS: &str = "each thing is done once, whoever overlapped";
    /// Reachable: the log has rows from the terms of two different nodes.
    pub const BOTH: &str = "two holders' rows are in the log";
    /// Reachable: a fenced row is rejected because its term has ended.
    pub const FENCED: &str = "a node learns that it is fenced out";
    /// Reachable: a PicoMQ row commits below a snapshot.
    pub const STRAY: &str = "a PicoMQ row lands below a snapshot (permitted here)";
    /// Reachable: a PicoMQ row is in the log.
    pub const NATIVE: &str = "a PicoMQ row is in the log";
    /// Reachable: a node detects that the log was rolled back.
    pub const WENT_BACK: &str = "a node finds that the log went back";
    /// Reachable: a row whose reply was lost is eventually acknowledged.
    pub const SETTLED: &str = "a lost reply is settled";
}

/// Returns the properties to check for `setup`.
pub(super) fn of(setup: &Setup) -> Vec<Property<FenceModel>> {
    let mut all = vec![
        Property::always(name::STANDS, |_, world: &World| {
            !world.breaches.after_its_term
        }),
        Property::always(name::ABOVE, |_, world: &World| !world.breaches.below),
        Property::always(name::NO_HOLE, |_, world: &World| !world.breaches.alone),
        Property::always(name::VIEWS, |_, world: &World| {
            world.clients.iter().all(|client| {
                let begins = world.database.history.starts_with(&client.tailer.view);
                begins || client.blind || client.tailer.stopped
            })
        }),
        Property::always(name::EFFECTS, |_, world: &World| {
            let (expiries, cleans) = effects(&world.database.history);
            expiries <= 1 && cleans <= 1
        }),
        Property::sometimes(name::BOTH, |_, world: &World| {
            let has = |node| world.database.history.iter().any(|row| row.writer == node);
            has(0) && has(1)
        }),
        Property::sometimes(name::FENCED, |_, world: &World| {
            let mut clients = world.clients.iter();
            clients.any(|client| client.known > 0 && client.term.is_none())
        }),
    ];
    if setup.failovers == 0 || setup.native_rows == 0 || setup.unpromised {
        all.push(Property::always(name::ORDER, |_, world: &World| {
            let fenced = || world.database.history.iter().filter(|row| row.term > 0);
            fenced()
                .zip(fenced().skip(1))
                .all(|(one, next)| one.term <= next.term)
        }));
    }
    all.push(Property::always(name::ONCE, |_, world: &World| {
        let history = &world.database.history;
        let mut at = history.iter().enumerate();
        at.all(|(at, row)| !history[at + 1..].contains(row))
    }));
    if setup.failovers > 0 {
        all.push(Property::sometimes(name::WENT_BACK, |_, world: &World| {
            world.clients.iter().any(|client| client.tailer.stopped)
        }));
    } else {
        all.push(Property::always(name::KEPT, |_, world: &World| {
            (0..2).all(|node| kept(world, node))
        }));
    }
    if setup.native_rows > 0 {
        all.push(Property::sometimes(name::NATIVE, |_, world: &World| {
            world.database.history.iter().any(|row| row.term == 0)
        }));
        if setup.snapshots > 0 {
            all.push(Property::sometimes(name::STRAY, |_, world: &World| {
                world.stray
            }));
        }
    }
    if setup.lost > 0 {
        all.push(Property::sometimes(name::SETTLED, |_, world: &World| {
            world.clients.iter().any(|client| client.settled)
        }));
    }
    all
}

fn kept(world: &World, node: usize) -> bool {
    let in_history = |number: &u8| {
        let is = |row: &Row| row.writer == node && row.number == *number;
        world.database.history.iter().any(is)
    };
    world.clients[node].acknowledged.iter().all(in_history)
}

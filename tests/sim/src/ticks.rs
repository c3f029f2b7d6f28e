//! Tracks running ticks through the host's tracing spans, one span per tick.
//!
//! A machine runs on its seed's thread, and no simulated time passes while it runs. The
//! thread-local records are therefore always up to date when they are read.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Once;

use aedile_engine::TRACES;
use tracing::Subscriber;
use tracing::span::{Attributes, Id};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::{Context, SubscriberExt as _};

thread_local! {
    /// The machine that is currently running.
    static MACHINE: Cell<usize> = const { Cell::new(usize::MAX) };
    /// The machine of each tick that has begun and not ended.
    static RUNNING: RefCell<BTreeMap<u64, usize>> = const { RefCell::new(BTreeMap::new()) };
    /// The number of ticks started during the current call to `begun`.
    static BEGUN: Cell<u64> = const { Cell::new(0) };
}

struct Ticks;

impl<S: Subscriber> Layer<S> for Ticks {
    fn on_new_span(&self, _: &Attributes<'_>, id: &Id, _: Context<'_, S>) {
        RUNNING.with_borrow_mut(|running| running.insert(id.into_u64(), MACHINE.get()));
        BEGUN.set(BEGUN.get() + 1);
    }

    fn on_close(&self, id: Id, _: Context<'_, S>) {
        RUNNING.with_borrow_mut(|running| running.remove(&id.into_u64()));
    }
}

/// Installs the process-wide tracing subscriber, once.
pub(crate) fn listen() {
    static LISTENS: Once = Once::new();
    LISTENS.call_once(|| {
        let ticks = filter_fn(|span| span.target() == TRACES && span.name() == "tick");
        let subscriber = tracing_subscriber::registry().with(ticks).with(Ticks);
        tracing::subscriber::set_global_default(subscriber).expect("nobody else listens");
    });
}

/// Runs `act` on behalf of `machine` and returns the number of ticks that it started.
pub(crate) fn begun(machine: usize, act: impl FnOnce()) -> u64 {
    MACHINE.set(machine);
    BEGUN.set(0);
    act();
    BEGUN.get()
}

/// How many ticks run on a machine.
pub(crate) fn running(machine: usize) -> usize {
    RUNNING.with_borrow(|running| running.values().filter(|on| **on == machine).count())
}

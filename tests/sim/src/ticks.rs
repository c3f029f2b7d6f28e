//! Tracks running ticks through the host's tracing spans, one span per tick.
//!
//! A machine runs on its seed's thread, and no simulated time passes while it runs. The
//! thread-local records are therefore always up to date when they are read.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Once;

use aedile_engine::TRACES;
use tracing::field::Field;
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::{Context, SubscriberExt as _};

use crate::commands::MARK;

thread_local! {
    /// The machine that is currently running.
    static MACHINE: Cell<usize> = const { Cell::new(usize::MAX) };
    /// The machine and plugin of each tick that has begun and not ended.
    static RUNNING: RefCell<BTreeMap<u64, (usize, String)>> = RefCell::default();
    /// The plugins whose ticks started during the current call to `begun`.
    static BEGUN: RefCell<Vec<String>> = RefCell::default();
    /// The lines that probes have logged since the last call to `probe_lines`.
    static LINES: RefCell<Vec<Line>> = RefCell::default();
}

/// A line that a probe has logged.
#[derive(Debug)]
pub(crate) struct Line {
    /// A dry run has no span.
    pub(crate) is_dry: bool,
    pub(crate) text: String,
}

struct Ticks;

impl<S: Subscriber> Layer<S> for Ticks {
    fn on_new_span(&self, span: &Attributes<'_>, id: &Id, _: Context<'_, S>) {
        let mut plugin = String::new();
        span.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "plugin" {
                plugin = format!("{value:?}").replace('"', "");
            }
        });
        BEGUN.with_borrow_mut(|begun| begun.push(plugin.clone()));
        RUNNING.with_borrow_mut(|running| running.insert(id.into_u64(), (MACHINE.get(), plugin)));
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        crate::logs::record(machine(), event);
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "message" {
                let line = Some(format!("{value:?}")).filter(|line| line.starts_with(MARK));
                let is_dry = context.current_span().id().is_none();
                let line = line.map(|text| Line { is_dry, text });
                LINES.with_borrow_mut(|lines| lines.extend(line));
            }
        });
    }

    fn on_close(&self, id: Id, _: Context<'_, S>) {
        RUNNING.with_borrow_mut(|running| running.remove(&id.into_u64()));
    }
}

/// Installs the process-wide tracing subscriber, once.
pub(crate) fn listen() {
    static LISTENS: Once = Once::new();
    LISTENS.call_once(|| {
        let wanted = filter_fn(|metadata| {
            if metadata.is_span() {
                metadata.target() == TRACES && metadata.name() == "tick"
            } else {
                metadata.target().starts_with("aedile") && *metadata.level() <= Level::INFO
            }
        });
        let subscriber = tracing_subscriber::registry().with(wanted).with(Ticks);
        tracing::subscriber::set_global_default(subscriber).expect("nobody else listens");
    });
}

/// The machine that is running.
pub(crate) fn machine() -> usize {
    MACHINE.get()
}

/// Runs `act` on behalf of `machine` and returns the plugins whose ticks it started.
pub(crate) fn begun(machine: usize, act: impl FnOnce()) -> Vec<String> {
    MACHINE.set(machine);
    act();
    BEGUN.take()
}

/// Takes the lines that probes have logged.
pub(crate) fn probe_lines() -> Vec<Line> {
    LINES.take()
}

/// The plugins whose ticks run on a machine.
pub(crate) fn running(machine: usize) -> Vec<String> {
    RUNNING.with_borrow(|running| {
        let ticks = running.values().filter(|(on, _)| *on == machine);
        ticks.map(|(_, plugin)| plugin.clone()).collect()
    })
}

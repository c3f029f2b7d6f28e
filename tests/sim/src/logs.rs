//! The log lines of the machines on this thread that keep them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};

use tracing::Event;
use tracing::field::Field;

thread_local! {
    static LOGS: RefCell<BTreeMap<usize, String>> = RefCell::default();
}

/// Starts an empty log for a machine.
pub(crate) fn keep(machine: usize) {
    LOGS.with_borrow_mut(|logs| logs.insert(machine, String::new()));
}

/// What a machine has logged since [`keep`].
pub(crate) fn read(machine: usize) -> String {
    LOGS.with_borrow(|logs| logs.get(&machine).cloned().unwrap_or_default())
}

/// Adds an event as one line: its level, message and fields.
pub(crate) fn record(machine: usize, event: &Event<'_>) {
    LOGS.with_borrow_mut(|logs| {
        let Some(log) = logs.get_mut(&machine) else {
            return;
        };
        log.push_str(event.metadata().level().as_str());
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // Writing to a string does not fail.
            let _ = match field.name() {
                "message" => write!(log, " {value:?}"),
                name => write!(log, " {name}={value:?}"),
            };
        });
        log.push('\n');
    });
}

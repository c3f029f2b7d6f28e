//! What each machine has done, as the servers and the spans of ticks show it.

use crate::world::{Nanos, World};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Act {
    /// It began a tick of this plugin.
    Tick(String),
    /// It acquired or renewed a lease.
    Lead,
    /// The database committed its rows, from this index on.
    Append(u64),
    /// It asked a store to write or delete this key.
    Write(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) at: Nanos,
    pub(crate) machine: usize,
    pub(crate) act: Act,
}

impl World {
    /// Adds an act to the trace, in a scenario that keeps one.
    pub(crate) fn acted(&mut self, machine: usize, act: Act) {
        let Some(acts) = &mut self.acts else {
            return;
        };
        acts.push(Entry {
            at: self.now,
            machine,
            act: act.clone(),
        });
        if act != Act::Lead {
            self.note("act", &(machine, act));
        }
    }
}

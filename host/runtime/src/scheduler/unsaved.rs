//! The writes to a plugin's schedule records that the log has yet to confirm.

use std::collections::BTreeMap;

use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};
use aedile_state::Command;

/// The latest write of each key. They are appended together, and again after a failure.
#[derive(Clone, Debug, Default)]
pub(super) struct Unsaved(BTreeMap<String, Command>);

impl Unsaved {
    pub(super) fn extend(&mut self, commands: impl IntoIterator<Item = Command>) {
        for command in commands {
            if let Command::PutKv { key, .. } | Command::DeleteKv { key } = &command {
                self.0.insert(key.clone(), command);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn commands(&self) -> Vec<Command> {
        self.0.values().cloned().collect()
    }

    pub(super) async fn save<B: Backend>(
        &mut self,
        guards: &Guards<B>,
    ) -> Result<(), BackendError> {
        // An empty log has no known format yet.
        if guards.backend.latest().index > 0 {
            guards.write_own_keys(self.commands()).await?;
        }
        self.0.clear();
        Ok(())
    }
}

//! The checked modules of a jobs file. Its entries share them.

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_engine::Engine;
use aedile_supply::Trust;

use super::JobEntry;
use crate::change::module::{Module, builtin_job};
use crate::{Deploy, Error};

/// The modules that have been read so far.
pub struct Modules {
    engine: Arc<Engine>,
    trust: Trust,
    by_key: BTreeMap<String, Arc<Module>>,
}

impl Modules {
    /// An empty set, whose modules must satisfy this signature policy.
    pub fn new(engine: Engine, trust: Trust) -> Self {
        Self {
            engine: Arc::new(engine),
            trust,
            by_key: BTreeMap::new(),
        }
    }

    /// Whether the module of this entry must still be read.
    pub fn lacks(&self, entry: &JobEntry) -> bool {
        entry.module.is_some() && !self.by_key.contains_key(&entry.module_key())
    }

    /// Checks the module that an entry names.
    ///
    /// # Errors
    /// The module or its signature is refused.
    pub fn add(&mut self, entry: &JobEntry, mut read: Deploy) -> Result<(), Error> {
        let module = Module::take(self.engine.clone(), &self.trust, &mut read)?;
        self.by_key.insert(entry.module_key(), Arc::new(module));
        Ok(())
    }

    pub(super) fn of(&mut self, entry: &JobEntry) -> Result<Arc<Module>, Error> {
        let key = entry.module_key();
        if let (None, false) = (&entry.module, self.by_key.contains_key(&key))
            && let Some(job) = builtin_job(&key)
        {
            self.add(entry, job)?;
        }
        let unread = || Error::Invalid("its module has not been read".to_owned());
        self.by_key.get(&key).cloned().ok_or_else(unread)
    }
}

impl std::fmt::Debug for Modules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.by_key.keys()).finish()
    }
}

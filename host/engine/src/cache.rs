//! An LRU cache of compiled modules, so that a rollback needs no recompilation.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::bindings::generated::PluginPre;
use crate::load::Inspection;
use crate::run::Context;

/// Maximum number of entries. A compiled plugin takes a few hundred KiB.
const CAPACITY: usize = 16;

/// A compiled and linked module.
#[derive(Clone)]
pub(crate) struct CompiledModule {
    pub(crate) inspection: Inspection,
    pub(crate) pre: PluginPre<Context>,
}

/// Compiled modules, most recently used first.
#[derive(Default)]
pub(crate) struct ModuleCache {
    entries: Mutex<VecDeque<CompiledModule>>,
}

impl fmt::Debug for ModuleCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ModuleCache")
            .field(&self.lock().len())
            .finish()
    }
}

impl ModuleCache {
    fn lock(&self) -> MutexGuard<'_, VecDeque<CompiledModule>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The module whose bytes have this digest.
    pub(crate) fn get(&self, digest: &str) -> Option<CompiledModule> {
        let mut entries = self.lock();
        let index = entries
            .iter()
            .position(|entry| entry.inspection.digest == digest)?;
        let found = entries.remove(index)?;
        entries.push_front(found.clone());
        Some(found)
    }

    /// Inserts a module, evicting the least recently used one if the cache is full.
    pub(crate) fn insert(&self, module: CompiledModule) {
        let mut entries = self.lock();
        entries.retain(|entry| entry.inspection.digest != module.inspection.digest);
        entries.push_front(module);
        entries.truncate(CAPACITY);
    }
}

//! The compiled modules in memory: those in use, and a few small ones for a quick rollback.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::bindings::generated::PluginPre;
use crate::compile::LARGE_BYTES;
use crate::load::Inspection;
use crate::manifest::Declarations;
use crate::run::Context;

/// How many small modules are kept. Each takes a few hundred KiB.
const CAPACITY: usize = 16;

/// A compiled and linked module.
pub(crate) struct CompiledModule {
    pub(crate) inspection: Inspection,
    pub(crate) declarations: Declarations,
    pub(crate) pre: PluginPre<Context>,
}

#[derive(Default)]
pub(crate) struct ModuleCache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    by_digest: HashMap<String, Weak<CompiledModule>>,
    /// Most recently used first.
    kept: VecDeque<Arc<CompiledModule>>,
    /// A large module that nobody has taken yet, because its caller timed out.
    unclaimed: Option<Arc<CompiledModule>>,
}

impl fmt::Debug for ModuleCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ModuleCache")
            .field(&self.lock().by_digest.len())
            .finish()
    }
}

impl ModuleCache {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The module whose bytes have this digest.
    pub(crate) fn get(&self, digest: &str) -> Option<Arc<CompiledModule>> {
        self.lock().by_digest.get(digest)?.upgrade()
    }

    /// Adds a module, and keeps it until it is [used](Self::used) or displaced.
    pub(crate) fn insert(&self, module: &Arc<CompiledModule>) {
        let mut entries = self.lock();
        entries
            .by_digest
            .retain(|_, module| module.strong_count() > 0);
        entries
            .by_digest
            .insert(module.inspection.digest.clone(), Arc::downgrade(module));
        if module.inspection.size >= LARGE_BYTES {
            entries.unclaimed = Some(module.clone());
        } else {
            entries.keep(module);
        }
    }

    /// Notes that a plugin now has the module.
    pub(crate) fn used(&self, module: &Arc<CompiledModule>) {
        let mut entries = self.lock();
        entries
            .unclaimed
            .take_if(|other| Arc::ptr_eq(other, module));
        if module.inspection.size < LARGE_BYTES {
            entries.keep(module);
        }
    }
}

impl Entries {
    fn keep(&mut self, module: &Arc<CompiledModule>) {
        self.kept.retain(|other| !Arc::ptr_eq(other, module));
        self.kept.push_front(module.clone());
        self.kept.truncate(CAPACITY);
    }
}

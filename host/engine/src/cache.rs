//! The compiled modules in memory: those in use, and a few small ones for a quick rollback. Also the
//! descriptions of modules that were only validated, such as disabled built-in plugins.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::bindings::generated::PluginPre;
use crate::compile::LARGE_BYTES;
use crate::error::LoadError;
use crate::load::Inspection;
use crate::run::Context;

/// How many small modules are kept. Each takes a few hundred KiB.
const CAPACITY: usize = 16;

/// How many descriptions are kept. Most take a few KiB.
const DESCRIPTIONS: usize = 32;

/// A compiled and linked module.
pub(crate) struct CompiledModule {
    pub(crate) inspection: Inspection,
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
    /// Newest first.
    descriptions: VecDeque<Inspection>,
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

    /// Describes the module with this digest. Calls `validate` unless the module is known.
    pub(crate) fn describe(
        &self,
        digest: &str,
        validate: impl FnOnce() -> Result<Inspection, LoadError>,
    ) -> Result<Inspection, LoadError> {
        if let Some(module) = self.get(digest) {
            return Ok(module.inspection.clone());
        }
        if let Some(known) = self.lock().description(digest) {
            return Ok(known.clone());
        }
        let description = validate()?;
        let mut entries = self.lock();
        entries.descriptions.push_front(description.clone());
        entries.descriptions.truncate(DESCRIPTIONS);
        Ok(description)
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
    fn description(&self, digest: &str) -> Option<&Inspection> {
        let mut descriptions = self.descriptions.iter();
        descriptions.find(|inspection| inspection.digest == digest)
    }

    fn keep(&mut self, module: &Arc<CompiledModule>) {
        self.kept.retain(|other| !Arc::ptr_eq(other, module));
        self.kept.push_front(module.clone());
        self.kept.truncate(CAPACITY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::Kind;
    use crate::manifest::Manifest;

    fn description(digest: &str) -> Inspection {
        let json = br#"{"name":"a","version":"0.0.1","grants":[],"schedule":{"interval":"1s"}}"#;
        let manifest = Manifest::parse(json).unwrap();
        Inspection {
            digest: digest.to_owned(),
            kind: Kind::Core,
            size: 0,
            component_size: 0,
            world: String::new(),
            imports: Vec::new(),
            functions: Vec::new(),
            manifest,
            minimum_memory: 0,
        }
    }

    #[test]
    fn only_recent_valid_modules_skip_validation() {
        let cache = ModuleCache::default();
        let recall = |digest: &str| {
            let found = cache.describe(digest, || Err(LoadError::NoWorld));
            found.map(|inspection| inspection.digest)
        };
        for digest in (0..=DESCRIPTIONS).map(|number| number.to_string()) {
            assert_eq!(recall(&digest), Err(LoadError::NoWorld));
            cache
                .describe(&digest, || Ok(description(&digest)))
                .unwrap();
        }
        assert_eq!(recall("0"), Err(LoadError::NoWorld));
        assert_eq!(recall("1").unwrap(), "1");
    }
}

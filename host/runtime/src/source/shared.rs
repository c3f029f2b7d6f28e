//! Shares a module between the revisions and instances that name it.
//!
//! What is known about a module lasts while a plugin or a load uses it. Its bytes, and a failure to
//! fetch or compile them, last only as long as the loads that were waiting for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use aedile_control::model::error::chain;
use aedile_control::model::lock;
use aedile_control::{Builtin, ModuleRef, StoredModule};
use aedile_engine::{Engine, Grants, Manifest, Plugin, check_deployable};
use aedile_storage::{ModuleDigest, ModuleError, Store};
use aedile_supply::Trust;
use tokio::sync::{OnceCell, Semaphore};

use crate::source::failure::{LoadFailure, Persistence};

/// How many configurations a module validates at a time. Each takes an instance's memory. The limit is
/// per module, so that a slow one delays no other.
const CONCURRENT_VALIDATIONS: usize = 2;

/// The result of a step that the first caller takes for all.
type Step<T> = OnceCell<Result<T, LoadFailure>>;

/// The modules that this node is using.
#[derive(Debug, Default)]
pub(super) struct SharedModules(Mutex<BTreeMap<Key, Weak<SharedModule>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Stored { digest: String, size: u64 },
    Builtin { name: String },
}

/// Where a module's bytes are.
enum Location {
    Store(StoredModule),
    Binary(Arc<[u8]>),
}

/// What is known about a module.
#[derive(Debug)]
pub(crate) struct SharedModule {
    /// The verdict on each signature, and on having none.
    signatures: Mutex<BTreeMap<Option<String>, Arc<Step<()>>>>,
    manifest: Step<Manifest>,
    plugin: OnceCell<Plugin>,
    attempt: Mutex<Weak<Attempt>>,
    validations: Semaphore,
}

/// The steps whose failure is retried.
#[derive(Default)]
struct Attempt {
    bytes: Step<Arc<[u8]>>,
    compiled: Step<Plugin>,
}

/// One load's share in a module.
pub(super) struct Claim {
    location: Location,
    module: Arc<SharedModule>,
    attempt: Arc<Attempt>,
}

impl SharedModules {
    /// Joins the other users of a module. `None` for a built-in one.
    pub(super) fn claim(&self, module: &ModuleRef) -> Option<Claim> {
        let ModuleRef::Stored(stored) = module else {
            return None;
        };
        let key = Key::Stored {
            digest: stored.digest.clone(),
            size: stored.size,
        };
        Some(self.join(key, Location::Store(stored.clone())))
    }

    /// Joins the other users of a built-in module that only revisions load.
    pub(super) fn claim_standby(&self, builtin: &Builtin) -> Claim {
        let name = builtin.name.clone();
        self.join(
            Key::Builtin { name },
            Location::Binary(builtin.bytes.clone()),
        )
    }

    fn join(&self, key: Key, location: Location) -> Claim {
        let mut modules = lock(&self.0);
        let known = modules.get(&key).and_then(Weak::upgrade);
        let module = known.unwrap_or_else(|| {
            let module = Arc::new(SharedModule::new());
            modules.retain(|_, other| other.strong_count() > 0);
            modules.insert(key, Arc::downgrade(&module));
            module
        });
        Claim {
            location,
            attempt: module.join_attempt(),
            module,
        }
    }
}

impl SharedModule {
    fn new() -> Self {
        Self {
            signatures: Mutex::default(),
            manifest: OnceCell::new(),
            plugin: OnceCell::new(),
            attempt: Mutex::default(),
            validations: Semaphore::new(CONCURRENT_VALIDATIONS),
        }
    }

    /// An attempt that has failed is not joined, because a deploy may have repaired the module since.
    fn join_attempt(&self) -> Arc<Attempt> {
        let mut current = lock(&self.attempt);
        let open = current.upgrade().filter(|attempt| !attempt.has_failed());
        let attempt = open.unwrap_or_default();
        *current = Arc::downgrade(&attempt);
        attempt
    }

    fn verdict_on(&self, signature: Option<String>) -> Arc<Step<()>> {
        lock(&self.signatures).entry(signature).or_default().clone()
    }

    /// Runs a validation in its turn. The wait does not count towards the plugin's time limits.
    pub(super) async fn in_turn<T>(&self, validation: impl Future<Output = T>) -> T {
        let _permit = self.validations.acquire().await;
        validation.await
    }
}

impl Attempt {
    fn has_failed(&self) -> bool {
        matches!(self.bytes.get(), Some(Err(_))) || matches!(self.compiled.get(), Some(Err(_)))
    }
}

impl Claim {
    /// Verifies this revision's signature, and only then scans the module for its manifest. A
    /// built-in module needs none.
    pub(super) async fn verify(
        &self,
        store: &Store,
        trust: &Trust,
        engine: &Engine,
    ) -> Result<&Manifest, LoadFailure> {
        if let Location::Store(stored) = &self.location {
            let verdict = self.module.verdict_on(stored.signature.clone());
            let check = |bytes: &[u8]| check_signature(trust, bytes, stored);
            self.examine(&verdict, store, check).await?;
        }
        let scan = |bytes: &[u8]| deployable_manifest(engine, bytes);
        self.examine(&self.module.manifest, store, scan).await
    }

    /// Compiles a module that has been verified and approved, and releases its bytes.
    pub(super) async fn compile(
        self,
        store: &Store,
        engine: &Engine,
    ) -> Result<(Plugin, Arc<SharedModule>), LoadFailure> {
        let compile = || async {
            let bytes = self.bytes(store).await?;
            Ok(engine.load(bytes, &Grants::all()).await?)
        };
        let attempt = || async { self.attempt.compiled.get_or_init(compile).await.clone() };
        let plugin = self.module.plugin.get_or_try_init(attempt).await?.clone();
        Ok((plugin, self.module))
    }

    /// Takes a step that depends only on the bytes. A failed fetch leaves it open.
    async fn examine<'a, T>(
        &self,
        step: &'a Step<T>,
        store: &Store,
        judge: impl FnOnce(&[u8]) -> Result<T, LoadFailure>,
    ) -> Result<&'a T, LoadFailure> {
        let take = || async { self.bytes(store).await.map(|bytes| judge(&bytes)) };
        let verdict = step.get_or_try_init(take).await?;
        verdict.as_ref().map_err(Clone::clone)
    }

    async fn bytes(&self, store: &Store) -> Result<Arc<[u8]>, LoadFailure> {
        let stored = match &self.location {
            Location::Binary(bytes) => return Ok(bytes.clone()),
            Location::Store(stored) => stored,
        };
        let once = || async { fetch(store, stored).await.map_err(fetch_failure) };
        self.attempt.bytes.get_or_init(once).await.clone()
    }
}

/// The store checks the size and the digest.
async fn fetch(store: &Store, stored: &StoredModule) -> Result<Arc<[u8]>, ModuleError> {
    let digest: ModuleDigest = stored.digest.parse()?;
    Ok(store.module(&digest, stored.size).await?.as_ref().into())
}

fn fetch_failure(error: ModuleError) -> LoadFailure {
    let persistence = match error {
        ModuleError::TooLarge { .. } | ModuleError::BadDigest { .. } => Persistence::Permanent,
        _ if error.transient() => Persistence::Temporary,
        // A new upload fixes this without any change to the log.
        _ => Persistence::Uncertain,
    };
    LoadFailure::new(chain(&error), persistence)
}

fn check_signature(trust: &Trust, bytes: &[u8], stored: &StoredModule) -> Result<(), LoadFailure> {
    let verdict = trust
        .check(bytes, stored.signature.as_deref())
        .map_err(|error| LoadFailure::refusal(chain(&error)))?;
    tracing::debug!(digest = stored.digest, signature = %verdict, "verified");
    Ok(())
}

/// Validates a module without compiling it.
fn deployable_manifest(engine: &Engine, bytes: &[u8]) -> Result<Manifest, LoadFailure> {
    let inspection = engine
        .inspect(bytes)
        .map_err(|error| LoadFailure::refusal(chain(&error)))?;
    check_deployable(bytes).map_err(|reason| LoadFailure::refusal(reason.to_owned()))?;
    Ok(inspection.manifest)
}

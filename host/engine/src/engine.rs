//! The engine shared by all plugins.

mod flight;

use std::fmt;
use std::io;
use std::sync::{Arc, OnceLock};

use aedile_clock::SharedClock;
use rustix::process::{Resource, getrlimit};
use tokio::sync::Semaphore;
use wasmtime::component::{HasSelf, Linker};

use self::flight::SingleFlight;
use crate::background::Background;
use crate::bindings::generated::{Plugin as World, PluginPre};
use crate::cache::{CompiledModule, ModuleCache};
use crate::compile::{CompileOptions, Compiler, LARGE_BYTES};
use crate::error::{EngineError, LoadError};
use crate::grant::Grants;
use crate::load::{self, Inspection};
use crate::options::EngineOptions;
use crate::plugin::{Code, Plugin};
use crate::run::{Context, CpuPermits, wasi};
use crate::text::sanitize;
use crate::ticker::Ticker;

/// Validates, compiles and preempts plugins. Clones share the same engine.
#[derive(Clone)]
pub struct Engine {
    shared: Arc<Shared>,
}

/// Engine state, kept alive by every loaded plugin.
pub(crate) struct Shared {
    /// Declared first so that it is dropped before `wasm`. `None` in a simulation.
    pub(crate) ticker: Option<Ticker>,
    pub(crate) wasm: wasmtime::Engine,
    linker: Arc<Linker<Context>>,
    pub(crate) options: EngineOptions,
    pub(crate) clock: SharedClock,
    /// The slots for small and for large modules, so that neither waits for the other.
    compilations: [Arc<Semaphore>; 2],
    compiler: Compiler,
    modules: Arc<ModuleCache>,
    /// The compilations in progress, by digest.
    flights: SingleFlight<Result<Arc<CompiledModule>, LoadError>>,
    /// Limits how many CPU-heavy ticks run at once.
    pub(crate) permits: CpuPermits,
    /// Runs CPU-heavy ticks and compilations.
    pub(crate) background: Background,
}

#[cfg(feature = "simulation")]
thread_local! {
    static ROUTED: std::cell::RefCell<Option<Engine>> = const { std::cell::RefCell::new(None) };
}

/// Sets or removes an engine that replaces those that this thread creates, each with its own clock.
#[cfg(feature = "simulation")]
pub fn route(engine: Option<Engine>) {
    ROUTED.set(engine);
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}

impl Engine {
    /// Creates an engine and starts its threads. `clock` measures time limits, so it must
    /// advance on its own.
    ///
    /// # Errors
    /// Fails if an option is out of range, or Wasmtime or a thread cannot start.
    pub fn new(options: EngineOptions, clock: SharedClock) -> Result<Self, EngineError> {
        Self::with_compiler(options, CompileOptions::NONE, clock)
    }

    /// Like [`Engine::new`], which has no disk cache and compiles in this process.
    ///
    /// # Errors
    /// See [`Engine::new`].
    pub fn with_compiler(
        options: EngineOptions,
        compile: CompileOptions,
        clock: SharedClock,
    ) -> Result<Self, EngineError> {
        #[cfg(feature = "simulation")]
        if let Some(engine) = ROUTED.with_borrow(Clone::clone) {
            return Ok(engine.with_clock(clock));
        }
        let threads = |wasm: &_| Ok((Some(Ticker::start(wasm)?), Background::start()?));
        Self::build(options, compile, clock, threads)
    }

    /// Creates a deterministic engine without threads, for simulation. A plugin that makes
    /// no host calls is never interrupted. It uses the default disk cache.
    ///
    /// # Errors
    /// See [`Engine::new`].
    #[cfg(feature = "simulation")]
    pub fn uninterrupted(options: EngineOptions, clock: SharedClock) -> Result<Self, EngineError> {
        Self::build(options, CompileOptions::default(), clock, |_| {
            Ok((None, Background::none()))
        })
    }

    /// Creates an [uninterrupted](Self::uninterrupted) engine that has its own clock and
    /// shares this engine's compiled modules.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub fn with_clock(&self, clock: SharedClock) -> Self {
        let shared = &self.shared;
        Self {
            shared: Arc::new(Shared {
                ticker: None,
                wasm: shared.wasm.clone(),
                linker: shared.linker.clone(),
                options: shared.options.clone(),
                clock,
                compilations: shared.compilations.clone(),
                compiler: shared.compiler.clone(),
                modules: shared.modules.clone(),
                flights: SingleFlight::new(),
                permits: shared.permits.clone(),
                background: Background::none(),
            }),
        }
    }

    fn build(
        options: EngineOptions,
        compile: CompileOptions,
        clock: SharedClock,
        threads: impl FnOnce(&wasmtime::Engine) -> io::Result<(Option<Ticker>, Background)>,
    ) -> Result<Self, EngineError> {
        options.validate()?;
        let setup = |error: wasmtime::Error| EngineError::Setup(sanitize(&format!("{error:#}")));
        let wasm = wasmtime::Engine::new(&config(options.count_fuel)).map_err(setup)?;
        let mut linker = Linker::new(&wasm);
        World::add_to_linker::<_, HasSelf<Context>>(&mut linker, |context| context)
            .map_err(setup)?;
        crate::run::interface::records::link_append(&mut linker).map_err(setup)?;
        wasi::add_to_linker(&mut linker).map_err(setup)?;
        let (ticker, background) = threads(&wasm).map_err(EngineError::Threads)?;
        let compilations = [(); 2].map(|()| Arc::new(Semaphore::new(options.compilations)));
        Ok(Self {
            shared: Arc::new(Shared {
                ticker,
                wasm,
                linker: Arc::new(linker),
                compiler: Compiler::new(compile, options.count_fuel),
                options,
                clock,
                compilations,
                modules: Arc::default(),
                flights: SingleFlight::new(),
                permits: CpuPermits::new(),
                background,
            }),
        })
    }

    /// The options that the engine was created with.
    pub fn options(&self) -> &EngineOptions {
        &self.shared.options
    }

    /// Validates and describes a module without compiling it.
    ///
    /// # Errors
    /// Fails if the module is invalid or exceeds the [`EngineOptions`]. The operator's
    /// grants are not checked.
    pub fn inspect(&self, bytes: &[u8]) -> Result<Inspection, LoadError> {
        inspect(&self.shared, bytes, &load::digest(bytes))
    }

    /// Validates, compiles and links a module without running any of its code. Recently
    /// loaded modules are cached by digest, and concurrent loads share one compilation. One that
    /// times out is cached when it ends.
    ///
    /// # Errors
    /// Fails if [`Engine::inspect`] would, if an import is not in `grants`, or if compiling
    /// or linking fails or times out.
    pub async fn load(
        &self,
        bytes: impl Into<Arc<[u8]>>,
        grants: &Grants,
    ) -> Result<Plugin, LoadError> {
        let module = compiled(&self.shared, bytes.into(), grants).await?;
        Ok(Plugin::new(
            self.shared.clone(),
            module.inspection.clone(),
            Code::Ready(module),
        ))
    }

    /// Validates a trusted module, but compiles it only when it is first called or
    /// [prepared](Plugin::prepare). The plugin has the grants that its manifest requests.
    ///
    /// # Errors
    /// See [`Engine::inspect`].
    pub fn load_deferred(&self, bytes: Arc<[u8]>) -> Result<Plugin, LoadError> {
        let inspection = self.inspect(&bytes)?;
        let code = Code::Deferred(bytes, OnceLock::new());
        Ok(Plugin::new(self.shared.clone(), inspection, code))
    }
}

/// Returns the cached module, or compiles it within the timeout.
pub(crate) async fn compiled(
    shared: &Arc<Shared>,
    bytes: Arc<[u8]>,
    grants: &Grants,
) -> Result<Arc<CompiledModule>, LoadError> {
    let digest = load::digest(&bytes);
    let limit = shared.options.compile_timeout;
    let module = match shared.modules.get(&digest) {
        Some(cached) => cached,
        None => shared
            .clock
            .timeout(limit, compile(shared, bytes, digest, grants.clone()))
            .await
            .map_err(|_| LoadError::CompileTimeout { limit })??,
    };
    shared.modules.used(&module);
    module.inspection.check_grants(grants)?;
    Ok(module)
}

/// Compiles and caches a module, or waits for the caller that is already doing so.
async fn compile(
    shared: &Arc<Shared>,
    bytes: Arc<[u8]>,
    digest: String,
    grants: Grants,
) -> Result<Arc<CompiledModule>, LoadError> {
    let turn = shared.flights.join(&digest).await;
    if let Some(result) = turn
        .result()
        .or_else(|| shared.modules.get(&digest).map(Ok))
    {
        return result;
    }
    let permit = shared.compilations[usize::from(bytes.len() >= LARGE_BYTES)]
        .clone()
        .acquire_owned()
        .await;
    let permit = permit.expect("the semaphore is never closed");
    let task = shared.background.compile({
        let shared = shared.clone();
        move || {
            // A compilation that times out keeps running, so it keeps its permit and turn.
            let _permit = permit;
            match build(&shared, &bytes, &digest, &grants) {
                // The next caller may have the grant.
                Err(error @ LoadError::NotGranted { .. }) => Err(error),
                built => turn.finish(built.inspect(|module| shared.modules.insert(module))),
            }
        }
    });
    task.await.unwrap_or_else(|failed| {
        let detail = sanitize(&failed.to_string());
        Err(LoadError::CompilerPanic { detail })
    })
}

/// Validates a module, unless that has been done.
fn inspect(shared: &Shared, bytes: &[u8], digest: &str) -> Result<Inspection, LoadError> {
    shared.modules.describe(digest, || {
        load::validate(bytes, digest.to_owned(), &shared.options)
    })
}

fn build(
    shared: &Shared,
    bytes: &[u8],
    digest: &str,
    grants: &Grants,
) -> Result<Arc<CompiledModule>, LoadError> {
    let inspection = inspect(shared, bytes, digest)?;
    inspection.check_grants(grants)?;
    let component = shared.compiler.compile(&shared.wasm, bytes, &inspection)?;
    // Linking type-checks every import and export.
    let pre = shared
        .linker
        .instantiate_pre(&component)
        .and_then(PluginPre::new)
        .map_err(|error| load::mismatch(&error))?;
    Ok(Arc::new(CompiledModule { inspection, pre }))
}

pub(crate) fn config(count_fuel: bool) -> wasmtime::Config {
    let mut config = wasmtime::Config::new();
    config
        .epoch_interruption(true)
        .consume_fuel(count_fuel)
        // Modules are already optimised by their toolchain. Optimising again does not speed
        // up ticks, and compiles up to eight times slower on adversarial code.
        .cranelift_opt_level(wasmtime::OptLevel::None)
        // The same module gives the same results on every machine.
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true)
        .concurrency_support(false);
    // By default each memory reserves over 4 GiB of address space to avoid bounds checks.
    if getrlimit(Resource::As).current.is_some() {
        config
            .memory_reservation(0)
            .memory_reservation_for_growth(16 << 20)
            .memory_guard_size(64 << 10);
    }
    config
}

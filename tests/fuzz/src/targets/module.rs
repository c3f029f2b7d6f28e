//! Fuzzes Wasm module loading. Each module must either load or be rejected with a reason,
//! and compilation must never panic.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aedile_clock::SystemClock;
use aedile_engine::{Engine, EngineOptions, Grants, LoadError};
use aedile_tests_support::guests::{guest, guests};
use tokio::runtime::Runtime;

/// The maximum size of a guest module used as a seed, in bytes.
const SMALL: usize = 12 << 10;

static ENGINE: LazyLock<(Engine, Runtime)> = LazyLock::new(|| {
    let options = EngineOptions {
        compile_timeout: Duration::from_secs(60),
        ..EngineOptions::default()
    };
    let engine = Engine::new(options, Arc::new(SystemClock)).expect("an engine");
    (engine, Runtime::new().expect("a runtime"))
});

pub(crate) fn run(input: &[u8]) {
    let (engine, runtime) = &*ENGINE;
    let inspected = engine.inspect(input);
    let Ok(inspection) = &inspected else {
        return;
    };
    let loaded = runtime.block_on(engine.load(input, &Grants::all()));
    match loaded {
        Ok(plugin) => assert_eq!(plugin.manifest(), &inspection.manifest),
        Err(error @ (LoadError::CompilerPanic { .. } | LoadError::CompileTimeout { .. })) => {
            panic!("{error}")
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let modules = guests().into_iter().map(|name| guest(&name));
    modules.filter(|module| module.len() <= SMALL).collect()
}

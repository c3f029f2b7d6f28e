//! Errors from creating an engine and loading modules.

use std::time::Duration;

use crate::grant::Grant;
use crate::manifest::ManifestError;
use crate::options::OptionsError;

/// An error creating an [`Engine`](crate::Engine).
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// An option is out of its range.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// Wasmtime does not support this machine or build.
    #[error("failed to start the Wasm engine: {0}")]
    Setup(String),
    /// The threads that run and interrupt plugins did not start.
    #[error("failed to start the plugin threads")]
    Threads(#[source] std::io::Error),
}

/// The reason a module was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The input is not a Wasm binary.
    #[error("not a Wasm module or component: {found}")]
    NotWasm {
        /// A description of the input.
        found: String,
    },
    /// The module exceeds the size limit.
    #[error(
        "the module has {size} bytes; at most {limit} are allowed (strip debug sections, or optimise for size)"
    )]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The module exceeds a limit on compilation cost.
    #[error("the module is too complex to compile: {what} is {found}, at most {limit} is allowed")]
    TooComplex {
        /// The quantity that exceeds its limit.
        what: &'static str,
        /// The measured value.
        found: u64,
        /// The limit.
        limit: u64,
    },
    /// The module's initial memory exceeds the limit.
    #[error(
        "the module requests {found} bytes of initial memory; at most {limit} are allowed \
         (C: reduce the stack size, for example with -Wl,-z,stack-size=65536)"
    )]
    InitialMemory {
        /// The requested memory in bytes.
        found: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// The module is malformed or uses a disabled Wasm feature, such as garbage collection
    /// or threads.
    #[error("the module is invalid or uses an unsupported feature: {detail}")]
    Invalid {
        /// The validator's message.
        detail: String,
    },
    /// A core module for WASI preview 1.
    #[error(
        "the module targets WASI preview 1 (it imports `{import}`), which is not supported; \
         rebuild it for wasm32-wasip2, or without WASI: cargo build --release --target wasm32-unknown-unknown"
    )]
    Preview1 {
        /// The first such import.
        import: String,
    },
    /// A core module without WIT metadata.
    #[error(
        "the core module has no WIT metadata, so it was not built for the world \
         `aedile:maintenance/plugin`: build it with bindings for that world \
         (in Rust, the crate `aedile-plugin`)"
    )]
    NoWorld,
    /// A core module that cannot be converted to a component.
    #[error("cannot convert the core module to a component: {detail}")]
    Wrap {
        /// The cause.
        detail: String,
    },
    /// The module has an import outside the plugin world.
    #[error(
        "the module imports `{import}`, which is not part of the world `aedile:maintenance/plugin`{}",
        import_hint(import)
    )]
    ForeignImport {
        /// The first such import.
        import: String,
    },
    /// The module targets an unsupported version of the WIT package.
    #[error(
        "the module is built for `{found}`; this host supports {served}: rebuild it with the WIT files of \
         that version, or run a host that supports its version"
    )]
    WrongVersion {
        /// Its import or export, with the version.
        found: String,
        /// The version that this host supports.
        served: &'static str,
    },
    /// A required export is missing.
    #[error(
        "the module does not export `{missing}`, so it is not a plugin (it exports {found}): \
         build it for the world `aedile:maintenance/plugin`"
    )]
    MissingExport {
        /// The missing export.
        missing: String,
        /// The module's actual exports.
        found: String,
    },
    /// The module imports a function that this host does not provide.
    #[error(
        "the module calls `{function}` of `{interface}`, which this host does not have: it is built for a \
         newer host; upgrade this one, or build it against the WIT files of {served}"
    )]
    UnknownFunction {
        /// The interface.
        interface: String,
        /// The function.
        function: String,
        /// The version that this host supports.
        served: &'static str,
    },
    /// An import requires a grant that was not given.
    #[error(
        "the module imports `{grant}`, which is not granted; add \"{grant}\" to the plugin's `grants`{}",
        destructive_hint(grant)
    )]
    NotGranted {
        /// The missing grant.
        grant: Grant,
    },
    /// An import requires a grant that the module's manifest does not request.
    #[error(
        "the module imports `{grant}`, which its manifest does not request; add \"{grant}\" to the manifest's `grants`"
    )]
    NotRequested {
        /// The grant missing from the manifest.
        grant: Grant,
    },
    /// The manifest is missing or invalid.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// A function or type differs from the one in `wit/`.
    #[error(
        "the module's imports or exports do not match `wit/` of {served}: {detail}; rebuild it with the WIT \
         files of that version"
    )]
    Mismatch {
        /// The linker's message.
        detail: String,
        /// The version that this host supports.
        served: &'static str,
    },
    /// Compilation failed.
    #[error("failed to compile the module: {detail}")]
    Compile {
        /// The compiler's message.
        detail: String,
    },
    /// Compilation timed out.
    #[error(
        "compilation timed out after {limit:?}; make the module smaller or raise `compile-timeout`"
    )]
    CompileTimeout {
        /// The limit.
        limit: Duration,
    },
    /// The compiler panicked.
    #[error("the compiler panicked on this module: {detail}")]
    CompilerPanic {
        /// The panic message.
        detail: String,
    },
}

fn import_hint(import: &str) -> &'static str {
    if import.starts_with("wasi:") {
        ": only cli, clocks, filesystem, http, io, random and sockets of WASI 0.2 can be imported, \
         and only by a component (`wasm-tools component new` converts a core module)"
    } else {
        ""
    }
}

fn destructive_hint(grant: &Grant) -> &'static str {
    if grant.destructive() {
        " only if you trust the plugin: the grant is destructive and can remove live data or the means to restore it"
    } else {
        ""
    }
}

//! Turns a validated component into native code: from the disk cache, in a child process, or here.

mod cgroup;
pub(crate) mod child;
mod disk;

use std::path::PathBuf;

use wasmtime::component::Component;

use self::disk::DiskCache;
use crate::error::LoadError;
use crate::load::{Inspection, component};
use crate::text::sanitize;

/// From this size on, a module is compiled in a child process and is not kept after its last use.
pub(crate) const LARGE_BYTES: usize = 1 << 20;

/// Where modules are compiled, and where their code is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompileOptions {
    /// A private directory for compiled code, which is created if need be. It is not used if it
    /// cannot be created or others can write to it. By default it is `aedile` in the user's cache
    /// directory, or systemd's `CacheDirectory`.
    pub cache_dir: Option<PathBuf>,
    /// An `aedile` executable of the same build, which compiles modules of 1 MiB or more. By
    /// default they are compiled in this process.
    pub program: Option<PathBuf>,
}

impl Default for CompileOptions {
    fn default() -> Self {
        let variable = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let own = || {
            let home = || Some(variable("HOME")?.join(".cache"));
            Some(variable("XDG_CACHE_HOME").or_else(home)?.join("aedile"))
        };
        Self {
            cache_dir: variable("CACHE_DIRECTORY").or_else(own),
            program: None,
        }
    }
}

impl CompileOptions {
    /// No cache and no child process.
    pub const NONE: Self = Self {
        cache_dir: None,
        program: None,
    };
}

/// An engine's source of native code.
#[derive(Clone, Debug)]
pub(crate) struct Compiler {
    disk: Option<DiskCache>,
    program: Option<PathBuf>,
    count_fuel: bool,
}

impl Compiler {
    pub(crate) fn new(options: CompileOptions, count_fuel: bool) -> Self {
        Self {
            disk: options.cache_dir.map(DiskCache::new),
            program: options.program,
            count_fuel,
        }
    }

    /// Returns the compiled component of a validated module. Blocks.
    pub(crate) fn compile(
        &self,
        wasm: &wasmtime::Engine,
        bytes: &[u8],
        inspection: &Inspection,
    ) -> Result<Component, LoadError> {
        let digest = &inspection.digest;
        let entry = self.disk.as_ref().and_then(|disk| disk.entry(wasm, digest));
        if let Some(cached) = entry
            .as_ref()
            .and_then(|entry| load(wasm, &entry.read()?).ok())
        {
            return Ok(cached);
        }
        let component = &component(bytes, inspection.kind)?;
        let in_child = match &self.program {
            Some(program) if component.len() >= LARGE_BYTES => {
                child::compile(program, self.count_fuel, component)
            }
            _ => None,
        };
        let code = match in_child {
            Some(result) => result?,
            None => wasm
                .precompile_component(component)
                .map_err(|error| failed(&error))?,
        };
        let loaded = load(wasm, &code).map_err(|error| failed(&error))?;
        entry.inspect(|entry| entry.write(&code));
        Ok(loaded)
    }
}

fn failed(error: &wasmtime::Error) -> LoadError {
    LoadError::Compile {
        detail: sanitize(&format!("{error:#}")),
    }
}

/// Wasmtime's own cache needs no `unsafe`, but has no checksum, so it would run damaged code. It
/// also cannot take a child's result on a read-only file system.
#[expect(unsafe_code, reason = "see above")]
fn load(wasm: &wasmtime::Engine, code: &[u8]) -> wasmtime::Result<Component> {
    // SAFETY: `code` is unchanged output of `precompile_component`. It was made by this process or
    // its child, or read from a file that only this user can write and whose checksum matches.
    // Wasmtime copies it, and refuses code of another version or configuration.
    unsafe { Component::deserialize(wasm, code) }
}

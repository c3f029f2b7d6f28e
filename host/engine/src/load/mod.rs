//! Module validation before compilation.
//!
//! Checks run cheapest first: size, kind, compilation cost, validity, world, manifest,
//! grants.

mod metadata;
mod scan;
mod world;
mod wrap;

use std::borrow::Cow;

use sha2::{Digest as _, Sha256};

use crate::SERVED;
use crate::error::LoadError;
use crate::grant::{Grant, Grants};
use crate::manifest::{Manifest, ManifestError};
use crate::options::EngineOptions;
use crate::text::sanitize;
use scan::Scan;

/// The binary format of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A component.
    Component,
    /// A core module with WIT metadata, wrapped on load.
    Core,
}

/// A description of a module, obtained without compiling it.
#[derive(Clone, Debug, PartialEq)]
pub struct Inspection {
    /// SHA-256 of the module, in lower-case hex.
    pub digest: String,
    /// The binary format.
    pub kind: Kind,
    /// The module's size in bytes.
    pub size: usize,
    /// Size of the component that is compiled, in bytes.
    pub component_size: usize,
    /// The version of `aedile:maintenance` that it is built for.
    pub world: String,
    /// The grants that the module's imports require, sorted. It can use nothing else.
    pub imports: Vec<Grant>,
    /// All imported functions, such as `state.objects`, sorted. Includes those that need no
    /// grant.
    pub functions: Vec<String>,
    /// The embedded manifest.
    pub manifest: Manifest,
    /// The initial memory in bytes.
    pub minimum_memory: u64,
}

impl Inspection {
    /// Checks that every import is granted.
    pub(crate) fn check_grants(&self, grants: &Grants) -> Result<(), LoadError> {
        match self.imports.iter().find(|grant| !grants.contains(grant)) {
            Some(missing) => Err(LoadError::NotGranted { grant: *missing }),
            None => Ok(()),
        }
    }
}

/// SHA-256 of a module's bytes, in lower-case hex.
pub(crate) fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Runs all checks that do not require compilation.
pub(crate) fn validate(
    bytes: &[u8],
    digest: String,
    options: &EngineOptions,
) -> Result<Inspection, LoadError> {
    if bytes.len() > options.module_bytes {
        return Err(LoadError::TooLarge {
            size: bytes.len(),
            limit: options.module_bytes,
        });
    }
    let kind = kind(bytes)?;
    let uploaded = Scan::of(bytes, options)?;
    let (component_size, scan) = match kind {
        Kind::Component => (bytes.len(), None),
        Kind::Core => {
            let (wrapped, scan) = wrap::wrap(bytes, &uploaded, options)?;
            (wrapped.len(), Some(scan))
        }
    };
    let world = world::check(scan.as_ref().unwrap_or(&uploaded))?;
    let manifest = match uploaded.manifests.as_slice() {
        [] => Err(ManifestError::Missing),
        [one] => Manifest::parse(one),
        several => Err(ManifestError::Several(several.len())),
    }?;
    if let Some(grant) = world
        .grants
        .iter()
        .find(|grant| !manifest.grants.contains(grant))
    {
        return Err(LoadError::NotRequested { grant: *grant });
    }
    Ok(Inspection {
        digest,
        kind,
        size: bytes.len(),
        component_size,
        world: world.version,
        imports: world.grants,
        functions: world.functions,
        manifest,
        minimum_memory: uploaded.memory,
    })
}

/// The component to compile for a module that has passed [`validate`].
pub(crate) fn component(bytes: &[u8], kind: Kind) -> Result<Cow<'_, [u8]>, LoadError> {
    Ok(match kind {
        Kind::Component => Cow::Borrowed(bytes),
        Kind::Core => Cow::Owned(wrap::encode(bytes)?),
    })
}

/// Identifies the format from the eight-byte header.
fn kind(bytes: &[u8]) -> Result<Kind, LoadError> {
    let not_wasm = |found: String| Err(LoadError::NotWasm { found });
    let text = bytes.trim_ascii_start();
    match bytes {
        [0, b'a', b's', b'm', 1, 0, 0, 0, ..] => Ok(Kind::Core),
        [0, b'a', b's', b'm', 0x0d, 0, 1, 0, ..] => Ok(Kind::Component),
        [0, b'a', b's', b'm', version @ ..] => not_wasm(format!(
            "unknown Wasm version (header {})",
            hex::encode(version.get(..4).unwrap_or(version))
        )),
        [] => not_wasm("it is empty".to_owned()),
        _ if text.starts_with(b"(module") || text.starts_with(b"(component") => not_wasm(
            "it is Wasm text; compile it first, for example with `wasm-tools parse`".to_owned(),
        ),
        [0x7f, b'E', b'L', b'F', ..] => not_wasm(
            "it is a native program; build it with --target wasm32-unknown-unknown".to_owned(),
        ),
        _ => not_wasm(format!(
            "it begins with the bytes {}",
            hex::encode(bytes.get(..8).unwrap_or(bytes))
        )),
    }
}

/// Converts a link error. Names were already checked, so it is a type mismatch.
pub(crate) fn mismatch(error: &wasmtime::Error) -> LoadError {
    LoadError::Mismatch {
        detail: sanitize(&format!("{error:#}")),
        served: SERVED,
    }
}

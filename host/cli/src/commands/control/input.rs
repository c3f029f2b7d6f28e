//! Reads a module or bundle from a file, standard input or a registry.

use std::io::{self, Read};
use std::path::Path;

use aedile_engine::{EngineOptions, LoadError};
use aedile_ops::{Deploy, Grants, Import, builtin_job};
use aedile_supply::{Bundle, Registry};
use anyhow::Context as _;

use super::refused;
use crate::commands::{self, supply};
use crate::config::Config;
use crate::settings;

/// Whether a path stands for standard input or output.
pub(super) fn is_stdio(path: &Path) -> bool {
    path == Path::new("-")
}

pub(super) fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    if is_stdio(path) {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(std::fs::File::open(path)?))
}

/// The origin to record in the history.
fn source(path: &Path) -> String {
    match path.file_name() {
        Some(name) if !is_stdio(path) => format!("file:{}", name.to_string_lossy().escape_debug()),
        _ => "stdin".to_owned(),
    }
}

/// Like [`module`], but a built-in job's name stands for its module unless a file has that name.
pub(super) async fn module_or_job(config: &Config, path: &Path) -> anyhow::Result<Deploy> {
    let name = path.to_str().filter(|_| !path.exists() || path.is_dir());
    match name.and_then(builtin_job) {
        Some(job) => Ok(job),
        None => module(config, path).await,
    }
}

/// Reads a module and its signature.
pub(super) async fn module(config: &Config, path: &Path) -> anyhow::Result<Deploy> {
    let Some(reference) = path.to_str().filter(|text| text.starts_with("oci://")) else {
        let mut deploy = Deploy::new(read_module(path)?, source(path));
        deploy.signature = supply::signature(config, path)?;
        return Ok(deploy);
    };
    let registry = Registry::new(config.registry()?, commands::clock())?;
    let pulled = registry.pull(&reference.parse()?).await?;
    // The history records the resolved digest, because a tag can move.
    let mut deploy = Deploy::new(pulled.module, pulled.reference.to_string());
    deploy.signature = match config.text(settings::SIGN_FILE) {
        Some(argument) => Some(supply::named_signature(argument)?),
        None => pulled.signature,
    };
    Ok(deploy)
}

fn read_module(path: &Path) -> anyhow::Result<Vec<u8>> {
    let name = path.display();
    let limit = EngineOptions::default().module_bytes;
    let mut bytes = Vec::new();
    let read = open(path).and_then(|file| file.take(limit as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| {
        refused(format!(
            "{name} cannot be read: {error}; pass a module such as \
             target/wasm32-unknown-unknown/release/NAME.wasm or oci://REGISTRY/REPOSITORY:TAG"
        ))
    })?;
    if bytes.len() > limit {
        let size = path.metadata().map_or(0, |metadata| metadata.len());
        let size = usize::try_from(size).unwrap_or(usize::MAX).max(bytes.len());
        return Err(LoadError::TooLarge { size, limit }).context(format!("{name} is refused"));
    }
    Ok(bytes)
}

/// Reads a bundle through its decoder, which bounds the size of each part.
pub(super) fn bundle(path: &Path, grants: Grants) -> anyhow::Result<Import> {
    let limit = EngineOptions::default().module_bytes as u64;
    let bundle = if is_stdio(path) {
        Bundle::read_from(io::stdin().lock(), Path::new("standard input"), limit)?
    } else {
        Bundle::read(path, limit)?
    };
    let mut bytes = Vec::new();
    bundle.encode(&mut bytes)?;
    Ok(Import::new(bytes, source(path), grants))
}

//! `aedile plugin verify`, `push` and `pull`: signatures and registries. None
//! of them touches a cluster.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use aedile_engine::{Engine, EngineOptions, Inspection};
use aedile_supply::{
    OciReference, Package, Registry, SupplyError, Trust, check_signature_text, read_signature,
    sha256_hex,
};
use anyhow::Context;
use serde_json::json;

use crate::commands;
use crate::config::{Config, ConfigError};
use crate::exit::Exit;
use crate::output;
use crate::settings;

/// Check a module's signature.
pub(crate) async fn verify(config: &Config, file: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    if config.text(settings::TRUSTED_KEYS).is_none() {
        return Err(config.missing(settings::TRUSTED_KEYS).into());
    }
    let trust = Trust::new(config.trust()?.keys().clone(), true)?;
    let module = read(file)?;
    let signature = signature(config, file)?;
    let verdict = trust
        .check(&module, signature.as_deref())
        .with_context(|| format!("{} is refused", file.display()))?;
    let digest = sha256_hex(&module);
    if json {
        output::json(&json!({ "digest": digest, "signature": verdict }))?;
    } else {
        output::line(&format!("digest     {digest}"));
        output::line(&format!("signature  {verdict}"));
    }
    Ok(Exit::Ok)
}

/// Push a module to a registry.
pub(crate) async fn push(config: &Config, file: &Path, reference: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let reference: OciReference = reference.parse()?;
    let module = read(file)?;
    let found = inspect(&module).with_context(|| format!("{} is refused", file.display()))?;
    let signature = signature(config, file)?;
    let verdict = config
        .trust()?
        .check(&module, signature.as_deref())
        .with_context(|| format!("{} is refused", file.display()))?;
    let registry = Registry::new(config.registry()?, commands::clock())?;
    let signed = signature.is_some();
    let package = Package {
        module,
        title: found.manifest.name,
        version: found.manifest.version,
        description: found.manifest.description,
        signature,
    };
    let pinned = registry.push(&reference, &package).await?;
    if json {
        output::json(&json!({
            "name": package.title,
            "version": package.version,
            "digest": found.digest,
            "reference": pinned.to_string(),
            "signed": signed,
            "signature": verdict,
        }))?;
        return Ok(Exit::Ok);
    }
    output::line(&format!("{} {}", package.title, package.version));
    output::line(&format!("digest     {}", found.digest));
    output::line(&format!("pushed     {reference}"));
    output::line(&format!("pinned     {pinned}"));
    output::line(&format!(
        "signature  {}",
        if signed { "included" } else { "none" }
    ));
    Ok(Exit::Ok)
}

/// Pull a module into a file.
pub(crate) async fn pull(config: &Config, reference: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let reference: OciReference = reference.parse()?;
    let trust = config.trust()?;
    let registry = Registry::new(config.registry()?, commands::clock())?;
    let pulled = registry.pull(&reference).await?;
    let refused = || format!("the module at {reference} is refused");
    let verdict = trust
        .check(&pulled.module, pulled.signature.as_deref())
        .with_context(refused)?;
    let found = inspect(&pulled.module).with_context(refused)?;
    let path = match config.text(settings::OUTPUT) {
        Some(path) => PathBuf::from(path),
        None => PathBuf::from(format!("{}.wasm", found.manifest.name)),
    };
    // Write the signature first, so that the module never appears unsigned.
    let signature_path = path.with_added_extension("minisig");
    if path.exists() {
        return Err(exists(&path));
    }
    if let Some(signature) = &pulled.signature {
        create(&signature_path, signature.as_bytes())?;
    }
    create(&path, &pulled.module)?;
    if json {
        output::json(&json!({
            "name": found.manifest.name,
            "version": found.manifest.version,
            "digest": found.digest,
            "reference": pulled.reference.to_string(),
            "file": path,
            "signed": pulled.signature.is_some(),
            "signature": verdict,
        }))?;
        return Ok(Exit::Ok);
    }
    output::line(&format!(
        "{} {}",
        found.manifest.name, found.manifest.version
    ));
    output::line(&format!("digest     {}", found.digest));
    output::line(&format!("pulled     {}", pulled.reference));
    output::line(&format!("file       {}", path.display()));
    output::line(&format!("signature  {verdict}"));
    Ok(Exit::Ok)
}

pub(super) fn inspect(module: &[u8]) -> anyhow::Result<Inspection> {
    let engine = Engine::new(EngineOptions::default(), commands::clock())?;
    Ok(engine.inspect(module)?)
}

fn file_error(path: &Path, reason: String) -> anyhow::Error {
    let what = path.display().to_string();
    ConfigError::Argument { what, reason }.into()
}

/// Reads a module file, unless it is too large to load.
pub(super) fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let limit = aedile_engine::EngineOptions::default().module_bytes as u64;
    aedile_supply::file::read(file, limit).map_err(|error| match error.kind() {
        std::io::ErrorKind::FileTooLarge => {
            let what = file.display().to_string();
            let reason = error.to_string();
            crate::exit::Refused { what, reason }.into()
        }
        _ => file_error(file, format!("the file cannot be read: {error}")),
    })
}

/// The signature from `--sign-file`, or else the `.minisig` file next to the module.
pub(crate) fn signature(config: &Config, file: &Path) -> Result<Option<String>, SupplyError> {
    if let Some(text) = config.text(settings::SIGN_FILE) {
        return named_signature(text).map(Some);
    }
    let path = file.with_added_extension("minisig");
    if !path.exists() {
        return Ok(None);
    }
    read_signature(&path).map(Some)
}

/// Reads a signature given as a path or as inline text.
pub(crate) fn named_signature(text: &str) -> Result<String, SupplyError> {
    if !text.starts_with("untrusted comment:") {
        return read_signature(Path::new(text));
    }
    check_signature_text(text, "--sign-file")?;
    Ok(text.to_owned())
}

fn exists(path: &Path) -> anyhow::Error {
    let reason = "the file already exists; choose another path with --output";
    file_error(path, reason.to_owned())
}

/// Creates a file, failing if it exists.
fn create(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let opened = OpenOptions::new().write(true).create_new(true).open(path);
    let written = opened.and_then(|mut file| file.write_all(bytes));
    written.map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => exists(path),
        _ => file_error(path, format!("the file cannot be written: {error}")),
    })
}

//! Builds a Rust plugin.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;
use tokio::process::Command;

use super::{BuildError, Project, on_path, output};

const TARGET: &str = "wasm32-unknown-unknown";
const INSTALL: &str = "install Rust from https://rustup.rs and run `rustup target add \
    wasm32-unknown-unknown` (Debian: apt-get install rustc-web cargo-web rust-web-src lld)";

const DEBIAN_CARGO: &str = "/usr/bin/cargo";
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";
const DEBIAN_SOURCES: &str = "/usr/lib/rustlib/src/rust/library/Cargo.lock";

/// Builds the project and copies the result to `module`.
pub(super) async fn build(project: &Project, module: &Path) -> Result<(), BuildError> {
    let mut cargo = cargo(project).await?;
    cargo.args(["--release", "--target", TARGET]);
    // A workspace or the user's configuration can move the target directory.
    cargo.arg("--message-format=json-render-diagnostics");
    let messages = output(cargo.stdout(Stdio::piped()), INSTALL).await?;
    let manifest = project.root.join("Cargo.toml");
    let Some(built) = messages.lines().find_map(|line| artifact(line, &manifest)) else {
        let reason = "Cargo built no Wasm module; set crate-type = [\"cdylib\"] under [lib]";
        return Err(BuildError::project(&manifest, reason));
    };
    // `module` may be a link to the artifact, which `fs::copy` would truncate.
    let copied = std::fs::read(built).and_then(|bytes| std::fs::write(module, bytes));
    copied.map_err(|error| BuildError::project(module, error))
}

/// The module in one of Cargo's messages, if it belongs to the package at `manifest`.
fn artifact(line: &str, manifest: &Path) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(line).ok()?;
    let files = message["filenames"].as_array()?;
    let mut files = files.iter().filter_map(Value::as_str);
    let module = files.find(|file| file.ends_with(".wasm"))?;
    (Path::new(message["manifest_path"].as_str()?) == manifest).then(|| module.into())
}

/// `cargo build` from a toolchain that has the target's standard library. Otherwise from
/// Debian's packages, which build that library from source.
async fn cargo(project: &Project) -> Result<Command, BuildError> {
    let mut rustc = project.command("rustc");
    rustc.args(["--print", "sysroot"]).stdout(Stdio::piped());
    let targets = Path::new(output(&mut rustc, INSTALL).await?.trim()).join("lib/rustlib");
    if targets.join(TARGET).join("lib").is_dir() {
        let mut cargo = project.command("cargo");
        cargo.arg("build");
        return Ok(cargo);
    }
    let debian = [DEBIAN_CARGO, DEBIAN_RUSTC, DEBIAN_SOURCES];
    if !debian.iter().all(|path| Path::new(path).is_file()) {
        let tool = format!("the Rust target {TARGET}");
        return Err(BuildError::missing(tool, INSTALL));
    }
    let entries = |path: &Path| path.read_dir().into_iter().flatten().flatten();
    let versioned = entries(Path::new("/usr/bin"))
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("wasm-ld-"));
    let linker = entries(&targets)
        .map(|target| target.path().join("bin/rust-lld"))
        .chain(on_path("wasm-ld"))
        .chain(versioned.map(|entry| entry.path()))
        .find(|path| path.is_file())
        .ok_or_else(|| BuildError::missing("wasm-ld", "run `apt-get install lld`"))?;
    let mut cargo = project.command(DEBIAN_CARGO);
    cargo.args(["build", "-Zbuild-std=std,panic_abort"]);
    cargo.env("RUSTC", DEBIAN_RUSTC).env("RUSTC_BOOTSTRAP", "1");
    cargo.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER", linker);
    Ok(cargo)
}

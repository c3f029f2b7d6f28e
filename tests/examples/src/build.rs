//! Builds the plugins in this repository from source.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use crate::toolchain::{Toolchain, guests, root, run};

/// A language and its toolchain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// clang.
    C,
    /// componentize-js.
    JavaScript,
    /// componentize-py.
    Python,
    /// Rust for `wasm32-unknown-unknown`.
    Rust,
}

/// Builds the plugin `name`, whose sources are in `project`, relative to the repository.
///
/// # Panics
/// If the toolchain is missing or the build fails.
pub fn build(language: Language, project: &str, name: &str) -> Arc<[u8]> {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let sources = root().join(project);
    let file = format!("{}.wasm", name.replace('-', "_"));
    let mut out = folder.path().join(&file);
    match language {
        Language::C => {
            let define = |name: &str, value: &Path| format!("{name}={}", value.display());
            run(Command::new("make")
                .current_dir(sources)
                .args(["--silent", "EXTRA=-Werror", "--file"])
                .arg(root().join("examples/c-archive/Makefile"))
                .arg(define("CLANG", &Toolchain::clang()))
                .arg(define("SDK", &root().join("sdk/c")))
                .arg(define("OUT", &out)));
        }
        Language::JavaScript => {
            // Build in a copy, to keep `node_modules` out of the source tree.
            for part in ["sdk/js", project] {
                copy(&root().join(part), &folder.path().join(part));
            }
            let packages = folder.path().join("node_modules");
            symlink(Toolchain::node_modules(), packages).expect("a link can be made");
            run(Command::new("node")
                .current_dir(folder.path().join(project))
                .arg(folder.path().join("sdk/js/build.mjs"))
                .arg("plugin.js")
                .arg(&out));
        }
        Language::Python => {
            run(Command::new(Toolchain::python())
                .current_dir(sources)
                .env("PYTHONDONTWRITEBYTECODE", "1")
                .arg(root().join("sdk/python/aedile_plugin/build.py"))
                .arg("plugin.py")
                .arg(&out));
        }
        Language::Rust => {
            run(Toolchain::cargo().current_dir(sources));
            out = guests().join("wasm32-unknown-unknown/release").join(file);
        }
    }
    fs::read(&out).expect("the build wrote a module").into()
}

/// Copy a folder; links are followed.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder can be made");
    for entry in fs::read_dir(from).expect("a folder") {
        let path = entry.expect("an entry").path();
        let to = to.join(path.file_name().expect("a name"));
        if path.ends_with("node_modules") {
            continue;
        } else if path.is_dir() {
            copy(&path, &to);
        } else {
            fs::copy(&path, &to).expect("a file can be copied");
        }
    }
}

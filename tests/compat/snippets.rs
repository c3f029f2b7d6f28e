//! Turns the manual's Rust blocks into modules, for the build scripts of both workspaces.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The manual, relative to the repository's root.
const MANUAL: [&str; 4] = ["README.md", "docs", "sdk/README.md", "sdk/rust/README.md"];

/// Whether a page's snippets use the host's crates. Those of all other pages use the plugin SDK.
pub(crate) fn is_about_embedding(page: &Path) -> bool {
    page.ends_with("embedding.md")
}

/// Writes `snippets.rs` to `OUT_DIR`, with a module for each block of the selected pages. A module
/// is named after its page and line. The block is the body of its function, which has this signature.
pub(crate) fn extract(is_selected: fn(&Path) -> bool, signature: &str) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = package.ancestors();
    let root = folders.find(|folder| folder.join("tests/compat").is_dir());
    let root = root.expect("the package is in the repository");

    let mut code = String::new();
    for part in MANUAL {
        let part = root.join(part);
        println!("cargo::rerun-if-changed={}", part.display());
        for page in pages(&part).iter().filter(|page| is_selected(page)) {
            let name = page.strip_prefix(root).expect("a page of the repository");
            let text = fs::read_to_string(page).expect("a readable page");
            code += &modules(&name.to_string_lossy(), &text, signature);
        }
    }
    assert!(!code.is_empty(), "no Rust block was found in {MANUAL:?}");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    fs::write(out.join("snippets.rs"), code).expect("OUT_DIR is writable");
}

/// The Markdown files at or below a path.
fn pages(path: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a readable folder") {
            found.extend(pages(&entry.expect("a readable entry").path()));
        }
    } else if path.extension().is_some_and(|ending| ending == "md") {
        found.push(path.to_owned());
    }
    found
}

fn modules(page: &str, text: &str, signature: &str) -> String {
    let name = page.replace(|char: char| !char.is_ascii_alphanumeric(), "_");
    let mut code = String::new();
    let mut lines = text.lines().map(str::trim_start).zip(1..);
    // A block with a title is a file of a project, which its page's test creates and builds.
    while let Some((_, number)) = lines.find(|(line, _)| *line == "```rust") {
        let block = lines.by_ref().map(|(line, _)| line);
        let block = Vec::from_iter(block.take_while(|line| *line != "```")).join("\n");
        let function = format!("{signature} {{\n{block}\nOk(())\n}}");
        let _ = writeln!(code, "mod {name}_{number} {{ use super::*;\n{function} }}");
    }
    code
}

//! Enforces the layering of the top-level modules of `aedile-runtime`, `aedile-backup` and `aedile-admin`.
//!
//! A module may import only from strictly lower layers, which also rules out cycles.
//! Test code is exempt, because it shares fixtures across layers.

use std::fs;
use std::path::{Path, PathBuf};

type Layers = &'static [&'static [&'static str]];

const RUNTIME: Layers = &[
    &["tasks"],
    &["source", "host"],
    &["scheduler"],
    &["node", "plan"],
];

const BACKUP: Layers = &[&["catalog"], &["archive"], &["admission"]];

const ADMIN: Layers = &[
    &[
        "assets",
        "connection_limit",
        "rate_limit",
        "write_timeout",
        "response",
        "field_schemas",
        "program",
    ],
    &["options", "cluster_cache", "feeds", "history"],
    &["run_searches"],
    &["state"],
    &["ready", "audience"],
    &["metrics"],
    &["middleware", "monitor"],
    &["openapi"],
    &["api"],
    &["server"],
    &["waiting", "simulation"],
];

/// The top-level module whose rules apply to a path.
fn owner<'a>(path: &[&'a str]) -> &'a str {
    path.first().unwrap_or(&"crate")
}

/// The length of the comment, string or character literal that `text` starts with.
fn skippable(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| Some(from + text[from..].find(end)? + end.len());
    if let Some(raw) = text.strip_prefix("br").or(text.strip_prefix('r')) {
        let body = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = &raw[..raw.len() - body.len() - 1];
        return through(text.len() - body.len(), &format!("\"{hashes}"));
    }
    match text.as_bytes() {
        [b'/', b'/', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', _, b'\'', ..] => Some(3),
        bytes @ [b'"', ..] => {
            let mut at = 1;
            while bytes[at] != b'"' {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            Some(at + 1)
        }
        _ => None,
    }
}

/// Splits source code into words, `::` and single punctuation characters.
fn tokenize(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        if let Some(length) = skippable(text) {
            text = &text[length..];
            continue;
        }
        let length = match text.find(|c: char| !c.is_alphanumeric() && c != '_') {
            Some(0) if text.starts_with("::") => 2,
            Some(0) => first.len_utf8(),
            end => end.unwrap_or(text.len()),
        };
        if !first.is_whitespace() {
            tokens.push(&text[..length]);
        }
        text = &text[length..];
    }
    tokens
}

/// Consumes a path or use tree relative to `base`, and collects the root names it reaches.
fn resolve<'a>(tokens: &mut &[&'a str], base: &[&'a str], roots: &mut Vec<&'a str>) {
    let mut path = base.to_vec();
    let head = tokens[0];
    *tokens = &tokens[1..];
    match head {
        "{" => {
            while tokens[0] != "}" {
                match tokens[0] {
                    "," => *tokens = &tokens[1..],
                    "as" => *tokens = &tokens[2..],
                    _ => resolve(tokens, base, roots),
                }
            }
            *tokens = &tokens[1..];
            return;
        }
        "crate" => path.clear(),
        "super" => path.truncate(base.len() - 1),
        "self" => {}
        name => path.push(name),
    }
    if tokens.first() == Some(&"::") {
        *tokens = &tokens[1..];
        resolve(tokens, &path, roots);
    } else {
        roots.push(owner(&path));
    }
}

/// The names in the crate root that `source`, the code of `module`, uses but must not.
/// Root re-exports are never allowed, because they hide the layer of an item.
fn violations<'a>(layers: Layers, module: &[&'a str], source: &'a str) -> Vec<&'a str> {
    let layer = |name: &str| layers.iter().position(|layer| layer.contains(&name));
    let name = owner(module);
    let own = layer(name).unwrap_or_else(|| panic!("add `{name}` to a layer"));
    let tokens = tokenize(source);
    let mut rest = tokens.as_slice();
    // One entry per open brace, with a name if it opens an inline module.
    let mut scopes: Vec<Option<&str>> = module.iter().copied().map(Some).collect();
    let mut roots = Vec::new();
    loop {
        match *rest {
            [] => break,
            ["mod", name, "{", ..] => {
                scopes.push(Some(name));
                rest = &rest[2..];
            }
            ["{", ..] => scopes.push(None),
            ["}", ..] => scopes.truncate(scopes.len() - 1),
            ["crate" | "super", "::" | "as", ..] => {
                let base: Vec<&str> = scopes.iter().copied().flatten().collect();
                if !base
                    .iter()
                    .any(|name| name.ends_with("tests") || *name == "testing")
                {
                    resolve(&mut rest, &base, &mut roots);
                    continue;
                }
            }
            _ => {}
        }
        rest = &rest[1..];
    }
    assert_eq!(
        scopes.len(),
        module.len(),
        "unbalanced braces in {module:?}"
    );
    roots.retain(|root| *root != name && layer(root).is_none_or(|other| other >= own));
    roots
}

fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).expect("readable directory");
    entries
        .flat_map(|entry| files(&entry.expect("readable entry").path()))
        .collect()
}

#[test]
fn modules_import_only_lower_layers() {
    check("host/runtime/src", RUNTIME);
    check("host/backup/src", BACKUP);
    check("host/admin/src", ADMIN);
}

fn check(folder: &str, layers: Layers) {
    let root = xtask::root().join(folder);
    let mut unvisited = layers.concat();
    let mut found = Vec::new();
    for file in files(&root) {
        let relative = file
            .strip_prefix(&root)
            .expect("below src")
            .to_string_lossy();
        let Some(stem) = relative.strip_suffix(".rs") else {
            continue;
        };
        let module: Vec<&str> = stem.split('/').filter(|name| *name != "mod").collect();
        if matches!(module[0], "lib" | "tests") {
            continue;
        }
        unvisited.retain(|name| *name != module[0]);
        let source = fs::read_to_string(&file).expect("readable source");
        for name in violations(layers, &module, &source) {
            found.push(format!("{relative} uses crate::{name}"));
        }
    }
    assert!(unvisited.is_empty(), "no such modules: {unvisited:?}");
    assert!(
        found.is_empty(),
        "import only from lower layers, and not through root re-exports: {found:#?}"
    );
}

#[test]
fn every_form_of_violation_is_detected() {
    for (source, name) in [
        ("use crate::node::Leader;", "node"),
        ("use crate::source::JobSet;", "source"),
        ("use crate::{tasks::{a, b as c}, plan::{self}};", "plan"),
        ("use super::super::node;", "node"),
        ("use super::{a, super::node};", "node"),
        ("mod inner { use super::super::super::node; }", "node"),
        ("fn f() { g('\"', \"//\", crate::node::h::<u8>()) }", "node"),
        ("mod tests { fn f() {} } use crate::node;", "node"),
        ("use crate::Runtime;", "Runtime"),
        ("use crate::*;", "*"),
        ("use crate as root;", "crate"),
    ] {
        assert_eq!(
            violations(RUNTIME, &["host", "view"], source),
            [name],
            "{source}"
        );
    }
}

#[test]
fn lower_layers_comments_strings_and_tests_are_allowed() {
    let source = r##"
        use crate::{tasks::TermTasks, host::notes};
        use super::node;
        // crate::node
        pub(crate) const TEXT: [&str; 2] = ["\" crate::node", r#"" crate::node"#];
        mod tests { use crate::node; }
    "##;
    assert_eq!(violations(RUNTIME, &["host", "view"], source), [""; 0]);
}

//! Tests by their names, as tables and pages have them.

use std::collections::BTreeMap;

use crate::{files, root, text};

/// The functions in all sources, each with the file that it is in.
#[derive(Debug)]
pub struct Functions(BTreeMap<String, String>);

impl Functions {
    /// Read the tree.
    ///
    /// # Panics
    /// If it cannot be read.
    #[must_use]
    pub fn read() -> Self {
        let mut found = BTreeMap::new();
        for folder in ["host", "plugins", "sdk/rust", "examples", "tests"] {
            if !root().join(folder).is_dir() {
                continue;
            }
            for path in files(folder) {
                if !path.ends_with(".rs") {
                    continue;
                }
                for line in text(&path).lines() {
                    if let Some(name) = function(line) {
                        found.entry(name.to_owned()).or_insert(path.clone());
                    }
                }
            }
        }
        Self(found)
    }

    /// The names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The file of a function.
    #[must_use]
    pub fn file(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Whether a name stands for a function: itself, or the beginning of some if
    /// it ends with `*`.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        match name.strip_suffix('*') {
            Some(beginning) => self.names().any(|name| name.starts_with(beginning)),
            None => self.0.contains_key(name),
        }
    }
}

/// The name in the line that begins a function.
fn function(line: &str) -> Option<&str> {
    let (before, rest) = line.split_once("fn ")?;
    let begins = before.trim().is_empty() || before.ends_with(' ');
    let end = rest.find(|char: char| !char.is_ascii_alphanumeric() && char != '_')?;
    (begins && !rest[..end].is_empty()).then(|| &rest[..end])
}

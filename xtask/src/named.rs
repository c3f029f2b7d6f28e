//! An index of function names, for checking references to tests.

use std::collections::BTreeSet;

use crate::{files, text};

/// The names of all Rust functions in the product and its tests.
#[derive(Debug)]
pub struct Functions(BTreeSet<String>);

impl Functions {
    /// Scans the repository.
    ///
    /// # Panics
    /// A source file cannot be read.
    #[must_use]
    pub fn read() -> Self {
        let folders = ["host", "plugins", "sdk/rust", "examples", "tests"];
        let paths = folders.into_iter().flat_map(files);
        let mut names = BTreeSet::new();
        for path in paths.filter(|path| path.ends_with(".rs")) {
            names.extend(text(&path).lines().filter_map(function).map(str::to_owned));
        }
        Self(names)
    }

    /// Iterates over the names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether a function has this name. A trailing `*` matches any suffix.
    #[must_use]
    pub fn has(&self, pattern: &str) -> bool {
        match pattern.strip_suffix('*') {
            Some(prefix) => self.names().any(|name| name.starts_with(prefix)),
            None => self.0.contains(pattern),
        }
    }
}

/// Returns the name of the function that this line declares.
fn function(line: &str) -> Option<&str> {
    let (before, rest) = line.split_once("fn ")?;
    let begins = before.trim().is_empty() || before.ends_with(' ');
    let end = rest.find(|char: char| !char.is_ascii_alphanumeric() && char != '_')?;
    (begins && !rest[..end].is_empty()).then(|| &rest[..end])
}

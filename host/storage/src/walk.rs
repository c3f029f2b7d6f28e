//! The files beneath a directory in the byte order of their keys.

use std::io::{self, ErrorKind};

use cap_std::fs::Dir;

use crate::Skipped;
use crate::keys::may_be_known;

/// A system directory at the root of ext filesystems. Only root can read it, and it holds
/// no objects.
const LOST_AND_FOUND: &str = "lost+found";

/// A resumable directory walk. Each directory is read once, on entry, so files added later
/// appear only in the next walk.
#[derive(Debug)]
pub(crate) struct Walk {
    prefix: String,
    /// The last key returned, or the key to start after.
    after: Option<String>,
    begun: bool,
    /// A stack of paths to visit. Directory paths end with a slash.
    ahead: Vec<String>,
    /// The entries seen so far that cannot be objects.
    pub(crate) skipped: Vec<Skipped>,
}

impl Walk {
    pub(crate) fn new(prefix: &str, after: Option<&str>) -> Self {
        Self {
            prefix: prefix.to_owned(),
            after: after.map(str::to_owned),
            begun: false,
            ahead: Vec::new(),
            skipped: Vec::new(),
        }
    }

    /// Whether a listing with these arguments can resume this walk.
    pub(crate) fn continues(&self, prefix: &str, after: Option<&str>) -> bool {
        after.is_some() && self.after.as_deref() == after && self.prefix == prefix
    }

    /// Returns the next key, or `None` at the end.
    ///
    /// # Errors
    /// Returns the unreadable path and its I/O error.
    pub(crate) fn next(&mut self, root: &Dir) -> Result<Option<String>, (String, io::Error)> {
        if !self.begun {
            self.begun = true;
            self.enter(root, "")?;
        }
        while let Some(path) = self.ahead.pop() {
            if path.ends_with('/') {
                self.enter(root, &path)?;
            } else {
                self.after = Some(path.clone());
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    fn enter(&mut self, root: &Dir, path: &str) -> Result<(), (String, io::Error)> {
        match self.children(root, path) {
            Ok(mut children) => {
                // In the order of the keys beneath: "a.b" before "a/b".
                children.sort_unstable_by(|a, b| b.cmp(a));
                self.ahead.append(&mut children);
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_empty() => Ok(()),
            // Such as a file server's `.snapshot`, which cannot hide an object.
            Err(_) if !may_be_known(path) => {
                self.skipped.push(Skipped::Unreadable);
                Ok(())
            }
            Err(error) => Err((path.to_owned(), error)),
        }
    }

    fn children(&mut self, root: &Dir, path: &str) -> io::Result<Vec<String>> {
        let entries = if path.is_empty() {
            root.entries()?
        } else {
            root.read_dir(path)?
        };
        let mut children = Vec::new();
        for entry in entries {
            let entry = entry?;
            let kind = match entry.file_type() {
                Ok(kind) => kind,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            if kind.is_symlink() {
                self.skipped.push(Skipped::Link);
                continue;
            }
            // A name that is not UTF-8 cannot be a key.
            let Ok(name) = entry.file_name().into_string() else {
                if kind.is_dir() {
                    self.skipped.push(Skipped::Directory);
                } else if let Ok(metadata) = entry.metadata() {
                    self.skipped.push(Skipped::File(metadata.len()));
                }
                continue;
            };
            if path.is_empty() && name == LOST_AND_FOUND {
                continue;
            }
            let child = if kind.is_dir() {
                format!("{path}{name}/")
            } else if kind.is_file() {
                format!("{path}{name}")
            } else {
                continue;
            };
            if self.wanted(&child) {
                children.push(child);
            }
        }
        Ok(children)
    }

    /// Whether a path is, or may contain, a requested key.
    fn wanted(&self, path: &str) -> bool {
        let is_dir = path.ends_with('/');
        let below_prefix =
            path.starts_with(&self.prefix) || (is_dir && self.prefix.starts_with(path));
        let ahead = match self.after.as_deref() {
            None => true,
            Some(after) => path > after || (is_dir && after.starts_with(path)),
        };
        below_prefix && ahead
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use cap_std::ambient_authority;
    use tempfile::TempDir;

    use super::*;

    const KEYS: [&str; 6] = ["a", "b/1", "b/2", "b/c/3", "bc/4", "d"];

    fn objects() -> (TempDir, Dir) {
        let around = TempDir::new().expect("a directory");
        for key in KEYS {
            let path = around.path().join(key);
            fs::create_dir_all(path.parent().expect("a parent")).expect("directories");
            fs::write(path, b"").expect("a file");
        }
        let root = Dir::open_ambient_dir(around.path(), ambient_authority()).expect("it opens");
        (around, root)
    }

    #[test]
    fn it_finds_what_was_asked_for_and_goes_on_from_there() {
        let (_around, root) = objects();
        for (prefix, after, found) in [
            ("", None, &KEYS[..]),
            ("", Some("b/2"), &KEYS[3..]),
            ("", Some("b/20"), &KEYS[3..]),
            ("b", None, &KEYS[1..5]),
            ("b/", None, &KEYS[1..4]),
            ("b/", Some("b/1"), &KEYS[2..4]),
            ("b/c/", Some("a"), &KEYS[3..4]),
            ("c", None, &[]),
        ] {
            let mut walk = Walk::new(prefix, after);
            for key in found {
                let next = walk.next(&root).expect("it can be read");
                assert_eq!(next.as_deref(), Some(*key), "{prefix} {after:?}");
                assert!(walk.continues(prefix, next.as_deref()));
                assert!(!walk.continues("x", next.as_deref()));
                assert!(!walk.continues(prefix, Some("x")));
            }
            assert_eq!(walk.next(&root).expect("it can be read"), None);
        }
        assert!(!Walk::new("", None).continues("", None), "it starts again");
        let walk = Walk::new("b/c", None);
        assert!(walk.wanted("b/") && !walk.wanted("bc/"), "it is not read");
    }

    #[test]
    fn deleted_entries_are_skipped_and_unreadable_ones_reported() {
        let (around, root) = objects();
        let path = |key: &str| around.path().join(key);
        let mut walk = Walk::new("", None);
        assert_eq!(walk.next(&root).expect("a key").as_deref(), Some("a"));
        fs::remove_dir_all(path("b")).expect("removed");
        assert_eq!(walk.next(&root).expect("a key").as_deref(), Some("bc/4"));

        let mut walk = Walk::new("", Some("a"));
        assert_eq!(walk.next(&root).expect("a key").as_deref(), Some("bc/4"));
        let mut walk = Walk::new("bc/", None);
        walk.begun = true;
        fs::write(path("10000000"), b"").expect("a file");
        walk.ahead.extend(["10000000/", "d/"].map(str::to_owned));
        let (reported, _) = walk.next(&root).expect_err("a file");
        assert_eq!(reported, "10000000/");
        assert_eq!(walk.skipped, [Skipped::Unreadable]);
    }
}

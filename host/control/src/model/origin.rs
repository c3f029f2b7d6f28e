//! Where a job's module comes from.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

const BUILTIN: &str = "built-in";
const BUILTIN_REVISION: &str = "built-in, revision ";
const REVISION: &str = "revision ";

/// Where a module comes from, or what has failed to load. Heartbeats have it as text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Origin {
    /// No module is loaded.
    #[default]
    None,
    /// The binary, with the settings of this revision if there is one.
    Builtin(Option<u64>),
    /// The store, as this revision says.
    Revision(u64),
    /// A module in a plugin directory.
    ModuleFile(String),
    /// A settings file, a directory, a dry run, or what a later release has written.
    Other(String),
}

impl Origin {
    /// A plugin directory, or a file in one.
    pub fn of_path(path: &Path) -> Self {
        Self::of_name(path.display().to_string())
    }

    fn of_name(name: String) -> Self {
        if name.ends_with(".wasm") {
            Self::ModuleFile(name)
        } else {
            Self::Other(name)
        }
    }

    /// The path, if this is a module in a plugin directory.
    pub fn module_file(&self) -> Option<&str> {
        match self {
            Self::ModuleFile(path) => Some(path),
            Self::None | Self::Builtin(_) | Self::Revision(_) | Self::Other(_) => None,
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => Ok(()),
            Self::Builtin(None) => f.write_str(BUILTIN),
            Self::Builtin(Some(number)) => write!(f, "{BUILTIN_REVISION}{number}"),
            Self::Revision(number) => write!(f, "{REVISION}{number}"),
            Self::ModuleFile(name) | Self::Other(name) => f.write_str(name),
        }
    }
}

impl From<Origin> for String {
    fn from(origin: Origin) -> Self {
        origin.to_string()
    }
}

impl From<String> for Origin {
    fn from(text: String) -> Self {
        if text.is_empty() {
            Self::None
        } else if text == BUILTIN {
            Self::Builtin(None)
        } else if let Some(number) = number_after(BUILTIN_REVISION, &text) {
            Self::Builtin(Some(number))
        } else if let Some(number) = number_after(REVISION, &text) {
            Self::Revision(number)
        } else {
            Self::of_name(text)
        }
    }
}

fn number_after(prefix: &str, text: &str) -> Option<u64> {
    text.strip_prefix(prefix)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_read_as_it_is_written() {
        for (origin, text) in [
            (Origin::None, ""),
            (Origin::Builtin(None), "built-in"),
            (Origin::Builtin(Some(2)), "built-in, revision 2"),
            (Origin::Revision(7), "revision 7"),
            (Origin::of_path("p/a.wasm".as_ref()), "p/a.wasm"),
            (Origin::of_path("p/a.toml".as_ref()), "p/a.toml"),
        ] {
            assert_eq!(origin.to_string(), text);
            assert_eq!(Origin::from(text.to_owned()), origin);
            assert_eq!(origin.module_file().is_some(), text == "p/a.wasm");
        }
    }
}

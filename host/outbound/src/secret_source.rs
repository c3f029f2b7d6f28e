//! Secrets that are read for each use, so that they can be rotated under a running node.
//!
//! Nothing here names a source: `env:$TOKEN`, expanded by a shell, is the secret itself.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use aedile_connect::{read_secret_file, secret_line, secret_text};

/// A file may be on a network mount.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a secret is.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Source {
    File(PathBuf),
    Variable(String),
    Literal(String),
}

impl Source {
    /// Parses `file:PATH` or `env:VARIABLE`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once(':').filter(|(_, rest)| !rest.is_empty())? {
            ("file", path) => Some(Self::File(path.into())),
            ("env", variable) => Some(Self::Variable(variable.to_owned())),
            _ => None,
        }
    }

    /// Takes a variable from `variables`, unless the process environment sets it.
    pub(crate) fn fall_back_to(&mut self, variables: &BTreeMap<String, String>) {
        if let Self::Variable(name) = &*self
            && let Some(value) = variables.get(name)
            && std::env::var_os(name).is_none_or(|value| value.is_empty())
        {
            *self = Self::Literal(value.clone());
        }
    }

    fn read(&self) -> Result<Vec<u8>, String> {
        match self {
            Self::File(path) => {
                read_secret_file(path).map_err(|error| format!("its file cannot be read: {error}"))
            }
            Self::Variable(name) if name.starts_with('$') => Err(
                "its environment variable is not set; write env:VARIABLE without `$`".to_owned(),
            ),
            Self::Variable(name) => Ok(std::env::var_os(name)
                .ok_or("its environment variable is not set")?
                .into_encoded_bytes()),
            Self::Literal(value) => Ok(value.clone().into_bytes()),
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::File(_) => "file:***",
            Self::Variable(_) => "env:***",
            Self::Literal(_) => "***",
        })
    }
}

/// A secret whose last valid value outlasts a file that is empty or invalid while it is rewritten.
/// The `Debug` of `T` must hide it.
#[derive(Debug)]
pub(crate) struct Rotating<T> {
    pub(crate) source: Source,
    last: Mutex<Option<T>>,
}

impl<T: Clone> Rotating<T> {
    pub(crate) fn new(source: Source) -> Self {
        Self {
            source,
            last: Mutex::default(),
        }
    }

    /// Reads a value of one line. `service` says in a warning what it is for. Blocks.
    pub(crate) fn read(
        &self,
        service: impl fmt::Display,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, String> {
        self.read_text(service, |text| parse(secret_line(text)?))
    }

    /// Like [`Self::read`], for a value that may have several lines.
    pub(crate) fn read_text(
        &self,
        service: impl fmt::Display,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, String> {
        let parsed = secret_text(&self.source.read()?).and_then(|text| parse(&text));
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        match (parsed, &*last) {
            (Ok(value), _) => Ok(last.insert(value).clone()),
            (Err(reason), Some(old)) => {
                tracing::warn!(%service, "keeping the previous value of a secret: {reason}");
                Ok(old.clone())
            }
            (Err(reason), None) => Err(reason),
        }
    }
}

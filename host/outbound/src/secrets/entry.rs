//! The settings of one named secret.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use aedile_control::node::pattern::JobPattern;
use aedile_control::{RuntimeError, is_name};

use crate::secret_source::Source;

/// The settings of one secret, as in the table `[secrets.NAME]` of `aedile.toml`.
///
/// Errors quote no value, because any may be the secret by mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretEntry {
    pub(super) name: String,
    pub(super) source: Source,
    pub(super) plugins: BTreeSet<JobPattern>,
}

impl SecretEntry {
    /// A secret that no plugin may read yet. The file is read for each use, not here.
    ///
    /// # Errors
    /// The name is malformed, or the path is empty.
    pub fn file(name: &str, path: impl Into<PathBuf>) -> Result<Self, RuntimeError> {
        let path = path.into();
        if path.as_os_str().is_empty() {
            return Err(invalid("file", "expected the path of a file"));
        }
        Self::new(name, Source::File(path))
    }

    /// Like [`Self::file`], for an environment variable.
    ///
    /// # Errors
    /// The name of the secret or of the variable is malformed.
    pub fn env(name: &str, variable: &str) -> Result<Self, RuntimeError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        if variable.is_empty() || !variable.chars().all(is_allowed) {
            let reason = "expected the name of a variable, such as API_KEY, without `$`";
            return Err(invalid("env", reason));
        }
        Self::new(name, Source::Variable(variable.to_owned()))
    }

    fn new(name: &str, source: Source) -> Result<Self, RuntimeError> {
        check_secret_name(name).map_err(|reason| invalid("secrets", &reason))?;
        Ok(Self {
            name: name.to_owned(),
            source,
            plugins: BTreeSet::new(),
        })
    }

    /// Sets the plugins that may read it: names and `NAME.*`, separated by commas.
    ///
    /// # Errors
    /// An item is malformed.
    pub fn with_plugins(mut self, plugins: &str) -> Result<Self, RuntimeError> {
        self.plugins =
            JobPattern::parse_list(plugins).map_err(|reason| invalid("plugins", &reason))?;
        Ok(self)
    }

    /// Takes its variable from `variables`, unless the process environment sets it.
    #[must_use]
    pub fn with_variables(mut self, variables: &BTreeMap<String, String>) -> Self {
        self.source.fall_back_to(variables);
        self
    }
}

/// Checks the name of a secret.
///
/// # Errors
/// Returns the rule for names.
pub fn check_secret_name(name: &str) -> Result<(), String> {
    if is_name(name) {
        return Ok(());
    }
    Err("a secret's name has 1 to 64 of a-z, 0-9 and `-`, and starts with a letter".to_owned())
}

fn invalid(option: &'static str, reason: &str) -> RuntimeError {
    let reason = reason.to_owned();
    RuntimeError::Option { option, reason }
}

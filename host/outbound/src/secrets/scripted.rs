//! The values that a plugin test gives to secrets.

use std::collections::BTreeMap;

use encoding_rs::UTF_8;

use super::{SecretValue, check_secret_name};

/// The values of `plugin test --test-secrets`, for code that cannot work with a stand-in.
#[derive(Clone, Debug, Default)]
pub struct TestSecrets(BTreeMap<String, SecretValue>);

impl TestSecrets {
    /// Parses a JSON object of strings by name.
    ///
    /// # Errors
    /// The file has another shape, or a name is malformed. The error quotes nothing.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let (json, _, is_malformed) = UTF_8.decode(file);
        if is_malformed {
            return Err("it is not UTF-8; save the file as UTF-8".to_owned());
        }
        let values: BTreeMap<String, String> = serde_json::from_str(&json)
            .map_err(|error| format!("line {}: expected a JSON object of strings", error.line()))?;
        let mut secrets = Self::default();
        for (name, value) in values {
            check_secret_name(&name)?;
            secrets
                .0
                .insert(name, SecretValue(value.trim_ascii().to_owned()));
        }
        Ok(secrets)
    }

    /// The value that the test gives this secret.
    pub fn get(&self, name: &str) -> Option<SecretValue> {
        self.0.get(name).cloned()
    }
}

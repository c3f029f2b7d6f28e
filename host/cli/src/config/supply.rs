//! Settings of signatures and registries.

use std::path::PathBuf;

use aedile_supply::{Credentials, RegistryOptions, Trust, TrustedKeys};

use super::{Config, ConfigError};
use crate::settings;

impl Config {
    /// The trusted signing keys. With any, a signature is required by default.
    pub(crate) fn trust(&self) -> Result<Trust, ConfigError> {
        let text = self.text(settings::TRUSTED_KEYS).unwrap_or_default();
        let keys = TrustedKeys::parse(text)
            .map_err(|error| self.invalid(settings::TRUSTED_KEYS, with_cause(&error)))?;
        let required = match self.text(settings::REQUIRE_SIGNATURE) {
            Some(_) => self.switch(settings::REQUIRE_SIGNATURE)?,
            None => !keys.is_empty(),
        };
        Trust::new(keys, required)
            .map_err(|error| self.invalid(settings::REQUIRE_SIGNATURE, error.to_string()))
    }

    /// Options for connecting to an OCI registry.
    pub(crate) fn registry(&self) -> Result<RegistryOptions, ConfigError> {
        let user = self.text(settings::REGISTRY_USER);
        let password = self.text(settings::REGISTRY_PASSWORD);
        let credentials = match (user, password) {
            (Some(user), Some(password)) => Some(Credentials {
                user: user.to_owned(),
                password: password.to_owned(),
            }),
            (None, None) => None,
            (Some(_), None) => {
                return Err(ConfigError::Missing {
                    setting: settings::REGISTRY_PASSWORD,
                });
            }
            (None, Some(_)) => {
                return Err(ConfigError::Missing {
                    setting: settings::REGISTRY_USER,
                });
            }
        };
        Ok(RegistryOptions {
            plain_http: self.switch(settings::PLAIN_HTTP)?,
            credentials,
            docker_config: docker_config(),
            ..RegistryOptions::default()
        })
    }
}

/// The file in which `docker login` saves credentials.
fn docker_config() -> Option<PathBuf> {
    let folder = match std::env::var_os("DOCKER_CONFIG").filter(|path| !path.is_empty()) {
        Some(path) => PathBuf::from(path),
        None => PathBuf::from(std::env::var_os("HOME")?).join(".docker"),
    };
    Some(folder.join("config.json"))
}

/// Formats an error and its cause on one line.
fn with_cause(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

//! The settings of PicoMQ's API.

use std::fs::File;
use std::io::Read as _;

use aedile_control::RuntimeError;
use aedile_outbound::PicomqApi;

use super::{Config, ConfigError};
use crate::settings;

/// Several times the size of a system's whole bundle.
const MAX_CA_BYTES: u64 = 1 << 20;

impl Config {
    /// A client, if a URL is set.
    pub(crate) fn picomq(&self) -> Result<Option<PicomqApi>, ConfigError> {
        let token = self.text(settings::PICOMQ_TOKEN);
        let ca = self.text(settings::PICOMQ_CA);
        let Some(url) = self.text(settings::PICOMQ_URL) else {
            return match token.or(ca) {
                Some(_) => Err(self.missing(settings::PICOMQ_URL)),
                None => Ok(None),
            };
        };
        let ca = ca.map(read_certificates).transpose();
        let ca = ca.map_err(|reason| self.invalid(settings::PICOMQ_CA, reason))?;
        let api = PicomqApi::with_ca(url, token, ca.as_deref()).map_err(|error| {
            let setting = match error {
                RuntimeError::Option {
                    option: "picomq-ca",
                    ..
                } => settings::PICOMQ_CA,
                _ => settings::PICOMQ_URL,
            };
            self.invalid(setting, error.to_string())
        })?;
        Ok(Some(api))
    }
}

fn read_certificates(path: &str) -> Result<Vec<u8>, String> {
    let mut pem = Vec::new();
    let size = File::open(path)
        .and_then(|file| file.take(MAX_CA_BYTES + 1).read_to_end(&mut pem))
        .map_err(|error| format!("cannot read `{path}`: {error}"))?;
    if size as u64 > MAX_CA_BYTES {
        return Err(format!("`{path}` is larger than 1 MiB"));
    }
    Ok(pem)
}

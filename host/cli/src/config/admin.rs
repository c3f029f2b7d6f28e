//! The settings of the admin listener.

use std::io::ErrorKind;
use std::net::SocketAddr;

use aedile_admin::{AdminOptions, Program, Token};

use super::{Config, ConfigError};
use crate::{secrets, settings};

/// The admin listener as configured.
#[derive(Debug)]
pub(crate) struct Admin {
    pub(crate) options: AdminOptions,
    /// Whether the address was set explicitly, in which case failing to bind it is an
    /// error.
    pub(crate) named: bool,
}

impl Config {
    /// The admin listener; none if it is off.
    pub(crate) fn admin(&self) -> Result<Option<Admin>, ConfigError> {
        let Some(listen) = self.admin_address()? else {
            return Ok(None);
        };
        let options = AdminOptions {
            listen,
            token: self.admin_token()?,
            program: self.program(),
            ..AdminOptions::default()
        };
        options
            .validate()
            .map_err(|error| self.invalid(settings::ADMIN, error.to_string()))?;
        Ok(Some(Admin {
            options,
            named: self.text(settings::ADMIN).is_some(),
        }))
    }

    /// This executable with the node's current settings, unaffected by later edits to the
    /// file.
    fn program(&self) -> Option<Program> {
        let path = super::machine::own_executable()?;
        // These apply only to the current command.
        let own = [
            settings::JSON,
            settings::LOG_LEVEL,
            settings::UNTIL_IDLE,
            settings::WAIT,
        ];
        let given = settings::ALL
            .iter()
            .filter(|setting| !own.contains(setting));
        let variables = given.filter_map(|setting| {
            let text = self.text(*setting)?;
            Some((setting.env, text.to_owned()))
        });
        let warnings = (settings::LOG_LEVEL.env, "warn".to_owned());
        let program = Program::new(path, variables.chain([warnings]).collect());
        // These set databases and secrets, or hold a secret that `env:` refers to.
        Some(program.inheriting(super::other_variables()))
    }

    /// The listen address, or `None` if the listener is disabled.
    pub(crate) fn admin_address(&self) -> Result<Option<SocketAddr>, ConfigError> {
        match self.text(settings::ADMIN) {
            None => Ok(Some(AdminOptions::default().listen)),
            Some(text) if aedile_engine::value::boolean(text) == Ok(false) => Ok(None),
            Some(text) => text.parse().map(Some).map_err(|_| {
                self.invalid(
                    settings::ADMIN,
                    format!(
                        "`{text}` is not an address: use an IP address and port, such as \
                     127.0.0.1:7460, or off"
                    ),
                )
            }),
        }
    }

    /// The admin API token, if configured.
    pub(crate) fn admin_token(&self) -> Result<Option<Token>, ConfigError> {
        if let Some(text) = self.text(settings::ADMIN_TOKEN) {
            let token = Token::new(text);
            return token
                .map(Some)
                .map_err(|error| self.invalid(settings::ADMIN_TOKEN, error.to_string()));
        }
        let Some(path) = self.text(settings::ADMIN_TOKEN_FILE) else {
            return Ok(None);
        };
        let wrong = |reason: String| {
            let reason = format!("{path}: {reason}");
            self.invalid(settings::ADMIN_TOKEN_FILE, reason)
        };
        let text = aedile_supply::file::read_text(path.as_ref()).map_err(|error| {
            wrong(match error.kind() {
                // Common under the systemd unit, whose user owns no files.
                ErrorKind::PermissionDenied => format!(
                    "{error}: make the file readable by the user that runs Aedile, or set {} \
                     instead",
                    settings::ADMIN_TOKEN.env
                ),
                _ => error.to_string(),
            })
        })?;
        let line = text.lines().next().unwrap_or_default().trim();
        secrets::register(line);
        let token = Token::new(line).map_err(|error| wrong(error.to_string()))?;
        Ok(Some(token))
    }
}

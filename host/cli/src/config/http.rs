//! The settings of the plugins' HTTP requests.

use aedile_outbound::{HttpAccess, HttpProxy, set_http_proxy};

use super::{Config, ConfigError};
use crate::settings;

impl Config {
    pub(super) fn http(&self) -> Result<HttpAccess, ConfigError> {
        let mut access = HttpAccess::default();
        let entries = self.text(settings::HTTP_ALLOW).unwrap_or_default();
        for entry in entries.split(',').filter(|entry| !entry.trim().is_empty()) {
            let allowed = access.allow(entry);
            allowed.map_err(|error| self.invalid(settings::HTTP_ALLOW, error.to_string()))?;
        }
        set_http_proxy(&mut access, self.http_proxy()?);
        // The commands that use the listener report an invalid address.
        if let Ok(Some(address)) = self.admin_address() {
            access.protect_admin(address);
        }
        Ok(access)
    }

    pub(crate) fn http_proxy(&self) -> Result<HttpProxy, ConfigError> {
        let variable = |name: &str| {
            let value = std::env::var(name).ok().filter(|value| !value.is_empty());
            value.or_else(|| self.variables.0.get(name).cloned())
        };
        let mut proxy = HttpProxy::new(self.text(settings::HTTP_PROXY), variable)
            .map_err(|reason| self.invalid(settings::HTTP_PROXY, reason))?;
        proxy
            .except(self.text(settings::HTTP_PROXY_EXCEPT).unwrap_or_default())
            .map_err(|reason| self.invalid(settings::HTTP_PROXY_EXCEPT, reason))?;
        Ok(proxy)
    }
}

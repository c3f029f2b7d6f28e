//! The `secrets` interface.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::secrets::Host;
use crate::run::context::Context;

impl Host for Context {
    async fn get(&mut self, name: String) -> Returned<String> {
        let reply = self
            .request("secrets.get", |host| host.secret(name))
            .await?;
        self.update_mask();
        if let Ok(value) = &reply
            && value.len() > self.limits.host_call_bytes
        {
            return Err(self.too_large("the secret", value.len()).into());
        }
        Ok(reply)
    }
}

impl Context {
    /// Adds the tokens in the job's configuration to the mask. A database's error can quote one.
    pub(crate) fn mask_configuration(&mut self) {
        let config = serde_json::from_str(&self.input.config).unwrap_or_default();
        for token in crate::credentials::tokens(&config) {
            self.mask.add(token);
        }
    }

    /// Adds the host's new secrets to the mask.
    pub(crate) fn update_mask(&mut self) {
        let Some(host) = &mut self.host else { return };
        for secret in host.take_secrets_to_mask() {
            self.mask.add(&secret);
        }
    }
}

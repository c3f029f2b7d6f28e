//! Implements the `secrets` interface.

use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_engine::wit::{CallError, ErrorKind};
use aedile_engine::{Fatal, Reply};
use aedile_guard::Item;
use aedile_guard::backend::{Backend, Dry, Effect, Evidence, fingerprint};
use aedile_outbound::check_secret_name;
use aedile_outbound::secrets::{ListedSecret, SecretValue};
use futures_util::future::join_all;

use super::PluginHost;
use super::notes::{CallRecord, Impact};
use super::outside::{DryAnswer, Needs, Returned, Service};

/// The name of a read in plans, metrics and the run history.
const SECRET_READ: &str = "SecretRead";

impl<B: Backend> PluginHost<B> {
    /// Masks the plugin's secrets from the start of the tick. It can come across one without asking
    /// for it, in a response or in what an earlier tick has stored.
    pub(crate) async fn mask_listed_secrets(&mut self) {
        let (backend, services) = (&self.guards.backend, &self.guards.services);
        let listed = services.secrets.listed_for(&self.plugin);
        if !backend.is_dry_run() {
            // A failure is reported if the plugin asks for that secret.
            join_all(listed.iter().map(|secret| secret.read(backend.clock()))).await;
            let of_origins = services.http.secrets_of(&self.plugin, backend.clock());
            self.secrets_to_mask.extend(of_origins.await);
        }
        self.secrets_to_mask
            .extend(listed.iter().flat_map(ListedSecret::recent));
    }

    pub(super) async fn read_secret(&mut self, name: String) -> Reply<String> {
        let stand_in = stand_in(&name);
        let reply = self.call_service(&mut Secrets, name).await?;
        let real = reply.iter().filter(|value| **value != stand_in);
        self.secrets_to_mask.extend(real.cloned());
        Ok(reply.map(|value| value.0))
    }

    fn listed_secret(&self, name: &str) -> Result<ListedSecret, CallError> {
        let plugin = &*self.plugin;
        let listed = self.guards.services.secrets.listed_for(plugin);
        if let Some(secret) = listed.iter().find(|secret| secret.name == name) {
            return Ok(secret.clone());
        }
        let names = listed
            .into_iter()
            .map(|secret| secret.name)
            .collect::<Vec<_>>()
            .join(", ");
        let names = if names.is_empty() { "none" } else { &names };
        let message = format!(
            "the secret `{name}` is not listed for this job (listed: {names}); to allow it, add \
             \"{plugin}\" to `plugins` in [secrets.{name}] on every node"
        );
        Err(CallError::new(ErrorKind::NotConfigured, message))
    }
}

fn stand_in(name: &str) -> SecretValue {
    SecretValue(format!("dry-run-secret-{name}"))
}

struct Secrets;

impl Service for Secrets {
    type Request = String;
    type Checked = String;
    type Response = SecretValue;
    type Error = CallError;

    fn check<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        name: String,
    ) -> Result<String, CallError> {
        check_secret_name(&name)
            .map_err(|rule| CallError::new(ErrorKind::InvalidArgument, rule))?;
        if !host.guards.assumptions.has_secrets {
            host.listed_secret(&name)?;
        }
        Ok(name)
    }

    fn needs(_: &String) -> Needs {
        Needs::Lease
    }

    async fn send<B: Backend>(&mut self, host: &PluginHost<B>, name: String) -> Reply<SecretValue> {
        let unavailable = |reason| CallError::new(ErrorKind::Unavailable, reason);
        Ok(match host.listed_secret(&name) {
            Ok(secret) => secret
                .read(host.guards.backend.clock())
                .await
                .map_err(unavailable),
            Err(error) => Err(error),
        })
    }

    /// Answers with a test's own value, or else with the stand-in.
    async fn simulate<B: Backend>(
        &mut self,
        _: &PluginHost<B>,
        dry: &Dry,
        name: String,
    ) -> Result<DryAnswer<Returned<Self>>, Fatal> {
        let (value, evidence) = match dry.secrets().get(&name) {
            Some(value) => (value, Evidence::None),
            None => {
                let reason = if dry.is_test() {
                    "a secret was a stand-in; `plugin test --test-secrets` gives it a value"
                } else {
                    "a dry run gets a stand-in for every secret"
                };
                let gap = NotExercised::new(DataSource::Secrets, reason);
                (
                    stand_in(&name),
                    Evidence::Invented(gap, fingerprint(name.as_bytes())),
                )
            }
        };
        Ok(DryAnswer {
            result: Ok(value),
            effect: Some(Effect::new(SECRET_READ, name)),
            evidence,
        })
    }

    async fn refuse(&mut self, reason: String) -> CallError {
        CallError::new(ErrorKind::Unavailable, reason)
    }

    fn entries(&mut self, result: Option<&Returned<Self>>) -> impl Iterator<Item = CallRecord> {
        std::iter::once(match result {
            Some(Ok(_)) => CallRecord::new(SECRET_READ, Item::APPLIED, Impact::None),
            _ => CallRecord::new(SECRET_READ, Item::REJECTED, Impact::Failure),
        })
    }
}

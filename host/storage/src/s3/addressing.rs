//! Chooses between `host/bucket` and `bucket.host` when the URI allows both.
//!
//! In the wrong style a service answers 404, which would make every object look absent.
//! So a listing must identify the style before any other request is sent.

use std::time::Duration;

use object_store::list::PaginatedListOptions;

use super::S3Store;
use crate::StorageError;
use crate::clients::Clients;

impl S3Store {
    /// The clients that reach the bucket.
    pub(super) async fn clients(&self) -> Result<&Clients, StorageError> {
        let preferred = &self.routes.preferred;
        let Some(fallback) = &self.routes.fallback else {
            return Ok(preferred);
        };
        let route = |use_fallback: &bool| if *use_fallback { fallback } else { preferred };
        if let Some(known) = self.use_fallback.get() {
            return Ok(route(known));
        }
        let one_key = || PaginatedListOptions {
            max_keys: Some(1),
            ..PaginatedListOptions::default()
        };
        let Err((error, first)) = self.page(preferred, "", one_key()).await else {
            return Ok(route(self.use_fallback.get_or_init(|| false)));
        };
        let Err((_, second)) = self.page(fallback, "", one_key()).await else {
            return Ok(route(self.use_fallback.get_or_init(|| true)));
        };
        // Credentials that only upload modules need not be allowed to list. A denial is
        // weaker evidence than a listing, so it is not remembered.
        [(preferred, first), (fallback, second)]
            .into_iter()
            .find_map(|(clients, refusal)| (refusal?.code == "AccessDenied").then_some(clients))
            .ok_or(error)
    }

    /// Like [`Self::clients`], with a time limit. Also returns the remaining time.
    pub(super) async fn clients_within(
        &self,
        limit: Duration,
    ) -> Result<(&Clients, Duration), String> {
        if self.routes.fallback.is_none() {
            return Ok((&self.routes.preferred, limit));
        }
        let deadline = self.clock.boot() + limit;
        let clients = self
            .clock
            .timeout(limit, self.clients())
            .await
            .map_err(|elapsed| elapsed.to_string())?
            .map_err(|error| error.to_string())?;
        match deadline.since(self.clock.boot()) {
            Duration::ZERO => Err("timed out locating the bucket".to_owned()),
            left => Ok((clients, left)),
        }
    }
}

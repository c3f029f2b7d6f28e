//! Signs and sends requests for operations that the client library does not offer.
//!
//! The signature goes in a header, as for all other requests: bucket policies can deny
//! presigned URLs.

use std::time::Duration;

use aedile_clock::UnixMillis;
use bytes::Bytes;
use object_store::aws::{AmazonS3, AwsAuthorizer};
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::path::Path;
use object_store::signer::Signer as _;
use reqwest::Method;
use url::form_urlencoded::Serializer;

use super::S3Store;
use crate::StorageError;
use crate::response::ErrorResponse;
use crate::wire::{bounded, retry_delay};

/// The response body and the store's time, or a failure with the service's error document.
pub(super) type Reply = Result<(Bytes, Option<UnixMillis>), (StorageError, Option<ErrorResponse>)>;

impl S3Store {
    /// Sends a request. Only reads are retried. An empty `key` addresses the bucket.
    pub(super) async fn signed(
        &self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        max_bytes: usize,
    ) -> Reply {
        let clients = self.clients().await.map_err(|error| (error, None))?;
        let exchange = || async {
            let request = self.sign(&clients.reader, &method, key, query).await?;
            let response = self.routes.plain.execute(request).await.map_err(generic)?;
            if !response.status().is_success() {
                return Err(generic(response.status().to_string()));
            }
            bounded(response.into_body(), max_bytes)
                .await
                .map_err(generic)
        };
        let deadline = self.clock.boot() + self.request_timeout;
        let mut retries = 0;
        loop {
            let left = deadline.since(self.clock.boot());
            let limit = if retries == 0 {
                self.request_timeout
            } else {
                left
            };
            let failure = match self.request_within(limit, exchange()).await {
                Ok((body, record)) => return Ok((body, record.date_ms.map(UnixMillis))),
                Err(failure) => failure,
            };
            let resume = self.clock.boot() + retry_delay(retries);
            let may_retry = method.is_safe() && retries < self.read_retries && resume < deadline;
            if !may_retry || !failure.0.is_temporary() {
                return Err(failure);
            }
            self.clock.sleep_until(resume).await;
            retries += 1;
        }
    }

    async fn sign(
        &self,
        client: &AmazonS3,
        method: &Method,
        key: &str,
        query: &[(&str, &str)],
    ) -> object_store::Result<HttpRequest> {
        let path = Path::parse(key)?;
        if path.as_ref() != key {
            return Err(generic(
                "a key that starts or ends with `/` cannot be addressed",
            ));
        }
        // The library reveals a key's address only as a presigned URL.
        let mut url = client
            .signed_url(method.clone(), &path, Duration::from_secs(1))
            .await?;
        let query = Serializer::new(String::new()).extend_pairs(query).finish();
        url.set_query(Some(&query.replace('+', "%20")));
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = method.clone();
        *request.uri_mut() = url.as_str().parse().map_err(generic)?;
        let credential = client.credentials().get_credential().await?;
        AwsAuthorizer::new(&credential, "s3", &self.routes.region)
            .with_request_payer(self.routes.request_payer)
            .try_authorize(&mut request, None)?;
        Ok(request)
    }
}

fn generic(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic {
        store: "S3",
        source: source.into(),
    }
}

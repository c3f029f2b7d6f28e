//! Presigned requests, for operations that the client library does not offer.

use std::time::Duration;

use aedile_clock::UnixMillis;
use bytes::Bytes;
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::path::Path;
use object_store::signer::{SignedUrlOptions, Signer as _};
use reqwest::Method;

use super::S3Store;
use crate::StorageError;
use crate::response::ErrorResponse;
use crate::wire::bounded;

/// Lifetime of a signature.
const SIGNED_FOR: Duration = Duration::from_secs(300);

impl S3Store {
    /// Sends one request without retries, and returns the response body and the store's time.
    /// An empty `key` addresses the bucket.
    pub(super) async fn signed(
        &self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        max_bytes: usize,
    ) -> Result<(Bytes, Option<UnixMillis>), (StorageError, Option<ErrorResponse>)> {
        let clients = self.clients().await.map_err(|error| (error, None))?;
        let exchange = async {
            let options = SignedUrlOptions::new().with_query(query.iter().copied());
            let url = clients
                .reader
                .signed_url_opts(method.clone(), &Path::parse(key)?, SIGNED_FOR, &options)
                .await?;
            let mut request = HttpRequest::new(HttpRequestBody::empty());
            *request.method_mut() = method;
            *request.uri_mut() = url
                .as_str()
                .parse()
                .map_err(|_| generic("the presigned URL is invalid"))?;
            let response = self.routes.plain.execute(request).await.map_err(generic)?;
            if !response.status().is_success() {
                return Err(generic(response.status().to_string()));
            }
            bounded(response.into_body(), max_bytes)
                .await
                .map_err(generic)
        };
        let (body, record) = self.request(exchange).await?;
        Ok((body, record.date_ms.map(UnixMillis)))
    }
}

fn generic(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic {
        store: "S3",
        source: source.into(),
    }
}

//! Store configuration.

use std::fmt;
use std::num::NonZeroU32;
use std::time::Duration;

use object_store::client::HttpClient;

use crate::StorageError;

/// Credentials for an S3 service.
#[derive(Clone)]
pub struct Credentials {
    /// The access key's id.
    pub access_key_id: String,
    /// The secret access key; never shown.
    pub secret_access_key: String,
    /// The session token of temporary credentials; never shown.
    pub session_token: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

/// Concurrency, timeouts and credentials for a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Maximum concurrent S3 bulk deletes or filesystem workers, 1 to 256. High values can
    /// cause throttling.
    pub concurrency: usize,
    /// Maximum concurrent single-object requests (S3 only), 1 to 1024.
    pub single_concurrency: usize,
    /// Keys in a bulk delete, 1 to 1000.
    pub chunk: usize,
    /// Maximum objects deleted per second, across all calls. `None` sets no fixed limit.
    pub keys_per_second: Option<NonZeroU32>,
    /// Timeout for one request, including connecting.
    pub request_timeout: Duration,
    /// Timeout for connecting.
    pub connect_timeout: Duration,
    /// Maximum retries of a read, within `request_timeout`. Retrying a failed delete is up
    /// to the caller.
    pub read_retries: usize,
    /// Maximum size of a composite's link list, in bytes.
    pub link_list_bytes: u64,
    /// Explicit S3 credentials. `None` uses the `AWS_*` variables, the AWS profile or the
    /// machine's role.
    pub credentials: Option<Credentials>,
    /// A custom HTTP client for S3 requests. `None` uses the default client.
    pub http: Option<HttpClient>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            concurrency: 10,
            single_concurrency: 32,
            chunk: 1000,
            keys_per_second: None,
            request_timeout: Duration::from_secs(15),
            connect_timeout: Duration::from_secs(5),
            read_retries: 2,
            link_list_bytes: 16 << 20,
            credentials: None,
            http: None,
        }
    }
}

impl StoreOptions {
    /// Checks that every option is in range.
    ///
    /// # Errors
    /// Returns [`StorageError::BadOption`] for the first invalid option.
    pub fn validate(&self) -> Result<(), StorageError> {
        let checks = [
            (
                "concurrency",
                (1..=256).contains(&self.concurrency),
                "1 to 256",
            ),
            (
                "single_concurrency",
                (1..=1024).contains(&self.single_concurrency),
                "1 to 1024",
            ),
            ("chunk", (1..=1000).contains(&self.chunk), "1 to 1000 keys"),
            (
                "request_timeout",
                !self.request_timeout.is_zero(),
                "longer than 0",
            ),
            (
                "connect_timeout",
                !self.connect_timeout.is_zero(),
                "longer than 0",
            ),
        ];
        match checks.into_iter().find(|(_, good, _)| !good) {
            None => Ok(()),
            Some((option, _, range)) => Err(StorageError::BadOption {
                option,
                reason: format!("expected {range}"),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_out_of_range_is_named() {
        assert!(StoreOptions::default().validate().is_ok());
        let options = StoreOptions {
            chunk: 1001,
            ..StoreOptions::default()
        };
        let error = options.validate().expect_err("too many").to_string();
        assert_eq!(error, "storage option chunk: expected 1 to 1000 keys");
    }

    #[test]
    fn secrets_are_not_shown() {
        let options = StoreOptions {
            credentials: Some(Credentials {
                access_key_id: "AKIA".into(),
                secret_access_key: "hunter2".into(),
                session_token: Some("hunter3".into()),
            }),
            ..StoreOptions::default()
        };
        assert!(!format!("{options:?}").contains("hunter"));
    }
}

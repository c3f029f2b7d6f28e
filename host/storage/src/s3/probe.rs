//! Probes a bucket's settings and capabilities before anything is deleted.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use object_store::ObjectStore as _;
use object_store::path::Path;
use quick_xml::de::from_reader;
use reqwest::Method;
use serde::Deserialize;

use super::S3Store;
use crate::response::{ErrorResponse, KeyResult, line, root};
use crate::wire::{Response, recorded};
use crate::{DeleteAccess, DeleteOutcome, Found, StorageError, StoreProbe, Versioning};

/// A reserved key that never exists, deleted to test for bulk delete support.
const PROBE_KEY: &str = "aedile/probe/bulk-delete";

/// PicoMQ's "no object" id. Its key never exists but falls under the same policy as data.
const UNUSED_ID: u64 = u64::MAX;

/// Maximum response size, in bytes.
const LIMIT: usize = 64 << 10;

/// How long the versioning setting is cached.
const VERSIONING_TTL: Duration = Duration::from_secs(60);
/// Time limit for refreshing it, which the cleaner waits for.
const VERSIONING_TIMEOUT: Duration = Duration::from_secs(2);

/// The relevant fields of the versioning and Object Lock documents.
#[derive(Debug, Deserialize)]
struct Setting {
    #[serde(rename = "Status")]
    status: Option<String>,
    #[serde(rename = "ObjectLockEnabled")]
    lock: Option<String>,
}

/// Why a setting could not be read.
enum Failure {
    Refused(ErrorResponse),
    Other(String),
}

impl Failure {
    fn text(&self) -> String {
        match self {
            Self::Refused(refusal) => refusal.text(),
            Self::Other(text) => line(text),
        }
    }
}

impl S3Store {
    pub(crate) async fn probe(&self) -> StoreProbe {
        let (versioning, object_lock) = self.settings().await;
        self.cache_versioning(versioning.clone());
        // The caller reports the result, so skip the warning.
        if versioning == Versioning::On {
            self.versioned.store(true, Ordering::Relaxed);
        }
        let bulk_delete = match versioning {
            // In a versioned bucket, even deleting a missing key leaves a marker.
            Versioning::On | Versioning::Suspended => {
                Found::Unknown("not tested, because that would leave a delete marker".into())
            }
            Versioning::Off | Versioning::Unknown(_) => self.probe_bulk_delete().await,
        };
        StoreProbe {
            bulk_delete,
            versioning,
            object_lock,
        }
    }

    pub(crate) async fn preflight(&self) -> (StoreProbe, DeleteAccess) {
        let (versioning, object_lock) = self.settings().await;
        let (bulk_delete, access) = if versioning == Versioning::Off {
            let access = match self.delete_one(UNUSED_ID, self.request_timeout).await {
                DeleteOutcome::Deleted | DeleteOutcome::Absent => DeleteAccess::Allowed,
                DeleteOutcome::Denied(reason) => DeleteAccess::Denied(reason),
                DeleteOutcome::Retry(reason) => DeleteAccess::Unverified(reason),
                DeleteOutcome::Throttled | DeleteOutcome::NotSent => {
                    DeleteAccess::Unverified("the service throttled the request".to_owned())
                }
            };
            (self.probe_bulk_delete().await, access)
        } else {
            let reason = "a test could leave a delete marker";
            (
                Found::Unknown(reason.to_owned()),
                DeleteAccess::Unverified(reason.to_owned()),
            )
        };
        (
            StoreProbe {
                bulk_delete,
                versioning,
                object_lock,
            },
            access,
        )
    }

    /// Versioning and object lock. Directory buckets support neither.
    async fn settings(&self) -> (Versioning, Found) {
        if self.routes.express {
            return (Versioning::Off, Found::No);
        }
        tokio::join!(self.versioning(), self.object_lock())
    }

    pub(crate) async fn deletes_free_space(&self) -> bool {
        if self.versioned() || self.routes.express {
            return !self.versioned();
        }
        let cached = self
            .last_versioning
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let versioning = match cached {
            Some((known, at)) if self.clock.boot().since(at) < VERSIONING_TTL => known,
            _ => {
                let read = self
                    .clock
                    .timeout(VERSIONING_TIMEOUT, self.versioning())
                    .await;
                self.cache_versioning(
                    read.unwrap_or_else(|late| Versioning::Unknown(late.to_string())),
                )
            }
        };
        match versioning {
            Versioning::Unknown(_) => {
                self.has_deleted.load(std::sync::atomic::Ordering::Relaxed) && !self.versioned()
            }
            known => known == Versioning::Off,
        }
    }

    /// Caches and returns the setting. A failed read keeps the previous value.
    fn cache_versioning(&self, read: Versioning) -> Versioning {
        let mut cached = self
            .last_versioning
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let versioning = match (read, cached.take()) {
            (Versioning::Unknown(_), Some((previous, _))) => previous,
            (read, _) => read,
        };
        *cached = Some((versioning.clone(), self.clock.boot()));
        versioning
    }

    async fn versioning(&self) -> Versioning {
        let asked = self
            .get_setting("versioning", "VersioningConfiguration")
            .await;
        match asked.as_ref().map(|setting| setting.status.as_deref()) {
            Ok(None | Some("")) => Versioning::Off,
            Ok(Some("Enabled")) => Versioning::On,
            Ok(Some("Suspended")) => Versioning::Suspended,
            Ok(Some(other)) => Versioning::Unknown(line(other)),
            Err(failure) => Versioning::Unknown(failure.text()),
        }
    }

    async fn object_lock(&self) -> Found {
        match self
            .get_setting("object-lock", "ObjectLockConfiguration")
            .await
        {
            Ok(setting) if setting.lock.as_deref() == Some("Enabled") => Found::Yes,
            Ok(_) => Found::No,
            Err(Failure::Refused(refusal))
                if refusal.code == "ObjectLockConfigurationNotFoundError" =>
            {
                Found::No
            }
            Err(failure) => Found::Unknown(failure.text()),
        }
    }

    /// Fetches one bucket setting.
    async fn get_setting(&self, setting: &str, document: &str) -> Result<Setting, Failure> {
        let response = self.signed(Method::GET, "", &[(setting, "")], LIMIT).await;
        let (body, _) = response.map_err(|failure| match failure {
            (_, Some(refusal)) => Failure::Refused(refusal),
            (
                StorageError::Unreachable { reason, .. }
                | StorageError::Denied { reason, .. }
                | StorageError::Failed { reason, .. },
                None,
            ) => Failure::Other(reason),
            (error, None) => Failure::Other(error.to_string()),
        })?;
        // A service that does not support the query may return a listing instead.
        match root(&body) {
            Some(root) if root == document => {}
            // Moto names the root element after the operation.
            Some(root) if root == "GetBucketVersioningResponse" && setting == "versioning" => {}
            root => {
                let root = root.unwrap_or_else(|| "a non-XML body".into());
                return Err(Failure::Other(format!(
                    "expected a {document} response, got {root}"
                )));
            }
        }
        from_reader(&body[..]).map_err(|error| Failure::Other(error.to_string()))
    }

    async fn probe_bulk_delete(&self) -> Found {
        let clients = match self.clients().await {
            Ok(clients) => clients,
            Err(error) => return Found::Unknown(error.to_string()),
        };
        let path = Path::from(PROBE_KEY);
        let request = clients
            .bulk
            .delete_stream(futures_util::stream::iter([Ok(path)]).boxed())
            .collect::<Vec<_>>();
        let (results, record) = recorded(self.clock.timeout(self.request_timeout, request)).await;
        let results = match results {
            Ok(results) => results,
            Err(elapsed) => return Found::Unknown(elapsed.to_string()),
        };
        self.learn(&record);
        match record.response {
            Some(Response::Bulk(answer)) => match answer.of([PROBE_KEY]).pop() {
                // A per-key error also proves that the operation is supported.
                Some(KeyResult::Deleted | KeyResult::Refused(_)) => Found::Yes,
                Some(KeyResult::Unreported) | None => {
                    Found::Unknown("the response omits the probe key".into())
                }
            },
            Some(Response::Refused(refusal)) if refusal.bulk_unsupported() => {
                self.bulk_unsupported.store(true, Ordering::Relaxed);
                Found::No
            }
            Some(Response::Refused(refusal)) => Found::Unknown(refusal.text()),
            Some(Response::Malformed(text) | Response::Failed { text, .. }) => Found::Unknown(text),
            Some(Response::Success | Response::Page(_)) | None => {
                let error = results.into_iter().find_map(Result::err);
                let text = error.map_or_else(|| "no response".into(), |error| error.to_string());
                Found::Unknown(line(&text))
            }
        }
    }
}

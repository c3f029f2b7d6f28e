//! The S3 requests for multipart uploads and object versions.

use std::time::Duration;

use aedile_clock::UnixMillis;
use bytes::Bytes;
use chrono::DateTime;
use futures_util::future::join_all;
use reqwest::Method;

use super::signed::Reply;
use super::{PAGE, S3Store};
use crate::page::elements;
use crate::response::{line, root};
use crate::wire::KEYS_LIMIT;
use crate::{
    DeleteOutcome, KeyKind, Leftover, LeftoverKind, LeftoverPage, ListMarker, StorageError,
    key_kind,
};

/// Maximum pages of one upload's parts. S3 allows 10,000 parts.
const PART_PAGES: usize = 100;

/// Uploads that are dated concurrently.
const DATING_CONCURRENCY: usize = 32;

/// The error code for an upload that has ended, or is in another bucket.
const NO_SUCH_UPLOAD: &str = "NoSuchUpload";

/// A read operation of the S3 API.
struct Operation {
    name: &'static str,
    /// The root element of its response.
    document: &'static str,
    permission: &'static str,
}

const UPLOADS: Operation = Operation {
    name: "ListMultipartUploads",
    document: "ListMultipartUploadsResult",
    permission: "s3:ListBucketMultipartUploads",
};
const PARTS: Operation = Operation {
    name: "ListParts",
    document: "ListPartsResult",
    permission: "s3:ListMultipartUploadParts",
};
const VERSIONS: Operation = Operation {
    name: "ListObjectVersions",
    document: "ListVersionsResult",
    permission: "s3:ListBucketVersions",
};
const VERSIONING: Operation = Operation {
    name: "GetBucketVersioning",
    document: "VersioningConfiguration",
    permission: "s3:GetBucketVersioning",
};

impl S3Store {
    pub(crate) fn is_express(&self) -> bool {
        self.routes.express
    }

    /// Returns the operation's response document and the store's time.
    async fn fetch(
        &self,
        operation: &Operation,
        key: &str,
        query: &[(&str, &str)],
    ) -> Result<(Bytes, Option<UnixMillis>), StorageError> {
        let reply = self.signed(Method::GET, key, query, KEYS_LIMIT).await;
        self.document_of(operation, reply)
    }

    fn document_of(
        &self,
        operation: &Operation,
        reply: Reply,
    ) -> Result<(Bytes, Option<UnixMillis>), StorageError> {
        let Operation {
            name,
            document,
            permission,
        } = *operation;
        let unsupported = |response: String| StorageError::Unsupported {
            place: self.place(),
            reason: format!("the service does not support {name}: it returned {response}"),
        };
        let (body, time) = reply.map_err(|failure| match failure {
            (_, Some(refusal)) if matches!(refusal.status, 405 | 501) => {
                unsupported(refusal.text())
            }
            (StorageError::Denied { place, reason }, _) => StorageError::Denied {
                place,
                reason: format!("{reason} (the request needs {permission})"),
            },
            (error, _) => error,
        })?;
        match root(&body) {
            // Moto names the root element after the operation.
            Some(root) if root == document || root.starts_with(name) => Ok((body, time)),
            Some(root) if root == "ListBucketResult" => {
                Err(unsupported("an ordinary listing".to_owned()))
            }
            _ => Err(self.list_error(&format!(
                "the response to {name} is not a {document} document"
            ))),
        }
    }

    /// The bucket's versioning status; empty if versioning was never enabled.
    pub(crate) async fn versioning_status(&self) -> Result<String, StorageError> {
        let (body, _) = self.fetch(&VERSIONING, "", &[("versioning", "")]).await?;
        let mut status = String::new();
        elements(&body, |name, text| {
            if name == "Status" {
                status = line(text);
            }
            Ok(())
        })
        .map_err(|reason| self.list_error(&reason))?;
        Ok(status)
    }

    pub(crate) async fn require_versioning(&self) -> Result<(), StorageError> {
        let reason = match self.versioning_status().await?.as_str() {
            "Enabled" => return Ok(()),
            "" => "it has never kept old versions".to_owned(),
            other => format!("its versioning status is {other}"),
        };
        Err(StorageError::Unversioned {
            place: self.place(),
            reason,
        })
    }

    pub(crate) async fn leftovers(
        &self,
        kind: LeftoverKind,
        prefix: &str,
        after: Option<&ListMarker>,
        limit: usize,
    ) -> Result<LeftoverPage, StorageError> {
        let (operation, resource, max, id_marker) = match kind {
            LeftoverKind::Upload => (&UPLOADS, "uploads", "max-uploads", "upload-id-marker"),
            LeftoverKind::Version => (&VERSIONS, "versions", "max-keys", "version-id-marker"),
        };
        let limit = limit.clamp(1, PAGE).to_string();
        let mut query = vec![(resource, ""), (max, &limit)];
        if !prefix.is_empty() {
            query.push(("prefix", prefix));
        }
        if let Some(after) = after {
            query.push(("key-marker", &after.key));
            query.extend(after.id.as_deref().map(|id| (id_marker, id)));
        }
        let (body, store_time) = self.fetch(operation, "", &query).await?;
        let (mut entries, next) =
            parse_page(kind, &body).map_err(|reason| self.list_error(&reason))?;
        if next.is_some() && next.as_ref() == after {
            return Err(self.list_error("the listing does not advance past its marker"));
        }
        let is_data = |entry: &Leftover| matches!(key_kind(&entry.key), KeyKind::Data(_));
        let undated = entries
            .iter_mut()
            .filter(|entry| !entry.is_dated() && is_data(entry));
        for batch in Vec::from_iter(undated).chunks_mut(DATING_CONCURRENCY) {
            join_all(
                batch
                    .iter_mut()
                    .map(|upload| self.date_by_first_part(upload)),
            )
            .await;
        }
        Ok(LeftoverPage {
            entries,
            next,
            store_time,
        })
    }

    /// SeaweedFS does not list when an upload began. It cannot be younger than its first part.
    async fn date_by_first_part(&self, upload: &mut Leftover) {
        let query = [("uploadId", &*upload.id), ("max-parts", "1")];
        // An upload that stays undated is never aborted.
        let Ok((body, _)) = self.fetch(&PARTS, &upload.key, &query).await else {
            return;
        };
        let mut written = None;
        let parsed = elements(&body, |name, text| {
            if name == "LastModified" {
                written = written.max(parse_time(text));
            }
            Ok(())
        });
        upload.created = parsed.ok().and(written).unwrap_or(Leftover::UNDATED);
    }

    /// `None` if the bucket has no such upload.
    pub(crate) async fn upload_size(&self, upload: &Leftover) -> Result<Option<u64>, StorageError> {
        let mut bytes = 0_u64;
        let mut after = "0".to_owned();
        for _ in 0..PART_PAGES {
            let query = [("uploadId", &*upload.id), ("part-number-marker", &*after)];
            let request = self.signed(Method::GET, &upload.key, &query, KEYS_LIMIT);
            let (body, _) = match request.await {
                Err((_, Some(refusal))) if refusal.code == NO_SUCH_UPLOAD => return Ok(None),
                reply => self.document_of(&PARTS, reply)?,
            };
            let mut truncated = false;
            elements(&body, |name, text| {
                match name {
                    "Size" => {
                        bytes = bytes
                            .saturating_add(text.parse().map_err(|_| "a part has no valid size")?)
                    }
                    "IsTruncated" => truncated = text == "true",
                    "NextPartNumberMarker" => text.clone_into(&mut after),
                    _ => {}
                }
                Ok(())
            })
            .map_err(|reason| self.list_error(&reason))?;
            if !truncated {
                return Ok(Some(bytes));
            }
        }
        Err(self.list_error("the listing of an upload's parts does not end"))
    }

    pub(crate) async fn remove_leftover(&self, entry: &Leftover, limit: Duration) -> DeleteOutcome {
        let (parameter, permission) = match entry.kind {
            LeftoverKind::Upload => ("uploadId", "s3:AbortMultipartUpload"),
            LeftoverKind::Version => ("versionId", "s3:DeleteObjectVersion and no Object Lock"),
        };
        let query = [(parameter, &*entry.id)];
        let request = self.signed(Method::DELETE, &entry.key, &query, KEYS_LIMIT);
        match self.clock.timeout(limit, request).await {
            Ok(Ok(_)) => DeleteOutcome::Deleted,
            Ok(Err((_, Some(refusal)))) if refusal.code == NO_SUCH_UPLOAD => DeleteOutcome::Absent,
            // MinIO reports a locked version as `InvalidRequest`.
            Ok(Err((_, Some(refusal)))) if refusal.denied() || refusal.code == "InvalidRequest" => {
                DeleteOutcome::Denied(format!(
                    "{} (the request needs {permission})",
                    refusal.text()
                ))
            }
            Ok(Err((_, Some(refusal)))) => refusal.outcome(),
            Ok(Err((error, None))) => DeleteOutcome::Retry(error.to_string()),
            Err(elapsed) => DeleteOutcome::Retry(elapsed.to_string()),
        }
    }
}

/// The fields of the entry that is being parsed.
#[derive(Default)]
struct Fields {
    key: Option<String>,
    id: Option<String>,
    created: Option<UnixMillis>,
    size: Option<u64>,
    current: Option<bool>,
}

impl Fields {
    /// Returns `None` if a field is missing: a default could make a version look old or
    /// noncurrent.
    fn into_entry(self, kind: LeftoverKind, delete_marker: bool) -> Option<Leftover> {
        let undated = (kind == LeftoverKind::Upload).then_some(Leftover::UNDATED);
        let mut entry = Leftover::new(kind, self.key?, self.id?, self.created.or(undated)?);
        if kind == LeftoverKind::Version {
            entry.current = self.current?;
            entry.delete_marker = delete_marker;
            entry.size = if delete_marker { 0 } else { self.size? };
        }
        Some(entry)
    }
}

/// Services write the epoch, or the year 1, for an unknown time.
fn parse_time(text: &str) -> Option<UnixMillis> {
    let millis = DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis();
    (millis > 0).then_some(UnixMillis(millis))
}

fn parse_page(
    kind: LeftoverKind,
    body: &[u8],
) -> Result<(Vec<Leftover>, Option<ListMarker>), String> {
    let mut entries = Vec::new();
    let mut fields = Fields::default();
    let mut truncated = false;
    let mut next_key = None;
    let mut next_id = None;
    elements(body, |name, text| {
        let nonempty = || (!text.is_empty()).then(|| text.to_owned());
        match name {
            "Key" => fields.key = nonempty(),
            "UploadId" | "VersionId" => fields.id = nonempty(),
            "Initiated" | "LastModified" => fields.created = parse_time(text),
            "Size" => fields.size = text.parse().ok(),
            "IsLatest" => fields.current = text.parse().ok(),
            "Upload" | "Version" | "DeleteMarker" => {
                let entry = std::mem::take(&mut fields).into_entry(kind, name == "DeleteMarker");
                entries.push(entry.ok_or(
                    "a listing entry has no valid key, id, size, timestamp or IsLatest flag",
                )?);
            }
            "IsTruncated" => truncated = text == "true",
            "NextKeyMarker" => next_key = nonempty(),
            "NextUploadIdMarker" | "NextVersionIdMarker" => next_id = nonempty(),
            _ => {}
        }
        Ok(())
    })?;
    if !truncated {
        return Ok((entries, None));
    }
    let key = next_key.ok_or("the listing is truncated but has no marker to continue from")?;
    Ok((entries, Some(ListMarker { key, id: next_id })))
}

//! A bucket that dates its writes, and optionally keeps their versions.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Method;

use crate::{Request, Response};

/// The contents of a key from some time on.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    /// In RFC 3339.
    time: String,
    /// `None` for a delete marker.
    bytes: Option<Bytes>,
}

/// The objects of a bucket. A version's id is its position among those of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned {
    keys: BTreeMap<String, Vec<Version>>,
    is_enabled: bool,
}

impl Versioned {
    /// An empty bucket, with or without versioning.
    pub fn new(is_enabled: bool) -> Self {
        Self {
            keys: BTreeMap::new(),
            is_enabled,
        }
    }

    /// The current contents of a key.
    pub fn get(&self, key: &str) -> Option<&Bytes> {
        self.keys.get(key)?.last()?.bytes.as_ref()
    }

    /// The current keys with a prefix, in order.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        let is_listed = |key: &&String| key.starts_with(prefix) && self.get(key).is_some();
        self.keys.keys().filter(is_listed).cloned().collect()
    }

    /// Writes or deletes a key at a time in RFC 3339.
    pub fn set(&mut self, key: &str, bytes: Option<Bytes>, time: &str) {
        if bytes.is_none() && self.get(key).is_none() {
            return;
        }
        let versions = self.keys.entry(key.to_owned()).or_default();
        if !self.is_enabled {
            versions.clear();
        }
        versions.push(Version {
            time: time.to_owned(),
            bytes,
        });
    }

    /// Executes a request at a time in RFC 3339. Every listing fits in one page.
    pub fn serve(&mut self, request: &Request, time: &str) -> Response {
        if request.is_delete() {
            Response::deleted(request, |key| {
                self.set(key, None, time);
                None
            })
        } else if request.method == Method::PUT {
            self.set(&request.key, Some(request.body.clone()), time);
            Response::stored()
        } else if let Some(id) = request.field("versionId") {
            let find = || {
                self.keys
                    .get(&request.key)?
                    .get(id.parse::<usize>().ok()?)?
                    .bytes
                    .as_ref()
            };
            Response::object(request, find())
        } else if !request.key.is_empty() {
            Response::object(request, self.get(&request.key))
        } else if request.field("versioning").is_some() {
            let status = if self.is_enabled {
                "<Status>Enabled</Status>"
            } else {
                ""
            };
            Response::ok(format!(
                "<VersioningConfiguration>{status}</VersioningConfiguration>"
            ))
        } else {
            Response::ok(self.list(request))
        }
    }

    fn list(&self, request: &Request) -> String {
        let prefix = request.field("prefix").unwrap_or_default();
        let after = request.listed_after();
        let lists_versions = request.field("versions").is_some();
        let mut xml = String::new();
        for (key, versions) in self
            .keys
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix) && **key > after)
        {
            for (id, Version { time, bytes }) in versions.iter().enumerate().rev() {
                let is_latest = id + 1 == versions.len();
                let element = match (lists_versions, bytes) {
                    (true, Some(_)) => "Version",
                    (true, None) => "DeleteMarker",
                    (false, Some(_)) if is_latest => "Contents",
                    (false, _) => break,
                };
                xml += &format!(
                    "<{element}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest>\
                     <LastModified>{time}</LastModified><Size>{}</Size></{element}>",
                    bytes.as_ref().map_or(0, Bytes::len)
                );
            }
        }
        let root = if lists_versions {
            "ListVersionsResult"
        } else {
            "ListBucketResult"
        };
        format!("<{root}>{xml}<IsTruncated>false</IsTruncated></{root}>")
    }
}

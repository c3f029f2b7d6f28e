//! A bucket without versions or faults.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use http::Method;

use crate::{Request, Response};

/// The objects of a bucket.
#[derive(Clone, Debug)]
pub struct Objects {
    /// The contents of each key.
    pub keys: BTreeMap<String, Bytes>,
    /// The most keys in one page of a listing. By default 1000, as in S3.
    pub page: usize,
}

impl Default for Objects {
    fn default() -> Self {
        let keys = BTreeMap::new();
        Self { keys, page: 1000 }
    }
}

impl Objects {
    /// Executes a request.
    pub fn serve(&mut self, request: &Request) -> Response {
        if request.is_delete() {
            return Response::deleted(request, |key| {
                self.keys.remove(key);
                None
            });
        }
        if request.method == Method::PUT {
            self.keys.insert(request.key.clone(), request.body.clone());
            return Response::stored();
        }
        self.read(request)
    }

    /// Answers a request that changes nothing.
    pub fn read(&self, request: &Request) -> Response {
        if !request.key.is_empty() {
            Response::object(request, self.keys.get(&request.key))
        } else if request.field("versioning").is_some() {
            Response::ok("<VersioningConfiguration/>")
        } else if request.field("uploads").is_some() {
            Response::ok("<ListMultipartUploadsResult/>")
        } else {
            Response::listing(request, self.page, self.listed(request))
        }
    }

    /// The keys and sizes that a listing selects, in order.
    pub fn listed(&self, request: &Request) -> impl Iterator<Item = (&String, usize)> {
        let (prefix, after) = (
            request.field("prefix").unwrap_or_default(),
            request.listed_after(),
        );
        let start = if after < prefix {
            Bound::Included(prefix.clone())
        } else {
            Bound::Excluded(after)
        };
        let rest = self.keys.range((start, Bound::Unbounded));
        rest.take_while(move |(key, _)| key.starts_with(&prefix))
            .map(|(key, bytes)| (key, bytes.len()))
    }
}

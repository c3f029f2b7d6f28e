//! S3's requests and responses.

use std::fmt::Write as _;

use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Body;

/// When every object was last modified, for a header and for a listing.
const MODIFIED: (&str, &str) = ("Fri, 15 Jan 2027 08:00:00 GMT", "2027-01-15T08:00:00.000Z");
const ETAG: &str = "\"1\"";

/// A request in path style.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The HTTP method.
    pub method: Method,
    /// The host, if the URL has one, and the path.
    pub address: String,
    /// The first segment of the path.
    pub bucket: String,
    /// The rest of the path. Empty if the request is about the bucket.
    pub key: String,
    /// The query, still encoded.
    pub query: String,
    /// The `Range` header, or nothing.
    pub range: String,
    /// The body.
    pub body: Bytes,
    /// The keys of a bulk delete.
    pub keys: Vec<String>,
}

impl Request {
    /// Reads a whole request. `None` if its body breaks off.
    pub(crate) async fn read(request: http::Request<impl Body>) -> Option<Self> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.ok()?.to_bytes();
        let path = head.uri.path();
        let relative = path.trim_start_matches('/');
        let (bucket, key) = relative.split_once('/').unwrap_or((relative, ""));
        let range = head
            .headers
            .get("range")
            .and_then(|value| value.to_str().ok());
        let keys = match head.method {
            Method::POST => String::from_utf8_lossy(&body)
                .split("<Key>")
                .skip(1)
                .filter_map(|rest| Some(rest.split_once('<')?.0.to_owned()))
                .collect(),
            _ => Vec::new(),
        };
        Some(Self {
            address: format!("{}{path}", head.uri.host().unwrap_or_default()),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            range: range.unwrap_or_default().to_owned(),
            method: head.method,
            body,
            keys,
        })
    }

    /// The decoded value of a query parameter.
    pub fn field(&self, name: &str) -> Option<String> {
        let mut fields = url::form_urlencoded::parse(self.query.as_bytes());
        let (_, value) = fields.find(|(field, _)| field == name)?;
        Some(value.into_owned())
    }

    /// Whether it deletes one key or several.
    pub fn is_delete(&self) -> bool {
        matches!(self.method, Method::POST | Method::DELETE)
    }

    /// The key after which a listing starts, or nothing.
    pub fn listed_after(&self) -> String {
        let after = self.field("continuation-token");
        after
            .or_else(|| self.field("start-after"))
            .unwrap_or_default()
    }
}

/// A response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Bytes,
}

impl Response {
    /// Closes the connection instead of responding.
    pub const DISCONNECT: Self = Self {
        status: 0,
        headers: Vec::new(),
        body: Bytes::new(),
    };

    /// A response without headers.
    pub fn status(status: u16, body: impl Into<String>) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: body.into().into(),
        }
    }

    /// A success.
    pub fn ok(body: impl Into<String>) -> Self {
        Self::status(200, body)
    }

    /// An error with one of S3's codes.
    pub fn error(status: u16, code: &str) -> Self {
        Self::status(status, format!("<Error><Code>{code}</Code></Error>"))
    }

    /// Adds a header.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Confirms an upload.
    pub fn stored() -> Self {
        Self::ok("").with("etag", ETAG)
    }

    /// Answers a single or bulk delete. `delete` returns the error code of a key that stays.
    pub fn deleted<'a>(request: &Request, mut delete: impl FnMut(&str) -> Option<&'a str>) -> Self {
        if request.method == Method::DELETE {
            return match delete(&request.key) {
                None => Self::status(204, ""),
                Some(code @ ("SlowDown" | "InternalError")) => Self::error(503, code),
                Some(code) => Self::error(403, code),
            };
        }
        let mut xml = String::with_capacity(request.keys.len() * 64);
        xml.push_str("<DeleteResult>");
        for key in &request.keys {
            // Writing to a string does not fail.
            let _ = match delete(key) {
                None => write!(xml, "<Deleted><Key>{key}</Key></Deleted>"),
                Some(code) => write!(xml, "<Error><Key>{key}</Key><Code>{code}</Code></Error>"),
            };
        }
        Self::ok(xml + "</DeleteResult>")
    }

    /// Answers a `HEAD` or a `GET`, whole or of a range.
    pub fn object(request: &Request, object: Option<&Bytes>) -> Self {
        let Some(object) = object else {
            return Self::error(404, "NoSuchKey");
        };
        let (size, mut response) = (
            object.len(),
            Self::stored().with("last-modified", MODIFIED.0),
        );
        let range = request.range.strip_prefix("bytes=").and_then(|range| {
            let (from, to) = range.split_once('-')?;
            Some(match (from.parse(), to.parse::<usize>()) {
                (Ok(from), to) => from..to.map_or(size, |to| size.min(to + 1)),
                (Err(_), last) => size.saturating_sub(last.ok()?)..size,
            })
        });
        response.body = match range {
            None => object.clone(),
            Some(range) if range.start >= size => return Self::error(416, "InvalidRange"),
            Some(range) => {
                let header = format!("bytes {}-{}/{size}", range.start, range.end - 1);
                response = response.with("content-range", header);
                response.status = 206;
                object.slice(range)
            }
        };
        let length = response.body.len().to_string();
        if request.method == Method::HEAD {
            response.body.clear();
        }
        response.with("content-length", length)
    }

    /// One page of a listing, of at most `page` entries. `entries` are the keys and sizes that the
    /// request selects, in order.
    pub fn listing(
        request: &Request,
        page: usize,
        entries: impl IntoIterator<Item = (impl AsRef<str>, usize)>,
    ) -> Self {
        let most = request.field("max-keys").and_then(|most| most.parse().ok());
        let (mut entries, mut last) = (entries.into_iter(), None);
        let mut xml = String::from("<ListBucketResult>");
        for (key, size) in entries.by_ref().take(page.min(most.unwrap_or(page))) {
            // Writing to a string does not fail.
            let _ = write!(
                xml,
                "<Contents><Key>{}</Key><LastModified>{}</LastModified><ETag>{ETAG}</ETag>\
                 <Size>{size}</Size></Contents>",
                key.as_ref(),
                MODIFIED.1
            );
            last = Some(key);
        }
        xml += &match last.filter(|_| entries.next().is_some()) {
            None => "<IsTruncated>false</IsTruncated>".to_owned(),
            Some(last) => format!(
                "<IsTruncated>true</IsTruncated><NextContinuationToken>{}</NextContinuationToken>",
                last.as_ref()
            ),
        };
        Self::ok(xml + "</ListBucketResult>")
    }
}

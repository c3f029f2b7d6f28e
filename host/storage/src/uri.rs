//! Parses PicoMQ's `bucket-id@uri` storage URIs.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use url::Url;

use crate::StorageError;
use crate::environment::Variables;

/// The bucket id used when a URI omits it. Matches PicoMQ's default.
pub const DEFAULT_BUCKET: i16 = -2;

/// The query keys of an S3 location.
const S3_KEYS: [&str; 4] = ["region", "endpoint", "pathStyle", "s3Express"];

/// Options that tune PicoMQ's writes and its WAL. They do not affect where objects are.
const IGNORED_KEYS: [&str; 6] = [
    "fsync",
    "batchInterval",
    "maxBytesInBatch",
    "maxUnflushedBytes",
    "maxInflightUploadCount",
    "readaheadDataSize",
];

/// The name suffix that AWS reserves for S3 Express directory buckets.
const EXPRESS_SUFFIX: &str = "--x-s3";

/// A store's location: `<bucket id>@file://PATH` or `<bucket
/// id>@s3://bucket?region=…&endpoint=…&pathStyle=true`. The bucket id is optional. The
/// displayed form never contains credentials, and its alternate form (`{:#}`), which is for
/// messages, omits the default bucket id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageUri {
    bucket: i16,
    place: Target,
    /// Whether `s3Express=true` was given.
    express: bool,
    variables: Variables,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    File(PathBuf),
    S3(S3Location),
}

/// A bucket on an S3 service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Location {
    /// The bucket's name.
    pub bucket: String,
    /// The region. `None` uses `AWS_REGION` or the service's default.
    pub region: Option<String>,
    /// The service endpoint. `None` uses the environment's endpoint, or AWS.
    pub endpoint: Option<Url>,
    /// Always put the bucket in the path, never in the host name.
    pub path_style: bool,
}

impl StorageUri {
    /// The bucket id. It is a tag in object attributes and does not affect keys.
    pub fn bucket(&self) -> i16 {
        self.bucket
    }

    /// The directory of a `file://` store.
    pub fn directory(&self) -> Option<&Path> {
        match &self.place {
            Target::File(path) => Some(path),
            Target::S3(_) => None,
        }
    }

    /// The bucket of an `s3://` store.
    pub fn s3(&self) -> Option<&S3Location> {
        match &self.place {
            Target::File(_) => None,
            Target::S3(location) => Some(location),
        }
    }

    /// Add `AWS_*` variables from another source, such as a service's environment file.
    /// The process environment takes precedence. The values are never displayed.
    #[must_use]
    pub fn with_variables(mut self, variables: impl IntoIterator<Item = (String, String)>) -> Self {
        self.variables = variables.into_iter().collect();
        self
    }

    /// This URI with the credentials that `other` was configured with.
    #[must_use]
    pub fn with_variables_of(mut self, other: &Self) -> Self {
        self.variables = other.variables.clone();
        self
    }

    pub(crate) fn variables(&self) -> &Variables {
        &self.variables
    }

    /// Whether it names an S3 Express directory bucket.
    pub(crate) fn is_express(&self) -> bool {
        self.express
            || self
                .s3()
                .is_some_and(|s3| s3.bucket.ends_with(EXPRESS_SUFFIX))
    }

    pub(crate) fn place(&self) -> &Target {
        &self.place
    }
}

impl fmt::Display for StorageUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !f.alternate() || self.bucket != DEFAULT_BUCKET {
            write!(f, "{}@", self.bucket)?;
        }
        match &self.place {
            Target::File(path) => write!(f, "file://{}", path.display()),
            Target::S3(location) if self.express => {
                let location = location.to_string();
                let separator = if location.contains('?') { '&' } else { '?' };
                write!(f, "{location}{separator}s3Express=true")
            }
            Target::S3(location) => location.fmt(f),
        }
    }
}

impl fmt::Display for S3Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}", self.bucket)?;
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        if let Some(region) = &self.region {
            query.append_pair("region", region);
        }
        if let Some(endpoint) = &self.endpoint {
            query.append_pair("endpoint", endpoint.as_str().trim_end_matches('/'));
        }
        if self.path_style {
            query.append_pair("pathStyle", "true");
        }
        let query = query.finish().replace("%3A", ":").replace("%2F", "/");
        if query.is_empty() {
            return Ok(());
        }
        write!(f, "?{query}")
    }
}

impl FromStr for StorageUri {
    type Err = StorageError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = |reason: String| StorageError::BadUri {
            uri: redacted(text),
            reason,
        };
        let (bucket, uri) = split_bucket(text).map_err(&bad)?;
        let (scheme, rest) = uri.split_once("://").ok_or_else(|| {
            bad("expected `file://PATH` or `s3://bucket?region=…`, optionally prefixed with `<bucket id>@`".into())
        })?;
        let place = match scheme {
            "file" => file(rest).map(|path| (Target::File(path), false)),
            "s3" => s3(rest).map(|(location, express)| (Target::S3(location), express)),
            "mem" => Err("`mem://` lives inside one PicoMQ process, so no other process can maintain it; use file:// or s3://".into()),
            other => Err(format!("unknown scheme `{other}`; expected file:// or s3://")),
        };
        let (place, express) = place.map_err(&bad)?;
        Ok(Self {
            bucket,
            place,
            express,
            variables: Variables::default(),
        })
    }
}

/// Redacts a URI for error messages, since any part of it could contain a secret.
fn redacted(text: &str) -> String {
    let (without_query, query) = text.split_once('?').unwrap_or((text, ""));
    match without_query.split_once("://") {
        Some((before, after)) if !before.ends_with("file") => match after.rsplit_once('@') {
            // The query may be the rest of a secret that was not encoded.
            _ if query.contains('@') => format!("{before}://…"),
            Some((_, host)) => format!("{before}://…@{host}"),
            None => without_query.to_owned(),
        },
        _ => without_query.to_owned(),
    }
}

fn split_bucket(text: &str) -> Result<(i16, &str), String> {
    let scheme_at = text.find("://").unwrap_or(text.len());
    match text.find('@') {
        Some(at) if at < scheme_at => {
            let id = &text[..at];
            let bucket = id.parse().map_err(|_| {
                format!(
                    "bucket id `{id}` must be an integer from {} to {}",
                    i16::MIN,
                    i16::MAX
                )
            })?;
            Ok((bucket, &text[at + 1..]))
        }
        _ => Ok((DEFAULT_BUCKET, text)),
    }
}

fn file(rest: &str) -> Result<PathBuf, String> {
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    if let Some((key, _)) = pairs(query).next() {
        return Err(format!("file:// does not support the option `{key}`"));
    }
    if path.is_empty() {
        return Err("the directory is missing; expected a path such as file://./objects".into());
    }
    if path.contains('\0') {
        return Err("the path must not contain NUL".into());
    }
    Ok(PathBuf::from(path))
}

/// The location, and the value of `s3Express`.
fn s3(rest: &str) -> Result<(S3Location, bool), String> {
    let (bucket, query) = rest.split_once('?').unwrap_or((rest, ""));
    let bucket = bucket.strip_suffix('/').unwrap_or(bucket);
    if bucket.contains('@') {
        return Err(
            "credentials are not allowed in the URI; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                .into(),
        );
    }
    if bucket.contains('/') {
        return Err(
            "PicoMQ keeps its keys at the top of a bucket; a path after it is not supported".into(),
        );
    }
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if bucket.is_empty() || bucket.len() > 255 || !bucket.bytes().all(allowed) {
        return Err("the bucket name is missing or invalid".into());
    }
    let mut location = S3Location {
        bucket: bucket.to_owned(),
        region: None,
        endpoint: None,
        path_style: false,
    };
    let mut express = false;
    let mut seen = Vec::new();
    for (key, value) in pairs(query) {
        if seen.contains(&key) {
            return Err(format!("`{key}` is given twice"));
        }
        match key.as_str() {
            "region" => location.region = Some(value).filter(|region| !region.is_empty()),
            "endpoint" => location.endpoint = Some(endpoint(&value)?),
            "pathStyle" => location.path_style = boolean(&key, &value)?,
            "s3Express" => express = boolean(&key, &value)?,
            other => return Err(unknown_key(other)),
        }
        seen.push(key);
    }
    Ok((location, express))
}

/// PicoMQ reads anything but `true` as false, so `yes` and `1` are refused as ambiguous.
fn boolean(key: &str, value: &str) -> Result<bool, String> {
    let parsed = value.to_ascii_lowercase().parse();
    parsed.map_err(|_| format!("{key} must be `true` or `false`"))
}

pub(crate) fn endpoint(value: &str) -> Result<Url, String> {
    let mut url = Url::parse(value).map_err(|error| {
        format!("endpoint: {error}; expected https://host[:port] or http://host[:port]")
    })?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err("endpoint: expected https://host[:port] or http://host[:port]".into());
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("endpoint: credentials are not allowed in the URI; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".into());
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err("endpoint: a query or fragment is not allowed".into());
    }
    let path = url.path().trim_end_matches('/').to_owned();
    url.set_path(&path);
    Ok(url)
}

fn pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    url::form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .filter(|(key, _)| !IGNORED_KEYS.contains(&key.as_str()))
}

/// The number of edits between what an operator has typed and a known name. `None` for a much
/// longer text, whose distance is slow to compute and too large anyway.
fn typo_distance(typed: &str, known: &str) -> Option<usize> {
    if typed.chars().count() > 2 * known.len() {
        return None;
    }
    Some(strsim::damerau_levenshtein(typed, known))
}

fn unknown_key(key: &str) -> String {
    let lower = key.to_lowercase();
    if ["secret", "password", "token", "access_key", "accesskey"]
        .iter()
        .any(|word| lower.contains(word))
    {
        return format!(
            "`{key}`: credentials are not allowed in the URI; set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY"
        );
    }
    let plain = lower.replace(['-', '_'], "");
    let nearest = S3_KEYS
        .into_iter()
        .chain(IGNORED_KEYS)
        .filter_map(|known| Some((typo_distance(&plain, &known.to_lowercase())?, known)))
        .min()
        .filter(|(distance, _)| *distance <= 3);
    match nearest {
        Some((_, known)) => format!("unknown key `{key}`; did you mean `{known}`?"),
        None => format!(
            "unknown key `{key}`; expected one of {}",
            S3_KEYS.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> StorageUri {
        text.parse()
            .unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    fn refused(text: &str) -> String {
        match text.parse::<StorageUri>() {
            Ok(uri) => panic!("{text} was taken as {uri}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn picomqs_own_forms_are_taken() {
        let uri = parse("-2@file://./objects");
        assert_eq!(uri.bucket(), -2);
        assert_eq!(uri.directory(), Some(Path::new("./objects")));
        assert_eq!(
            parse("7@file:///var/o").directory(),
            Some(Path::new("/var/o"))
        );
        let uri = parse(
            "-2@s3://bucket?region=eu-west-1&endpoint=http%3A%2F%2F127.0.0.1%3A9000&pathStyle=true",
        );
        let location = uri.s3().expect("S3");
        assert_eq!(location.bucket, "bucket");
        assert_eq!(location.region.as_deref(), Some("eu-west-1"));
        assert_eq!(
            location.endpoint.as_ref().map(Url::as_str),
            Some("http://127.0.0.1:9000/")
        );
        assert!(location.path_style);
    }

    #[test]
    fn every_picomq_option_is_accepted() {
        let tuning = "fsync=true&batchInterval=5&maxBytesInBatch=1&maxUnflushedBytes=1\
                      &maxInflightUploadCount=1&readaheadDataSize=1";
        for uri in ["file://o", "s3://b"] {
            assert_eq!(parse(&format!("{uri}?{tuning}")), parse(uri));
        }
        assert_eq!(
            parse("s3://b?pathStyle=TRUE"),
            parse("s3://b?pathStyle=true")
        );
        assert!(parse("s3://b?s3Express=True").is_express());
        assert!(parse("s3://b--use1-az4--x-s3").is_express());
        assert!(!parse("s3://b?s3Express=false").is_express());
    }

    #[test]
    fn the_bucket_id_may_be_left_out() {
        assert_eq!(parse("file://./objects").bucket(), -2);
        assert_eq!(parse("s3://bucket").bucket(), -2);
        assert_eq!(parse("file:///a@b").directory(), Some(Path::new("/a@b")));
        assert!(parse(&format!("s3://{}", "b".repeat(255))).s3().is_some());
    }

    #[test]
    fn what_is_shown_parses_again() {
        for text in [
            "-2@file://./objects",
            "3@file:///var/lib/o",
            "-2@s3://bucket",
            "-2@s3://bucket?s3Express=true",
            "-2@s3://bucket?region=r&s3Express=true",
            "-2@s3://bucket?region=eu-west-1&endpoint=http://127.0.0.1:9000&pathStyle=true",
        ] {
            let uri = parse(text);
            assert_eq!(uri.to_string(), text);
            assert_eq!(parse(&uri.to_string()), uri);
            assert_eq!(format!("{uri:#}"), text.trim_start_matches("-2@"));
            assert_eq!(parse(&format!("{uri:#}")), uri);
        }
    }

    #[test]
    fn errors_name_the_problem() {
        for (text, part) in [
            ("", "expected `file://PATH`"),
            ("./objects", "expected `file://PATH`"),
            ("-2@mem://x", "lives inside one PicoMQ process"),
            ("-2@gs://x", "unknown scheme `gs`"),
            ("40000@file://x", "must be an integer from -32768"),
            ("x@file://x", "must be an integer"),
            ("-2@file://", "the directory is missing"),
            (
                "-2@file://x?region=y",
                "does not support the option `region`",
            ),
            ("-2@s3://", "name is missing"),
            ("-2@s3://a/b", "a path after it"),
            ("-2@s3://a b", "missing or invalid"),
            (
                &format!("-2@s3://{}", "b".repeat(256)),
                "missing or invalid",
            ),
            ("-2@s3://b?endpoint=http://h%3Fx", "query or fragment"),
            ("-2@s3://b?endpoint=http://h%23x", "query or fragment"),
            ("-2@s3://b?pathstyle=true", "did you mean `pathStyle`?"),
            ("-2@s3://b?path_style=true", "did you mean `pathStyle`?"),
            ("-2@s3://b?regoin=x", "did you mean `region`?"),
            (
                "-2@s3://b?zzzzzzzzzz=x",
                "expected one of region, endpoint, pathStyle",
            ),
            ("-2@s3://b?pathStyle=yes", "`true` or `false`"),
            ("-2@s3://b?region=a&region=b", "given twice"),
            ("-2@s3://b?endpoint=localhost:9000", "expected https://host"),
            ("-2@s3://b?endpoint=ftp://x", "expected https://host"),
        ] {
            let error = refused(text);
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn a_secret_is_never_repeated() {
        for text in [
            "-2@s3://AKIA:hunter2@bucket",
            "-2@s3://b?secret_access_key=hunter2",
            "-2@s3://b?AWS_SECRET=hunter2",
            "-2@s3://b?endpoint=http://user:hunter2@host",
            "-2@s3://b?endpoint=http://:hunter2@host",
            "-2@s3://b?endpoint=http://hunter2@host",
            "s3://AKIA:hunter2@bucket/x",
        ] {
            let error = refused(text);
            assert!(!error.contains("hunter2"), "{error}");
            assert!(error.contains("AWS_SECRET_ACCESS_KEY"), "{error}");
        }
    }

    #[test]
    fn an_error_shows_the_uri_without_what_may_be_secret() {
        for (text, shows) in [
            ("x@file:///a@b?c=d", "x@file:///a@b"),
            ("x@s3://b?region=r", "x@s3://b"),
            ("x@s3://me:word@b", "x@s3://…@b"),
            ("x@s3://me:wo?rd@b", "x@s3://…"),
            ("objects", "objects"),
        ] {
            assert_eq!(redacted(text), shows);
            assert!(refused(text).contains(shows), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics(text in "(-?[0-9]{0,6}@|file|s3|mem|://|[?&=%@/:.]|\\PC){0,16}") {
            if let Ok(uri) = text.parse::<StorageUri>() {
                proptest::prop_assert_eq!(uri.to_string().parse::<StorageUri>().ok(), Some(uri));
            }
        }
    }
}

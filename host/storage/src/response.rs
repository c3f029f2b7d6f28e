//! Parses and classifies S3 response bodies.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use serde::Deserialize;

use crate::DeleteOutcome;
use crate::page::elements;

/// Maximum length, in characters, of service text included in a message.
const TEXT_LIMIT: usize = 300;

/// Error codes that reject the caller, so retrying keys individually cannot help.
const AUTH_CODES: [&str; 9] = [
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "ExpiredToken",
    "InvalidToken",
    "TokenRefreshRequired",
    "NotSignedUp",
    "AccountProblem",
    "RequestTimeTooSkewed",
    "InvalidSecurity",
];

const DENIED_CODES: [&str; 5] = [
    "AccessDenied",
    "AllAccessDisabled",
    "MethodNotAllowed",
    "InvalidObjectState",
    "UnauthorizedAccess",
];

const THROTTLED_CODES: [&str; 13] = [
    "SlowDown",
    "SlowDownRead",
    "SlowDownWrite",
    "ServiceUnavailable",
    "TooManyRequests",
    "TooManyRequestsException",
    "Throttling",
    "ThrottlingException",
    "ThrottledException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "BandwidthLimitExceeded",
];

/// The other codes of S3 and STS that the AWS SDKs retry, whatever the status.
const TEMPORARY_CODES: [&str; 5] = [
    "InternalError",
    "RequestTimeout",
    "RequestTimeoutException",
    "PriorRequestNotComplete",
    "IDPCommunicationError",
];

const NO_BULK_CODES: [&str; 5] = [
    "InvalidArgument",
    "NotSupported",
    "NotImplemented",
    "MethodNotAllowed",
    "MalformedXML",
];

const WRONG_ENDPOINT_CODES: [&str; 4] = [
    "PermanentRedirect",
    "TemporaryRedirect",
    "AuthorizationHeaderMalformed",
    "IllegalLocationConstraintException",
];

/// An S3 error response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ErrorResponse {
    /// The HTTP status; 200 for a per-key error in a bulk response.
    pub(crate) status: u16,
    /// The error code, such as `AccessDenied`; empty if the service sent none.
    pub(crate) code: String,
    /// The human-readable message.
    pub(crate) message: String,
}

impl ErrorResponse {
    /// Parses an error response. Only the status is kept if the body is not an error
    /// document.
    pub(crate) fn read(status: u16, body: &[u8]) -> Self {
        let document = match root(body).as_deref() {
            Some("Error") => quick_xml::de::from_reader(body).ok(),
            Some("ErrorResponse") => quick_xml::de::from_reader(body)
                .ok()
                .map(|StsErrorDocument { error }| error),
            _ => None,
        };
        let ErrorDocument { code, message } = document.unwrap_or_default();
        Self {
            status,
            code: code.unwrap_or_default(),
            message: message.unwrap_or_default(),
        }
    }

    /// Whether the same request may succeed later. This holds for the bucket and for the
    /// services that issue credentials.
    pub(crate) fn is_temporary(&self) -> bool {
        self.throttled()
            || matches!(self.status, 408 | 500 | 502 | 504 | 520..=599)
            || TEMPORARY_CODES.contains(&self.code.as_str())
    }

    pub(crate) fn throttled(&self) -> bool {
        matches!(self.status, 429 | 503) || THROTTLED_CODES.contains(&self.code.as_str())
    }

    pub(crate) fn denied(&self) -> bool {
        matches!(self.status, 401 | 403)
            || DENIED_CODES.contains(&self.code.as_str())
            || self.is_auth_error()
    }

    /// Whether the error is about the caller's credentials or account instead of a key.
    pub(crate) fn is_auth_error(&self) -> bool {
        self.status == 401 || AUTH_CODES.contains(&self.code.as_str())
    }

    /// Whether the error indicates that bulk deletes are unsupported.
    pub(crate) fn bulk_unsupported(&self) -> bool {
        matches!(self.status, 405 | 501) || NO_BULK_CODES.contains(&self.code.as_str())
    }

    /// Whether the request was rejected as malformed, which can mean that the operation is
    /// unsupported or has too many keys.
    pub(crate) fn malformed(&self) -> bool {
        self.code == "MalformedXML"
    }

    /// Whether the bucket is in another region or at another endpoint.
    pub(crate) fn wrong_endpoint(&self) -> bool {
        matches!(self.status, 301 | 307 | 308) || WRONG_ENDPOINT_CODES.contains(&self.code.as_str())
    }

    pub(crate) fn no_bucket(&self) -> bool {
        self.code == "NoSuchBucket"
    }

    /// Whether the object does not exist. Only the error code proves this: a bare 404 could
    /// come from a server that is not an object store.
    pub(crate) fn no_key(&self) -> bool {
        matches!(self.code.as_str(), "NoSuchKey" | "NoSuchVersion")
    }

    /// The outcome of a delete that received this error.
    pub(crate) fn outcome(&self) -> DeleteOutcome {
        if self.no_key() {
            DeleteOutcome::Absent
        } else if self.throttled() {
            DeleteOutcome::Throttled
        } else if self.denied() {
            DeleteOutcome::Denied(self.text())
        } else {
            DeleteOutcome::Retry(self.text())
        }
    }

    /// A single-line description of bounded length.
    pub(crate) fn text(&self) -> String {
        let mut text = match (self.status, self.code.as_str()) {
            (200, "") => "the service rejected the request".to_owned(),
            (200, code) => code.to_owned(),
            (status, "") => format!("HTTP {status}"),
            (status, code) => format!("HTTP {status} {code}"),
        };
        if !self.message.is_empty() {
            text.push_str(": ");
            text.push_str(&self.message);
        }
        line(&text)
    }
}

/// Truncates `text` and replaces its control characters with spaces.
pub(crate) fn line(text: &str) -> String {
    let mut line: String = text
        .chars()
        .take(TEXT_LIMIT)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    if text.chars().nth(TEXT_LIMIT).is_some() {
        line.push('…');
    }
    line
}

/// A parsed `DeleteObjects` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BulkResponse {
    /// The keys in the response, each with its error if it failed.
    named: HashMap<String, Option<ErrorResponse>, RandomState>,
    /// Whether the response has any `Error` entry.
    errors: bool,
    /// Whether the response has any `Deleted` entry. In quiet mode it has none.
    deleted: bool,
    /// Whether the service created a delete marker instead of removing the data.
    pub(crate) delete_marker: bool,
}

/// The result for one key of a bulk delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeyResult {
    Deleted,
    Refused(ErrorResponse),
    Unreported,
}

impl BulkResponse {
    /// Parses the response to a bulk delete.
    ///
    /// # Errors
    /// Fails if the body is not a valid `DeleteResult` document.
    pub(crate) fn read(body: &[u8]) -> Result<Self, String> {
        expect_root(body, "DeleteResult")?;
        let mut answer = Self::default();
        let mut key = None;
        let mut error = ErrorResponse::default();
        elements(body, |name, text| {
            match name {
                "Key" if key.is_some() => return Err("an entry has several keys"),
                "Key" => key = Some(text.to_owned()),
                "Code" => text.trim().clone_into(&mut error.code),
                "Message" => text.trim().clone_into(&mut error.message),
                "DeleteMarker" => answer.delete_marker |= text.trim() == "true",
                "Deleted" => {
                    answer.deleted = true;
                    if let Some(key) = key.take() {
                        // An error wins over a success that names the same key.
                        answer.named.entry(key).or_insert(None);
                    }
                }
                "Error" => {
                    answer.errors = true;
                    let refusal = ErrorResponse {
                        status: 200,
                        ..std::mem::take(&mut error)
                    };
                    let key = key.take().unwrap_or_default();
                    answer.named.insert(key, Some(refusal));
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(answer)
    }

    /// Returns the result for each key. In quiet mode a service lists only errors, so an
    /// unlisted key was deleted. That inference is unsafe if an error names an unrequested
    /// key.
    pub(crate) fn of<'a>(&self, keys: impl IntoIterator<Item = &'a str>) -> Vec<KeyResult> {
        let mut known_errors = 0;
        let mut key_results: Vec<KeyResult> = keys
            .into_iter()
            .map(|key| match self.named.get(key) {
                Some(None) => KeyResult::Deleted,
                Some(Some(refusal)) => {
                    known_errors += 1;
                    KeyResult::Refused(refusal.clone())
                }
                None => KeyResult::Unreported,
            })
            .collect();
        let all_errors = self.named.values().filter(|entry| entry.is_some()).count();
        let quiet = !self.deleted && (!self.errors || known_errors == all_errors);
        if quiet {
            for entry in &mut key_results {
                if *entry == KeyResult::Unreported {
                    *entry = KeyResult::Deleted;
                }
            }
        }
        key_results
    }
}

#[derive(Debug, Default, Deserialize)]
struct ErrorDocument {
    #[serde(rename = "Code")]
    code: Option<String>,
    #[serde(rename = "Message")]
    message: Option<String>,
}

#[derive(Debug, Deserialize)]
struct StsErrorDocument {
    #[serde(rename = "Error")]
    error: ErrorDocument,
}

/// Checks that the document's root element is `expected`.
pub(crate) fn expect_root(body: &[u8], expected: &str) -> Result<(), String> {
    match root(body) {
        Some(root) if root == expected => Ok(()),
        Some(root) => Err(line(&format!(
            "expected a {expected} response, got `{root}`"
        ))),
        None => Err("the response is not XML".into()),
    }
}

/// The name of the document's root element.
pub(crate) fn root(body: &[u8]) -> Option<String> {
    use quick_xml::events::Event;
    let mut reader = quick_xml::Reader::from_reader(body);
    let mut buffer = Vec::new();
    loop {
        let event = reader.read_event_into(&mut buffer).ok()?;
        match event {
            Event::Start(start) | Event::Empty(start) => {
                return Some(start.local_name().as_ref().to_owned());
            }
            Event::Eof => return None,
            _ => {}
        }
        buffer.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 3] = ["a/DEFAULT/1", "b/DEFAULT/2", "c/DEFAULT/3"];

    fn read(inner: &str) -> Vec<KeyResult> {
        let body =
            format!("<?xml version=\"1.0\"?><DeleteResult xmlns=\"x\">{inner}</DeleteResult>");
        BulkResponse::read(body.as_bytes())
            .expect("it is one")
            .of(KEYS)
    }

    fn refused(code: &str) -> KeyResult {
        KeyResult::Refused(ErrorResponse {
            status: 200,
            code: code.into(),
            message: String::new(),
        })
    }

    #[test]
    fn each_key_has_its_own_answer() {
        let key_results = read(
            "<Deleted><Key>a/DEFAULT/1</Key></Deleted>\
             <Error><Key>b/DEFAULT/2</Key><Code>AccessDenied</Code></Error>\
             <Deleted><Key>c/DEFAULT/3</Key></Deleted>",
        );
        assert_eq!(
            key_results,
            [
                KeyResult::Deleted,
                refused("AccessDenied"),
                KeyResult::Deleted
            ]
        );
    }

    #[test]
    fn a_quiet_service_names_only_errors() {
        assert_eq!(
            read(""),
            [KeyResult::Deleted, KeyResult::Deleted, KeyResult::Deleted]
        );
        let key_results = read("<Error><Key>c/DEFAULT/3</Key><Code>SlowDown</Code></Error>");
        assert_eq!(
            key_results,
            [KeyResult::Deleted, KeyResult::Deleted, refused("SlowDown")]
        );
        let empty = BulkResponse::read(b"<DeleteResult/>").expect("it is one");
        assert_eq!(
            empty.of(KEYS),
            [KeyResult::Deleted, KeyResult::Deleted, KeyResult::Deleted]
        );
    }

    #[test]
    fn silence_proves_nothing_beside_an_error_that_names_no_key_of_ours() {
        let key_results =
            read("<Error><Key>c%2FDEFAULT%2F3</Key><Code>AccessDenied</Code></Error>");
        assert_eq!(
            key_results,
            [
                KeyResult::Unreported,
                KeyResult::Unreported,
                KeyResult::Unreported
            ]
        );
        let key_results = read("<Deleted><Key>a/DEFAULT/1</Key></Deleted>");
        assert_eq!(
            key_results,
            [
                KeyResult::Deleted,
                KeyResult::Unreported,
                KeyResult::Unreported
            ]
        );
    }

    #[test]
    fn an_error_wins_over_a_success_for_the_same_key() {
        let key_results = read(
            "<Error><Key>a/DEFAULT/1</Key><Code>InternalError</Code></Error>\
             <Deleted><Key>a/DEFAULT/1</Key></Deleted><Deleted><Key>b/DEFAULT/2</Key></Deleted>",
        );
        assert_eq!(
            key_results,
            [
                refused("InternalError"),
                KeyResult::Deleted,
                KeyResult::Unreported
            ]
        );
        let key_results = read(
            "<Deleted><Key>a/DEFAULT/1</Key></Deleted>\
             <Error><Key>a/DEFAULT/1</Key><Code>InternalError</Code></Error>",
        );
        assert_eq!(key_results[0], refused("InternalError"));
    }

    #[test]
    fn an_entry_inherits_nothing_from_the_previous_one() {
        let key_results = read(
            "<Error>\n  <Code> SlowDown </Code>\n  <Key>a&#x2F;DEFAULT/1</Key>\n</Error>\
             <Deleted/><Error><Key>b/DEFAULT/2</Key></Error>",
        );
        assert_eq!(
            key_results,
            [refused("SlowDown"), refused(""), KeyResult::Unreported]
        );
    }

    #[test]
    fn an_invalid_bulk_response_is_rejected() {
        for body in [
            "",
            "OK",
            "<html><body>login</body></html>",
            "<Error><Code>X</Code></Error>",
            "<DeleteResult><Deleted><Key>a/DEFAULT/1</Key>",
            "<DeleteResult><Error><Key>a</Key><Key>b</Key></Error></DeleteResult>",
            "<DeleteResult><Deleted><Key>a/DEFAULT/1</Wrong></DeleteResult>",
        ] {
            assert!(BulkResponse::read(body.as_bytes()).is_err(), "{body}");
        }
    }

    #[test]
    fn a_versioned_bucket_shows() {
        let body = "<DeleteResult><Deleted><Key>k</Key><DeleteMarker>true</DeleteMarker></Deleted></DeleteResult>";
        assert!(
            BulkResponse::read(body.as_bytes())
                .expect("it is one")
                .delete_marker
        );
    }

    #[test]
    fn errors_are_distinguished() {
        let of = |status, code: &str| {
            ErrorResponse {
                status,
                code: code.into(),
                message: String::new(),
            }
            .outcome()
        };
        assert_eq!(of(404, "NoSuchKey"), DeleteOutcome::Absent);
        assert!(matches!(of(404, ""), DeleteOutcome::Retry(_)));
        assert!(matches!(of(404, "NoSuchBucket"), DeleteOutcome::Retry(_)));
        for (status, code) in [(503, ""), (429, ""), (503, "SlowDown"), (200, "SlowDown")] {
            assert_eq!(of(status, code), DeleteOutcome::Throttled);
        }
        for (status, code) in [(403, ""), (200, "AccessDenied"), (401, "")] {
            assert!(matches!(of(status, code), DeleteOutcome::Denied(_)));
        }
        for (status, code) in [
            (500, "InternalError"),
            (200, "InternalError"),
            (400, "Strange"),
        ] {
            assert!(matches!(of(status, code), DeleteOutcome::Retry(_)));
        }
    }

    #[test]
    fn a_refusal_is_read_from_an_error_and_from_nothing_else() {
        let inside = "<Code>AccessDenied</Code><Message>not for you</Message>";
        let read =
            |root: &str| ErrorResponse::read(403, format!("<{root}>{inside}</{root}>").as_bytes());
        let reported = ErrorResponse {
            status: 403,
            code: "AccessDenied".into(),
            message: "not for you".into(),
        };
        assert_eq!(read("Error"), reported);
        let bare = ErrorResponse {
            status: 403,
            ..ErrorResponse::default()
        };
        assert_eq!(read("Page"), bare);
        assert_eq!(ErrorResponse::read(403, b"not for you"), bare);
    }

    /// The status and the code are each sufficient to classify an error.
    #[test]
    fn errors_are_classified_by_status_or_code() {
        type Follows = fn(&ErrorResponse) -> bool;
        let table: [(Follows, &[u16], &[&str]); 6] = [
            (ErrorResponse::is_auth_error, &[401], &AUTH_CODES),
            (ErrorResponse::bulk_unsupported, &[405, 501], &NO_BULK_CODES),
            (ErrorResponse::malformed, &[], &["MalformedXML"]),
            (
                ErrorResponse::wrong_endpoint,
                &[301, 307, 308],
                &WRONG_ENDPOINT_CODES,
            ),
            (ErrorResponse::no_bucket, &[], &["NoSuchBucket"]),
            (ErrorResponse::no_key, &[], &["NoSuchKey", "NoSuchVersion"]),
        ];
        let refusal = |status, code: &str| ErrorResponse {
            status,
            code: code.into(),
            message: String::new(),
        };
        let statuses = [200, 301, 307, 308, 400, 401, 403, 404, 405, 500, 501, 503];
        let codes = table.iter().flat_map(|(_, _, codes)| codes.iter().copied());
        let codes: Vec<&str> = codes.chain(["", "InternalError"]).collect();
        for (place, (follows, by_status, by_code)) in table.into_iter().enumerate() {
            for status in statuses {
                let expected = by_status.contains(&status);
                assert_eq!(follows(&refusal(status, "")), expected, "{place}: {status}");
            }
            for code in &codes {
                let expected = by_code.contains(code);
                assert_eq!(follows(&refusal(200, code)), expected, "{place}: {code}");
            }
        }
    }

    #[test]
    fn texts_are_one_bounded_line() {
        let refusal = ErrorResponse {
            status: 403,
            code: "AccessDenied".into(),
            message: format!("\u{1b}[2J\n{}", "x".repeat(5_000)),
        };
        let text = refusal.text();
        assert!(text.starts_with("HTTP 403 AccessDenied: "));
        assert!(text.chars().count() <= TEXT_LIMIT + 1 && !text.chars().any(char::is_control));
    }

    proptest::proptest! {
        #[test]
        fn no_body_panics(body: Vec<u8>, status: u16) {
            let _ = BulkResponse::read(&body);
            let _ = ErrorResponse::read(status, &body).outcome();
        }

        #[test]
        fn no_markup_panics(body in "(<(DeleteResult|Deleted|Error|Key|Code)/?>|</(DeleteResult|Deleted|Error|Key)>|&[a-z]{0,4};|[a-z<&]){0,24}") {
            if let Ok(answer) = BulkResponse::read(body.as_bytes()) {
                let _ = answer.of(KEYS);
            }
        }
    }
}

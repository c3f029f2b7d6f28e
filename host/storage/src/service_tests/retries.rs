//! Which failures are temporary, for the bucket and for the services that issue credentials.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::LeftoverKind::Upload;

const ROLE: &str = r#"{"AccessKeyId": "a", "SecretAccessKey": "s", "Token": "t",
    "Expiration": "2099-01-01T00:00:00Z"}"#;

/// A status, an error code and whether the failure is temporary. Status 1 breaks the connection.
const FAILURES: [(u16, &str, bool); 12] = [
    // The status of `Response::DISCONNECT`.
    (0, "", true),
    (400, "IDPCommunicationError", true),
    (400, "Throttling", true),
    (400, "RequestTimeout", true),
    (408, "", true),
    (429, "", true),
    (500, "InternalError", true),
    (502, "", true),
    (504, "", true),
    (400, "ExpiredTokenException", false),
    (403, "AccessDenied", false),
    (501, "NotImplemented", false),
];

#[tokio::test]
async fn a_credential_request_is_retried_after_a_temporary_failure() {
    for (status, code, temporary) in FAILURES {
        let failed = AtomicBool::new(false);
        let fixture = Fixture::with_credentials(None, StoreOptions::default(), move |request| {
            let body = format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>");
            match (
                request.keys.is_empty(),
                failed.swap(true, Ordering::Relaxed),
            ) {
                (false, _) => confirm(request, &[]),
                (true, false) => Response::status(status, body),
                (true, true) if request.address.ends_with("/role") => Response::ok(ROLE),
                (true, true) => Response::ok("role"),
            }
        });
        let deleted = fixture.delete(&[1]).await == [DeleteOutcome::Deleted];
        assert_eq!(deleted, temporary, "{status} {code}");
    }
}

#[tokio::test]
async fn a_bucket_request_is_judged_and_retried_alike() {
    for (status, code, temporary) in FAILURES {
        let fixture = Fixture::new(move |_| Response::error(status, code));
        let listed = fixture.run(fixture.store.leftovers(Upload, None, 1)).await;
        let expected = if temporary { 3 } else { 1 };
        assert_eq!(
            (listed.unwrap_err().is_temporary(), fixture.asked().len()),
            (temporary, expected),
            "{status} {code}"
        );
    }
}

//! Differences between S3 services: addressing, paging, bulk deletes, directory buckets.

use super::reads::entry;
use super::*;
use crate::DeleteAccess;

const EXPRESS: &str = "s3://b--use1-az4--x-s3?region=us-east-1&endpoint=http://127.0.0.1:1";
const SESSION: &str = "<CreateSessionResult><Credentials><SessionToken>t</SessionToken>\
    <SecretAccessKey>s</SecretAccessKey><AccessKeyId>a</AccessKeyId>\
    <Expiration>2099-01-01T00:00:00Z</Expiration></Credentials></CreateSessionResult>";

/// A listing response. An empty token marks a page that is truncated but has no token.
fn page<'a>(keys: impl IntoIterator<Item = &'a str>, token: Option<&str>) -> Response {
    let mut body: String = keys.into_iter().map(entry).collect();
    if let Some(token) = token {
        body += "<IsTruncated>true</IsTruncated>";
        body += &format!("<NextContinuationToken>{token}</NextContinuationToken>");
    }
    Response::ok(format!("<ListBucketResult>{body}</ListBucketResult>"))
}

async fn list(fixture: &Fixture, prefix: &str, after: Option<&str>, limit: usize) -> Vec<String> {
    let found = fixture
        .run(fixture.store.list(prefix, after, limit))
        .await
        .unwrap();
    found.into_iter().map(|stored| stored.key).collect()
}

#[tokio::test]
async fn the_addressing_style_is_detected_once() {
    for (host, served, listings) in [
        ("localhost", "localhost/b", 1),
        ("localhost", "b.localhost/", 2),
        ("b.localhost", "b.localhost/", 1),
        ("b.localhost", "b.localhost/b", 2),
    ] {
        let fixture = Fixture::new(move |asked| match asked.method {
            _ if asked.address != served => Response::error(404, "NoSuchKey"),
            Method::GET => page([], None),
            _ => confirm(asked, &[]),
        })
        .at(&format!("s3://b?endpoint=http://{host}:1"));
        for id in [1, 2] {
            assert_eq!(
                fixture.delete(&[id]).await,
                [DeleteOutcome::Deleted],
                "{served}"
            );
        }
        assert_eq!(fixture.asked().len(), listings + 2, "{host} {served}");
    }
}

#[tokio::test]
async fn no_object_is_absent_while_the_style_is_unknown() {
    let fixture = Fixture::new(|_| Response::error(404, "NoSuchKey"))
        .at("s3://b?endpoint=http://localhost:1");
    assert!(fixture.run(fixture.store.head(1)).await.is_err());
    assert!(matches!(
        fixture.delete(&[1]).await[0],
        DeleteOutcome::Retry(_)
    ));
    assert!(
        fixture
            .asked()
            .iter()
            .all(|asked| asked.method == Method::GET)
    );
}

#[tokio::test]
async fn detecting_the_style_needs_no_permission_to_list() {
    let fixture = Fixture::new(|asked| match asked.method {
        _ if asked.address != "b.localhost/" => Response::error(403, "SecondLevelDomainForbidden"),
        Method::GET => Response::error(403, "AccessDenied"),
        _ => confirm(asked, &[]),
    })
    .at("s3://b?endpoint=http://localhost:1");
    assert_eq!(fixture.delete(&[1]).await, [DeleteOutcome::Deleted]);
}

#[tokio::test]
async fn short_and_empty_pages_do_not_end_a_listing() {
    let fixture = Fixture::new(|asked| {
        let position = asked
            .field("start-after")
            .or(asked.field("continuation-token"));
        match position.as_deref() {
            None | Some("a") => page([], Some("1")),
            Some("1") => page(["b"], Some("2")),
            Some("2") => page(["c"], Some("")),
            _ => page(["d"], None),
        }
    });
    assert!(!fixture.run(fixture.store.check()).await.unwrap().empty);
    assert_eq!(list(&fixture, "", Some("a"), 10).await, ["b", "c", "d"]);
    let stuck = Fixture::new(|_| page([], Some("same")));
    assert!(stuck.run(stuck.store.list("", None, 10)).await.is_err());
}

#[tokio::test]
async fn any_refusal_of_bulk_deletes_falls_back_to_single_deletes() {
    for (status, code, failed_calls) in [
        (400, "InvalidArgument", 0),
        (400, "InvalidRequest", 0),
        (411, "", 0),
        (404, "NoSuchKey", 4),
        (500, "InternalError", 4),
    ] {
        let fixture = Fixture::new(move |asked| match asked.method {
            Method::POST => Response::error(status, code),
            _ => confirm(asked, &[]),
        });
        for _ in 0..failed_calls {
            assert!(matches!(
                fixture.delete(&[1, 2]).await[1],
                DeleteOutcome::Retry(_)
            ));
        }
        assert_eq!(
            fixture.delete(&[1, 2]).await,
            vec![DeleteOutcome::Deleted; 2],
            "{status} {code}"
        );
    }
}

#[tokio::test]
async fn an_outage_is_not_flooded_with_single_deletes() {
    let fixture = Fixture::new(|_| Response::error(500, "InternalError"));
    for _ in 0..10 {
        fixture.delete(&[1, 2, 3, 4, 5]).await;
        assert!(fixture.asked().len() <= 2);
    }
}

#[tokio::test]
async fn a_directory_bucket_is_listed_in_order() {
    let keys: Vec<String> = (0..25).map(|n| format!("d/{:02}", n * 7 % 25)).collect();
    let mut expected = keys.clone();
    expected.sort();
    let fixture = Fixture::new(move |asked| {
        assert_eq!(asked.field("start-after"), None);
        assert!(
            asked
                .field("prefix")
                .is_none_or(|prefix| prefix.ends_with('/'))
        );
        let keys = keys.iter().map(String::as_str);
        match asked.field("continuation-token") {
            _ if asked.query == "session" => Response::ok(SESSION),
            None => page(keys.take(12), Some("rest")),
            Some(_) => page(keys.skip(12), None),
        }
    })
    .at(EXPRESS);
    let mut found: Vec<String> = Vec::new();
    for _ in 0..9 {
        found.extend(list(&fixture, "", found.last().map(String::as_str), 3).await);
    }
    assert_eq!(found, expected);
    assert_eq!(
        fixture.asked().len(),
        1 + 3 * 2,
        "a session and three scans"
    );
    assert_eq!(fixture.run(fixture.store.sample(5)).await.unwrap().len(), 5);
    assert_eq!(fixture.asked().len(), 1);
    assert_eq!(list(&fixture, "d/1", None, 100).await, expected[10..20]);
}

#[tokio::test]
async fn a_session_response_does_not_confirm_a_delete() {
    for (session, allowed) in [(SESSION, true), ("garbled", false)] {
        let fixture = Fixture::new(move |asked| match asked.method {
            Method::GET => Response::ok(session),
            _ => confirm(asked, &[]),
        })
        .at(EXPRESS);
        let (_, access) = fixture.run(fixture.store.preflight()).await;
        assert_eq!(access == DeleteAccess::Allowed, allowed, "{access:?}");
    }
}

#[tokio::test]
async fn preflight_deletes_nothing_unless_versioning_is_known_to_be_off() {
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    for response in [Response::ok(enabled), Response::error(403, "AccessDenied")] {
        let fixture = Fixture::new(move |_| response.clone());
        let (_, access) = fixture.run(fixture.store.preflight()).await;
        assert!(matches!(access, DeleteAccess::Unverified(_)), "{access:?}");
        assert!(
            fixture
                .asked()
                .iter()
                .all(|asked| asked.method == Method::GET)
        );
    }
}

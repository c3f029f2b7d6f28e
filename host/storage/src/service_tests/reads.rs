use super::*;
use crate::{Composite, Contents, Found, Location, StorageError, Versioning, format::composite};

fn bucket(objects: &[(String, &[u8])], page: usize) -> Objects {
    let entry = |(key, bytes): &(String, &[u8])| (key.clone(), bytes.to_vec().into());
    let keys = objects.iter().map(entry).collect();
    Objects { keys, page }
}

fn holding(objects: &[(String, &[u8])], page: usize) -> Fixture {
    let objects = bucket(objects, page);
    Fixture::new(move |asked| objects.read(asked))
}

#[tokio::test]
async fn an_object_is_read_in_part_and_found_or_not() {
    let fixture = holding(
        &[(object_key(7), b"0123456789"), (object_key(8), b"")],
        1000,
    );
    let store = &fixture.store;
    let when = UnixMillis(1_800_000_000_000);
    let found = fixture.run(store.head(7)).await.unwrap().unwrap();
    assert_eq!((found.id, found.size, found.modified), (Some(7), 10, when));
    assert_eq!(fixture.run(store.head(9)).await.unwrap(), None);
    let many = fixture.run(store.head_many(&[9, 7], 2)).await;
    let many: Vec<_> = many
        .into_iter()
        .map(|(id, result)| (id, result.unwrap()))
        .collect();
    assert_eq!(many, [(9, None), (7, Some(found))]);
    for (offset, length, expected) in [
        (2, 3, "234"),
        (8, 9, "89"),
        (0, 10, "0123456789"),
        (3, 0, ""),
        (10, 4, ""),
    ] {
        let read = fixture.run(store.read(7, offset, length)).await.unwrap();
        assert_eq!(read.unwrap(), expected, "{offset} {length}");
    }
    assert_eq!(fixture.run(store.read(9, 0, 3)).await.unwrap(), None);
    assert_eq!(fixture.run(store.read(9, 0, 0)).await.unwrap(), None);
    assert_eq!(
        fixture.run(store.links(9)).await.unwrap(),
        Composite::Absent
    );
    assert_eq!(fixture.run(store.links(7)).await.unwrap(), Composite::Plain);
    assert_eq!(fixture.run(store.links(8)).await.unwrap(), Composite::Plain);
    let contents = fixture.run(store.contents(9)).await.unwrap();
    assert_eq!(contents, Contents::Absent);
}

#[tokio::test]
async fn an_object_that_shrinks_while_it_is_read_has_no_contents() {
    let mut object = vec![0; 2 * 36];
    object.extend(0_u64.to_be_bytes());
    object.extend(72_u32.to_be_bytes());
    object.extend([0; 28]);
    object.extend(0x88E2_41B7_85F4_CFF8_u64.to_be_bytes());
    for (left, whole) in [(120, true), (36, false)] {
        let object = object.clone();
        let fixture = Fixture::new(move |asked| {
            // The footer is requested first.
            let first = asked.range.starts_with("bytes=-");
            let bytes = &object[..if first { object.len() } else { left }];
            Response::object(asked, Some(&bytes.to_vec().into()))
        });
        let found = fixture.run(fixture.store.contents(1)).await.unwrap();
        assert_eq!(matches!(found, Contents::Streams(_)), whole, "{found:?}");
    }
}

#[tokio::test]
async fn an_object_that_changes_while_it_is_read_has_no_links() {
    for (changes, whole) in [(false, true), (true, false)] {
        let object = composite::tests::object(&[7, 8], 10);
        let fixture = Fixture::new(move |asked| {
            let mut bytes = object.clone();
            if changes && !asked.range.starts_with("bytes=-") {
                bytes.push(0);
            }
            Response::object(asked, Some(&bytes.into()))
        });
        let links = fixture.run(fixture.store.links(1)).await.unwrap();
        assert_eq!(links == Composite::Links(vec![7, 8]), whole, "{links:?}");
    }
}

/// Each error response maps to the matching error kind.
#[tokio::test]
async fn a_refused_read_says_what_is_wrong() {
    type Means = fn(&StorageError) -> bool;
    let failed: Means = |error| matches!(error, StorageError::Failed { .. });
    let table: [(u16, &str, Means); 7] = [
        (404, "NoSuchBucket", |error| {
            matches!(error, StorageError::MissingBucket { .. })
        }),
        (503, "SlowDown", |error| {
            matches!(error, StorageError::Throttled { .. })
        }),
        (403, "AccessDenied", |error| {
            matches!(error, StorageError::Denied { .. })
        }),
        (301, "PermanentRedirect", |error| {
            error.to_string().contains("correct the region")
        }),
        (400, "Strange", failed),
        (500, "InternalError", |error| {
            matches!(error, StorageError::Unavailable { .. })
        }),
        (
            1,
            "",
            |error| matches!(error, StorageError::Unreachable { reason, .. } if reason.ends_with("the connection was lost")),
        ),
    ];
    for (status, code, means) in table {
        let options = StoreOptions {
            read_retries: 0,
            ..StoreOptions::default()
        };
        let fixture = Fixture::with(options, move |_| match status {
            1 => Response::DISCONNECT,
            _ => Response::error(status, code),
        });
        let store = &fixture.store;
        let errors = [
            fixture.run(store.read(1, 0, 5)).await.map(drop),
            fixture.run(store.list("", None, 5)).await.map(drop),
            fixture.run(store.check()).await.map(drop),
        ];
        for error in errors {
            let error = error.unwrap_err();
            assert!(means(&error), "{status} {code}: {error}");
            let elsewhere = error.to_string().contains("correct the region");
            assert_eq!(elsewhere, status == 301, "{error}");
        }
    }
}

/// A HEAD response has no body, and so no error code.
#[tokio::test]
async fn a_denied_head_does_not_mean_absent() {
    for (status, absent) in [(404, true), (403, false), (400, false)] {
        let fixture = Fixture::new(move |_| Response::status(status, ""));
        let found = fixture.run(fixture.store.head(1)).await;
        assert_eq!(found.is_ok(), absent, "{status}");
        // Likewise, only one specific response means that the bucket is missing.
        let error = fixture.run(fixture.store.check()).await.unwrap_err();
        let missing = matches!(error, StorageError::MissingBucket { .. });
        assert_eq!(missing, absent, "{status}: {error}");
    }
    // HEAD is allowed but GET is denied.
    let fixture = Fixture::new(|asked| match asked.method {
        Method::HEAD => Response::object(asked, Some(&vec![0; 9].into())),
        _ => Response::error(403, "AccessDenied"),
    });
    assert!(fixture.run(fixture.store.read(1, 0, 5)).await.is_err());
}

#[tokio::test]
async fn a_read_is_tried_again_and_not_for_ever() {
    let options = StoreOptions {
        read_retries: 1,
        ..StoreOptions::default()
    };
    let fixture = Fixture::with(options, |_| Response::error(500, "InternalError"));
    assert!(fixture.run(fixture.store.head(1)).await.is_err());
    assert_eq!(fixture.asked().len(), 2);

    let fixture = Fixture::new(|_| Response::status(NEVER, ""));
    let begun = fixture.service.clock.boot();
    let error = fixture.run(fixture.store.head(1)).await.unwrap_err();
    assert!(matches!(error, StorageError::Unreachable { .. }), "{error}");
    let took = fixture.service.clock.boot().since(begun).as_secs();
    assert_eq!(took, 15);
}

#[tokio::test]
async fn a_listing_goes_on_from_page_to_page() {
    let objects: Vec<_> = (0..25).map(|id| (object_key(id), &b"12"[..])).collect();
    let fixture = holding(&objects, 10);
    let mut keys: Vec<String> = objects.into_iter().map(|(key, _)| key).collect();
    keys.sort();
    let store = &fixture.store;
    let found = fixture.run(store.list("", None, 100)).await.unwrap();
    assert!(found.iter().map(|found| &found.key).eq(&keys));
    assert!(
        found
            .iter()
            .all(|found| found.size == 2 && found.id.is_some())
    );
    assert_eq!(fixture.asked().len(), 3);
    let some = fixture
        .run(store.list("", Some(&keys[3]), 12))
        .await
        .unwrap();
    assert!(some.iter().map(|found| &found.key).eq(&keys[4..16]));
    // Each page requests only the remaining number of keys.
    let asked = fixture.asked();
    let most = |at: usize| asked[at].field("max-keys");
    assert_eq!(
        (most(0).as_deref(), most(1).as_deref()),
        (Some("12"), Some("2"))
    );
    assert_eq!(asked.len(), 2);
    let prefix = &keys[0][..1];
    let few = fixture.run(store.list(prefix, None, 100)).await.unwrap();
    let expected = keys.iter().filter(|key| key.starts_with(prefix)).count();
    assert_eq!(few.len(), expected);
}

pub(super) fn entry(key: &str) -> String {
    format!(
        "<Contents><Key>{key}</Key><LastModified>2026-10-21T07:28:00.000Z</LastModified>\
         <Size>1</Size></Contents>"
    )
}

#[tokio::test]
async fn a_listing_out_of_order_is_refused() {
    let body = format!(
        "<ListBucketResult>{}{}</ListBucketResult>",
        entry("b"),
        entry("a")
    );
    let fixture = Fixture::new(move |_| Response::ok(body.clone()));
    let error = fixture
        .run(fixture.store.list("", None, 5))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("in order"), "{error}");
}

/// A partial listing would be mistaken for a complete one.
#[tokio::test]
async fn a_listing_that_cannot_go_on_is_refused() {
    let body = format!(
        "<ListBucketResult>{}<IsTruncated>true</IsTruncated></ListBucketResult>",
        entry("a")
    );
    let fixture = Fixture::new(move |_| Response::ok(body.clone()));
    let wanted = fixture.run(fixture.store.list("", None, 1)).await.unwrap();
    assert_eq!(wanted.len(), 1);
    let error = fixture
        .run(fixture.store.list("", None, 2))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("continuation token"), "{error}");
}

#[tokio::test]
async fn an_invalid_listing_is_not_an_empty_bucket() {
    let fixture = Fixture::new(|_| Response::ok("<html>log in</html>"));
    let error = fixture.run(fixture.store.check()).await.unwrap_err();
    assert!(error.to_string().contains("ListBucketResult"), "{error}");
}

#[tokio::test]
async fn probe_reports_emptiness_and_the_clock() {
    for empty in [true, false] {
        let objects = [(object_key(1), &b"1"[..])];
        let kept = bucket(&objects[usize::from(empty)..], 1000);
        let fixture = Fixture::new(move |asked| {
            let now = std::time::UNIX_EPOCH + Duration::from_secs(1_800_000_060);
            kept.read(asked).with("date", httpdate::fmt_http_date(now))
        });
        let report = fixture.run(fixture.store.check()).await.unwrap();
        assert_eq!(report.empty, empty);
        // A minute ahead, seen in the middle of the request.
        assert_eq!(report.clock_offset_ms, Some(59_995));
        let most = fixture.asked()[0].field("max-keys");
        assert_eq!(most.as_deref(), Some("1"));
        let Location::Bucket { bucket, endpoint } = report.location else {
            panic!("a bucket");
        };
        assert_eq!((&*bucket, &*endpoint), ("b", "http://127.0.0.1:1"));
    }
    // Some services report a missing bucket with a bare 404.
    let fixture = Fixture::new(|_| Response::status(404, ""));
    let error = fixture.run(fixture.store.check()).await.unwrap_err();
    assert!(
        matches!(error, StorageError::MissingBucket { .. }),
        "{error}"
    );
}

#[tokio::test]
async fn what_a_bucket_is_like_is_asked_first() {
    let versions = |status: &str| {
        format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")
    };
    for (status, versioning, bulk) in [
        ("", Versioning::Off, Some(Found::Yes)),
        ("Enabled", Versioning::On, None),
        ("Suspended", Versioning::Suspended, None),
        (
            "Odd",
            Versioning::Unknown("Odd".to_owned()),
            Some(Found::Yes),
        ),
    ] {
        for lock in ["Enabled", "Disabled", ""] {
            let document = versions(status);
            let fixture = Fixture::new(move |asked| {
                if asked.query.contains("versioning") {
                    return Response::ok(document.clone());
                }
                if asked.query.contains("object-lock") && lock.is_empty() {
                    return Response::error(404, "ObjectLockConfigurationNotFoundError");
                }
                if asked.query.contains("object-lock") {
                    return Response::ok(format!(
                        "<ObjectLockConfiguration><ObjectLockEnabled>{lock}</ObjectLockEnabled>\
                         </ObjectLockConfiguration>"
                    ));
                }
                confirm(asked, &[])
            });
            let probe = fixture.run(fixture.store.probe()).await.unwrap();
            assert_eq!(probe.versioning, versioning);
            let locked = match lock {
                "Enabled" => Found::Yes,
                _ => Found::No,
            };
            assert_eq!(probe.object_lock, locked);
            match &bulk {
                Some(bulk) => assert_eq!(probe.bulk_delete, *bulk),
                None => assert!(matches!(probe.bulk_delete, Found::Unknown(_))),
            }
            assert_eq!(fixture.store.traits().versioned, status == "Enabled");
        }
    }
}

#[tokio::test]
async fn a_service_without_bulk_deletes_is_found_out_before_anything_is_deleted() {
    for (status, code, knows) in [
        (501, "NotImplemented", Some(false)),
        (403, "AccessDenied", None),
        (200, "", Some(true)),
    ] {
        let fixture = Fixture::new(move |asked| match asked.method {
            Method::GET => Response::ok("<ListBucketResult/>"),
            _ if status == 200 => confirm(asked, &[]),
            _ => Response::error(status, code),
        });
        let probe = fixture.run(fixture.store.probe()).await.unwrap();
        let found = match knows {
            Some(true) => probe.bulk_delete == Found::Yes,
            Some(false) => probe.bulk_delete == Found::No,
            None => matches!(probe.bulk_delete, Found::Unknown(_)),
        };
        assert!(found, "{status}: {:?}", probe.bulk_delete);
        let why = |root| format!("expected a {root} response, got ListBucketResult");
        let versioning = why("VersioningConfiguration");
        assert_eq!(probe.versioning, Versioning::Unknown(versioning));
        let lock = why("ObjectLockConfiguration");
        assert_eq!(probe.object_lock, Found::Unknown(lock));
        assert_eq!(fixture.store.traits().bulk_delete, knows != Some(false));
    }
}

#[tokio::test]
async fn a_denied_probe_is_unknown() {
    let fixture = Fixture::new(|_| Response::error(403, "AccessDenied"));
    let probe = fixture.run(fixture.store.probe()).await.unwrap();
    let why = || "HTTP 403 AccessDenied".to_owned();
    assert_eq!(probe.versioning, Versioning::Unknown(why()));
    assert_eq!(probe.object_lock, Found::Unknown(why()));
    let fixture = Fixture::new(|_| Response::DISCONNECT);
    let probe = fixture.run(fixture.store.probe()).await.unwrap();
    assert!(
        matches!(&probe.bulk_delete, Found::Unknown(why) if why.ends_with("the connection was lost"))
    );
    assert_eq!(probe.object_lock, probe.bulk_delete);
}

/// The metadata service returns 404 on a machine without a role. That must not be read as a
/// missing object or bucket.
#[tokio::test]
async fn without_credentials_nothing_is_absent_and_no_bucket_missing() {
    for status in [404, 500] {
        let fixture = Fixture::with_credentials(None, StoreOptions::default(), move |_| {
            Response::status(status, "")
        });
        let outcomes = fixture.delete(&[1, 2]).await;
        for outcome in outcomes {
            let DeleteOutcome::Retry(text) = outcome else {
                panic!("{status}: {outcome:?}");
            };
            assert!(text.contains("no credentials: "), "{text}");
        }
        let head = fixture.run(fixture.store.head(1)).await;
        let links = fixture.run(fixture.store.links(1)).await;
        let listed = fixture.run(fixture.store.list("", None, 10)).await;
        let checked = fixture.run(fixture.store.check()).await;
        let errors = [head.err(), links.err(), listed.err(), checked.err()];
        for error in errors {
            let error = error.expect("nobody was asked");
            let permanent = matches!(error, StorageError::Denied { .. });
            assert_eq!(permanent, status == 404, "{error}");
        }
        assert!(fixture.asked().iter().all(|asked| asked.bucket != "b"));
    }
    // A successful response without credentials is a different error.
    let options = StoreOptions::default();
    let fixture = Fixture::with_credentials(None, options, |_| Response::ok("{}"));
    let error = fixture.run(fixture.store.head(1)).await.unwrap_err();
    assert!(!error.to_string().contains("HTTP 200"), "{error}");
}

#[tokio::test]
async fn a_service_that_hangs_is_not_asked_for_all_of_many() {
    let fixture = Fixture::new(|_| Response::status(NEVER, ""));
    let ids: Vec<u64> = (0..1000).collect();
    let found = fixture.run(fixture.store.head_many(&ids, 4)).await;
    assert!(found.iter().map(|(id, _)| id).eq(&ids));
    assert!(found.iter().all(|(_, found)| found.is_err()));
    assert_eq!(fixture.asked().len(), 4);
}

#[tokio::test]
async fn a_service_that_is_slow_is_asked_for_all_of_many() {
    let fixture = Fixture::new(|_| Response::status(404, ""));
    let ids: Vec<u64> = (0..1000).collect();
    let found = fixture.run(fixture.store.head_many(&ids, 1)).await;
    assert!(found.iter().all(|(_, found)| found.is_ok()));
}

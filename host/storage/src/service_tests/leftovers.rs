//! Listing and removing uploads and versions.

use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use aedile_clock::UnixMillis;

use super::{Fixture, Response};
use crate::LeftoverKind::{Upload, Version};
use crate::{DeleteOutcome, Leftover, LeftoverKind, StorageError, StoreOptions, object_key};

const MORE: &str = "<IsTruncated>true</IsTruncated><NextKeyMarker>10000000/DEFAULT/1</NextKeyMarker>\
    <NextVersionIdMarker>new</NextVersionIdMarker>";

fn version(key: &str, id: &str, current: bool) -> String {
    format!(
        "<Version><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{current}</IsLatest>\
         <LastModified>2020-01-01T00:00:00Z</LastModified><Size>7</Size></Version>"
    )
}

fn page(content: &str) -> Response {
    Response::ok(format!(
        "<ListVersionsResult>{content}</ListVersionsResult>"
    ))
}

fn entry(kind: LeftoverKind) -> Leftover {
    Leftover::new(kind, object_key(1), "a+b&c".to_owned(), UnixMillis(1))
}

fn open() -> Option<Duration> {
    Some(Duration::from_secs(1))
}

#[tokio::test]
async fn an_objects_versions_span_pages_and_exclude_longer_keys() {
    let fixture = Fixture::new(|request| {
        let key = object_key(1);
        if request.query.contains("version-id-marker=new") {
            page(&(version(&key, "null", false) + &version(&format!("{key}.bak"), "x", true)))
        } else {
            page(&(version(&key, "new", true) + MORE))
        }
    });
    let entries = fixture
        .run(fixture.store.leftovers_of(Version, 1))
        .await
        .unwrap()
        .entries;
    let found: Vec<_> = entries
        .iter()
        .map(|entry| (&*entry.id, entry.current, entry.size))
        .collect();
    assert_eq!(found, [("new", true, 7), ("null", false, 7)]);
}

#[tokio::test]
async fn an_incomplete_or_endless_listing_is_an_error() {
    let good = version(&object_key(1), "id", false);
    for reply in [
        page(&good.replace("<IsLatest>false</IsLatest>", "")),
        page(&good.replace(">id<", "><")),
        page(&good.replace("2020", "0001")),
        page("<IsTruncated>true</IsTruncated>"),
        page(MORE),
        Response::ok(format!("<ListVersionsResult>{good}")),
        Response::ok("<html/>"),
    ] {
        let fixture = Fixture::new(move |_| reply.clone());
        let result = fixture.run(fixture.store.leftovers_of(Version, 1)).await;
        assert!(
            matches!(result, Err(StorageError::Failed { .. })),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn a_refused_listing_names_its_cause() {
    for (reply, cause) in [
        (
            Response::error(403, "AccessDenied"),
            "s3:ListBucketMultipartUploads",
        ),
        (Response::error(501, "NotImplemented"), "does not support"),
        (Response::ok("<ListBucketResult/>"), "does not support"),
    ] {
        let fixture = Fixture::new(move |_| reply.clone());
        let error = fixture
            .run(fixture.store.leftovers(Upload, None, 1))
            .await
            .unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[tokio::test]
async fn an_uploads_size_is_summed_over_pages() {
    let fixture = Fixture::new(|request| {
        let first = request.query.contains("part-number-marker=0");
        Response::ok(format!(
            "<ListPartsResult><IsTruncated>{first}</IsTruncated><Part><Size>5</Size></Part>\
             <NextPartNumberMarker>1</NextPartNumberMarker></ListPartsResult>"
        ))
    });
    assert_eq!(
        fixture
            .run(fixture.store.upload_size(&entry(Upload)))
            .await
            .unwrap(),
        Some(10)
    );
}

#[tokio::test]
async fn only_the_error_code_shows_that_an_upload_has_ended() {
    let upload = entry(Upload);
    for (code, expected) in [("NoSuchUpload", Some(None)), ("NoSuchUploader", None)] {
        let fixture = Fixture::new(move |_| Response::error(404, code));
        let size = fixture.store.upload_size(&upload);
        assert_eq!(fixture.run(size).await.ok(), expected, "{code}");
    }
}

#[tokio::test]
async fn no_removal_is_sent_for_current_or_foreign_data_or_through_a_closed_gate() {
    let fixture = Fixture::new(|_| Response::status(204, ""));
    for entry in [
        Leftover {
            id: String::new(),
            ..entry(Upload)
        },
        Leftover {
            current: true,
            ..entry(Version)
        },
        Leftover {
            key: "backup".to_owned(),
            ..entry(Version)
        },
    ] {
        let outcome = fixture
            .run(fixture.store.remove_leftover(&entry, &open))
            .await;
        assert!(matches!(outcome, DeleteOutcome::Denied(_)), "{entry:?}");
    }
    let outcome = fixture
        .run(fixture.store.remove_leftover(&entry(Version), &|| None))
        .await;
    assert_eq!(
        (outcome, fixture.asked()),
        (DeleteOutcome::NotSent, Vec::new())
    );
}

#[tokio::test]
async fn removals_respect_the_delete_rate() {
    let options = StoreOptions {
        keys_per_second: NonZeroU32::new(10),
        ..StoreOptions::default()
    };
    let fixture = Fixture::with(options, |_| Response::error(404, "NoSuchUpload"));
    for _ in 0..3 {
        assert_eq!(
            fixture
                .run(fixture.store.admit_removals(NonZeroUsize::MAX))
                .await,
            1
        );
        let outcome = fixture
            .run(fixture.store.remove_leftover(&entry(Upload), &open))
            .await;
        assert_eq!(outcome, DeleteOutcome::Absent);
    }
    let requests = fixture.asked();
    assert!(requests[0].query.contains("uploadId=a%2Bb%26c"));
    assert_eq!(
        requests
            .iter()
            .map(|request| request.at)
            .collect::<Vec<_>>(),
        [0, 100, 200]
    );
}

#[tokio::test]
async fn an_upload_without_a_start_is_dated_by_its_first_part() {
    let fixture = Fixture::new(|request| match &request.key {
        key if key.is_empty() => {
            let upload = |id| {
                format!(
                    "<Upload><Key>{}</Key><UploadId>u</UploadId></Upload>",
                    object_key(id)
                )
            };
            Response::ok(format!(
                "<ListMultipartUploadsResult>{}{}</ListMultipartUploadsResult>",
                upload(1),
                upload(2)
            ))
        }
        key if *key == object_key(1) => Response::ok(
            "<ListPartsResult><Part><LastModified>1970-01-01T00:00:07Z</LastModified></Part></ListPartsResult>",
        ),
        _ => Response::ok("<ListPartsResult/>"),
    });
    let page = fixture.run(fixture.store.leftovers(Upload, None, 9)).await;
    let entries = page.unwrap().entries.into_iter();
    let times: Vec<_> = entries
        .map(|entry| entry.is_dated().then_some(entry.created))
        .collect();
    assert_eq!(times, [Some(UnixMillis(7000)), None]);
}

#[tokio::test]
async fn no_request_is_presigned_or_sent_for_another_key() {
    let fixture = Fixture::new(|_| Response::error(404, "NoSuchUpload"));
    let mut upload = entry(Upload);
    let outcome = fixture
        .run(fixture.store.remove_leftover(&upload, &open))
        .await;
    assert_eq!(outcome, DeleteOutcome::Absent);
    assert_eq!(fixture.asked()[0].query, "uploadId=a%2Bb%26c");

    upload.key = "folder/".to_owned();
    let error = fixture
        .run(fixture.store.upload_size(&upload))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("cannot be addressed"), "{error}");
    assert_eq!(fixture.asked(), []);
}

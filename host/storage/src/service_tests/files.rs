//! Writes of plugin files.

use std::time::Duration;

use super::{Fixture, Response};
use crate::{CopySource, FileKey};

#[tokio::test]
async fn a_copy_counts_only_if_the_response_body_confirms_it() {
    for (body, refusal) in [
        ("<CopyObjectResult><ETag>1</ETag></CopyObjectResult>", None),
        (
            "\n \n<Error><Code>ServiceUnavailable</Code></Error>",
            Some("ServiceUnavailable"),
        ),
        (
            "<Error><Code>AccessDenied</Code></Error>",
            Some("AccessDenied"),
        ),
        ("\n \n", Some("does not confirm the copy")),
    ] {
        let fixture = Fixture::new(move |asked| {
            let mut reply = Response::ok(if asked.method == "PUT" { body } else { "data" });
            reply.headers = vec![("content-length", reply.body.len().to_string())];
            if asked.method == "HEAD" {
                reply.headers.push(("etag", "1".to_owned()));
            }
            reply
        });
        let target = FileKey::new("archive", "latest").unwrap();
        let gate = || Some(Duration::from_secs(60));
        let copy = fixture
            .store
            .copy_file(CopySource::Object(1), &target, &gate);
        match (fixture.run(copy).await, refusal) {
            (Ok(()), None) => {}
            (Err(error), Some(text)) => assert!(error.to_string().contains(text), "{error}"),
            (result, _) => panic!("{body}: {result:?}"),
        }
    }
}

#[tokio::test]
async fn an_error_document_fails_any_write_whatever_its_status() {
    let fixture = Fixture::new(|_| Response::error(200, "AccessDenied"));
    let key = FileKey::new("archive", "latest").unwrap();
    let gate = || Some(Duration::from_secs(60));
    let put = fixture.store.put_file(&key, "data".into(), &gate);
    assert!(fixture.run(put).await.is_err());
    assert!(
        fixture
            .run(fixture.store.delete_file(&key, &gate))
            .await
            .is_err()
    );
}

#[tokio::test]
async fn upload_gets_time_in_proportion_to_its_size() {
    for (bytes, seconds) in [(100, 15), (1 << 20, 23)] {
        let env = Fixture::new(|_| Response::status(super::NEVER, ""));
        let key = FileKey::archive("file").unwrap();
        let clock = env.store.clock();
        let began = clock.boot();
        let put = env.store.put_file(&key, vec![0; bytes].into(), &|| {
            Some(std::time::Duration::MAX)
        });
        assert!(env.run(put).await.is_err());
        assert_eq!(clock.boot().since(began).as_secs(), seconds);
    }
}

//! Modules in a bucket.

use bytes::Bytes;

use super::*;
use crate::{MODULE_BYTES, ModuleDigest, ModuleError};

/// A mock bucket that stores uploads.
fn bucket() -> Fixture {
    let objects = Mutex::new(Objects::default());
    Fixture::new(move |asked| lock(&objects).serve(asked))
}

#[tokio::test]
async fn a_module_is_written_once_and_comes_back() {
    let place = bucket();
    let store = &place.store;
    for module in [&b"\0asm"[..], b""] {
        let module = Bytes::from_static(module);
        let (digest, size) = (ModuleDigest::of(&module), module.len() as u64);
        let missing = place.run(store.module(&digest, size)).await;
        assert!(matches!(missing, Err(ModuleError::Missing { .. })));
        for written in [true, false] {
            let put = place.run(store.put_module(module.clone())).await.unwrap();
            assert_eq!((put.digest, put.written), (digest, written));
        }
        assert!(place.run(store.has_module(&digest)).await.unwrap());
        assert_eq!(
            place.run(store.module(&digest, size)).await.unwrap(),
            module
        );
        let damaged = place.run(store.module(&digest, size + 1)).await;
        assert!(matches!(damaged, Err(ModuleError::Damaged { .. })));
    }
}

#[tokio::test]
async fn a_module_that_is_too_large_is_not_asked_for() {
    let place = bucket();
    let digest = ModuleDigest::of(b"");
    for (size, asked) in [
        (MODULE_BYTES, 1),
        (MODULE_BYTES + 1, 0),
        (MODULE_BYTES + 2, 0),
    ] {
        let found = place.run(place.store.module(&digest, size)).await;
        assert!(found.is_err());
        assert_eq!(place.asked().len(), asked, "{size}");
    }
}

#[tokio::test]
async fn a_module_that_is_not_taken_is_not_written() {
    let place = Fixture::new(|asked| match asked.method {
        Method::PUT => Response::error(403, "AccessDenied"),
        _ => Response::error(404, "NoSuchKey"),
    });
    let put = place.store.put_module(Bytes::from_static(b"module"));
    let error = place.run(put).await.unwrap_err();
    assert!(
        !error.transient()
            && error
                .to_string()
                .contains("bucket `b` at http://127.0.0.1:1")
    );
}

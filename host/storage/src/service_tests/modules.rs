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
    let fixture = bucket();
    let store = &fixture.store;
    for module in [&b"\0asm"[..], b""] {
        let module = Bytes::from_static(module);
        let digest = ModuleDigest::of(&module);
        let size = module.len() as u64;
        let missing = fixture.run(store.module(&digest, size)).await;
        assert!(matches!(missing, Err(ModuleError::Missing { .. })));
        for written in [true, false] {
            let put = fixture.run(store.put_module(module.clone())).await.unwrap();
            assert_eq!((put.digest, put.written), (digest, written));
        }
        assert!(fixture.run(store.has_module(&digest)).await.unwrap());
        assert_eq!(
            fixture.run(store.module(&digest, size)).await.unwrap(),
            module
        );
        let damaged = fixture.run(store.module(&digest, size + 1)).await;
        assert!(matches!(damaged, Err(ModuleError::Damaged { .. })));
    }
}

#[tokio::test]
async fn a_module_that_is_too_large_is_not_asked_for() {
    let fixture = bucket();
    let digest = ModuleDigest::of(b"");
    for (size, asked) in [
        (MODULE_BYTES, 1),
        (MODULE_BYTES + 1, 0),
        (MODULE_BYTES + 2, 0),
    ] {
        let found = fixture.run(fixture.store.module(&digest, size)).await;
        assert!(found.is_err());
        assert_eq!(fixture.asked().len(), asked, "{size}");
    }
}

#[tokio::test]
async fn a_module_that_is_not_taken_is_not_written() {
    let fixture = Fixture::new(|asked| match asked.method {
        Method::PUT => Response::error(403, "AccessDenied"),
        _ => Response::error(404, "NoSuchKey"),
    });
    let put = fixture.store.put_module(Bytes::from_static(b"module"));
    let error = fixture.run(put).await.unwrap_err();
    assert!(
        !error.transient()
            && error
                .to_string()
                .contains("bucket `b` at http://127.0.0.1:1")
    );
}

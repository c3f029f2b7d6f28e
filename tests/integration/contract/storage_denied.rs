//! A directory that does not allow what is to be done; all else about directories is
//! tested beside the code.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use aedile_storage::{DeleteAccess, DeleteOutcome, StoreOptions, object_key};
use aedile_tests_support::privilege::without_privilege;
use aedile_tests_support::stores::open;

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("permissions");
}

#[test]
fn undeletable_file_is_reported_as_denied() {
    without_privilege(async {
        let around = tempfile::tempdir().expect("a directory");
        set_mode(around.path(), 0o755);
        let root = around.path().join("objects");
        let object = root.join(object_key(1));
        let parent = object.parent().expect("a parent");
        fs::create_dir_all(parent).expect("directories");
        fs::write(&object, b"bytes").expect("a file");
        let uri = format!("-2@file://{}", root.display());
        let store = open(&uri, StoreOptions::default());

        set_mode(parent, 0o555);
        let (_, access) = store.preflight().await;
        assert!(matches!(access, DeleteAccess::Denied(_)), "{access:?}");
        let gate = || Some(Duration::from_secs(60));
        let (_, outcome) = store.delete(&[1], &gate).await.remove(0);
        let DeleteOutcome::Denied(reason) = &outcome else {
            panic!("{outcome:?}");
        };
        assert!(reason.contains("10000000/DEFAULT/1: "), "{reason}");
        assert!(
            reason.to_lowercase().contains("permission denied"),
            "{reason}"
        );
        assert!(object.is_file());

        set_mode(&root, 0o000);
        let error = store.check().await.expect_err("denied").to_string();
        assert!(error.contains("denied access"), "{error}");
        let error = store.list("", None, 10).await.expect_err("denied");
        assert!(error.to_string().contains("denied access"), "{error}");
        set_mode(&root, 0o755);
        set_mode(parent, 0o755);
    });
}

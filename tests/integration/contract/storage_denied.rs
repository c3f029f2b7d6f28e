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

#[test]
fn only_an_unreadable_directory_that_may_hold_data_fails_a_listing() {
    without_privilege(async {
        let root = tempfile::tempdir().expect("a directory");
        set_mode(root.path(), 0o755);
        let object = root.path().join(object_key(1));
        fs::create_dir_all(object.parent().expect("a parent")).expect("directories");
        fs::write(&object, b"bytes").expect("a file");
        let store = open(
            &format!("-2@file://{}", root.path().display()),
            StoreOptions::default(),
        );
        for (name, mode, is_foreign) in [
            (".snapshot", 0o000, true),
            ("backups", 0o444, true),
            ("10000000/.snapshot", 0o000, true),
            ("10000000/DEFAULT/.snapshot", 0o000, true),
            ("20000000", 0o000, false),
            ("10000000/DEFAULT", 0o000, false),
            ("aedile", 0o000, false),
        ] {
            let directory = root.path().join(name);
            fs::create_dir_all(&directory).expect("a directory");
            fs::write(directory.join("other"), b"bytes").expect("a file");
            set_mode(&directory, mode);
            let listed = store.list("", None, 10).await;
            set_mode(&directory, 0o755);
            fs::remove_file(directory.join("other")).expect("removed");
            assert_eq!(
                listed.map(|found| found.len()).ok(),
                is_foreign.then_some(1),
                "{name}"
            );
        }
    });
}

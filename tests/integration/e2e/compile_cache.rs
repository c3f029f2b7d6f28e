//! The cache of compiled plugins, for a module that a child process compiles.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use aedile_state::Dialect;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::{Picomq, assert_contains};

#[tokio::test]
async fn code_is_reused_until_it_is_damaged_or_others_can_write_it() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let module = Module::noter("large", "1.0.0", "k", "v").variant(&"x".repeat(1 << 20));
    fs::write(pico.dir().join("large.wasm"), &module.bytes).unwrap();
    fs::write(
        pico.dir().join("large.toml"),
        "grants = ['commands.put-kv']",
    )
    .unwrap();
    let cache = pico.dir().join("cache");
    let plan = |cache: &str| {
        let text = pico.aedile(0, &format!("plan --plugin-dir DIR --cache-dir {cache}"));
        assert_contains(&text, "aedile/kv/large/k");
        text
    };
    plan("DIR/cache");
    assert_eq!(cache.metadata().unwrap().mode() & 0o777, 0o700);
    let mut entries = fs::read_dir(&cache)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let entry = entries
        .find(|path| path.to_str().unwrap().contains(&module.digest()))
        .unwrap();
    let (code, inode) = (fs::read(&entry).unwrap(), entry.metadata().unwrap().ino());
    plan("DIR/cache");
    assert_eq!(entry.metadata().unwrap().ino(), inode);

    let mut damaged = code.clone();
    damaged[code.len() / 2] ^= 1;
    fs::write(&entry, &damaged).unwrap();
    plan("DIR/cache");
    assert_eq!(fs::read(&entry).unwrap(), code);

    fs::remove_file(&entry).unwrap();
    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).unwrap();
    assert_contains(&plan("DIR/cache"), "another user can write");
    let warned = plan("DIR/large.toml/cache");
    assert_eq!(warned.matches("cannot be used").count(), 1, "{warned}");
    assert!(!entry.exists());
}

//! The limit on what a plugin appends to the log.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_state::Dialect;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::picomq::{Picomq, assert_contains};

/// Rewrites one key with 100,000 bytes, 30 times.
const REWRITE: &str = r#";; grants: commands.put-kv
    (import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
    (memory (export "memory") 4)
    (data (i32.const 0) "aedile/kv/rewrite/k")
    (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $n i32)
        (i32.store (i32.const 772) (i32.const 19))
        (i32.store (i32.const 780) (i32.const 100000))
        (loop $again
            (call $put (i32.const 768) (i32.const 1) (i32.const 656))
            (local.set $n (i32.add (local.get $n) (i32.const 1)))
            (br_if $again (i32.lt_u (local.get $n) (i32.const 30))))
        (i32.const 1024))"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_tick_that_exceeds_the_append_limit_fails() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let module = aedile_tests_support::guests::module("rewrite", REWRITE);
    std::fs::write(pico.dir().join("rewrite.wasm"), module).unwrap();
    let settings = "grants = ['commands.put-kv']";
    std::fs::write(pico.dir().join("rewrite.toml"), settings).unwrap();
    let (pass, before) = ("run --until-idle --plugin-dir DIR", pico.last().await);
    let output = pico.aedile(6, &format!("{pass} --append-bytes 1MiB"));
    assert_contains(&output, "limit `append-bytes`");
    assert_eq!(pico.last().await - before, 10);
    pico.aedile(0, pass);
    assert_contains(&pico.aedile(2, "plan --append-bytes 1kB"), "at least 1MiB");
}

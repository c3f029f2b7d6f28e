//! `examples/c-state-migration`: an upgrade, an interrupted one, and the documented way back.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_state::Dialect;
use aedile_tests_examples::{Language, build};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::picomq::{Picomq, assert_contains};

#[tokio::test(flavor = "multi_thread")]
async fn state_is_converted_once_and_can_be_converted_back() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 2).await;
    for version in ["v1", "v2"] {
        let module = build(
            Language::C,
            &format!("examples/c-state-migration/{version}"),
            "checkpoint",
        );
        std::fs::write(pico.dir().join(format!("{version}.wasm")), module).unwrap();
    }
    let plugin = |line: &str| pico.aedile(0, &format!("plugin {line}"));
    let pass = || {
        pico.aedile(0, "run --until-idle --only checkpoint");
        plugin("logs checkpoint")
    };
    plugin("deploy DIR/v1.wasm --grant commands.put-kv");
    assert_contains(&pass(), "first run");
    let seconds = plugin("keys get checkpoint last-run");

    plugin("deploy DIR/v2.wasm --grant commands.delete-kv");
    assert_contains(&pass(), &format!("last ran at {seconds}000 ms"));
    assert_contains(&plugin("keys list checkpoint"), "1 key, state version 2");

    // A crash between the two steps leaves both keys.
    plugin("keys set checkpoint last-run 7");
    plugin("keys set checkpoint last-run-ms 7000");
    assert_contains(&pass(), "last ran at 7000 ms");
    assert_contains(&plugin("keys list checkpoint"), "1 key,");

    assert_contains(
        &pico.aedile(6, "plugin rollback checkpoint"),
        "has version 2",
    );
    plugin("disable checkpoint --wait");
    plugin("keys set checkpoint last-run 9");
    plugin("keys delete checkpoint last-run-ms");
    plugin("keys set-version checkpoint 1");
    plugin("rollback checkpoint");
    plugin("enable checkpoint");
    assert_contains(&pass(), "last ran at 9 s");
}

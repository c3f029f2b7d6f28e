//! `aedile plugin deploy` explains each refusal and writes nothing.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::guests::guest;
use aedile_tests_support::plugin_cli::{IDLE, PluginCli, plugin};
use aedile_tests_support::registry::Registry;
use aedile_tests_support::signer::Signer;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn an_incompatible_module_is_refused_without_writing() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let file = |name: &str, bytes: &[u8]| cli.file(name, bytes);
    let text = file("text.wasm", b"#!/bin/sh\necho hello\n");
    cli.refuses(
        6,
        &["deploy", &text],
        &["text.wasm is refused", "not a Wasm module"],
    )
    .await;
    let empty = file("empty.wasm", b"");
    cli.refuses(6, &["deploy", &empty], &["not a Wasm module"])
        .await;
    // A WIT version mismatch names both versions and the fix.
    let newer = file("newer.wasm", &guest("wrong_version"));
    let parts = ["is built for", "this host supports", "0.1.0", "rebuild it"];
    cli.refuses(6, &["deploy", &newer], &parts).await;
    let function = file("function.wasm", &guest("newer_function"));
    cli.refuses(
        6,
        &["deploy", &function],
        &["this host does not have", "upgrade"],
    )
    .await;
    let preview1 = file("preview1.wasm", &guest("preview1"));
    let parts = ["WASI preview 1", "--target wasm32-unknown-unknown"];
    cli.refuses(6, &["deploy", &preview1], &parts).await;
    let manifest = file("manifest.wasm", &guest("no_manifest"));
    cli.refuses(6, &["deploy", &manifest], &["aedile:manifest"])
        .await;
    let path = cli.env.dir().join("large.wasm");
    let large = std::fs::File::create(&path).unwrap();
    large.set_len((128 << 20) + 1).unwrap();
    let path = path.display().to_string();
    let parts = ["has 134217729 bytes", "at most 134217728"];
    cli.refuses(6, &["deploy", &path], &parts).await;
    cli.refuses(2, &["deploy", "/nowhere/at/all.wasm"], &["cannot be read"])
        .await;
    let folder = cli.env.dir().display().to_string();
    cli.refuses(2, &["deploy", &folder], &["cannot be read"])
        .await;
}

/// surrealdb 7338: a missing import was found only when it was instantiated, in
/// production.
#[tokio::test(flavor = "multi_thread")]
async fn surrealdb_7338_a_foreign_import_is_named_at_deploy() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let foreign = cli.file("foreign.wasm", &guest("wasi_keyvalue"));
    let parts = ["wasi:keyvalue", "of WASI 0.2 can be imported"];
    cli.refuses(6, &["deploy", &foreign], &parts).await;
}

/// zed 16284: a plugin built for a newer API was just "incompatible".
#[tokio::test(flavor = "multi_thread")]
async fn zed_16284_both_versions_are_in_the_message() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let newer = cli.file("newer.wasm", &guest("wrong_version"));
    let parts = [
        "aedile:maintenance/",
        "@0.2",
        "supports aedile:maintenance@0.1.0",
    ];
    cli.refuses(6, &["deploy", &newer], &parts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configuration_is_validated_by_the_schema_and_the_plugin() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let schema = json!({
        "type": "object",
        "required": ["rules"],
        "additionalProperties": false,
        "properties": {"rules": {"type": "array", "items": {
            "type": "object",
            "properties": {"keep": {"type": "integer", "minimum": 1}},
        }}},
    });
    let bytes = plugin("kept", "1.0.0", &[], Some(schema), IDLE);
    let file = cli.file("kept.wasm", &bytes);
    let with = |config: &'static str| ["deploy", &file, "--plugin-config", config];
    let parts = ["`kept` is refused", "/: missing properties 'rules'"];
    cli.refuses(6, &["deploy", &file], &parts).await;
    let wrong = r#"{"rules": [{"keep": 3}, {"keep": 0}], "rule": 1}"#;
    let parts = ["/rules/1/keep: must be >=1, but got 0", "/: unknown `rule`"];
    cli.refuses(6, &with(wrong), &parts).await;
    let parts = [
        "--plugin-config",
        "is neither a JSON object nor a readable file",
    ];
    cli.refuses(2, &with("nowhere.json"), &parts).await;
    cli.refuses(2, &with("{"), &["--plugin-config", "is not JSON", "line 1"])
        .await;
    let list = cli.file("list.json", b"[1]");
    let parts = ["expected a JSON object"];
    cli.refuses(2, &["deploy", &file, "--plugin-config", &list], &parts)
        .await;
    let config = cli.file("kept.json", br#"{"rules": [{"keep": 3}]}"#);
    let done = cli.json(0, &["deploy", &file, "--plugin-config", &config]);
    assert_eq!(done["record"]["config"], json!({"rules": [{"keep": 3}]}));
    // `set` also validates against the schema.
    let parts = ["/rules: want array, but got string"];
    let args = ["set", "kept", "--plugin-config", r#"{"rules": "all"}"#];
    cli.refuses(6, &args, &parts).await;
    // A plugin without a schema validates its own configuration.
    let picky = cli.file("picky.wasm", &guest("refuse_config"));
    cli.refuses(
        6,
        &["deploy", &picky],
        &["is refused", "rejected its configuration"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_first_tick_or_invalid_settings_prevent_a_deploy() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let trap = cli.file("trap.wasm", &guest("trap_in_tick"));
    let parts = [
        "`trap-in-tick` is refused",
        "first tick failed in a dry run",
    ];
    cli.refuses(6, &["deploy", &trap], &parts).await;
    let wide = plugin(
        "wide",
        "1.0.0",
        &[],
        None,
        "(memory (export \"memory\") 64)",
    );
    let wide = cli.file("wide.wasm", &wide);
    let parts = ["needs 4.0 MiB of initial memory", "its limit is 1.0 MiB"];
    cli.refuses(6, &["deploy", &wide, "--limit", "memory=1MiB"], &parts)
        .await;
    for (flags, part) in [
        (&["--limit", "memory=1"][..], "memory is 1 bytes"),
        (&["--limit", "fuel=1"], "the limits are memory, cpu"),
        (&["--limit", "memory"], "write NAME=VALUE"),
        (&["--every", "1ms"], "--every"),
        (&["--every", "1s", "--on-demand"], "mutually exclusive"),
        (&["--cron", "61 4 * * *"], "--cron"),
        (&["--grant", "commands.*"], "wildcards are not supported"),
        (&["--grant", "network"], "`network` is not a grant"),
        (&["--kv-prefix", "aedile/plugin/"], "control range"),
        (&["--canary", "5"], "first deploy cannot be a canary"),
        (&["--canary", "0"], "--canary"),
        (&["--who", "a\nb"], "--who"),
    ] {
        let args = [&["deploy", wide.as_str()][..], flags].concat();
        cli.refuses(2, &args, &[part]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_signature_is_refused_and_a_valid_one_recorded() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let bytes = plugin("watch", "1.0.0", &[], None, IDLE);
    let file = cli.file("watch.wasm", &bytes);
    let (signer, other) = (Signer::new(), Signer::new());
    let (key, foreign) = (signer.public_key(), other.public_key());
    let required = [
        "deploy",
        &file,
        "--trusted-keys",
        &key,
        "--require-signature",
    ];
    cli.refuses(6, &required, &["watch.wasm is refused", "is not signed"])
        .await;
    let parts = ["--require-signature"];
    cli.refuses(2, &["deploy", &file, "--require-signature"], &parts)
        .await;
    let of_other = cli.env.dir().join("other.minisig");
    std::fs::write(&of_other, other.sign(&bytes, "of another")).unwrap();
    let of_other = of_other.display().to_string();
    let args = [
        "deploy",
        &file,
        "--trusted-keys",
        &key,
        "--sign-file",
        &of_other,
    ];
    cli.refuses(6, &args, &["is refused", "not trusted"]).await;
    let changed = plugin("watch", "1.0.1", &[], None, IDLE);
    let wrong = cli.env.dir().join("wrong.minisig");
    std::fs::write(&wrong, signer.sign(&changed, "of other bytes")).unwrap();
    let wrong = wrong.display().to_string();
    let args = [
        "deploy",
        &file,
        "--trusted-keys",
        &key,
        "--sign-file",
        &wrong,
    ];
    cli.refuses(6, &args, &["is refused"]).await;
    let args = ["deploy", &file, "--sign-file", "/nowhere.minisig"];
    cli.refuses(2, &args, &["/nowhere.minisig"]).await;

    // Trusted keys demand a signature by themselves, and `check` finds a module that lacks one.
    cli.refuses(
        6,
        &["deploy", &file, "--trusted-keys", &key],
        &["is refused"],
    )
    .await;
    let (storage, url) = (cli.env.storage(), cli.env.url());
    let site = [
        ("AEDILE_META_URL", url),
        ("AEDILE_STORAGE", &storage),
        ("AEDILE_TRUSTED_KEYS", &key),
    ];
    let lenient = [&site[..], &[("AEDILE_REQUIRE_SIGNATURE", "false")]].concat();
    binary::json_with(0, &["plugin", "deploy", &file, "--json"], &lenient);
    binary::json_with(0, &["check", "--json"], &lenient);
    binary::json_with(6, &["check", "--json"], &site);

    let signature = signer.sign_file(std::path::Path::new(&file), "for the cluster");
    let done = cli.json(0, &required);
    assert_eq!(done["record"]["module"]["signature"], json!(signature));
    let args = ["deploy", &file, "--trusted-keys", &foreign];
    cli.refuses(6, &args, &["not trusted"]).await;
}

/// istio 37463: a tag that moved changed what ran, some time later. Here it is
/// resolved once, and the history names the content.
#[tokio::test(flavor = "multi_thread")]
async fn istio_37463_a_deploy_from_a_registry_is_pinned_and_outlives_it() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let mut registry = Registry::start();
    let file = cli.file("watch.wasm", &plugin("watch", "1.0.0", &[], None, IDLE));
    let tag = registry.reference("plugins/watch:latest");
    let push = |file: &str| {
        let args = ["plugin", "push", file, &tag, "--plain-http"];
        aedile_tests_support::binary::run_for(0, &args);
    };
    push(&file);
    let deploy = ["deploy", &tag, "--plain-http"];
    let done = cli.json(0, &deploy);
    let source = done["record"]["module"]["source"].as_str().unwrap();
    assert!(
        source.starts_with("oci://") && source.contains("@sha256:"),
        "{source}"
    );
    // Another module under the same tag: only the next deploy sees it.
    let newer = cli.file("newer.wasm", &plugin("watch", "2.0.0", &[], None, IDLE));
    push(&newer);
    let shown = cli.json(0, &["show", "watch"]);
    assert_eq!(shown["newest"]["version"], "1.0.0");
    let done = cli.json(0, &deploy);
    assert_eq!(
        (done["revision"].as_u64(), &done["record"]["version"]),
        (Some(2), &json!("2.0.0"))
    );
    registry.stop();
    let parts = ["the registry", "request to the registry", "try again later"];
    cli.refuses(6, &deploy, &parts).await;
    assert_eq!(
        cli.json(0, &["rollback", "watch"])["record"]["version"],
        "1.0.0"
    );
}

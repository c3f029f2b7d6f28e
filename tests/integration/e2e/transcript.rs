//! Commands keep the exit codes and JSON fields that they had in each release.
//!
//! A transcript is a session on a copy of that release's fixture. A line starting with `$` is
//! a command; the next line holds what the released binary returned: its exit code, then every
//! JSON field as `path:type`. `tests/compat/README.md` explains how to record it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::TcpListener;
use std::time::Duration;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::registry::Registry;
use aedile_tests_support::signer::Signer;
use aedile_tests_support::{tools, wait};
use serde_json::Value;

fn collect_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            for item in items {
                collect_fields(&format!("{path}[]"), item, fields);
            }
            "array"
        }
        Value::Object(members) => {
            for (key, member) in members {
                collect_fields(&format!("{path}.{}", key.replace(' ', "+")), member, fields);
            }
            "object"
        }
    };
    fields.insert(format!("{path}:{kind}"));
}

/// A field that was null must still exist, but may have a value.
fn is_kept(released: &str, fields: &BTreeSet<String>) -> bool {
    // A plugin's JSON Schema is a value, whose keywords change when it accepts more input. Its
    // properties, which are objects, must remain.
    if released.contains(".config_schema.properties.") && !released.ends_with(":object") {
        return true;
    }
    let prefix = released.trim_end_matches("null");
    fields.iter().any(|field| field.starts_with(prefix))
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_4f33a1e_keep_their_exit_codes_and_json_fields() {
    replay("4f33a1e", 1, "kv_ttl.wasm", "kv-ttl").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_c876ba0_keep_their_exit_codes_and_json_fields() {
    replay("c876ba0", 2, "archive.wasm", "archive").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_946db57_keep_their_exit_codes_and_json_fields() {
    replay("946db57", 3, "echo.wasm", "echo").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_9fb33d2_keep_their_exit_codes_and_json_fields() {
    replay("9fb33d2", 4, "jobs.wasm", "jobs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_973eee0_keep_their_exit_codes_and_json_fields() {
    replay("973eee0", 5, "jobs.wasm", "jobs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_5d7a24f6_keep_their_exit_codes_and_json_fields() {
    replay("5d7a24f6", 6, "sql.wasm", "sql").await;
}

/// Replays a release's transcript on the fixture of this format, which has this plugin.
async fn replay(release: &str, format: u32, module: &str, plugin: &str) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    crate::upgrade::unpack(format, dir);
    let (registry, signer) = (Registry::start(), Signer::new());
    signer.sign_file(&dir.join(module), plugin);
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let command = |line: &str| {
        let line = line
            .replace("REGISTRY", &registry.reference(&format!("{plugin}:1")))
            .replace("KEY", &signer.public_key())
            .replace("BUSY", &busy.local_addr().unwrap().to_string());
        let mut command = binary::unconfigured(binary::path());
        command.current_dir(dir).args(line.split(' '));
        // Commands find a local standalone cluster by themselves.
        if !dir.join("aedile-data").exists() {
            let storage = format!("-2@file://{}/objects", dir.display());
            command.env("AEDILE_META_URL", "sqlite:meta.db");
            command.env("AEDILE_STORAGE", storage);
        }
        command
    };

    let transcript = tools::text(&format!("tests/compat/released/{release}/commands.txt"));
    let mut lines = transcript.lines().peekable();
    let (mut recorded, mut lost, mut nodes) = (String::new(), Vec::new(), Vec::new());
    while let Some(line) = lines.next() {
        writeln!(recorded, "{line}").unwrap();
        let args = line.strip_prefix("$ ").unwrap();
        if let Some(args) = args.strip_suffix(" &") {
            nodes.push(Node::of(command(args), "node", dir));
            wait::until("the node leads", Duration::from_secs(120), async || {
                let shown = tools::passes(&mut command("lease show --json"));
                shown.contains("background").then_some(())
            })
            .await;
            continue;
        }
        let output = command(args).output().unwrap();
        let mut fields = BTreeSet::new();
        if let Ok(json) = serde_json::from_slice(&output.stdout) {
            collect_fields("", &json, &mut fields);
        }
        let code = output.status.code().unwrap().to_string();
        let words: Vec<_> = [&code].into_iter().chain(&fields).cloned().collect();
        writeln!(recorded, "{}", words.join(" ")).unwrap();

        let released = lines.next_if(|line| !line.starts_with('$'));
        let mut released = released.unwrap_or_default().split(' ');
        if released.next() == Some(&code) {
            let missing = released.filter(|field| !is_kept(field, &fields));
            lost.extend(missing.map(|field| format!("{line}: no field {field}")));
        } else {
            let stderr = String::from_utf8_lossy(&output.stderr);
            lost.push(format!("{line}: unexpected exit code {code}: {stderr}"));
        }
    }
    if let Some(path) = std::env::var_os("AEDILE_RECORD_TRANSCRIPT") {
        std::fs::write(path, recorded).unwrap();
    }
    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

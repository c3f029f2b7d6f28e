//! Every command, flag, variable, route, API field and metric of each release still exists.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use aedile_tests_support::binary::run_for;
use serde_json::Value;

/// One line for each item: `KIND NAME: MEMBER MEMBER ...`.
const RELEASED: [&str; 6] = [
    include_str!("../../compat/released/4f33a1e/interface.txt"),
    include_str!("../../compat/released/c876ba0/interface.txt"),
    include_str!("../../compat/released/946db57/interface.txt"),
    include_str!("../../compat/released/9fb33d2/interface.txt"),
    include_str!("../../compat/released/973eee0/interface.txt"),
    include_str!("../../compat/released/5d7a24f6/interface.txt"),
];
const REFERENCE: &str = include_str!("../../../host/cli/reference.toml");
// Other tests check these two against a running node.
const OPENAPI: &str = include_str!("../../../host/admin/openapi.json");
const METRICS: &str = include_str!("../../../docs/reference/metrics.md");

/// Asserts that each released item of this kind still has all its members.
fn assert_kept(kind: &str, members_now: impl Fn(&str) -> BTreeSet<String>) {
    let items: BTreeSet<(&str, &str)> = RELEASED
        .iter()
        .flat_map(|record| record.lines())
        .filter_map(|line| line.strip_prefix(kind)?.trim().split_once(": "))
        .collect();
    assert!(!items.is_empty(), "no released {kind} is listed");
    for (name, members) in items {
        let now = members_now(name);
        for member in members.split(' ') {
            assert!(now.contains(member), "{kind} {name} has lost {member}");
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split([' ', ',', '`', '[', ']', '.', '='])
        .map(str::to_owned)
}

fn keys(object: Option<&Value>) -> BTreeSet<String> {
    let entries = object.and_then(Value::as_object).into_iter().flatten();
    entries.map(|(key, _)| key.clone()).collect()
}

#[test]
fn commands_keep_their_flags_and_variables() {
    assert_kept("command", |name| {
        let args: Vec<&str> = name.split(' ').chain(["--help"]).collect();
        let declarations = ["  -", "      --", "          [env: "];
        run_for(0, &args)
            .lines()
            .filter(|line| declarations.iter().any(|start| line.starts_with(start)))
            .flat_map(words)
            .collect()
    });
}

#[test]
fn the_configuration_file_keeps_its_keys() {
    assert_kept("file", |_| REFERENCE.lines().flat_map(words).collect());
}

#[test]
fn the_api_keeps_its_routes_and_fields() {
    let api: Value = serde_json::from_str(OPENAPI).unwrap();
    assert_kept("route", |path| keys(api["paths"].get(path)));
    assert_kept("schema", |name| {
        keys(api.pointer(&format!("/components/schemas/{name}/properties")))
    });
}

#[test]
fn metrics_keep_their_types_and_labels() {
    assert_kept("metric", |name| {
        METRICS
            .lines()
            .filter_map(|line| line.strip_prefix(&format!("| `{name}` |")))
            .flat_map(|cells| cells.split('|').take(2))
            .flat_map(words)
            .collect()
    });
}

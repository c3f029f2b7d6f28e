//! JSON fields as paths, such as `.jobs[].plugin`, and which of them the manual shows.

use std::collections::BTreeSet;
use std::fs;

use aedile_tests_support::tools;
use serde_json::{Value, json};

use super::Interface;

/// Fields whose content is a job's own, or is there only during a tick.
const OPAQUE: [&str; 3] = ["config", "metrics", "running"];

/// The fields of a value at this path.
pub(super) fn of_value(value: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for item in value.as_array().into_iter().flatten() {
        found.extend(of_value(item, &format!("{path}[]")));
    }
    for (name, member) in value.as_object().into_iter().flatten() {
        let field = format!("{path}.{name}");
        if !OPAQUE.contains(&name.as_str()) {
            found.extend(of_value(member, &field));
        }
        found.push(field);
    }
    found
}

/// The fields that a schema of this OpenAPI document allows at this path. `*` is any key of a map.
pub(super) fn of_schema(api: &Value, schema: &Value, path: &str) -> Vec<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        let target = api.pointer(reference.trim_start_matches('#'));
        return of_schema(api, target.expect(reference), path);
    }
    let mut found = Vec::new();
    for variant in schema["oneOf"].as_array().into_iter().flatten() {
        found.extend(of_schema(api, variant, path));
    }
    for (keyword, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[keyword].is_object() {
            found.extend(of_schema(api, &schema[keyword], &format!("{path}{step}")));
        }
    }
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let field = format!("{path}.{name}");
        found.extend(of_schema(api, property, &field));
        found.push(field);
    }
    found
}

/// The names in a path, or in a code span that looks like one.
fn names(path: &str) -> impl Iterator<Item = &str> {
    let parts = path.split(['>', '.', '[', ']', '*']);
    parts.filter(|name| !name.is_empty())
}

/// The names that the manual has in code spans of one word, or as keys in quotes.
pub(super) fn names_in_manual() -> BTreeSet<String> {
    let mut shown = BTreeSet::new();
    for folder in ["start", "operate", "plugins", "reference"] {
        for entry in fs::read_dir(tools::root().join("docs").join(folder)).unwrap() {
            let path = entry.unwrap().path();
            // The names of host functions and their types are no JSON.
            if path.ends_with("wit.md") {
                continue;
            }
            let page = fs::read_to_string(path).unwrap();
            let words = page.split(['`', '"']).filter(|word| !word.contains(' '));
            shown.extend(words.flat_map(names).map(str::to_owned));
        }
    }
    shown
}

/// Whether a field has only names that are shown. The manual often leaves out the outermost one.
fn is_shown(field: &str, shown: &BTreeSet<String>) -> bool {
    let names = Vec::from_iter(names(field));
    let inner = usize::from(names.len() > 1);
    names[inner..].iter().all(|name| shown.contains(*name))
}

/// An interface without the JSON fields that the manual does not show.
pub(super) fn only_shown(interface: &Interface, shown: &BTreeSet<String>) -> Interface {
    let mut kept = Interface::default();
    for (item, members) in &interface.0 {
        let is_kept = |member: &&String| !member.starts_with(['.', '>']) || is_shown(member, shown);
        kept.add(item, members.iter().filter(is_kept));
    }
    kept
}

#[test]
fn only_the_fields_that_are_shown_are_kept() {
    let output = json!({"runs": [{"outcome": "done", "detail": {"outcome": 1}}], "now": 1});
    let mut interface = Interface::default();
    interface.add("json runs", of_value(&output, ""));
    interface.add("command runs", ["--all"]);
    assert_eq!(
        only_shown(&interface, &BTreeSet::from(["outcome".to_owned()])),
        Interface::parse("command runs: --all\njson runs: .runs[].outcome")
    );
}

//! The parts of the interface that the build declares.

use aedile_admin::{OPENAPI, metrics};
use aedile_tests_support::{binary, tools};
use serde_json::Value;

use super::{Interface, fields};

pub(super) fn add_all(interface: &mut Interface) {
    add_command(interface, &[]);
    add_file_keys(interface);
    add_configurations(interface);
    add_routes(interface);
    for metric in metrics::TABLE {
        let members = [&[metric.kind.as_str()], metric.labels].concat();
        interface.add(&format!("metric {}", metric.name), members);
    }
}

/// Adds a command, its flags' variables and its subcommands.
fn add_command(interface: &mut Interface, words: &[&str]) {
    let help = binary::run_for(0, &[words, &["--help"]].concat());
    let (head, options) = help.split_once("\nOptions:\n").expect(&help);

    let mut flags = Vec::new();
    for line in options.lines() {
        if line.starts_with("  -") || line.starts_with("      --") {
            let declared = line.split([' ', ',', '[', '=']);
            flags.extend(declared.filter(|word| word.starts_with('-')));
        } else if let Some(rest) = line.trim_start().strip_prefix("[env: ") {
            let flag = flags.last().expect(line);
            interface.add(&format!("flag {flag}"), rest.split([']', '=']).next());
        }
    }
    flags.retain(|flag| !["-h", "--help"].contains(flag));
    let command = [&["command", "aedile"], words].concat().join(" ");
    interface.add(&command, flags);

    let (_, lists) = head.split_once("Usage:").expect(&help);
    for line in lists.lines().filter_map(|line| line.strip_prefix("  ")) {
        if line.starts_with(|first: char| first.is_ascii_lowercase()) {
            let name = line.split(' ').next().unwrap();
            add_command(interface, &[words, &[name]].concat());
        }
    }
}

/// The reference file has every key, and a unit test has the binary read it.
fn add_file_keys(interface: &mut Interface) {
    let reference = tools::text("host/cli/reference.toml");
    let mut item = "file aedile.toml".to_owned();
    for line in reference
        .lines()
        .filter_map(|line| line.strip_prefix("#: "))
    {
        if let Some(table) = line.strip_prefix('[') {
            let mut path = Vec::from_iter(table.trim_end_matches(']').split('.'));
            // A plugin's configuration is its own. Every other name is an example.
            if !path.ends_with(&["config"]) {
                path[1] = "NAME";
            }
            item = format!("file aedile.toml [{}]", path.join("."));
        } else if let Some((key, _)) = line.split_once(" = ") {
            interface.add(&item, [key]);
        }
    }
}

fn add_configurations(interface: &mut Interface) {
    for job in ["row-ttl", "sql", "http", "notify", "pagerduty"] {
        let manifest = binary::json_for(0, &["plugin", "inspect", job, "--json"]);
        let keys = manifest["config_schema"]["properties"].as_object();
        interface.add(&format!("config {job}"), keys.expect(job).keys());
    }
}

/// Other tests compare the OpenAPI document with the handlers and with a running node.
fn add_routes(interface: &mut Interface) {
    let api: Value = serde_json::from_str(OPENAPI).unwrap();
    for (path, methods) in api["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let mut members = Vec::new();
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                if parameter["in"] == "query" {
                    members.push(format!("?{}", parameter["name"].as_str().unwrap()));
                }
            }
            let mut bodies = vec![(">", &operation["requestBody"])];
            for (status, response) in operation["responses"].as_object().unwrap() {
                if status.starts_with('2') {
                    bodies.push(("", response));
                }
            }
            for (prefix, body) in bodies {
                let schema = &body["content"]["application/json"]["schema"];
                members.extend(fields::of_schema(&api, schema, prefix));
            }
            interface.add(&format!("route {} {path}", method.to_uppercase()), members);
        }
    }
}

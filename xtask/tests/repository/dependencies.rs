//! Checks the dependencies between crates with `cargo metadata`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand};
use xtask::{root, text};

/// The host crates that each host crate may depend on, without `aedile-`. Every crate must be listed.
const MAY_SEE: [(&str, &str); 22] = [
    ("aedile-clock", ""),
    ("aedile-state", ""),
    ("aedile-tls", ""),
    ("aedile-connect", "clock tls"),
    ("aedile-storage", "clock tls"),
    ("aedile-engine", "clock"),
    ("aedile-supply", "clock tls"),
    ("aedile-app-db", "clock connect"),
    ("aedile-log", "clock connect state"),
    ("aedile-lease", "clock connect"),
    (
        "aedile-control",
        "clock engine lease log state storage supply",
    ),
    ("aedile-builtins", "control"),
    ("aedile-backup", "clock control log state storage"),
    (
        "aedile-outbound",
        "app-db clock connect control engine log state storage tls",
    ),
    (
        "aedile-guard",
        "app-db backup clock control engine lease log outbound state storage",
    ),
    ("aedile-picomq", "clock control guard log state storage"),
    (
        "aedile-runtime",
        "app-db backup clock control engine guard lease log outbound picomq state storage supply",
    ),
    (
        "aedile-testkit",
        "app-db clock connect control engine guard log outbound picomq runtime state storage",
    ),
    (
        "aedile-ops",
        "app-db backup builtins clock connect control engine guard lease log outbound picomq runtime state storage supply",
    ),
    (
        "aedile-admin",
        "app-db backup clock control engine lease log ops picomq runtime state",
    ),
    (
        "aedile-demo",
        "builtins clock control lease log ops picomq state storage",
    ),
    (
        "aedile",
        "admin backup builtins clock connect control demo engine lease log ops outbound picomq runtime state storage supply testkit tls",
    ),
];

/// A dependency and the only crates of the host that may have it directly.
const ONLY: [(&str, &[&str]); 6] = [
    ("wasmtime", &["aedile-engine"]),
    ("anyhow", &["aedile", "aedile-demo"]),
    (
        "sqlx",
        &[
            "aedile-connect",
            "aedile-app-db",
            "aedile-log",
            "aedile-lease",
        ],
    ),
    ("object_store", &["aedile-storage"]),
    ("oci-client", &["aedile-supply"]),
    ("axum", &["aedile-admin"]),
];

/// Crates that stay free of these, at any depth.
const NEVER: [(&str, &[&str]); 8] = [
    (
        "aedile-state",
        &["tokio", "sqlx", "wasmtime", "object_store", "aedile-clock"],
    ),
    ("aedile-log", &["wasmtime", "object_store"]),
    (
        "aedile-lease",
        &["wasmtime", "object_store", "aedile-state"],
    ),
    (
        "aedile-connect",
        &["wasmtime", "object_store", "aedile-state"],
    ),
    (
        "aedile-app-db",
        &["wasmtime", "object_store", "aedile-state"],
    ),
    ("aedile-storage", &["wasmtime", "sqlx", "aedile-state"]),
    ("aedile-engine", &["sqlx", "object_store", "aedile-state"]),
    (
        "aedile-supply",
        &["sqlx", "wasmtime", "object_store", "aedile-state"],
    ),
];

/// The dependency graph for this platform only, so that nothing has to be downloaded.
pub(crate) fn metadata() -> Metadata {
    MetadataCommand::new()
        .manifest_path(root().join("Cargo.toml"))
        .other_options(vec![format!("--filter-platform={}", platform())])
        .exec()
        .expect("cargo metadata of the workspace")
}

fn platform() -> String {
    let output = Command::new("rustc")
        .arg("-vV")
        .output()
        .expect("rustc on PATH");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let line = text.lines().find_map(|line| line.strip_prefix("host: "));
    line.expect("rustc names its platform").to_owned()
}

/// Direct dependencies of each crate below `host/`, excluding dev-dependencies.
fn direct(metadata: &Metadata) -> BTreeMap<String, BTreeSet<String>> {
    metadata
        .workspace_packages()
        .into_iter()
        .filter(|package| {
            package
                .manifest_path
                .starts_with(metadata.workspace_root.join("host"))
        })
        .map(|package| {
            let dependencies = package.dependencies.iter();
            let names = dependencies
                .filter(|dependency| dependency.kind != DependencyKind::Development)
                .map(|dependency| dependency.name.clone())
                .collect();
            (package.name.to_string(), names)
        })
        .collect()
}

#[test]
fn crates_depend_only_on_lower_layers() {
    let metadata = metadata();
    let direct = direct(&metadata);
    let members = metadata.workspace_packages().into_iter();
    let ours: BTreeSet<_> = members.map(|package| package.name.to_string()).collect();
    let may_see = BTreeMap::from(MAY_SEE);
    assert_eq!(
        Vec::from_iter(direct.keys()),
        Vec::from_iter(may_see.keys())
    );
    for (name, dependencies) in &direct {
        for dependency in dependencies.intersection(&ours) {
            let mut allowed = may_see[name.as_str()].split(' ');
            assert!(
                allowed.any(|allowed| *dependency == format!("aedile-{allowed}")),
                "{name} must not depend on {dependency}"
            );
        }
    }
}

#[test]
fn external_dependencies_stay_in_their_crates() {
    for (name, dependencies) in &direct(&metadata()) {
        for (dependency, places) in ONLY {
            let allowed = places.contains(&name.as_str());
            let has = dependencies.contains(dependency);
            assert!(
                allowed || !has,
                "{name} must not depend on {dependency}: only {places:?}"
            );
        }
    }
}

#[test]
fn banned_dependencies_are_not_reached_transitively() {
    let metadata = metadata();
    let resolve = metadata.resolve.as_ref().expect("a resolved graph");
    let nodes: BTreeMap<_, _> = resolve.nodes.iter().map(|node| (&node.id, node)).collect();
    let names: BTreeMap<_, _> = metadata
        .packages
        .iter()
        .map(|package| (&package.id, package.name.to_string()))
        .collect();
    for (name, banned) in NEVER {
        let (start, _) = names
            .iter()
            .find(|(_, found)| *found == name)
            .unwrap_or_else(|| panic!("{name} is gone from the workspace: remove it here"));
        let (mut seen, mut next) = (BTreeSet::new(), vec![*start]);
        while let Some(id) = next.pop() {
            if !seen.insert(id) {
                continue;
            }
            let normal = nodes[id].deps.iter().filter(|dependency| {
                dependency
                    .dep_kinds
                    .iter()
                    .any(|kind| kind.kind == DependencyKind::Normal)
            });
            next.extend(normal.map(|dependency| &dependency.pkg));
        }
        for id in seen {
            let found = names[id].as_str();
            assert!(!banned.contains(&found), "{name} reaches {found}");
        }
    }
}

#[test]
fn plugins_do_not_depend_on_host_crates() {
    let lock: toml::Table = text("plugins/Cargo.lock").parse().expect("TOML");
    let packages = lock["package"].as_array().expect("a list of packages");
    let names: Vec<_> = packages
        .iter()
        .filter_map(|package| package["name"].as_str())
        .collect();
    assert!(
        names.contains(&"aedile-plugin"),
        "the lock is that of the guests"
    );
    for (host, _) in MAY_SEE {
        assert!(!names.contains(&host), "a guest reaches {host}");
    }
}

/// The packages from a registry that a selection builds, each with its features.
fn features(selection: &[&str]) -> BTreeSet<(String, String)> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix", "none", "-f", "{p}|{f}|"])
        .args(selection)
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{output:?}");
    let tree = String::from_utf8(output.stdout).expect("UTF-8");
    let rows = tree.lines().filter_map(|line| {
        let mut columns = line.split('|').map(str::to_owned);
        columns.next().zip(columns.next())
    });
    rows.filter(|(package, _)| !package.contains("(/"))
        .collect()
}

/// A dependency whose features differ is compiled twice, with everything that depends on it.
#[test]
fn running_and_testing_share_one_build_of_each_dependency() {
    let run = features(&["-e", "normal,build"]);
    assert!(run.iter().any(|(name, _)| name.starts_with("wasmtime v")));
    for selection in [&[][..], &["--workspace"]] {
        let tests = features(&[&["-e", "normal,build,dev"], selection].concat());
        let differing: Vec<_> = run.difference(&tests).collect();
        assert!(
            differing.is_empty(),
            "`cargo test {}` adds features to these; enable them in tests/features: {differing:?}",
            selection.join(" ")
        );
    }
}

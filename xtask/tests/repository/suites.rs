//! No test falls between the lists in the Makefile.

use std::process::Command;

use cargo_metadata::Target;
use xtask::{root, text};

use crate::dependencies::metadata;

/// Stands for any test that no filter matches.
const UNLISTED: &str = "unlisted::test";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Plain,
    Ignored,
}

/// The tests that one `cargo test` selects from the workspace's test binaries.
#[derive(Debug, Default)]
struct Selection {
    binaries: Vec<String>,
    kinds: &'static [Kind],
    filters: Vec<String>,
    skipped: Vec<String>,
}

impl Selection {
    /// `defaults` are the binaries of a plain `cargo test`.
    fn parse(line: &str, defaults: &[String]) -> Option<Self> {
        let (_, arguments) = line.split_once("cargo test ")?;
        let (cargo, harness) = arguments.split_once(" -- ").unwrap_or((arguments, ""));
        let cargo: Vec<_> = cargo.split_whitespace().collect();
        if cargo.contains(&"--no-run") || cargo.contains(&"--manifest-path") {
            return None;
        }
        let named = cargo.windows(2).filter(|pair| pair[0] == "--test");
        let mut selection = Self {
            binaries: named.map(|pair| pair[1].to_owned()).collect(),
            kinds: &[Kind::Plain],
            ..Self::default()
        };
        if selection.binaries.is_empty() && !cargo.contains(&"--workspace") {
            selection.binaries = defaults.to_vec();
        }
        let mut words = harness.split_whitespace().map(str::to_owned);
        while let Some(word) = words.next() {
            match word.as_str() {
                "--ignored" => selection.kinds = &[Kind::Ignored],
                "--include-ignored" => selection.kinds = &[Kind::Plain, Kind::Ignored],
                "--skip" => selection.skipped.extend(words.next()),
                flag if flag.starts_with('-') => panic!("unknown flag {flag} in: {line}"),
                _ => selection.filters.push(word),
            }
        }
        Some(selection)
    }

    fn runs(&self, test: &str, kind: Kind) -> bool {
        let matches = |filter: &String| test.contains(filter);
        self.kinds.contains(&kind)
            && (self.filters.is_empty() || self.filters.iter().any(matches))
            && !self.skipped.iter().any(matches)
    }

    fn patterns(&self) -> impl Iterator<Item = &str> {
        self.filters.iter().chain(&self.skipped).map(String::as_str)
    }
}

/// The commands of a target, one on each line.
fn commands(target: &str) -> String {
    let output = Command::new("make")
        .args(["--dry-run", target])
        .env_remove("MAKEFLAGS")
        .current_dir(root())
        .output()
        .expect("make on PATH");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Each test binary, with what `make test-all` selects from it.
fn selections_by_binary() -> Vec<(Target, Vec<Selection>)> {
    let metadata = metadata();
    let default_packages = metadata.workspace_default_packages().into_iter();
    let defaults: Vec<_> = default_packages
        .flat_map(|package| &package.targets)
        .filter(|target| target.is_test() && target.test && target.required_features.is_empty())
        .map(|target| target.name.clone())
        .collect();
    let commands = commands("test-all");
    let packages = metadata.workspace_packages().into_iter();
    let targets = packages.flat_map(|package| &package.targets);
    targets
        .filter(|target| target.is_test())
        .map(|binary| {
            let selections = commands
                .lines()
                .filter_map(|line| Selection::parse(line, &defaults))
                .filter(|selection| selection.binaries.contains(&binary.name));
            (binary.clone(), selections.collect())
        })
        .collect()
}

#[test]
fn test_all_leaves_out_only_the_long_runs() {
    let mut left_out = Vec::new();
    for (binary, selections) in selections_by_binary() {
        let patterns = selections.iter().flat_map(Selection::patterns);
        for test in patterns.chain([UNLISTED]) {
            let runs = |kind| selections.iter().any(|one| one.runs(test, kind));
            if !runs(Kind::Plain) || !runs(Kind::Ignored) {
                left_out.push(format!("{} {}", binary.name, test.replace(UNLISTED, "*")));
            }
        }
    }
    left_out.sort();
    assert_eq!(left_out, ["e2e chaos::", "mutants *", "runs *"]);
    assert!(commands("chaos").contains(" chaos::"));
    assert!(commands("simulation").contains("--test mutants"));
    assert!(commands("bench-quick").contains("--test runs"));
}

/// A filter that matches nothing passes, so a renamed test would leave the gate unnoticed.
#[test]
fn every_filter_names_an_existing_module_or_test() {
    for (binary, selections) in selections_by_binary() {
        for pattern in selections.iter().flat_map(Selection::patterns) {
            let (module, test) = pattern
                .rsplit_once("::")
                .expect("a filter names its module");
            let module = module.replace("::", "/");
            let paths = [format!("{module}.rs"), format!("{module}/mod.rs")];
            let exists = paths.iter().any(|path| {
                let source = std::fs::read_to_string(binary.src_path.with_file_name(path));
                source.is_ok_and(|source| source.contains(&format!("fn {test}")))
            });
            assert!(exists, "Makefile: {} has no {pattern}", binary.name);
        }
    }
}

#[test]
fn programs_keep_their_tests_in_a_library() {
    let metadata = metadata();
    let packages = metadata.workspace_packages().into_iter();
    let targets = packages.flat_map(|package| &package.targets);
    for program in targets.filter(|target| target.is_bin()) {
        assert!(
            !text(program.src_path.as_str()).contains("#[cfg(test)]"),
            "{}: move the tests to a library",
            program.name
        );
    }
}

#[test]
fn the_gate_lints_first_and_stops_at_a_failed_test_binary() {
    let gate = commands("gate");
    let (before_tests, tests) = gate.split_once("cargo test").expect("tests");
    for linter in ["cargo fmt", "lint/scripts.sh", "cargo deny", "cargo clippy"] {
        assert!(
            before_tests.contains(linter) && !tests.contains(linter),
            "{linter}"
        );
    }
    assert!(!gate.contains("--no-fail-fast"));
}

//! The files in `tests/evidence` are well formed, unedited and name existing tests, and every
//! figure names its commit.

use serde::Deserialize;
use xtask::named::Functions;
use xtask::{read, sha256, text};

const CLAIMS: &str = "tests/evidence/claims.toml";

#[derive(Deserialize)]
struct Claims {
    claim: Vec<Claim>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    claim: String,
    tests: Vec<String>,
}

#[test]
fn every_claim_names_existing_tests() {
    let claims = toml::from_str::<Claims>(&text(CLAIMS)).expect(CLAIMS).claim;
    assert!(claims.len() > 5, "only {} claims", claims.len());
    let functions = Functions::read();
    let mut missing = Vec::new();
    for Claim { claim, tests } in claims {
        assert!(!tests.is_empty(), "no tests for: {claim}");
        missing.extend(tests.into_iter().filter(|name| !functions.has(name)));
    }
    assert!(
        missing.is_empty(),
        "{CLAIMS} names unknown tests: {missing:#?}"
    );
}

#[test]
fn long_run_results_are_well_formed() {
    for (name, found) in aedile_tests_support::evidence::read().expect("valid result files") {
        assert!(!found.is_empty(), "{name}");
        for found in found {
            let texts = [&found.claim, &found.command, &found.figure, &found.date];
            for text in texts {
                let fits = !text.is_empty() && !text.contains(['|', '\n']);
                assert!(fits, "{name}: {found:?}");
            }
            let date: Vec<&str> = found.date.split('-').collect();
            let lengths: Vec<usize> = date.iter().map(|part| part.len()).collect();
            let digits = found.date.chars().filter(char::is_ascii_digit).count();
            assert_eq!((lengths, digits), (vec![4, 2, 2], 8), "{name}: {found:?}");
            assert!(starts_with_commit(&found.commit), "{name}: {found:?}");
        }
    }
}

/// The files that have no checksums, and the start of their SHA-256. Never add or change an entry.
const WITHOUT_CHECKSUM: [(&str, &str); 3] = [
    ("hostile-plugins", "54b454dfd92e9d01"),
    ("operator", "f6055a4a153cb06e"),
    ("simulation", "7be7859b9f5af2da"),
];

#[test]
fn only_a_run_writes_its_results() {
    for (name, found) in aedile_tests_support::evidence::read().expect("valid result files") {
        let path = format!("tests/evidence/{name}.json");
        let digest = sha256(&read(&path));
        let is_pinned = WITHOUT_CHECKSUM.contains(&(&name, &digest[..16]));
        assert!(
            is_pinned || found.iter().all(|found| found.is_unedited()),
            "{path} was edited: restore it with git, or repeat the run"
        );
    }
}

#[test]
fn a_recorded_result_replaces_the_transcribed_one() {
    let page = text(xtask::evidence::PAGE);
    let runs = aedile_tests_support::evidence::read().expect("valid result files");
    for found in runs.values().flatten() {
        assert!(
            page.matches(&format!("| {} |", found.claim)).count() <= 1,
            "remove the transcribed result of \"{}\" from {}",
            found.claim,
            xtask::evidence::PAGE
        );
    }
}

fn starts_with_commit(text: &str) -> bool {
    text.chars().take_while(char::is_ascii_hexdigit).count() >= 8
}

#[test]
fn every_benchmark_names_its_command_and_commit() {
    let pages = ["docs/design/benchmarks.md", "tests/bench/README.md"].map(text);
    assert!(pages.iter().all(|page| page.contains("\n## ")));
    let sections = pages.iter().flat_map(|page| page.split("\n## ").skip(1));
    for section in sections {
        let name = section.lines().next().expect("a heading");
        let command = format!("make bench BENCH={name}`, commit ");
        let commit = section.split_once(&command).map(|(_, rest)| rest);
        assert!(
            commit.is_some_and(starts_with_commit),
            "{name} needs a run at full scale, in a git checkout"
        );
    }
}

//! The list of other projects' bugs agrees with the tests.

use std::collections::BTreeSet;

use serde::Deserialize;
use xtask::named::Functions;
use xtask::text;

const CASES: &str = "tests/issues/cases.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    reports: Vec<String>,
    problem: String,
    aedile: String,
    coverage: Coverage,
    #[serde(default)]
    tests: Vec<String>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Coverage {
    Reproduced,
    CoveredIndirectly,
    PartlyMitigated,
    NotApplicable,
}

fn cases() -> Vec<Case> {
    #[derive(Deserialize)]
    struct File {
        case: Vec<Case>,
    }
    toml::from_str::<File>(&text(CASES)).expect(CASES).case
}

#[test]
fn every_applicable_case_names_existing_tests() {
    let functions = Functions::read();
    let cases = cases();
    assert!(cases.len() > 100, "only {} cases", cases.len());
    let mut reports = BTreeSet::new();
    for case in &cases {
        let id = case.reports.first().expect("a case has a report");
        for report in &case.reports {
            assert!(reports.insert(report), "{report} appears in two cases");
        }
        assert!(!case.problem.is_empty() && !case.aedile.is_empty(), "{id}");
        let exempt = case.coverage == Coverage::NotApplicable;
        assert_eq!(case.tests.is_empty(), exempt, "{id}");
    }
    let tests = cases.iter().flat_map(|case| &case.tests);
    let missing: Vec<_> = tests.filter(|name| !functions.has(name)).collect();
    assert!(
        missing.is_empty(),
        "{CASES} names unknown tests: {missing:#?}"
    );
}

#[test]
fn every_test_named_after_a_report_is_listed() {
    let cases = cases();
    let tests = cases.iter().flat_map(|case| &case.tests);
    let prefixes: Vec<&str> = tests.filter_map(|name| name.strip_suffix('*')).collect();
    let projects: BTreeSet<&str> = prefixes
        .iter()
        .filter_map(|prefix| prefix.trim_end_matches('_').rsplit_once('_'))
        .map(|(project, _)| project)
        .collect();
    assert!(projects.len() > 10, "only {} projects", projects.len());
    let functions = Functions::read();
    let unlisted: Vec<&str> = functions
        .names()
        .filter(|name| {
            projects.iter().any(|project| {
                name.strip_prefix(project)
                    .and_then(|rest| rest.strip_prefix('_'))
                    .is_some_and(|rest| rest.starts_with(|char: char| char.is_ascii_digit()))
            })
        })
        .filter(|name| !prefixes.iter().any(|prefix| name.starts_with(prefix)))
        .collect();
    assert!(unlisted.is_empty(), "add to {CASES}: {unlisted:#?}");
}

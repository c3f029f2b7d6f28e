//! What `docs/safety.md` claims: every test that it names is there, and every
//! test that is named after a public bug is in its list.

use std::collections::BTreeSet;

use xtask::issues::{self, cases};
use xtask::named::Functions;
use xtask::text;

/// The names between backticks in table rows. `name_*` stands for every test
/// that begins so.
fn quoted(page: &str) -> BTreeSet<&str> {
    page.lines()
        .filter(|line| line.starts_with('|'))
        .flat_map(|line| line.split('`').skip(1).step_by(2))
        .collect()
}

/// Whether a quoted text is the name of a test, or the beginning of some.
fn names_a_test(quoted: &str) -> bool {
    let name = quoted.trim_end_matches('*');
    name.split('_').filter(|word| !word.is_empty()).count() > 1
        && name
            .chars()
            .all(|char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '_')
}

#[test]
fn every_test_that_is_named_is_there() {
    let page = text("docs/safety.md");
    let functions = Functions::read();
    let named: Vec<_> = quoted(&page)
        .into_iter()
        .filter(|name| names_a_test(name))
        .collect();
    assert!(named.len() > 20, "only {} tests are named", named.len());
    let missing: Vec<_> = named
        .into_iter()
        .filter(|name| !functions.has(name))
        .collect();
    assert!(
        missing.is_empty(),
        "docs/safety.md names tests that are not there: {missing:#?}"
    );
}

#[test]
fn every_test_that_is_named_after_a_public_bug_is_listed() {
    let page = text("docs/safety.md");
    let quoted = quoted(&page);
    let listed: Vec<&str> = quoted
        .iter()
        .filter_map(|name| name.strip_suffix('*'))
        .collect();
    let projects: BTreeSet<&str> = listed
        .iter()
        .filter_map(|beginning| beginning.trim_end_matches('_').rsplit_once('_'))
        .map(|(project, _)| project)
        .collect();
    assert!(
        projects.len() > 10,
        "only {} projects are listed",
        projects.len()
    );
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
        .filter(|name| !listed.iter().any(|beginning| name.starts_with(beginning)))
        .collect();
    assert!(
        unlisted.is_empty(),
        "tests that docs/safety.md does not list: {unlisted:#?}"
    );
}

#[test]
fn the_list_of_public_bugs_is_that_of_the_cases() {
    assert!(
        text(issues::PAGE) == issues::page(),
        "{} is not what {} gives: run `make evidence`",
        issues::PAGE,
        issues::CASES
    );
}

/// A case has tests that are there, or a reason why it needs none.
#[test]
fn every_case_has_a_test_or_a_reason() {
    let functions = Functions::read();
    let cases = cases();
    assert!(cases.len() > 100, "only {} cases", cases.len());
    let mut reports = BTreeSet::new();
    for case in &cases {
        let what = &case.reports;
        assert!(!what.is_empty(), "{case:?}");
        for report in what {
            assert!(reports.insert(report), "{report} stands in two cases");
        }
        assert_ne!(case.here.is_some(), case.cannot.is_some(), "{what:?}");
        assert_eq!(case.here.is_some(), !case.tests.is_empty(), "{what:?}");
        for name in &case.tests {
            assert!(functions.has(name), "{what:?}: no test `{name}`");
        }
        let texts = [
            Some(&case.happened),
            case.here.as_ref(),
            case.cannot.as_ref(),
        ];
        for text in texts.into_iter().flatten() {
            let fits = !text.is_empty() && !text.contains(['|', '\n']);
            assert!(fits, "{what:?}: {text:?}");
        }
    }
}

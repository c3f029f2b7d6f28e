//! The page of evidence is what its sources give.

use xtask::evidence::{self, claims};
use xtask::text;

#[test]
fn the_page_of_evidence_is_up_to_date() {
    assert!(
        text(evidence::PAGE) == evidence::page(),
        "{} is not what tests/evidence and docs/benchmarks.md give: run `make evidence`",
        evidence::PAGE
    );
}

/// The first column of the table of guarantees.
fn guarantees(readme: &str) -> Vec<String> {
    readme
        .lines()
        .skip_while(|line| !line.starts_with("| guarantee |"))
        .skip(2)
        .map_while(|line| Some(line.strip_prefix("| ")?.split(" | ").next()?.to_owned()))
        .collect()
}

#[test]
fn every_guarantee_of_the_readme_has_its_tests() {
    let guarantees = guarantees(&text("README.md"));
    assert!(guarantees.len() > 5, "{guarantees:?}");
    let claims: Vec<String> = claims().into_iter().map(|claim| claim.claim).collect();
    assert_eq!(guarantees, claims);
}

#[test]
fn what_long_runs_found_is_whole() {
    for (name, found) in aedile_tests_evidence::read().expect("whole files") {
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
        }
    }
}

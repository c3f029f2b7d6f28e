//! A reference page starts with an example and ends with its rare cases.

use xtask::{files, text};

const RARE_CASES: &str = "Rare cases\n";

#[test]
fn every_page_has_an_example_first_and_rare_cases_last() {
    let pages = files("docs/reference");
    assert!(pages.len() > 20, "{pages:?}");
    for path in pages {
        let page = text(&path);
        let sections: Vec<_> = page.split("\n## ").collect();
        assert!(
            sections[0].contains("\n```"),
            "{path} opens with no example"
        );
        let rare = sections
            .iter()
            .position(|section| section.starts_with(RARE_CASES));
        assert!(
            rare.is_none_or(|index| index + 1 == sections.len()),
            "{path} continues after its rare cases"
        );
    }
}

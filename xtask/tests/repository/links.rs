//! Relative links and anchors in Markdown resolve.
//!
//! Only the syntax that this repository uses is recognised: inline links, `#` headings and
//! `<a id="…">` anchors.

use std::fs;

use aedile_tests_support::evidence::{self, Outcome};
use xtask::{files, root, text};

/// Returns the lines outside fenced code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut fenced = false;
    page.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        !fenced && !fence
    })
}

fn relative_links(page: &str) -> Vec<String> {
    // A code span can continue on the next line.
    let prose = prose(page).collect::<Vec<_>>().join("\n");
    let outside_code = prose.split('`').step_by(2);
    outside_code
        .flat_map(|part| part.split("](").skip(1))
        .filter_map(|rest| Some(rest.split_once(')')?.0.to_owned()))
        .filter(|target| !target.contains(':'))
        .collect()
}

/// Returns the anchor that GitHub gives a heading.
fn slug(heading: &str) -> String {
    let mut slug = heading.trim_start_matches('#').trim().replace(' ', "-");
    slug.retain(|char| char.is_alphanumeric() || matches!(char, '-' | '_'));
    slug.to_lowercase()
}

fn has_anchor(page: &str, anchor: &str) -> bool {
    let explicit = format!("<a id=\"{anchor}\">");
    prose(page)
        .any(|line| line.contains(&explicit) || (line.starts_with('#') && slug(line) == anchor))
}

fn resolves(page: &str, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut target = root().join(page);
    if !file.is_empty() {
        target.pop();
        target.push(file);
    }
    if anchor.is_empty() {
        return target.exists();
    }
    if target.is_dir() {
        target.push("README.md");
    }
    fs::read_to_string(target).is_ok_and(|page| has_anchor(&page, anchor))
}

#[test]
fn relative_links_resolve() {
    let folders = ["docs", "examples", "host", "plugins", "sdk", "tests"];
    let top = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(str::to_owned);
    let paths = folders.into_iter().flat_map(files).chain(top);
    let mut links = Vec::new();
    for page in paths.filter(|path| path.ends_with(".md")) {
        for link in relative_links(&text(&page)) {
            links.push((page.clone(), link));
        }
    }
    assert!(links.len() > 100, "only {} links found", links.len());
    links.retain(|(page, link)| !resolves(page, link));
    assert!(links.is_empty(), "broken links: {links:#?}");
}

#[test]
fn the_readme_repeats_current_benchmark_results() {
    let numbers = |text: &str| -> Vec<String> {
        // The pages group digits with a comma or a space.
        let mut plain = text.replace(',', "");
        for digit in '0'..='9' {
            plain = plain.replace(&format!(" {digit}"), &format!("_{digit}"));
        }
        let words = plain.split(|c: char| !c.is_ascii_digit() && !"._".contains(c));
        let words = words.map(|word| word.replace('_', "").trim_matches('.').to_owned());
        words.filter(|word| !word.is_empty()).collect()
    };
    let (readme, benchmarks) = (text("README.md"), text("docs/design/benchmarks.md"));
    let rows: Vec<_> = readme
        .lines()
        .filter_map(|line| line.split_once("(docs/design/benchmarks.md#"))
        .collect();
    assert!(!rows.is_empty());
    for (_, row) in rows {
        let (name, rest) = row.split_once(')').expect("a link");
        let section = benchmarks
            .split("\n## ")
            .find(|section| section.starts_with(&format!("{name}\n")));
        let measured = numbers(section.expect("a section"));
        for figure in numbers(rest.split('|').nth(1).expect("a result")) {
            assert!(measured.contains(&figure), "{name} has no result {figure}");
        }
    }
}

#[test]
fn the_readme_repeats_the_measured_gap_between_leaders() {
    let runs = evidence::read().expect("valid result files");
    let handovers = &runs["handovers"][0];
    match handovers.outcome {
        Outcome::Failed => assert!(
            !text("README.md").contains("[A clean handover]"),
            "the last run failed, so remove its headline from the README"
        ),
        Outcome::Passed => {
            let figure = handovers.figure.split_once(" ms at the median");
            let (before, _) = figure.expect("a median");
            let median = before.rsplit(' ').next().expect("a number");
            assert!(
                text("README.md").contains(&format!("| {median} ms ")),
                "{median}"
            );
        }
    }
}

#[test]
fn links_in_alert_rules_resolve() {
    let rules = text("examples/monitoring/alerts.yaml");
    let links: Vec<_> = rules
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("runbook: "))
        .collect();
    assert_eq!(links.len(), rules.matches("- alert: ").count());
    assert!(links.len() > 20, "{links:?}");
    for link in links {
        assert!(resolves("README.md", link), "{link}");
    }
}

#[test]
fn the_checker_ignores_code_and_detects_missing_targets() {
    let page = "## The `kv-ttl` rule, again\n[`a`](a.md#b) `[c](c)` [d](https://d.example)\n\
                ```sh\n# comment\n[e](e)\n```\n![f](f.png)";
    assert_eq!(relative_links(page), ["a.md#b", "f.png"]);
    assert!(has_anchor(page, "the-kv-ttl-rule-again"));
    assert!(!has_anchor(page, "comment"));
    assert!(resolves("docs/design/safety.md", "../../README.md#aedile"));
    assert!(!resolves(
        "docs/design/safety.md",
        "../../README.md#missing"
    ));
    assert!(!resolves("docs/design/safety.md", "missing.md"));
}

//! Public bugs of other systems, and what holds this one to better: from
//! `tests/issues/cases.toml` to their part of `docs/safety.md`.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::Deserialize;

use crate::text;

/// Where the cases are.
pub const CASES: &str = "tests/issues/cases.toml";

/// The page that has them.
pub const PAGE: &str = "docs/safety.md";

/// The heading from which on the page is written by this.
const HEADING: &str = "\n## Public bugs\n";

/// A fault that was reported elsewhere.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    /// The heading that it stands under.
    pub part: String,
    /// `project#number`, or a few words.
    pub reports: Vec<String>,
    /// What happened there.
    pub happened: String,
    /// Why it does not happen here.
    pub here: Option<String>,
    /// What tries it.
    #[serde(default)]
    pub tests: Vec<String>,
    /// Why it cannot apply.
    pub cannot: Option<String>,
}

/// All cases.
///
/// # Panics
/// If the file is not as it must be.
#[must_use]
pub fn cases() -> Vec<Case> {
    #[derive(Deserialize)]
    struct File {
        case: Vec<Case>,
    }
    let file: File =
        toml::from_str(&text(CASES)).unwrap_or_else(|error| panic!("{CASES}: {error}"));
    file.case
}

/// The page with its part about public bugs written anew.
///
/// # Panics
/// If the page lacks the heading.
#[must_use]
pub fn page() -> String {
    let page = text(PAGE);
    let (before, _) = page
        .split_once(HEADING)
        .unwrap_or_else(|| panic!("{PAGE} has no heading `{}`", HEADING.trim()));
    format!("{before}{HEADING}{}", section(&cases()))
}

fn section(cases: &[Case]) -> String {
    let mut text = format!(
        "\n\
         Faults that users of other systems reported, each with the tests that hold\n\
         Aedile to better. A test that was written for one begins with the project and the\n\
         number of its issue or change; `river_1213_*` stands for all that begin so. This\n\
         part is written by `make evidence` from [`{CASES}`](../{CASES}).\n"
    );
    let mut parts: Vec<&str> = Vec::new();
    for case in cases {
        if !parts.contains(&case.part.as_str()) {
            parts.push(&case.part);
        }
    }
    for part in parts {
        let _ = write!(
            text,
            "\n### {part}\n\n\
             | reported as | what happened there | why not here | tests |\n|---|---|---|---|\n"
        );
        for case in cases.iter().filter(|case| case.part == part) {
            if let Some(here) = &case.here {
                let tests: Vec<_> = case.tests.iter().map(|name| format!("`{name}`")).collect();
                let _ = writeln!(
                    text,
                    "| {} | {} | {here} | {} |",
                    reported(&case.reports),
                    case.happened,
                    tests.join(", ")
                );
            }
        }
    }
    text.push_str(
        "\n### What cannot apply\n\n\
         | reported as | what happened there | why it cannot happen here |\n|---|---|---|\n",
    );
    for case in cases {
        if let Some(cannot) = &case.cannot {
            let reports = reported(&case.reports);
            let _ = writeln!(text, "| {reports} | {} | {cannot} |", case.happened);
        }
    }
    text
}

/// `etcd 12291, 6700; raft 108`.
fn reported(reports: &[String]) -> String {
    let mut text = String::new();
    let mut last = "";
    for report in reports {
        let (project, number) = report.split_once('#').unwrap_or((report, ""));
        let again = project == last && !number.is_empty();
        text.push_str(match (text.is_empty(), again) {
            (true, _) => "",
            (false, true) => ", ",
            (false, false) => "; ",
        });
        if !again {
            text.push_str(project);
            text.push_str(if number.is_empty() { "" } else { " " });
        }
        text.push_str(number);
        last = project;
    }
    text
}

/// What the cases come to, for the page of evidence: reports, systems, cases with
/// tests, cases that cannot apply.
#[must_use]
pub fn sums() -> [usize; 4] {
    let cases = cases();
    let reports: BTreeSet<&str> = cases
        .iter()
        .flat_map(|case| &case.reports)
        .filter(|report| report.contains('#'))
        .map(String::as_str)
        .collect();
    let systems: BTreeSet<&str> = reports
        .iter()
        .filter_map(|report| Some(report.split_once('#')?.0))
        .collect();
    let applies = cases.iter().filter(|case| case.here.is_some()).count();
    [reports.len(), systems.len(), applies, cases.len() - applies]
}

//! Generates the last section of the testing page from `tests/evidence`.

use std::fmt::Write as _;

use aedile_tests_support::evidence::Outcome;

use crate::text;

/// Path of the page.
pub const PAGE: &str = "docs/design/testing.md";

const HEADING: &str = "\n## Long-run results\n";

const INTRODUCTION: &str = "
Generated from [tests/evidence](../../tests/evidence). Each row is the latest result of its run, and describes its commit. Where a range is given,
the commit lies within it.

| Property | Result | Command | Date | Commit |
|---|---|---|---|---|
";

/// Returns the page with current results.
///
/// # Panics
/// The page lacks the section heading, or a result file is invalid.
#[must_use]
pub fn page() -> String {
    let current = text(PAGE);
    let (manual, _) = current
        .split_once(HEADING)
        .unwrap_or_else(|| panic!("{PAGE} has no heading `{}`", HEADING.trim()));
    let mut page = format!("{manual}{HEADING}{INTRODUCTION}");
    let runs = aedile_tests_support::evidence::read().expect("valid result files");
    for run in runs.values().flatten() {
        let outcome = match run.outcome {
            Outcome::Passed => "",
            Outcome::Failed => "**Failed:** ",
        };
        let _ = writeln!(
            page,
            "| {} | {outcome}{} | `{}` | {} | {} |",
            run.claim, run.figure, run.command, run.date, run.commit
        );
    }
    page
}

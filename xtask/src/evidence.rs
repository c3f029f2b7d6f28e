//! The page of evidence: each claim with what holds it, the command that repeats
//! it, the figure and the date. `tests/evidence/README.md` says where it all comes
//! from.

use std::fmt::Write as _;

use aedile_tests_evidence::Found;
use serde::Deserialize;

use crate::named::Functions;
use crate::{issues, text};

/// Where the page lies.
pub const PAGE: &str = "docs/evidence.md";

/// Where its sources are.
const FOLDER: &str = "tests/evidence";

/// What the benchmarks measured.
const BENCHMARKS: &str = "docs/benchmarks.md";

const HEAD: &str = "\
# Evidence

Written by `make evidence`; do not edit. Each claim with what holds it, the command
that repeats it from a fresh clone, the figure and its date. `.ci/setup test` installs
what the tests need. [safety.md](safety.md) tells where in the code each rule is
enforced, [benchmarks.md](benchmarks.md) on what machine the benchmarks ran.
";

const TABLE: &str = "\
| claim | test or benchmark | command | figure | date |
|---|---|---|---|---|
";

/// A guarantee and the tests behind it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// The sentence of `README.md`.
    pub claim: String,
    /// Names of tests.
    pub tests: Vec<String>,
}

/// The guarantees.
///
/// # Panics
/// If the file is not as it must be.
#[must_use]
pub fn claims() -> Vec<Claim> {
    #[derive(Deserialize)]
    struct File {
        claim: Vec<Claim>,
    }
    let path = format!("{FOLDER}/claims.toml");
    let file: File = toml::from_str(&text(&path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    file.claim
}

/// The page.
///
/// # Panics
/// If one of its sources is not as it must be.
#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    guarantees(&mut page);
    let runs = aedile_tests_evidence::read().unwrap_or_else(|error| panic!("{error}"));
    for (name, found) in runs {
        let heading = name.replace('-', " ");
        let _ = write!(page, "\n## Run: {heading}\n\n{TABLE}");
        for Found {
            claim,
            command,
            figure,
            date,
        } in found
        {
            let _ = writeln!(
                page,
                "| {claim} | {heading} | `{command}` | {figure} | {date} |"
            );
        }
    }
    benchmarks(&mut page, &text(BENCHMARKS));
    page
}

fn guarantees(page: &mut String) {
    let functions = Functions::read();
    let _ = write!(page, "\n## Guarantees\n\n{TABLE}");
    for Claim { claim, tests } in claims() {
        let linked: Vec<_> = tests
            .iter()
            .map(|name| match functions.file(name) {
                Some(file) => format!("[`{name}`](../{file})"),
                None => panic!("{FOLDER}/claims.toml: no test `{name}`"),
            })
            .collect();
        let _ = writeln!(
            page,
            "| {claim} | {} | `cargo test --workspace -- {}` | {} tests | each commit |",
            linked.join(", "),
            tests.join(" "),
            tests.len()
        );
    }
    let [reports, systems, applies, cannot] = issues::sums();
    let _ = writeln!(
        page,
        "| What users of other systems reported does not happen here. | \
         [the list](safety.md#public-bugs) | `make test` | {reports} reports of {systems} systems in \
         {} cases: {applies} with tests, {cannot} that cannot apply | each commit |",
        applies + cannot
    );
}

/// Every figure of the benchmarks that has a bar.
fn benchmarks(page: &mut String, benchmarks: &str) {
    let _ = write!(page, "\n## Benchmarks\n\n{TABLE}");
    for section in benchmarks.split("\n## ").skip(1) {
        let (name, rest) = section.split_once('\n').unwrap_or((section, ""));
        let ran = rest
            .lines()
            .find(|line| line.starts_with('`') && line.contains("cargo run"));
        let (command, when) = ran
            .and_then(|line| line.strip_prefix('`')?.split_once('`'))
            .unwrap_or(("", ""));
        let date = when
            .split_once("ended ")
            .and_then(|(_, date)| date.split(' ').next())
            .unwrap_or("not noted");
        for line in rest.lines() {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let ["", what, median, _, baseline, ratio, must, holds, ""] = cells[..] else {
                continue;
            };
            if !matches!(holds, "yes" | "**no**") {
                continue;
            }
            let beside = baseline
                .rsplit_once(" (")
                .map_or(String::new(), |(_, name)| {
                    format!(", beside {}", name.trim_end_matches(')'))
                });
            let ratio = match ratio {
                "" => String::new(),
                ratio => format!(", ratio {ratio}"),
            };
            let failed = if holds == "yes" {
                ""
            } else {
                " (**does not hold**)"
            };
            let _ = writeln!(
                page,
                "| {what}{beside}: {must} | [{name}](benchmarks.md#{name}) | `{command}` | \
                 {median}{ratio}{failed} | {date} |"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_benchmark_without_a_bar_makes_no_claim_and_one_that_fails_says_so() {
        let mut page = String::new();
        benchmarks(
            &mut page,
            "# Benchmarks\n\n## append\n\nAbout.\n\n\
             `cargo run -- append`, ended 2026-12-07 13:13 UTC at a load of 1.04, 1136 s\n\n\
             | figure | median | range | baseline | ratio | must be | holds |\n|---|---|---|---|---|---|---|\n\
             | told | 1 s | 1 to 1 (1 runs) |  |  |  |  |\n\
             | held | 2 s | 1 to 3 (5 runs) | 3 s (a client that waits) | 0.70 | ratio ≤ 1 | yes |\n\
             | missed | 3 s | 1 to 4 (5 runs) |  |  | ≤ 2 s | **no** |\n",
        );
        let rows: Vec<_> = page.lines().skip(5).collect();
        assert_eq!(
            rows,
            [
                "| held, beside a client that waits: ratio ≤ 1 | [append](benchmarks.md#append) | \
                 `cargo run -- append` | 2 s, ratio 0.70 | 2026-12-07 |",
                "| missed: ≤ 2 s | [append](benchmarks.md#append) | `cargo run -- append` | \
                 3 s (**does not hold**) | 2026-12-07 |",
            ]
        );
    }
}

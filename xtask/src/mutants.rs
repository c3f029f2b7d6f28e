//! Records mutation scores in `tests/evidence` and surviving mutants in `tests/mutants.json`.

use std::fs;
use std::io;

use aedile_tests_support::evidence::{LongRun, Outcome};
use serde_json::{Map, Value, json};

use crate::root;

const SUMMARY: &str = "tests/mutants.json";

fn read(path: &str) -> io::Result<Value> {
    Ok(serde_json::from_slice(&fs::read(root().join(path))?)?)
}

/// Returns the mutants that survived a run.
fn missed(run: &Value) -> Vec<String> {
    let outcomes = run["outcomes"].as_array().into_iter().flatten();
    outcomes
        .filter(|outcome| outcome["summary"] == "MissedMutant")
        .filter_map(|outcome| outcome["scenario"]["Mutant"]["name"].as_str())
        .map(str::to_owned)
        .collect()
}

/// Records the results in `target/mutants`.
///
/// # Errors
/// A result cannot be read or written.
pub fn record() -> io::Result<()> {
    // Parts that were not run keep their recorded results.
    let before = read(SUMMARY).unwrap_or_default();
    let mut summary = before.as_object().cloned().unwrap_or_else(Map::new);
    for (part, what) in [
        ("state", "aedile-state"),
        ("lease", "the protocol of aedile-lease"),
        ("storage", "aedile-storage"),
        ("log", "aedile-log"),
        ("guard", "the checks of aedile-guard"),
        ("picomq", "the delete guards of aedile-picomq"),
    ] {
        let folder = format!("target/mutants/{part}");
        // Written once the first run has tried every mutant.
        let first = format!("{folder}/quick.json");
        if !root().join(&first).is_file() {
            continue;
        }
        let run = read(&format!("{folder}/mutants.out/outcomes.json"))?;
        let first = read(&first)?;
        // A rerun tries the survivors and some other mutants. A timeout counts as caught.
        let left = missed(&first);
        let survivors: Vec<String> = missed(&run)
            .into_iter()
            .filter(|name| left.contains(name))
            .collect();
        let count = |of: &str| first[of].as_u64().unwrap_or(0);
        let unviable = count("unviable");
        let viable = count("total_mutants").saturating_sub(unviable);
        let noticed = viable.saturating_sub(survivors.len() as u64);
        let sample = fs::read_to_string(root().join(format!("{folder}/sample")));
        let (command, of) = match &sample {
            Ok(which) => {
                let which = which.trim();
                let command = format!("AEDILE_MUTANTS={part} tests/mutants {which}");
                (command, "sampled mutants")
            }
            Err(_) => ("make mutants".to_owned(), "mutants"),
        };
        let totals = json!({
            "begun": first["start_time"],
            "command": command,
            "noticed": noticed,
            "unviable": unviable,
            "missed": survivors.len(),
            "survivors": survivors,
        });
        let score = format!(
            "{noticed} of {viable} {of} caught ({:.1} %)",
            noticed as f64 * 100.0 / viable.max(1) as f64,
        );
        let claim = format!("Unit tests catch mutations in {what}");
        LongRun::start(&format!("mutation-testing-{part}"), claim, command)
            .finish(Outcome::Passed, &score)?;
        summary.insert(format!("aedile-{part}"), totals);
    }
    let text = serde_json::to_string_pretty(&summary)? + "\n";
    fs::write(root().join(SUMMARY), text)
}

//! Reads the run history directly from the database.

use std::collections::BTreeMap;

use crate::databases::Raw;

/// A tick that did something, or failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The id of the run record.
    pub id: i64,
    /// Epoch of the term in which it ran.
    pub epoch: i64,
    /// The start time, in Unix milliseconds.
    pub began: i64,
    /// The end time, in Unix milliseconds.
    pub ended: i64,
    /// The plugin.
    pub plugin: String,
    /// The node.
    pub node: String,
}

/// The runs with an id greater than `id`, in id order.
pub async fn after(raw: &mut Raw, id: i64) -> Vec<Run> {
    let rows = raw
        .texts(&format!(
            "SELECT CAST(id AS TEXT) || '|' || CAST(epoch AS TEXT) || '|' || \
             CAST(started_ms AS TEXT) || '|' || CAST(ended_ms AS TEXT) || '|' || plugin || '|' || \
             node FROM aedile_run WHERE id > {id} ORDER BY id"
        ))
        .await
        .expect("the run history");
    let run = |row: &String| {
        let parts: Vec<&str> = row.splitn(6, '|').collect();
        let number = |position: usize| parts[position].parse::<i64>().expect("a number");
        Run {
            id: number(0),
            epoch: number(1),
            began: number(2),
            ended: number(3),
            plugin: parts[4].to_owned(),
            node: parts[5].to_owned(),
        }
    };
    rows.iter().map(run).collect()
}

/// Pairs of runs of one plugin in two terms that overlapped in time.
pub fn overlaps(runs: &[Run]) -> Vec<(Run, Run)> {
    let mut of_plugins: BTreeMap<&str, Vec<&Run>> = BTreeMap::new();
    for run in runs {
        of_plugins.entry(&run.plugin).or_default().push(run);
    }
    let mut found = Vec::new();
    for runs in of_plugins.values_mut() {
        runs.sort_by_key(|run| run.began);
        for (position, one) in runs.iter().enumerate() {
            let later = runs[position + 1..].iter();
            let during = later.take_while(|other| other.began < one.ended);
            let others = during.filter(|other| other.epoch != one.epoch);
            found.extend(others.map(|&other| ((*one).clone(), other.clone())));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_ran_at_once_in_two_terms_overlaps() {
        let run = |epoch, began, ended| Run {
            id: 0,
            epoch,
            began,
            ended,
            plugin: "p".to_owned(),
            node: "n".to_owned(),
        };
        let count = |runs: &[Run]| overlaps(runs).len();
        assert_eq!(count(&[run(1, 0, 10), run(2, 10, 20), run(2, 15, 30)]), 0);
        assert_eq!(count(&[run(2, 9, 20), run(1, 0, 10)]), 1);
        assert_eq!(count(&[run(1, 0, 100), run(2, 9, 20), run(3, 50, 60)]), 2);
    }
}

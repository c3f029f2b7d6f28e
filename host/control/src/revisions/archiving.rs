//! The tables that jobs are set to archive, whose rows no other job may delete.

use std::collections::BTreeMap;

use aedile_state::State;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::instance::module_of;
use super::versions::Versions;

const MODULE: &str = "row-ttl";

/// The configurations that a command is about to deploy, by job. A job that it removes has null.
pub type ProposedConfigs = BTreeMap<String, Value>;

/// What a job archives, as its configuration spells it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archiving {
    /// The name of the database that has the table.
    pub database: String,
    schema: Option<String>,
    table: String,
    archive: String,
    #[serde(default, skip_serializing)]
    children: Vec<String>,
}

impl Archiving {
    fn of(job: &str, config: &Value) -> Option<Self> {
        Self::deserialize(config)
            .ok()
            .filter(|_| module_of(job) == MODULE)
    }

    /// Whether it names the other's table among its children, in any schema.
    fn has_child(&self, other: &Self) -> bool {
        let table = other.table.rsplit('.').next();
        (self.children.iter()).any(|child| child.rsplit('.').next() == table)
    }
}

/// Each job that archives a table. A disabled one counts, because its rows still await it.
pub fn all(state: &State, proposed: &ProposedConfigs) -> Vec<(String, Archiving)> {
    let mut configs = proposed.clone();
    for job in crate::names(state) {
        if module_of(&job) == MODULE
            && !configs.contains_key(&job)
            && let Some(live) = Versions::of(state, &job, None).live
        {
            configs.insert(job, live.record.spec.config.into());
        }
    }
    let mut archiving = Vec::new();
    for (job, config) in configs {
        if let Some(found) = Archiving::of(&job, &config) {
            archiving.push((job, found));
        }
    }
    archiving
}

/// For each of the jobs that are deployed together, a number by which to order their revisions.
///
/// Each can run as soon as it is written. So one that archives a table precedes those that archive
/// nothing, and those that name that table among their children.
pub fn deployment_ranks(jobs: &[(&str, Value)]) -> Vec<usize> {
    let archiving = jobs.iter().map(|(job, config)| Archiving::of(job, config));
    let archiving: Vec<_> = archiving.collect();
    let mut ranks = vec![usize::MAX; jobs.len()];
    for rank in 0..jobs.len() {
        let is_unranked = |&position: &usize| ranks[position] == usize::MAX;
        let unranked: Vec<_> = ((0..jobs.len()).filter(is_unranked))
            .filter_map(|position| Some((position, archiving[position].as_ref()?)))
            .collect();
        let mut has_ranked = false;
        for &(position, job) in &unranked {
            if !unranked.iter().any(|(_, other)| job.has_child(other)) {
                (ranks[position], has_ranked) = (rank, true);
            }
        }
        if !has_ranked {
            break;
        }
    }
    ranks
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_archive_of_children_is_deployed_before_the_jobs_of_their_parents() {
        let archives = |table: &str, children: &[&str]| json!({"database": "app", "table": table, "archive": "old", "children": children});
        let ranks = deployment_ranks(&[
            ("row-ttl.plain", json!({"database": "app", "table": "t"})),
            ("row-ttl.a", archives("a", &["shop.b"])),
            ("row-ttl.b", archives("b", &["c", "x", "y"])),
            ("row-ttl.c", archives("shop.c", &[])),
            ("sql.d", archives("d", &[])),
        ]);
        assert_eq!(ranks, [usize::MAX, 2, 1, 0, usize::MAX]);
    }
}

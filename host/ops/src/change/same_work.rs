//! Finds the job that has done a new one's work under another name. It has no clock or I/O.

use std::collections::{BTreeMap, BTreeSet};

use aedile_control as control;
use aedile_control::{ModuleRef, Record, last_begun_time, last_in_force, module_of};
use aedile_outbound::{DatabaseAccess, mysql_schema};
use aedile_state::State;
use serde_json::{Value, json};

use crate::{Editor, Report};

/// The settings that say what a built-in job works on. For other modules, all of them do.
const SUBJECTS: [(&str, &[&str]); 3] = [
    ("http", &["method", "url", "body"]),
    ("row-ttl", &["database", "table", "where"]),
    ("sql", &["database", "statements"]),
];

/// Equal for jobs that do the same work.
pub(crate) fn work_of(name: &str, record: &Record) -> String {
    let subject = SUBJECTS.iter().find(|(job, _)| *job == module_of(name));
    match (subject, &record.module) {
        (Some((_, keys)), ModuleRef::Embedded) => likeness(name, record, |key| keys.contains(&key)),
        _ => likeness(name, record, |_| true),
    }
}

/// Equal for jobs of one module that agree in the settings that matter.
pub(crate) fn likeness(name: &str, record: &Record, matters: impl Fn(&str) -> bool) -> String {
    let mut config = record.spec.config.clone();
    config.retain(|key, _| matters(key));
    config.sort_keys();
    json!([module_of(name), config]).to_string()
}

/// Statements without their layout, so that a rename survives reformatting.
fn without_layout(statements: &Value) -> Value {
    match statements {
        Value::String(text) => text
            .replace(char::is_whitespace, "")
            .trim_end_matches(';')
            .into(),
        Value::Array(items) => items.iter().map(without_layout).collect(),
        Value::Object(fields) => fields.values().map(without_layout).collect(),
        other => other.clone(),
    }
}

/// A record with one spelling of its `statements`, and of its `schema` and `table`: in lower case, and
/// without a schema that is usually the default.
pub(crate) fn respelled(record: &Record, databases: &DatabaseAccess) -> Record {
    let text = |key| record.spec.config.get(key)?.as_str();
    let mut respelled = record.clone();
    if let Some(statements) = respelled.spec.config.get_mut("statements") {
        *statements = without_layout(statements);
    }
    let Some(table) = text("table") else {
        return respelled;
    };
    let (schema, table) = match text("schema") {
        Some(schema) => (schema, table),
        None => table.split_once('.').unwrap_or(("", table)),
    };
    let default = text("database").and_then(|name| mysql_schema(databases, name));
    let name = if ["", "public", "main"].contains(&schema) || default.as_deref() == Some(schema) {
        table.to_owned()
    } else {
        format!("{schema}.{table}")
    };
    respelled.spec.config.remove("schema");
    respelled.spec.config["table"] = name.to_lowercase().into();
    respelled
}

/// The work of a job's `latest` revision, and that of its live version if the former is a canary.
pub(crate) fn works(
    state: &State,
    databases: &DatabaseAccess,
    name: &str,
    latest: &Record,
) -> BTreeSet<String> {
    let live = last_in_force(state, name);
    let records = live.iter().chain([latest]);
    records
        .map(|record| work_of(name, &respelled(record, databases)))
        .collect()
}

/// The jobs whose place a new one can take.
pub(crate) struct Predecessors<'a> {
    state: &'a State,
    databases: &'a DatabaseAccess,
    by_work: BTreeMap<String, Vec<String>>,
}

impl<'a> Predecessors<'a> {
    /// All removed jobs, and those that are `leaving`.
    pub(crate) fn new(
        state: &'a State,
        databases: &'a DatabaseAccess,
        leaving: &BTreeSet<&str>,
    ) -> Self {
        let mut by_work = BTreeMap::<_, Vec<_>>::new();
        for name in control::names(state) {
            if let Some(Ok(latest)) = control::latest(state, &name)
                && (latest.record.removed || leaving.contains(name.as_str()))
            {
                for work in works(state, databases, &name, &latest.record) {
                    by_work.entry(work).or_default().push(name.clone());
                }
            }
        }
        Self {
            state,
            databases,
            by_work,
        }
    }

    /// Lets a draft that [starts a job](Editor::needs_predecessor) follow the one that last did its work.
    pub(crate) fn link(&self, report: &mut Report) {
        let work = work_of(&report.plugin, &respelled(&report.record, self.databases));
        let names = self.by_work.get(&work).into_iter().flatten();
        let others = names.filter(|other| **other != report.plugin);
        let last_runs = others.map(|other| (last_begun_time(self.state, other), other));
        if let Some((last_run, former)) = last_runs.max() {
            report.rests_since = report.rests_since.max(last_run);
            report.predecessor = Some(former.clone());
        }
    }
}

impl Editor<'_> {
    /// Whether a described draft adds or brings back a job that must not repeat another's work.
    pub(crate) fn needs_predecessor(&self, report: &Report) -> bool {
        !report.had_live_version
            && !report.record.removed
            && !self.is_idempotent(report, &report.record)
    }

    /// Lets such a draft follow the removed job that last did its work.
    pub(crate) fn follow_removed_job(&self, databases: &DatabaseAccess, report: &mut Report) {
        if self.needs_predecessor(report) {
            Predecessors::new(&self.log.view().state, databases, &BTreeSet::new()).link(report);
        }
    }
}

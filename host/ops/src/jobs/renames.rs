//! Warns of a new job that looks like another under a new name. It has no clock or I/O.

use std::collections::BTreeMap;

use aedile_runtime::control::{ModuleRef, Record, missing_grants};
use aedile_runtime::internal::{last_run_time, module_of, requested_grants};
use aedile_state::State;
use serde_json::json;

use super::deployed::KnownJob;
use crate::change::repeats::new_run_warning;
use crate::format;

/// The settings that say what a built-in job works on. For other modules, all of them do.
const SUBJECTS: [(&str, &[&str]); 3] = [
    ("http", &["method", "url", "body"]),
    ("row-ttl", &["database", "table", "where"]),
    ("sql", &["database", "statements"]),
];

/// Equal for jobs that do the same work.
fn work_of(name: &str, record: &Record) -> String {
    let module = module_of(name);
    let subject = SUBJECTS.iter().find(|(job, _)| *job == module);
    let mut config = record.config.clone();
    if let (Some((_, keys)), ModuleRef::Embedded) = (subject, &record.module) {
        config.retain(|key, _| keys.contains(&key.as_str()));
    }
    config.sort_keys();
    json!([module, config]).to_string()
}

/// The jobs that are not in a file.
pub(super) struct Absentees<'a> {
    state: &'a State,
    group: Option<&'a str>,
    prunes: bool,
    by_work: BTreeMap<String, &'a KnownJob>,
    /// Those that leave the file's group, any of which may have been both renamed and edited.
    by_module: BTreeMap<&'a str, &'a KnownJob>,
}

impl<'a> Absentees<'a> {
    pub(super) fn new(
        state: &'a State,
        absent: &'a [KnownJob],
        group: Option<&'a str>,
        prunes: bool,
    ) -> Self {
        let (mut by_work, mut by_module) = (BTreeMap::new(), BTreeMap::new());
        // An interrupted command may have pruned a job, but one that still runs matters more.
        let pruned = absent
            .iter()
            .filter(|job| !job.is_deployed() && job.belongs_to(group));
        for job in pruned.chain(absent.iter().filter(|job| job.is_deployed())) {
            let Some(record) = &job.latest else { continue };
            by_work.insert(work_of(&job.name, record), job);
            if job.is_deployed() && job.belongs_to(group) {
                by_module.insert(module_of(&job.name), job);
            }
        }
        Self {
            state,
            group,
            prunes,
            by_work,
            by_module,
        }
    }

    /// What to tell the operator about a new job, if it resembles one of them.
    pub(super) fn warning(&self, name: &str, new: &Record) -> Option<String> {
        let (likeness, old) = match self.by_work.get(&work_of(name, new)) {
            Some(old) => ("this looks like", old),
            None => ("if this is", self.by_module.get(module_of(name))?),
        };
        let risks = self.risks(old, new);
        let text = format!(
            "warning: {likeness} a rename of {}: {}",
            old.name,
            risks.join("; ")
        );
        (new.enabled && !risks.is_empty()).then_some(text)
    }

    /// What could go wrong if `new` is meant to replace `old`.
    fn risks(&self, old: &KnownJob, new: &Record) -> Vec<String> {
        let (state, name) = (self.state, &old.name);
        let mut risks = Vec::new();
        let is_restricted = old.latest.as_ref().is_some_and(|record| {
            let requested = requested_grants(state, name, record).unwrap_or_default();
            !record.enabled || !missing_grants(&requested, record).is_empty()
        });
        if is_restricted {
            risks.push("that job's disable or revocation does not bind this one".to_owned());
        }
        if new.schedule.cron.is_none() && !new.schedule.on_demand {
            let although = |time| format!(", although that one ran at {}", format::time(time));
            let last_run = last_run_time(state, name).map(although).unwrap_or_default();
            risks.push(format!(
                "as a new job on an interval, it runs at once{last_run}"
            ));
        }
        risks.extend(new_run_warning(state, name));
        let is_own = old.belongs_to(self.group);
        let stays = old.is_deployed() && !(is_own && self.prunes);
        if stays {
            let remedy = if is_own {
                "add --prune".to_owned()
            } else {
                format!("first run `aedile plugin remove {name} --wait`")
            };
            risks.push(format!(
                "both stay deployed, so the work can run twice; {remedy}"
            ));
        }
        risks
    }
}

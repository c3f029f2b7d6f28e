//! The checks of a jobs file that need no cluster: `aedile apply --check`.

use aedile_clock::Workers;
use aedile_control as control;
use aedile_control::{DEFAULT_GRANTS, Record, check_storable, module_of};
use serde::Serialize;

use super::grants::{self, Decision, Request};
use super::report::Fault;
use super::{ApplyOptions, JobEntry, JobsFile, Mistake, Modules};
use crate::Error;
use crate::change::decisions::{History, permissions};
use crate::change::module::Module;
use crate::change::schedule::{Origin, UnclearSchedule};

/// What can be known of a file without a cluster.
#[derive(Debug, Serialize)]
pub struct CheckedFile {
    /// Its group.
    pub group: Option<String>,
    /// Its valid jobs, in its order.
    pub jobs: Vec<CheckedJob>,
    /// Its faults.
    pub mistakes: Vec<Mistake>,
}

/// A job that a cluster would accept, unless its preflight fails or a note says otherwise.
#[derive(Debug, Serialize)]
pub struct CheckedJob {
    /// Its name.
    pub plugin: String,
    /// The line of that name.
    pub line: usize,
    /// Warnings about values that may not mean what was intended.
    pub notes: Vec<String>,
}

impl CheckedFile {
    /// Has each job's module validate its entry.
    ///
    /// # Errors
    /// The options do not fit the file. The file's own faults are in [`Self::mistakes`].
    pub async fn new(
        file: &JobsFile,
        mut modules: Modules,
        options: &ApplyOptions,
        workers: Workers,
    ) -> Result<Self, Error> {
        let mut checked = Self {
            group: file.group.clone(),
            jobs: Vec::new(),
            mistakes: options.check(file)?.into_iter().collect::<Vec<_>>(),
        };
        for entry in &file.entries {
            let valid = async {
                let module = modules.of(entry)?;
                let record = check_entry(entry, &module, file.group.as_deref())?;
                check_listed(&first_grants(entry, &module, options))?;
                module.validate(&entry.name, &record, workers).await?;
                Ok::<_, Fault>(notes(entry, &module))
            };
            match Box::pin(valid).await {
                Ok(notes) => checked.jobs.push(CheckedJob {
                    plugin: entry.name.clone(),
                    line: entry.lines.line("name"),
                    notes,
                }),
                Err(fault) => checked.mistakes.push(fault.locate(entry)),
            }
        }
        Ok(checked)
    }
}

/// An entry's warnings. Only a cluster knows whether an unclear schedule is new, and so refused.
fn notes(entry: &JobEntry, module: &Module) -> Vec<String> {
    let mut record = entry.record();
    record.module = module.reference();
    let mut notes = entry.warnings.clone();
    if let Some(unclear) = UnclearSchedule::of(&entry.name, &record, &[]) {
        let refusal = unclear.into_error(Origin::File).to_string();
        notes.retain(|note| *note != refusal);
        notes.push(format!(
            "`apply` refuses this, unless the job is already deployed so: {refusal}"
        ));
    }
    notes
}

/// Checks an entry's name, lease and size, and returns its settings. The size bounds all later work.
pub(super) fn check_entry(
    entry: &JobEntry,
    module: &Module,
    group: Option<&str>,
) -> Result<Record, Fault> {
    let own = module.name();
    if module_of(&entry.name) != own {
        let text =
            format!("its module is called `{own}`, so name it \"{own}\" or \"{own}.SUFFIX\"");
        return Err(Fault::at("name", text));
    }
    if entry.settings.lease.is_some() {
        control::check_named_lease_allowed(&entry.name).map_err(Error::setting("lease"))?;
    }
    let record = entry.record();
    check_storable(&record, &[], group).map_err(Error::from)?;
    Ok(record)
}

/// Fails if the module requests a grant that the job would not get.
pub(super) fn check_listed(grants: &Decision) -> Result<(), Fault> {
    if grants.unlisted.is_empty() {
        return Ok(());
    }
    let text = format!(
        "its module needs more `grants`: add \"{}\"",
        grants.unlisted.join("\", \"")
    );
    Err(Fault::at("grants", text))
}

/// The grants of a job that has never been deployed.
fn first_grants(entry: &JobEntry, module: &Module, options: &ApplyOptions) -> Decision {
    Request {
        plugin: &entry.name,
        listed: &grants::listed(entry, &module.inspection.manifest.grants),
        offered: &permissions(&options.grants.names, &options.grants.kv_prefixes),
        held: &DEFAULT_GRANTS.map(str::to_owned),
        requested: &module.inspection.manifest.grants,
        requested_before: None,
        history: &History::default(),
    }
    .decide()
}

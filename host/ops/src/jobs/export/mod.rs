//! Prints the deployed jobs as a jobs file: `aedile export`.
//!
//! An entry is included only if reading it back shows that applying it would change nothing. Any other
//! is commented out, with the reason.

mod text;

use std::collections::BTreeSet;

use aedile_control as control;
use aedile_control::{
    DEFAULT_GRANTS, ModuleRef, Record, StoredModule, Versions, module_of, requested_grants,
};
use aedile_engine::{Engine, Grant};
use aedile_state::State;
use serde::Serialize;

use self::text::{Entry, comment};
use super::deployed::KnownJob;
use super::file::{MAX_JOBS, check_group};
use super::grants::{self, Request};
use super::{JobEntry, JobsFile};
use crate::change::decisions::{History, permissions};
use crate::change::file_settings;
use crate::change::module::{Location, job_module, origin};
use crate::connection::with_reader;
use crate::{Cluster, Error, check_name, format};

/// The jobs to export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// Every deployed job.
    All,
    /// These, which must be deployed.
    Names(Vec<String>),
    /// Those that were last applied under this name.
    Group(String),
}

/// A jobs file, and what it lacks.
#[derive(Debug, Default, Serialize)]
pub struct Export {
    /// The file's text.
    pub file: String,
    /// Its group. It has one only if it has all of that group's jobs, and no other.
    pub group: Option<String>,
    /// The names of its jobs.
    pub jobs: Vec<String>,
    /// The jobs that it cannot express.
    pub omitted: Vec<Omission>,
    /// What else it cannot express.
    pub notes: Vec<String>,
}

/// A job that is commented out.
#[derive(Debug, Serialize)]
pub struct Omission {
    /// Its name.
    pub plugin: String,
    /// Why.
    pub reason: String,
}

impl Export {
    /// Reads the jobs. It writes nothing, and needs no store.
    ///
    /// # Errors
    /// The selection names no job, or the database fails.
    pub async fn read(cluster: &Cluster, selection: &Selection) -> Result<Self, Error> {
        let view = with_reader(cluster.reader(), async |reader| reader.view().await).await?;
        let jobs = select(&view.state, selection)?;
        let exporter = Exporter::new(&view.state, &cluster.engine()?, &jobs)?;
        let mut export = Self::default();
        let entries: Vec<_> = jobs
            .iter()
            .map(|job| export.add(&exporter, &job.name))
            .collect();
        export.add_group(&jobs, selection);
        if *selection == Selection::All {
            export.notes.extend(built_in_plugins(&view.state));
        }
        let group = export.group.as_deref().map(text::string);
        let group = group.map(|name| format!("group = {name}\n"));
        let body = group
            .into_iter()
            .chain(entries)
            .collect::<Vec<_>>()
            .join("\n");
        if body.len() > JobsFile::MAX_BYTES || export.jobs.len() > MAX_JOBS {
            let note = "the file is too large for `aedile apply`; export it by group or by name";
            export.notes.push(note.to_owned());
        }
        let notes = comment(&export.notes.join("\n"));
        let parts = [notes, body].into_iter().filter(|part| !part.is_empty());
        export.file = parts.collect::<Vec<_>>().join("\n");
        Ok(export)
    }

    /// Notes a job, and returns its part of the file.
    fn add(&mut self, exporter: &Exporter<'_>, name: &str) -> String {
        match exporter.entry(name) {
            Ok((entry, notes)) => {
                self.jobs.push(name.to_owned());
                self.notes
                    .extend(notes.iter().map(|note| format!("{name}: {note}")));
                entry
            }
            Err(Inexpressible { reason, entry }) => {
                let text = comment(&format!("{name} is left out: {reason}\n{entry}"));
                let plugin = name.to_owned();
                self.omitted.push(Omission { plugin, reason });
                text
            }
        }
    }

    /// With `group`, pruning by an incomplete file would remove the jobs that it lacks.
    fn add_group(&mut self, jobs: &[KnownJob], selection: &Selection) {
        let groups: BTreeSet<_> = jobs.iter().map(|job| job.membership.group()).collect();
        let groups = groups.into_iter().collect::<Vec<_>>();
        match (selection, &groups[..]) {
            (Selection::Names(_), _) | (_, [] | [None]) => {}
            (_, [Some(group)]) if self.omitted.is_empty() => self.group = Some((*group).to_owned()),
            (_, [Some(group)]) => self.notes.push(format!(
                "the file has no `group`, because it lacks some jobs of `{group}`; add \
                 `group = \"{group}\"` once it has them all"
            )),
            _ => self.notes.push(format!(
                "the file has no `group`, because its jobs are not all in the same one; to keep the \
                 groups, export each with --group: {}",
                groups.into_iter().flatten().collect::<Vec<_>>().join(", ")
            )),
        }
    }
}

/// The deployed jobs of a selection, by name.
pub(crate) fn select(state: &State, selection: &Selection) -> Result<Vec<KnownJob>, Error> {
    let deployed = KnownJob::all(state).filter(KnownJob::is_deployed);
    match selection {
        Selection::All => Ok(deployed.collect()),
        Selection::Names(names) => {
            let names = BTreeSet::from_iter(names).into_iter();
            names.map(|name| deployed_job(state, name)).collect()
        }
        Selection::Group(group) => {
            check_group(group).map_err(Error::setting("group"))?;
            let (members, others): (Vec<_>, Vec<_>) =
                deployed.partition(|job| job.belongs_to(Some(group)));
            if !members.is_empty() {
                return Ok(members);
            }
            let known: BTreeSet<_> = others
                .iter()
                .filter_map(|job| job.membership.group())
                .collect();
            let known = match known.into_iter().collect::<Vec<_>>().join(", ") {
                none if none.is_empty() => "there is no group".to_owned(),
                names => format!("the groups are: {names}"),
            };
            Err(Error::setting("group")(format!(
                "no job is in `{group}`; {known}"
            )))
        }
    }
}

fn deployed_job(state: &State, name: &str) -> Result<KnownJob, Error> {
    match KnownJob::named(state, check_name(name)?.to_owned()) {
        Some(job) if job.is_deployed() => Ok(job),
        _ => Err(Error::Invalid(format!(
            "`{name}` is not a deployed job; see `aedile plugin list`"
        ))),
    }
}

/// Names the built-in plugins to which commands have given settings.
fn built_in_plugins(state: &State) -> Option<String> {
    let mut names = control::names(state);
    names.retain(|name| {
        let latest = control::latest(state, name).and_then(Result::ok);
        let has_settings = latest.is_some_and(|latest| {
            !latest.record.removed && !control::uses_local_settings(state, name, latest.number)
        });
        has_settings && KnownJob::named(state, name.clone()).is_none()
    });
    let names = names.join(", ");
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "the file lacks the settings of maintenance jobs, which it cannot deploy: {names}"
    ))
}

/// Why a job is left out, and the entry that comes closest.
struct Inexpressible {
    reason: String,
    entry: String,
}

impl Inexpressible {
    fn without_entry(reason: &str) -> Self {
        Self {
            reason: reason.to_owned(),
            entry: String::new(),
        }
    }
}

struct Exporter<'a> {
    state: &'a State,
    /// What this binary's built-in jobs request, which `apply` would give them.
    built_in: Vec<(&'a str, Vec<Grant>)>,
}

impl<'a> Exporter<'a> {
    fn new(state: &'a State, engine: &Engine, jobs: &'a [KnownJob]) -> Result<Self, Error> {
        let mut built_in: Vec<(&str, _)> = Vec::new();
        for KnownJob { name, .. } in jobs {
            if let Some(bytes) = job_module(name)
                && built_in.iter().all(|(known, _)| *known != module_of(name))
            {
                built_in.push((module_of(name), engine.inspect(bytes)?.manifest.grants));
            }
        }
        Ok(Self { state, built_in })
    }

    /// The entry of a job's live version, and notes on what that does not say.
    fn entry(&self, name: &str) -> Result<(String, Vec<String>), Inexpressible> {
        if !matches!(control::latest(self.state, name), Some(Ok(_))) {
            return Err(Inexpressible::without_entry(
                "its latest revision is unreadable",
            ));
        }
        let versions = Versions::of(self.state, name, None);
        let live = versions
            .live
            .ok_or_else(|| Inexpressible::without_entry("it has only a candidate"))?;
        let live = live.record;
        let requested = self.requested(name, &live);
        let (location, module) = match &live.module {
            ModuleRef::Embedded => (Location::Binary, None),
            ModuleRef::Stored(stored) => (Location::Store, Some(source_of(stored))),
        };
        let entry = Entry {
            name,
            module,
            record: &live,
            default_run_limits: location.default_run_limits(name),
            grants: listed_grants(&live, location, &requested),
        }
        .text();
        match self.verify(&entry, &live, &requested) {
            Ok(mut notes) => {
                notes.extend(versions.candidate.map(|candidate| {
                    format!(
                        "the file lacks its candidate, revision {}",
                        candidate.number
                    )
                }));
                Ok((entry, notes))
            }
            Err(reason) => Err(Inexpressible { reason, entry }),
        }
    }

    fn requested(&self, name: &str, record: &Record) -> Vec<Grant> {
        let built_in = self
            .built_in
            .iter()
            .find(|(job, _)| *job == module_of(name));
        match (built_in, &record.module) {
            (Some((_, requested)), ModuleRef::Embedded) => requested.clone(),
            _ => requested_grants(self.state, name, record).unwrap_or_default(),
        }
    }

    /// Checks that applying `text` leaves `live` as it is, and returns notes on its revocations.
    fn verify(
        &self,
        text: &str,
        live: &Record,
        requested: &[Grant],
    ) -> Result<Vec<String>, String> {
        if let ModuleRef::Stored(stored) = &live.module
            && !source_of(stored).starts_with("oci://")
        {
            return Err(format!(
                "its module has no path; set `module` to the file whose SHA-256 begins with {}",
                format::short(&stored.digest)
            ));
        }
        let entry = read_back(text, live)?;
        let decision = Request {
            plugin: &entry.name,
            listed: &grants::listed(&entry, requested),
            offered: &[],
            held: &permissions(&live.spec.grants, &live.spec.kv_prefixes),
            requested,
            requested_before: requested_grants(self.state, &entry.name, live).as_deref(),
            history: &History::read(self.state, &entry.name),
        }
        .decide();
        let lacking = [decision.added, decision.unlisted].concat();
        if !lacking.is_empty() {
            return Err(format!(
                "it still waits for the grants {}",
                lacking.join(", ")
            ));
        }
        let kept = decision.kept.into_iter();
        Ok(kept
            .map(|kept| format!("the file cannot say that {}", kept.text))
            .collect())
    }
}

/// The name of the module's file, or its reference in a registry.
fn source_of(stored: &StoredModule) -> &str {
    origin(file_settings::unmarked(
        stored.source.as_deref().unwrap_or_default(),
    ))
}

/// The value of `grants`, unless the job has exactly those that its entry would get without the key.
fn listed_grants(record: &Record, location: Location, requested: &[Grant]) -> Option<Vec<String>> {
    let held = &record.spec.grants;
    let mut listed = held.clone();
    listed.retain(|grant| !DEFAULT_GRANTS.contains(&grant.as_str()));
    if location == Location::Binary {
        listed.retain(|grant| requested.iter().all(|own| own.to_string() != *grant));
    }
    let mut defaults = DEFAULT_GRANTS.iter();
    if listed.is_empty() && defaults.all(|grant| held.iter().any(|held| held == grant)) {
        return None;
    }
    Some(listed)
}

/// Parses an entry, and checks that it has the settings of `live`.
fn read_back(text: &str, live: &Record) -> Result<JobEntry, String> {
    const BEYOND_TOML: &str = "TOML cannot hold one of its values, such as a null or a huge number";
    let parsed = JobsFile::parse(text.as_bytes()).map_err(|mistakes| match &mistakes[..] {
        [mistake] if mistake.plugin.is_some() => mistake.message.clone(),
        _ => BEYOND_TOML.to_owned(),
    });
    let entry = parsed?.entries.pop().ok_or(BEYOND_TOML)?;
    let mut applied = live.clone();
    entry
        .file_settings()
        .replace_settings(&entry.name, &mut applied.spec)?;
    if applied.same_setting(live) {
        Ok(entry)
    } else {
        Err(BEYOND_TOML.to_owned())
    }
}

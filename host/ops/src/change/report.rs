//! The result of a change.

use aedile_control::{ModuleRef, PREPARED_WRITES, Record, RunLimits, instance_of, module_of};
use aedile_engine::Grant;
use aedile_engine::credentials::keys_with_tokens;
use aedile_runtime::Plan;
use aedile_runtime::plan::{DataSource, NotExercised, Preflight, TickReport};
use serde::Serialize;

use crate::inspect::listing::Listing;
use crate::runs::HeldRun;
use crate::{Difference, Error, differences};

/// `written`: a revision was added. `unchanged`: the plugin already has these settings.
/// `fits`: a dry run found no problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A revision was added.
    Written,
    /// The plugin already has these settings.
    Unchanged,
    /// A dry run found no problem.
    #[serde(rename = "fits")]
    Valid,
}

impl Outcome {
    /// The outcome of a draft that replaces `previous` with `next`.
    pub(crate) fn of_draft(previous: Option<&Record>, next: &Record) -> Self {
        match previous {
            Some(previous) if previous.same_setting(next) => Self::Unchanged,
            _ => Self::Valid,
        }
    }
}

/// One of the two versions that a plugin can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum VersionRole {
    /// The version that ticks.
    Live,
    /// A canary, or a new module that waits for a grant.
    Candidate,
}

/// A version that refused settings which the other accepted. A candidate that does is withdrawn.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Refusal {
    /// The version that refused them.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub version: VersionRole,
    /// Its reason.
    pub reason: String,
}

/// The result of a change to a plugin, or of its dry run.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Changed))]
#[serde(deny_unknown_fields)]
pub struct Report {
    /// Whether anything was written.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub outcome: Outcome,
    /// The plugin's name.
    pub plugin: String,
    /// The latest revision after the change, or 0 if none exists. Absent in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub revision: Option<u64>,
    /// The complete settings of that revision, which is the candidate if there is one.
    pub record: Record,
    /// Its `attempts`, `deadline` and `idempotent`.
    #[serde(skip_serializing_if = "RunLimits::is_empty")]
    run_limits: RunLimits,
    /// The revision that the change wrote for the live version, beside the candidate's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub live_revision: Option<u64>,
    /// What the change alters for the live version.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub live_changes: Vec<Difference>,
    /// Set: the version that refused the settings, if only one did.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(inline, nullable = false))]
    pub refused_by: Option<Refusal>,
    /// Revoke: the remaining grants that cover a revoked prefix, or differ from it only by a slash.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub still_granted: Vec<String>,
    /// Deploy and import: requested grants that are missing. The module waits for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub needs_approval: Option<Vec<String>>,
    /// Dry run of a deploy: the revision that the new one would follow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub follows: Option<u64>,
    /// Dry run: the settings before the change, or null for a first deploy.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Record>))]
    pub previous: Option<Option<Record>>,
    /// Dry run: the run limits before the change.
    #[serde(skip_serializing_if = "RunLimits::is_empty")]
    previous_run_limits: RunLimits,
    /// Dry run of a change that has a preflight: what the first tick would do.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub first_tick: Option<Plan>,
    /// What that tick says. A written change has it if it reconfigures a plugin that can delete or send.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(inline, nullable = false))]
    pub preflight: Option<TickReport>,
    /// The run that the plugin would hold for approval, according to its preflight.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub held: Option<HeldRun>,
    /// What the preflight could not exercise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub not_exercised: Vec<NotExercised>,
    /// Deploy and import: the unfinished requested runs, which the new module will serve.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub waiting_runs: Option<u64>,
    /// Deploy and import: the grants that the module's manifest requests.
    #[serde(skip)]
    pub requested: Vec<Grant>,
    /// Destructive grants that this change adds.
    #[serde(skip)]
    pub destructive: Vec<Grant>,
    /// Deploy: the settings file that was applied.
    #[serde(skip)]
    pub settings_file: Option<String>,
    /// Further remarks for the operator.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Whether the plugin had a live version before the change.
    #[serde(skip)]
    pub had_live_version: bool,
    /// What the text of a dry run shows.
    #[serde(skip)]
    pub listing: Listing,
    /// Whether the operator approves the `held` run together with the change.
    #[serde(skip)]
    pub(crate) approves: bool,
    /// Whether it revokes a grant that the live version needs.
    #[serde(skip)]
    pub(crate) stops_plugin: bool,
    /// Whether it must show what a new configuration would delete or send.
    #[serde(skip)]
    pub(crate) needs_preview: bool,
    /// The keys that this configuration drops.
    #[serde(skip)]
    pub(crate) dropped_keys: Vec<String>,
    /// The start of the job's last run, if the change leaves the next one an interval after that.
    #[serde(skip)]
    pub(crate) rests_since: Option<i64>,
    /// The job that this new one renames, and whose last run it inherits.
    #[serde(skip)]
    pub(crate) predecessor: Option<String>,
    /// Deploy: whether the module's manifest says `idempotent`.
    #[serde(skip)]
    pub(crate) idempotent_module: bool,
    /// Whether the plugin had a candidate before the change.
    #[serde(skip)]
    pub(crate) had_candidate: bool,
    /// The live version's revision, if `record` is its candidate.
    #[serde(skip)]
    pub(crate) live_beside_candidate: Option<u64>,
    /// The changed live version, if `record` is its candidate.
    #[serde(skip)]
    pub(crate) live_draft: Option<Record>,
    /// Whether the nodes must load the module again, although no setting has changed.
    #[serde(skip)]
    pub(crate) reloads: bool,
    /// The group of the jobs file that makes the change.
    #[serde(skip)]
    pub(crate) group: Option<String>,
}

impl Report {
    /// Dry run: the settings that differ from [`Self::previous`].
    pub fn differences(&self) -> Option<Vec<Difference>> {
        let before = self.previous.as_ref()?;
        Some(differences(before.as_ref(), Some(&self.record)))
    }

    /// The report of a change that took effect, even if its aim was not met.
    pub(crate) fn in_result(result: &mut Result<Self, Error>) -> Option<&mut Self> {
        match result {
            Ok(report) => Some(report),
            Err(Error::StillGranted(report)) => Some(report),
            Err(_) => None,
        }
    }

    /// Whether the change leaves the live version as it is, and starts no candidate: a withdrawal.
    pub(crate) fn only_withdraws(&self) -> bool {
        self.had_candidate
            && self.had_live_version
            && self.live_changes.is_empty()
            && self.live_beside_candidate.is_none()
            && !self.reloads
    }

    /// Replaces the drafted record.
    pub(crate) fn set_record(&mut self, record: Record) {
        self.run_limits = record.spec.run_limits;
        self.record = record;
    }

    /// Drops what only a dry run reports.
    pub(crate) fn forget_dry_run(&mut self) {
        self.previous = None;
        self.previous_run_limits = RunLimits::default();
        self.first_tick = None;
        if !self.needs_preview {
            self.preflight = None;
        }
    }

    /// Adds the result of a preflight.
    pub(crate) fn set_first_tick(&mut self, passed: Preflight) {
        let notable = passed.not_exercised.iter().filter(|gap| gap.is_notable());
        let is_builtin_job =
            self.record.module == ModuleRef::Embedded && instance_of(&self.plugin).is_some();
        self.notes
            .extend(notable.filter_map(|gap| gap_note(gap, is_builtin_job)));
        self.notes.extend(passed.remarks);
        self.notes
            .extend(credential_warnings(&self.plugin, &self.record));
        self.not_exercised = passed.not_exercised;
        self.first_tick = Some(passed.plan);
        self.preflight = Some(passed.report);
        if let Some(value) = passed.held {
            self.set_held(&value);
        }
    }

    fn set_held(&mut self, value: &[u8]) {
        match HeldRun::parse(&self.plugin, value) {
            Ok(held) => self.held = Some(held),
            Err(reason) => self.notes.push(format!(
                "warning: its key `held` would not describe a run that can be approved ({reason})"
            )),
        }
    }

    /// A change that has not been written yet.
    pub(crate) fn draft(
        plugin: &str,
        follows: u64,
        previous: Option<Record>,
        next: Record,
    ) -> Self {
        Self {
            outcome: Outcome::of_draft(previous.as_ref(), &next),
            plugin: plugin.to_owned(),
            revision: None,
            run_limits: next.spec.run_limits,
            record: next,
            live_revision: None,
            live_changes: Vec::new(),
            refused_by: None,
            still_granted: Vec::new(),
            had_live_version: false,
            live_draft: None,
            reloads: false,
            group: None,
            listing: Listing::default(),
            stops_plugin: false,
            needs_preview: false,
            dropped_keys: Vec::new(),
            rests_since: None,
            predecessor: None,
            had_candidate: false,
            live_beside_candidate: None,
            needs_approval: None,
            follows: Some(follows),
            previous_run_limits: previous
                .as_ref()
                .map(|previous| previous.spec.run_limits)
                .unwrap_or_default(),
            previous: Some(previous),
            first_tick: None,
            preflight: None,
            held: None,
            approves: false,
            not_exercised: Vec::new(),
            waiting_runs: None,
            requested: Vec::new(),
            destructive: Vec::new(),
            settings_file: None,
            idempotent_module: false,
            notes: Vec::new(),
        }
    }
}

/// The operator of a built-in job needs to know what was not checked, not which code.
fn gap_note(gap: &NotExercised, is_builtin_job: bool) -> Option<String> {
    match (&gap.failure, gap.reason.as_str()) {
        // A correct plugin fails on an empty response, so its error would be a false alarm.
        (Some(_), reason) if !is_builtin_job && gap.source == DataSource::Http => Some(format!(
            "the preflight did not finish, which is normal for a plugin that reads HTTP \
             responses: {reason}; --json shows the error as `not_exercised`"
        )),
        _ if !is_builtin_job => Some(format!("in the preflight, {gap}")),
        (None, PREPARED_WRITES) => None,
        (None, reason) => Some(format!("warning: the job was not checked: {reason}")),
        (Some(failure), reason) => Some(format!(
            "warning: the job was not checked: {reason} ({failure})"
        )),
    }
}

/// The destructive grants that `record` has and `previous` lacks.
pub(crate) fn added_destructive(previous: Option<&Record>, record: &Record) -> Vec<Grant> {
    let names = record.spec.grants.iter();
    names
        .filter(|name| previous.is_none_or(|old| !old.spec.grants.contains(name)))
        .filter_map(|name| name.parse().ok())
        .filter(Grant::destructive)
        .collect()
}

/// One warning for each setting that holds a credential, with the place where that belongs.
fn credential_warnings(plugin: &str, record: &Record) -> Vec<String> {
    let builtin = match record.module {
        ModuleRef::Embedded => Some(module_of(plugin)),
        ModuleRef::Stored(_) => None,
    };
    let mut warnings = Vec::new();
    for key in keys_with_tokens(&record.spec.config) {
        let remedy = match (builtin, key) {
            // A notifier's own warning covers any path.
            (Some("notify"), "url") => continue,
            (Some("http"), "url") => "move it to `@url` in `http-allow`",
            (Some("http"), _) => "move the credential to a secret header in `http-allow`",
            (Some("sql" | "row-ttl"), _) => {
                "keep the credential in the database, or let an `http` job send it as a secret header of `http-allow`"
            }
            _ => "move the credential to a named secret",
        };
        let key = key.escape_debug();
        warnings.push(format!(
            "warning: anyone who can read the metadata can read `{key}`; {remedy}"
        ));
    }
    warnings
}

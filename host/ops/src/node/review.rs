//! Reviews a node's settings against the cluster's dialect and contents.

use aedile_control as control;
use aedile_control::compat::{DialectStatus, unenforced_holds};
use aedile_control::{Builtin, LeaseStatus, NodeConfig, RuntimeOptions, Uncommitted, hold};
use aedile_engine::Manifest;
use aedile_log::View;
use aedile_outbound::{LOG_TRIM_WARNING, Services};
use aedile_state::{Mode, PICOMQ_PREFIXES, Registry, State};
use serde_json::Value;

use crate::Error;
use crate::check::{Findings, NodeSettings};
use crate::inspect::in_force::{self, Nodes};

/// Logs the warnings for a node that is about to start.
///
/// # Errors
/// The settings are unsafe in this cluster.
pub fn before_start(settings: &NodeSettings, view: &View) -> Result<(), Error> {
    for finding in node(settings, view, None).0 {
        if finding.kind.is_some() {
            return Err(Error::Invalid(finding.text));
        }
        tracing::warn!("{}", finding.text);
    }
    Ok(())
}

/// Collects the warnings and failures. `leases` is `None` for a node that is about to start.
pub(crate) fn node(node: &NodeSettings, view: &View, leases: Option<&[LeaseStatus]>) -> Findings {
    let state = &view.state;
    let mut findings = Findings::default();
    let restriction = DialectStatus::new(view, None).restriction;
    for warning in restriction
        .as_deref()
        .into_iter()
        .chain(guess_warning(state))
    {
        findings.warn("dialect", warning, "");
    }
    let has_streams = Mode::of(state).has_streams();
    let delays_deletes = hold::any(state) || !node.runtime.min_age.is_zero() || node.limits_deletes;
    let will_take_over = leases.is_none() && node.take_over;
    let unenforced = unenforced_holds(state.dialect(), leases.unwrap_or_default());
    if let Some(warning) = unenforced
        && delays_deletes
        && !will_take_over
        && has_streams
    {
        findings.warn("holds", warning, "");
    }
    for warning in node.services.http_warnings(state) {
        findings.warn("plugins", warning, "");
    }
    if node.services.picomq.is_none() && has_streams {
        for plugin in control::names(state)
            .iter()
            .filter(|name| needs_api(state, name))
        {
            let text = format!("the job `{plugin}` has grants that fail without PicoMQ's API");
            findings.warn("plugins", text, "set --picomq-url on every node");
        }
    }
    let own = node.services.node_config(&node.runtime);
    findings.0.extend(contents(state, &own).0);
    match builtins(&node.runtime, &node.services, state) {
        Ok(warnings) => warnings
            .iter()
            .for_each(|text| findings.warn("plugins", text, "")),
        Err(error) => findings.error("plugins", &error),
    }
    findings
}

/// The warnings about a cluster that need only its database, for a command whose configuration
/// is `own`.
pub fn cluster(state: &State, nodes: &Nodes, own: &NodeConfig) -> Vec<String> {
    let findings = contents(state, own).0.into_iter();
    let findings = findings.chain(running(state, nodes).0);
    findings.map(|finding| finding.text).collect()
}

/// Warns about each plugin setting in `own` that a revision replaces with another value.
pub fn overrides(state: &State, own: &NodeConfig) -> Vec<String> {
    in_force::overrides(state, own, "this configuration")
}

/// Whether a deployed plugin is enabled, and may call a function that needs PicoMQ's API.
fn needs_api(state: &State, plugin: &str) -> bool {
    let Some(Ok(control::Revision { record, .. })) = control::latest(state, plugin) else {
        return false;
    };
    let uses_api =
        |grant: &String| grant.starts_with("records.") || grant.starts_with("streams.delete");
    record.spec.enabled && !record.removed && record.spec.grants.iter().any(uses_api)
}

/// The warnings about the replicated state.
fn contents(state: &State, own: &NodeConfig) -> Findings {
    let mut findings = Findings::default();
    if let Some(warning) = crate::standalone::picomq_arrival(state) {
        findings.warn("database", warning, "");
    }
    if Mode::of(state).has_streams()
        && let Some(problem) = Registry::of(state).problem()
    {
        let text = format!(
            "stream names cannot all be read, so rules, holds, trims and deletes by name may not \
             work: {problem}"
        );
        findings.warn("names", text, "upgrade Aedile if PicoMQ wrote this key");
    }
    if let Some(warning) = Uncommitted::read(state).warning() {
        findings.warn(
            "orphans",
            warning,
            "see AedileUncommittedRecords in the runbook",
        );
    }
    for warning in overrides(state, own) {
        findings.warn("settings", warning, "");
    }
    findings
}

/// The warnings about the running nodes.
pub(crate) fn running(state: &State, nodes: &Nodes) -> Findings {
    let mut findings = Findings::default();
    for warning in nodes
        .differences()
        .into_iter()
        .chain(nodes.overrides(state))
    {
        findings.warn("settings", warning, "");
    }
    findings
}

/// The warning for a log whose dialect is only the default.
pub(crate) fn guess_warning(state: &State) -> Option<&'static str> {
    let is_guessed = state.configured_dialect().is_none() && !Mode::of(state).is_claimed();
    if !is_guessed || !state.dialect().is_prerelease() {
        return None;
    }
    Some(
        "no PicoMQ node has started on this log, so any change is written in dialect `base`, which \
         PicoMQ 0.1.2 and later cannot read; set --dialect, or start PicoMQ once `aedile check` \
         passes. \
         `aedile log convert --dialect NAME` converts what was written",
    )
}

/// Checks the built-in plugins that would run, after the cluster's revisions, and returns the
/// warnings.
///
/// # Errors
/// A rule would delete the keys of a released PicoMQ.
pub fn builtins(
    options: &RuntimeOptions,
    services: &Services,
    state: &State,
) -> Result<Vec<String>, Error> {
    let builtins = in_force::builtins(&options.builtins, &services.standby, state);
    let route = match services.picomq {
        Some(_) => TrimRoute::Api,
        None => TrimRoute::Log,
    };
    rules(&builtins, route, state)
}

/// How a node trims streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TrimRoute {
    Api,
    Log,
}

/// [`builtins`] for nodes that trim by this route.
pub(crate) fn rules(
    builtins: &[Builtin],
    route: TrimRoute,
    state: &State,
) -> Result<Vec<String>, Error> {
    let dialect = state.dialect();
    let has_streams = Mode::of(state).has_streams();
    let mut warnings = Vec::new();
    for (plugin, prefix) in prefixes(builtins, "deleted-keys") {
        if has_streams
            && let Some(own) = PICOMQ_PREFIXES
                .iter()
                .find(|own| own.starts_with(prefix) || prefix.starts_with(**own))
        {
            let text = format!(
                "the {plugin} rule for {prefix:?} reaches PicoMQ's own keys under {own:?}; expiring \
                 them can make acknowledged writes unreachable"
            );
            if !dialect.is_prerelease() {
                return Err(Error::Invalid(format!("{text}. Remove the rule")));
            }
            warnings.push(text);
        } else if state.kv_scan(prefix, None).next().is_none() {
            warnings.push(format!("the {plugin} rule for {prefix:?} matches no key"));
        }
    }
    let through_log = has_streams && route == TrimRoute::Log;
    let trimmed = prefixes(builtins, "trimmed-streams");
    let registry = std::cell::LazyCell::new(|| Registry::of(state));
    if through_log && !dialect.has_senders() && !trimmed.is_empty() {
        warnings.push(LOG_TRIM_WARNING.to_owned());
    }
    for (plugin, prefix) in trimmed {
        let canonical = registry.canonical(prefix);
        if through_log && dialect.has_senders() {
            warnings.push(format!(
                "the {plugin} rule for {prefix:?} cannot act in dialect {dialect}, where only a \
                 stream's live owner may trim it; set --picomq-url, or use PicoMQ's own retention"
            ));
        } else if !registry
            .iter()
            .any(|(_, name)| name.starts_with(&canonical))
        {
            warnings.push(format!(
                "the {plugin} rule for {prefix:?} matches no stream"
            ));
        }
    }
    Ok(warnings)
}

/// The configured values that the enabled plugins' schemas declare as prefixes of this kind, each
/// after the name of its plugin.
pub(crate) fn prefixes<'a>(builtins: &'a [Builtin], kind: &str) -> Vec<(&'a str, &'a str)> {
    let mut found = Vec::new();
    for builtin in builtins.iter().filter(|builtin| builtin.settings.enabled) {
        let manifest = Manifest::of_module(&builtin.bytes).ok();
        let schema = manifest
            .and_then(|manifest| manifest.config_schema)
            .unwrap_or_default();
        for (name, value) in &builtin.settings.config {
            let listed = annotated(&schema["properties"][name], value, kind);
            found.extend(
                listed
                    .into_iter()
                    .map(|prefix| (builtin.name.as_str(), prefix)),
            );
        }
    }
    found
}

fn annotated<'a>(schema: &Value, value: &'a Value, kind: &str) -> Vec<&'a str> {
    match value {
        Value::String(text) if schema["x-aedile-prefix"] == kind => vec![text],
        Value::Array(items) => items
            .iter()
            .flat_map(|item| annotated(&schema["items"], item, kind))
            .collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| annotated(&schema["properties"][name], field, kind))
            .collect(),
        _ => Vec::new(),
    }
}

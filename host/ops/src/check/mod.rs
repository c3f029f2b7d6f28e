//! Read-only diagnosis of a node's database, lease, store and plugins.

mod database;
mod disks;
mod exposure;
mod health;
mod latency;
mod leader;
mod modules;
mod plugin_databases;
mod plugins;
mod privileges;
mod recovery;
mod schedules;
mod secrets;
mod services;
mod storage;
mod truncation;
pub(crate) mod wal;

use std::error::Error as StdError;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{Builtin, RuntimeOptions};
use aedile_engine::Manifest;
use aedile_log::{DialectOptions, MetaUrl};
use aedile_outbound::Services;
use aedile_storage::StorageUri;
use serde::Serialize;
pub use storage::log_store_properties;

use crate::inspect::listing::{Listing, Subject};
use crate::{ErrorKind, describe};

/// The settings that a node would start with.
#[derive(Debug, Default)]
pub struct NodeSettings {
    /// The metadata database; `None` skips its checks.
    pub url: Option<MetaUrl>,
    /// The object store; `None` skips its checks.
    pub storage: Option<StorageUri>,
    /// The store of the write-ahead log, if that is not `storage`.
    pub wal: Option<StorageUri>,
    /// How the log's dialect is chosen.
    pub dialect: DialectOptions,
    /// The runtime's options, including its plugins.
    pub runtime: RuntimeOptions,
    /// The limits on validating and compiling a module.
    pub engine: aedile_engine::EngineOptions,
    /// Where modules are compiled and cached.
    pub compile: aedile_engine::CompileOptions,
    /// The external services that the runtime uses.
    pub services: Services,
    /// Whether the node takes the lease from PicoMQ.
    pub take_over: bool,
    /// Whether the node writes snapshots and truncates the log.
    pub writes_snapshots: bool,
    /// Whether the node limits its delete rate.
    pub limits_deletes: bool,
    /// The TTL of the node's leases; `None` stands for the default.
    pub ttl: Option<Duration>,
}

/// Runs all checks. A failure is a finding, so one run reports every problem.
pub async fn run(node: &NodeSettings, clock: &SharedClock) -> Findings {
    let mut findings = Findings::default();
    let database = database::check(node, clock, &mut findings).await;
    if let database::Database::Open(open) = &database {
        truncation::check(node, &open.0, &open.1, &mut findings).await;
    }
    if let Err(error) = storage::check(node, clock, &database, &mut findings).await {
        findings.error("storage", &error);
    }
    let mut listing = Listing::default();
    if let database::Database::Open(open) = database {
        let (reader, _, of_cluster) = *open;
        reader.close().await;
        listing = of_cluster;
    }
    disks::check(node, &mut findings);
    plugins::check(
        &node.runtime,
        (&node.engine, &node.compile),
        &listing,
        clock,
        &mut findings,
    )
    .await;
    plugin_databases::check(&node.services.databases, clock, &mut findings).await;
    secrets::check(&node.services.secrets, clock, &mut findings).await;
    findings
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The check passed.
    Ok,
    /// The node works, but this needs attention.
    Warn,
    /// The node cannot work.
    Fail,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// The component that was checked, such as `database`.
    #[serde(rename = "what")]
    pub topic: &'static str,
    /// Whether the check passed.
    #[serde(rename = "state")]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub severity: Severity,
    /// The observation.
    pub text: String,
    /// The suggested fix, if any.
    #[serde(rename = "todo", skip_serializing_if = "String::is_empty")]
    pub fix: String,
    /// The category of a failure.
    #[serde(skip)]
    pub kind: Option<ErrorKind>,
    /// Whether the text report shows it, as it does every warning and failure.
    #[serde(skip)]
    pub is_listed: bool,
}

/// Findings in the order of their checks.
#[derive(Debug, Default)]
pub struct Findings(pub Vec<Finding>);

impl Findings {
    /// The category of the first failure.
    pub fn failure(&self) -> Option<ErrorKind> {
        self.0.iter().find_map(|finding| finding.kind)
    }

    /// Records a passed check.
    pub fn ok(&mut self, topic: &'static str, text: impl ToString) {
        self.push(topic, Severity::Ok, text.to_string(), "", None);
    }

    /// Records a passed check that the text report may leave out.
    fn ok_about(
        &mut self,
        topic: &'static str,
        text: String,
        subject: Subject<'_>,
        listing: &Listing,
    ) {
        self.0.push(Finding {
            topic,
            severity: Severity::Ok,
            text,
            fix: String::new(),
            kind: None,
            is_listed: listing.shows(subject),
        });
    }

    /// Records a warning; `fix` may be empty.
    pub fn warn(&mut self, topic: &'static str, text: impl ToString, fix: &str) {
        self.push(topic, Severity::Warn, text.to_string(), fix, None);
    }

    /// Records a failure; `fix` may be empty.
    pub fn fail(&mut self, topic: &'static str, kind: ErrorKind, text: impl ToString, fix: &str) {
        self.push(topic, Severity::Fail, text.to_string(), fix, Some(kind));
    }

    pub(crate) fn error(&mut self, topic: &'static str, error: &(dyn StdError + 'static)) {
        let kind = ErrorKind::of(error).unwrap_or(ErrorKind::Internal);
        self.fail(topic, kind, describe(error), "");
    }

    fn push(
        &mut self,
        topic: &'static str,
        severity: Severity,
        text: String,
        fix: &str,
        kind: Option<ErrorKind>,
    ) {
        self.0.push(Finding {
            topic,
            severity,
            text,
            fix: fix.to_owned(),
            kind,
            is_listed: true,
        });
    }
}

/// Whether an enabled built-in plugin requests a grant.
fn any_requests(builtins: &[Builtin], grant: &str) -> bool {
    let mut enabled = builtins.iter().filter(|builtin| builtin.settings.enabled);
    enabled.any(|builtin| {
        Manifest::of_module(&builtin.bytes).is_ok_and(|manifest| manifest.requests(grant))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_failure_gives_the_exit_code() {
        let mut findings = Findings::default();
        findings.ok("a", "passed");
        findings.warn("b", "unusual", "");
        assert_eq!(findings.failure(), None);
        findings.fail("c", ErrorKind::Storage, "missing", "");
        findings.fail("d", ErrorKind::Plugin, "refused", "");
        assert_eq!(findings.failure(), Some(ErrorKind::Storage));
    }
}

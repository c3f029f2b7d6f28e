//! Checks the database: access, tables, log contents and leases.

use std::path::Path;

use aedile_clock::SharedClock;
use aedile_connect::login_warning;
use aedile_control::compat::{DialectStatus, LeasePolicy, picomq_lease};
use aedile_control::{LeaseStatus, SHARED_LEASE};
use aedile_log::{
    Backend, IndexState, LogError, LogErrorKind, MetaUrl, Reader, Verification, View,
    activity_table, health_table, write_obstacle,
};
use aedile_state::Mode;

use super::{Findings, NodeSettings, health, latency, leader, privileges, schedules};
use crate::change::rollout;
use crate::inspect::in_force::{self, Nodes};
use crate::inspect::listing::{Listing, Subject};
use crate::inspect::status::picomq_leads;
use crate::node::review;
use crate::older_nodes::OlderNodes;
use crate::standalone::own_schema::check_own_schema;
use crate::{ErrorKind, format};

pub(super) const TOPIC: &str = "database";
pub(super) const LEASE: &str = "lease";
const MAX_CLOCK_OFFSET_MS: u64 = 1_000;
const UNINITIALIZED: &str =
    "for a new cluster, `aedile run` initializes the database; for an existing one, check the URL";

/// What the check found at the database's URL.
pub(super) enum Database {
    /// No file, or no tables.
    Uninitialized,
    /// The findings say why.
    Unreadable,
    Open(Box<(Reader, View, Listing)>),
}

pub(super) async fn check(
    node: &NodeSettings,
    clock: &SharedClock,
    findings: &mut Findings,
) -> Database {
    let Some(url) = &node.url else {
        return Database::Unreadable;
    };
    let reader = match Reader::open(url, clock).await {
        Ok(reader) => reader.with_dialect(node.dialect),
        Err(_) if url.path().is_some_and(can_be_created) => {
            findings.warn(TOPIC, format!("{url} does not exist yet"), UNINITIALIZED);
            privileges::check(node, url, &[], None, clock, findings).await;
            return Database::Uninitialized;
        }
        Err(error) => {
            unreadable(&error, findings);
            return Database::Unreadable;
        }
    };
    findings.ok(TOPIC, format!("{url} is reachable"));
    if let Some(warning) = Box::pin(login_warning(url.address(), clock)).await {
        findings.warn(TOPIC, warning, "");
    }
    if let Some(storage) = &node.storage
        && let Err(error) = Box::pin(check_own_schema(url, storage, clock)).await
    {
        // Any further finding would be about the other cluster.
        findings.error(TOPIC, &error);
        reader.close().await;
        return Database::Unreadable;
    }
    // Any other failure to read is reported below.
    if let Err(error @ LogError::UnsupportedPicomq) = Box::pin(reader.check_picomq()).await {
        findings.error(TOPIC, &error);
        reader.close().await;
        return Database::Unreadable;
    }
    if url.path().is_none() && node.runtime.contends {
        latency::check(node.ttl, &reader, clock, findings).await;
    }
    let (view, verification) = content(&reader, url, clock, findings).await.unzip();
    // The dialect decides which lease row a node contends for.
    let dialect = view.as_ref().map(|view| view.state.dialect());
    let policy = dialect.map(LeasePolicy::of);
    let mut otherwise = Database::Unreadable;
    if let Ok(mut tables) = reader.tables().await {
        if !tables.iter().any(|table| table.present) {
            otherwise = Database::Uninitialized;
        }
        let state = view.as_ref().map(|view| &view.state);
        tables.extend(activity_table(&reader).await.unwrap_or_default());
        tables.extend(health_table(&reader).await);
        privileges::check(node, url, &tables, state, clock, findings).await;
        history_index(&reader, url.backend(), findings).await;
    }
    divergences(&reader, findings).await;
    let mut listing = Listing::default();
    match (leases(node, &reader, policy, clock, findings).await, &view) {
        (Err(error), _) => findings.error(LEASE, &error),
        (Ok(_), None) => {}
        (Ok((now, leases)), Some(view)) => {
            let status = DialectStatus::new(view, verification.flatten());
            if Mode::of(&view.state).truncates_log() {
                findings.ok(TOPIC, "it is standalone, so the nodes truncate its log");
            } else {
                findings.ok("dialect", format::dialect(&status, now));
            }
            leader::check(&reader, &leases, now, findings).await;
            coexistence(node, view, &leases, findings);
            findings.0.extend(review::node(node, view, Some(&leases)).0);
            settings(node, &reader, view, findings).await;
            schedules::check(&reader, &view.state, now, findings).await;
            // The check of the settings reports unreadable heartbeats.
            let nodes = reader.nodes().await.unwrap_or_default();
            let older_nodes = OlderNodes::among(rollout::live(&nodes, now));
            if let Err(error) = older_nodes.except(&node.runtime.node).check_supported() {
                findings.error("settings", &error);
            }
            health::check(&reader, &view.state, &nodes, &leases, now, findings).await;
            listing = own_listing(node, view).with_nodes(&nodes);
        }
    }
    let Some(view) = view else {
        reader.close().await;
        return otherwise;
    };
    Database::Open(Box::new((reader, view, listing)))
}

/// The cluster's listing, with the plugins that this node would enable.
fn own_listing(node: &NodeSettings, view: &View) -> Listing {
    let builtins = in_force::builtins(&node.runtime.builtins, &node.services.standby, &view.state);
    let enabled = builtins.iter().filter(|builtin| builtin.settings.enabled);
    Listing::of(&view.state).with_plugins(enabled.map(|builtin| builtin.name.as_str()))
}

fn can_be_created(file: &Path) -> bool {
    let parent = file.parent().filter(|parent| *parent != Path::new(""));
    matches!(file.try_exists(), Ok(false)) && parent.is_none_or(Path::is_dir)
}

fn unreadable(error: &LogError, findings: &mut Findings) {
    if error.kind() == LogErrorKind::Unavailable {
        let fix = "check the host, port, user and network, or the path of the file";
        findings.fail(TOPIC, ErrorKind::Database, error, fix);
    } else {
        findings.error(TOPIC, error);
    }
}

async fn content(
    reader: &Reader,
    url: &MetaUrl,
    clock: &SharedClock,
    findings: &mut Findings,
) -> Option<(View, Option<Verification>)> {
    match aedile_log::check_writable(url, clock).await {
        Ok(()) => findings.ok(TOPIC, "this user may write"),
        Err(error) => findings.error(TOPIC, &error),
    }
    // A malformed table is reported when the view is read.
    if let Ok(tables) = reader.tables().await {
        let [present, missing] = [true, false].map(|present| {
            let tables = tables.iter().filter(|table| table.present == present);
            tables
                .map(|table| table.name)
                .collect::<Vec<_>>()
                .join(", ")
        });
        if present.is_empty() {
            let text = format!("{url} has none of the tables yet");
            findings.warn(TOPIC, text, UNINITIALIZED);
            return None;
        }
        findings.ok(TOPIC, format!("tables as expected: {present}"));
        if !missing.is_empty() {
            findings.ok(TOPIC, format!("`aedile run` will create {missing}"));
        }
    }
    let read = reader.verified_view().await;
    let (view, verification) = read.map_err(|error| unreadable(&error, findings)).ok()?;
    let mut text = format!("read every row up to index {}", format::grouped(view.index));
    if Mode::of(&view.state).has_streams() {
        let counts = view.state.counts();
        let objects = format::count(counts.live_objects() as u64, "live object");
        let marks = format::count(counts.marks as u64, "mark");
        text = format!("{text}: {objects}, {marks}");
    }
    findings.ok(TOPIC, text);
    Some((view, verification))
}

async fn history_index(reader: &Reader, backend: Backend, findings: &mut Findings) {
    match IndexState::read(reader).await {
        Ok(None | Some(IndexState::Usable)) => {}
        Ok(Some(IndexState::Building)) => findings.ok(TOPIC, "the run history is being indexed"),
        Ok(Some(state)) => {
            let text = "aedile_run has no usable index on (plugin, id), so a long history is slow";
            let fix = format!(
                "a node adds it if its role may; otherwise run each statement by itself, as the table's owner: {};",
                state.remedy(backend).join("; ")
            );
            findings.warn(TOPIC, text, &fix);
        }
        Err(error) => {
            findings.warn(
                TOPIC,
                format!("the index of the run history is unverified: {error}"),
                "",
            );
        }
    }
}

async fn divergences(reader: &Reader, findings: &mut Findings) {
    let records = match reader.divergences().await {
        Ok(records) => records,
        Err(error) => return findings.error(TOPIC, &error),
    };
    for record in records {
        let node = record.node;
        let reason = record.reason;
        let index = format::grouped(record.index);
        let text = format!("node {node} has diverged and is halted: {reason} (index {index})");
        let fix = format!(
            "determine which history is correct, then run: aedile log clear-divergence --node {node}"
        );
        findings.warn(TOPIC, text, &fix);
    }
}

/// Checks the shared lease, and returns the database's time and all leases.
async fn leases(
    node: &NodeSettings,
    reader: &Reader,
    policy: Option<LeasePolicy>,
    clock: &SharedClock,
    findings: &mut Findings,
) -> Result<(i64, Vec<LeaseStatus>), LogError> {
    let now = reader.database_now().await?.0;
    let offset = clock.unix().0.saturating_sub(now);
    if offset.unsigned_abs() > MAX_CLOCK_OFFSET_MS {
        let text = format!("this machine's clock differs from the database's by {offset} ms");
        let fix = "check time synchronisation: ages and schedules follow the database's clock, but \
                   other timestamps the machine's";
        findings.warn(LEASE, text, fix);
    }
    let rows = reader.lease_rows().await?.into_iter();
    let leases: Vec<_> = rows.map(|row| LeaseStatus::new(row, now)).collect();
    match leases.iter().find(|row| row.name == SHARED_LEASE) {
        None => findings.ok(LEASE, "no lease row exists yet; `aedile run` creates it"),
        Some(row) if row.frozen.is_some() => {
            let fix = "run `aedile lease unfreeze` when the freeze is no longer needed";
            findings.warn(LEASE, format::lease(row, now), fix);
        }
        Some(row) if !node.take_over && policy.is_some_and(|policy| picomq_leads(row, policy)) => {
            let fix = "PicoMQ renews the lease until it stops; use --take-over to let Aedile lead";
            findings.warn(LEASE, format::lease(row, now), fix);
        }
        Some(row) => findings.ok(LEASE, format::lease(row, now)),
    }
    Ok((now, leases))
}

/// Reports the settings in force, and how those of the nodes and of this command differ.
async fn settings(node: &NodeSettings, reader: &Reader, view: &View, findings: &mut Findings) {
    const TOPIC: &str = "settings";
    let state = &view.state;
    let own = node.services.node_config(&node.runtime);
    match Nodes::read(reader).await {
        Ok(nodes) => {
            let (text, listing) = (nodes.describe(&own), Listing::of(state));
            findings.ok_about(TOPIC, text, Subject::PicomqSettings, &listing);
            if nodes.leader().is_some() {
                for note in nodes.adopt(&own, |_| true).notes {
                    findings.ok(TOPIC, format!("checked {note}"));
                }
            }
            findings.0.extend(review::running(state, &nodes).0);
        }
        Err(error) => findings.warn(TOPIC, format!("the nodes are unknown: {error}"), ""),
    }
    let builtins = in_force::builtins(&node.runtime.builtins, &node.services.standby, state);
    for builtin in builtins.iter().filter(|builtin| builtin.settings.enabled) {
        findings.ok(TOPIC, in_force::describe_builtin(builtin, state));
    }
}

/// Checks whether the node can write alongside PicoMQ, and what its lease costs PicoMQ.
fn coexistence(node: &NodeSettings, view: &View, leases: &[LeaseStatus], findings: &mut Findings) {
    if let Some(obstacle) = write_obstacle(&view.state, node.dialect) {
        findings.warn("dialect", obstacle, "");
    }
    let policy = LeasePolicy::of(view.state.dialect());
    if node.take_over {
        match policy.check_take_over() {
            Ok(Some(warning)) => findings.warn(LEASE, warning, ""),
            Ok(None) => {}
            Err(error) => findings.error(LEASE, &error),
        }
    }
    let stopped = match policy {
        LeasePolicy::Shared => return,
        LeasePolicy::Never => "node failover and sweeps",
        LeasePolicy::OnRequest => "token and TTL sweeps",
    };
    if let Some(row) = picomq_lease(leases).filter(|row| row.left_ms > 0 && !row.native) {
        let holder = &row.last_holder;
        let text = format!("Aedile occupies meta_lease ({holder}), which stops PicoMQ's {stopped}");
        let fix = row.frozen.as_ref().map_or("", |_| "aedile lease unfreeze");
        findings.warn(LEASE, text, fix);
    }
}

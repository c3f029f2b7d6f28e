//! Checks that the database is not behind the store, and says what could be recovered.

use std::time::Duration;

use aedile_backup::archive;
use aedile_backup::archive::{ArchiveError, Chain, Coverage, Head, Lineage};
use aedile_control::compat::LeasePolicy;
use aedile_control::{ArchiveHealth, Heartbeat};
use aedile_log::{Reader, View};
use aedile_runtime::scheduler;
use aedile_state::RestoreActivation::{OperatorConfirmation, PicomqStart};
use aedile_state::{Mode, State};
use aedile_storage::{StorageError, Store};

use super::{Findings, NodeSettings};
use crate::change::rollout;
use crate::inspect::in_force::{self, Nodes};
use crate::recovery::reported_health;
use crate::standalone::{self, StoreUse};
use crate::{ErrorKind, format};

pub(super) const BACKUP: &str = "backup";
const UNDELETE: &str = "undelete";
pub(super) const RESTORE_FIRST: &str = "check --meta-url. If this is the cluster's database, stop every \
    node, and do not start PicoMQ before `aedile restore`: it would discard its write-ahead log and \
    overwrite objects";
const BACK_UP: &str = "run `aedile backup now`";
const RESUME: &str = "run `aedile backup now`. Only a leader takes backups by itself; `aedile status` \
    shows whether there is one";

/// The same where nothing shows that the cluster has PicoMQ nodes.
pub(super) const RESTORE: &str = "check --meta-url and --storage. If the database was lost or set back, \
    stop every node, and start none before `aedile restore`";

/// Fails if a cluster has used the store, although none has used the database.
pub(super) async fn empty_database(
    state: &State,
    store: &Store,
    findings: &mut Findings,
) -> Result<(), StorageError> {
    let (key, fix) = match StoreUse::of(store).await? {
        StoreUse::Plugins(key) if standalone::is_new(state) => {
            let fix = "put that database back, or use an empty store";
            findings.warn("storage", standalone::foreign_plugins(&key), fix);
            return Ok(());
        }
        StoreUse::Id(plugins) => {
            let text = standalone::foreign_id(plugins.as_deref());
            findings.warn("storage", text, standalone::UNLESS_ABANDONED);
            return Ok(());
        }
        StoreUse::Unused | StoreUse::Plugins(_) => return Ok(()),
        StoreUse::Backups(key) => (key, RESTORE),
        StoreUse::Picomq(key) => (key, RESTORE_FIRST),
    };
    let text =
        format!("the database is empty, but the store holds a cluster's data, such as {key}");
    findings.fail("storage", ErrorKind::Storage, text, fix);
    Ok(())
}

/// `versioned` is `None` if the bucket's setting cannot be read.
pub(super) async fn check(
    node: &NodeSettings,
    (reader, view): (&Reader, &View),
    (store, versioned): (&Store, Option<bool>),
    compared: Option<Head>,
    findings: &mut Findings,
) -> Result<(), StorageError> {
    let state = &view.state;
    let mode = Mode::of(state);
    if !mode.is_claimed() {
        // A node registers before it writes to the store, so it may have started just now.
        let mut empty = Findings::default();
        empty_database(state, store, &mut empty).await?;
        let has_run = reader.nodes().await.is_ok_and(|nodes| !nodes.is_empty());
        if empty.0.is_empty() && (view.index > 0 || has_run) {
            empty.warn(BACKUP, standalone::UNDECIDED, standalone::CHOOSE);
        }
        let still_empty = reader
            .view()
            .await
            .is_ok_and(|view| !Mode::of(&view.state).is_claimed());
        if still_empty {
            findings.0.extend(empty.0);
        }
        return Ok(());
    }
    if mode.has_streams() {
        super::wal::check(node.wal.as_ref(), reader, state, store, findings).await;
    }
    let builtins = in_force::builtins(&node.runtime.builtins, &node.services.standby, state);
    let archives = super::any_requests(&builtins, scheduler::BACKUP_GRANT);
    match Box::pin(backups(store, reader, view, compared, archives, findings)).await {
        Ok(()) => {}
        Err(error) => {
            let fix = "allow listing, reading and writing the keys below aedile/backup/";
            findings.warn(BACKUP, format!("the backups are unknown: {error}"), fix);
        }
    }
    if !mode.has_streams() {
        return Ok(());
    }
    let record = aedile_picomq::recorded_parts(store, state).await;
    if let Err(reason) = record.map_err(|error| error.to_string()).flatten() {
        let text = format!("the record of composites is unusable: {reason}");
        let fix = "put the file back or allow reading it, before a new leader rebuilds the record";
        findings.warn(UNDELETE, text, fix);
    }
    let nodes = Nodes::read(reader).await.unwrap_or_default();
    let window = nodes.leader().map_or(node.runtime.min_age, |(leader, _)| {
        let window = Heartbeat::of(leader).status.undelete_window;
        Duration::from_millis(window.unwrap_or_default().min_age_ms)
    });
    let (reach, fix) = reach(
        LeasePolicy::of(state.dialect()),
        node.take_over,
        window,
        versioned,
    );
    match fix {
        _ if !archives => findings.warn(
            UNDELETE,
            "without backups, a deletion is forgotten at PicoMQ's next snapshot",
            "run `aedile plugin enable backup`",
        ),
        Some(fix) => findings.ok(UNDELETE, format!("{reach}; {fix}")),
        None => findings.ok(UNDELETE, reach),
    }
    Ok(())
}

async fn backups(
    store: &Store,
    reader: &Reader,
    view: &View,
    compared: Option<Head>,
    archives: bool,
    findings: &mut Findings,
) -> Result<(), ArchiveError> {
    let state = &view.state;
    let head = Head::after_admission(compared, store, reader).await?;
    let activation = Mode::of(state).restore_activation();
    if let Some(reason) = head.refusal(state) {
        let fix = match activation {
            // The reason says what to do, and the cluster itself is healthy.
            _ if archive::is_pending(state) => "",
            OperatorConfirmation => RESTORE,
            PicomqStart => RESTORE_FIRST,
        };
        findings.fail(BACKUP, ErrorKind::Storage, reason, fix);
        return Ok(());
    }
    if let Some(reason) = archive::why_pending(state) {
        let fix = match (Lineage::of(state).rehearsal, activation) {
            (true, OperatorConfirmation) => "discard it when you have finished",
            (true, PicomqStart) => {
                "discard it when you have finished, and never start PicoMQ on it"
            }
            (false, OperatorConfirmation) => "confirm it only if no node uses the former database",
            (false, PicomqStart) => {
                "unless this is a rehearsal, start PicoMQ with the same node ids"
            }
        };
        findings.warn(BACKUP, reason, fix);
        return Ok(());
    }
    let now = reader.database_now().await?.0;
    let nodes = reader.nodes().await?;
    let reported = reported_health(&nodes, now);
    let is_off = reported.as_ref().map_or(!archives, |health| health.off);
    let mut health = reported.unwrap_or_default();
    health.current_at = match Coverage::of(&head, health.current_at) {
        Some(coverage) => Some(coverage.at(reader, view, now).await?.time),
        None => None,
    };
    let stale_age = health.age(now).filter(|age| *age > ArchiveHealth::STALE);
    if let Some(fork) = archive::find_fork(store, &head.chains, &Lineage::of(state)).await? {
        let fix = format!(
            "to go back to the earlier history, stop every node and run `aedile restore --chain {}`; to \
             give it up, run `aedile store confirm`",
            fork.earlier.number
        );
        findings.warn(
            BACKUP,
            format!("the archive has two histories: {fork}"),
            &fix,
        );
    } else if is_off {
        let newest = health.current_at.map_or("there is none".to_owned(), |at| {
            format!("the last is current as of {}", format::time(at))
        });
        let fix = "to turn them on, run `aedile plugin enable backup`";
        findings.warn(BACKUP, format!("backups are off; {newest}"), fix);
    } else if let Some(problem) = &health.problem {
        findings.warn(
            BACKUP,
            format!("backups are failing: {problem}"),
            "see AedileBackupStale in the runbook",
        );
    } else if let Some(damage) = &head.damage {
        findings.warn(
            BACKUP,
            format!("the newest backup is damaged: {damage}"),
            BACK_UP,
        );
    } else if let Some(tip) = &head.tip {
        let text = format!(
            "the archive ({}) reaches row {} of {}",
            format::bytes(head.chains.iter().map(Chain::bytes).sum()),
            format::grouped(tip.last),
            format::time(tip.time)
        );
        match stale_age {
            Some(age) => {
                let age = format::span(Duration::from_secs(age.as_secs()));
                let text = format!("{text}, and lacks later changes of up to {age} ago");
                findings.warn(BACKUP, text, RESUME);
            }
            None => findings.ok(BACKUP, text),
        }
    } else if !head.chains.is_empty() {
        findings.warn(
            BACKUP,
            "the archive has only the history that this database has replaced",
            BACK_UP,
        );
    } else if reader.terms(1).await?.is_empty() && rollout::live(&nodes, now).next().is_none() {
        findings.ok(
            BACKUP,
            "there is none yet; the first node to lead writes one",
        );
    } else {
        findings.warn(BACKUP, "there is none, although a node has run", RESUME);
    }
    Ok(())
}

/// What undelete can read, and what would let it read more.
fn reach(
    policy: LeasePolicy,
    take_over: bool,
    window: Duration,
    versioned: Option<bool>,
) -> (String, Option<&'static str>) {
    let only_aedile_deletes = match policy {
        LeasePolicy::Shared => true,
        LeasePolicy::OnRequest => take_over,
        LeasePolicy::Never => false,
    };
    let fix = match policy {
        LeasePolicy::Shared => "set --min-age to 24h or more, or enable bucket versioning",
        LeasePolicy::OnRequest => {
            "set --min-age to 24h or more with --take-over, or enable bucket versioning"
        }
        LeasePolicy::Never => {
            "enable bucket versioning, because PicoMQ's own cleaner deletes the rest at once"
        }
    };
    let shared = "reaches only records in objects that a live stream shares, or in the trash";
    match versioned {
        Some(true) => (
            "reaches every record until its noncurrent version expires".to_owned(),
            None,
        ),
        _ if only_aedile_deletes && !window.is_zero() => (
            format!(
                "reaches every record for {}, while PicoMQ's own cleaner is kept off",
                format::span(window)
            ),
            None,
        ),
        Some(false) => (shared.to_owned(), Some(fix)),
        None => (
            format!("{shared}, unless the bucket is versioned"),
            Some(fix),
        ),
    }
}

//! Checks the object store: access, bucket settings, and whether it belongs to the database.

use aedile_backup::admission::{Admission, Refusal, RefusalKind, admission_with_head};
use aedile_backup::archive::Head;
use aedile_clock::SharedClock;
use aedile_guard::{StoreVerdict, check_clock, verify_objects_with_reader};
use aedile_log::Reader;
use aedile_state::{Mode, State};
use aedile_storage::{
    DeleteAccess, Found, KeyKind, Leftover, LeftoverKind, Location, StorageError, Store,
    StoreOptions, StoreProbe, StoreReport, Versioning, key_kind,
};

use super::database::Database;
use super::{Finding, Findings, NodeSettings, recovery};
use crate::ErrorKind;
use crate::inspect::overview::heartbeats;
use crate::standalone::admission::report::of_running_nodes;

const TOPIC: &str = "storage";
const MAX_CLOCK_OFFSET_MS: u64 = 60_000;

pub(super) async fn check(
    node: &NodeSettings,
    clock: &SharedClock,
    database: &Database,
    findings: &mut Findings,
) -> Result<(), StorageError> {
    let Some(uri) = &node.storage else {
        return Ok(());
    };
    let store = Store::open(uri, StoreOptions::default(), clock.clone())?;
    let report = store.check().await?;
    let location = match &report.location {
        Location::Directory(path) => format!("directory {}", path.display()),
        Location::Bucket { bucket, endpoint } => format!("bucket {bucket} at {endpoint}"),
    };
    findings.ok(TOPIC, location);
    let fix = match uri.directory() {
        Some(_) => "the user that runs Aedile needs write access to the object directories",
        None => "the credentials need s3:DeleteObject on the bucket's objects",
    };
    let (probe, access) = store.preflight().await;
    match access {
        DeleteAccess::Allowed => findings.ok(TOPIC, "objects may be deleted"),
        DeleteAccess::Denied(reason) => {
            let text = format!("deletes are denied: {reason}");
            findings.fail(TOPIC, ErrorKind::Storage, text, fix);
        }
        DeleteAccess::Unverified(reason) => {
            let text = format!("permission to delete is unverified: {reason}");
            findings.warn(TOPIC, text, fix);
        }
    }
    let versioned = probe
        .as_ref()
        .map_or(Some(false), |probe| match probe.versioning {
            Versioning::Unknown(_) => None,
            ref known => Some(*known == Versioning::On),
        });
    properties(probe, &report, findings);
    if super::any_requests(&node.runtime.builtins, "uploads.abort") {
        uploads(&store, findings).await;
    }
    let (reader, view, _) = match database {
        Database::Open(open) => &**open,
        Database::Uninitialized => {
            return recovery::empty_database(&State::new(), &store, findings).await;
        }
        Database::Unreadable => return Ok(()),
    };
    // The later checks report a store or a database that fails.
    let admitted = if Mode::of(&view.state).pairs_with_store() {
        Box::pin(admission_with_head(reader, &store)).await.ok()
    } else {
        None
    };
    let (admission, compared) = admitted.unwrap_or((Admission::Unverified, None));
    if let Some(refusal) = admission.refusal() {
        // Their advice assumes that this is the cluster's database and store.
        refused(reader, &view.state, &store, refusal, compared, findings).await;
        return Ok(());
    }
    match verify_objects_with_reader(reader, view, &store, &node.runtime).await {
        Ok(verdict) => ownership(verdict, Mode::of(&view.state), findings),
        Err(error) => findings.error(TOPIC, &error),
    }
    match check_clock(reader, &view.state, clock).await {
        Ok(None) => {}
        Ok(Some(jump)) => findings.fail("database", ErrorKind::Database, jump, ""),
        Err(error) => findings.error("database", &error),
    }
    super::modules::check(&view.state, &store, &node.runtime.trust, findings).await;
    recovery::check(
        node,
        (reader, view),
        (&store, versioned),
        compared,
        findings,
    )
    .await
}

/// Reports why a node would run no job. The reason has the advice.
async fn refused(
    reader: &Reader,
    state: &State,
    store: &Store,
    refusal: &Refusal,
    compared: Option<Head>,
    findings: &mut Findings,
) {
    let are_nodes_refused = async || match heartbeats(reader).await {
        Ok((nodes, leases, now)) => of_running_nodes(&nodes, &leases, now).is_some(),
        Err(_) => false,
    };
    let is_behind = async || {
        let head = Box::pin(Head::after_admission(compared, store, reader)).await;
        head.is_ok_and(|head| head.refusal(state).is_some())
    };
    match refusal.kind {
        // The other nodes may have crashed, and a failed check could keep their successor from starting.
        RefusalKind::Copy if !are_nodes_refused().await && !is_behind().await => {
            findings.warn(TOPIC, refusal, "")
        }
        RefusalKind::Outdated => findings.fail(recovery::BACKUP, ErrorKind::Storage, refusal, ""),
        _ => findings.fail(TOPIC, ErrorKind::Storage, refusal, ""),
    }
}

/// Reports whether `multipart` can list and date the store's uploads.
async fn uploads(store: &Store, findings: &mut Findings) {
    const SAMPLE: usize = 32;
    let fix = "use a lifecycle rule that aborts incomplete uploads after a day or more instead";
    let is_undated = |leftover: &Leftover| {
        !leftover.is_dated() && matches!(key_kind(&leftover.key), KeyKind::Data(_))
    };
    match store.leftovers(LeftoverKind::Upload, None, SAMPLE).await {
        Ok(page) if page.entries.iter().any(is_undated) => {
            let text = "the store does not show when some uploads began, so `multipart` keeps them";
            findings.warn(TOPIC, text, fix);
        }
        Ok(_) => findings.ok(TOPIC, "incomplete uploads can be listed"),
        Err(error) => findings.warn(TOPIC, format!("`multipart` would fail: {error}"), fix),
    }
}

/// Reports the verdict that a node would reach before it deletes.
fn ownership(verdict: StoreVerdict, mode: Mode, findings: &mut Findings) {
    match verdict {
        StoreVerdict::Verified(text) => findings.ok(TOPIC, text),
        StoreVerdict::Damaged(text) => {
            let fix =
                "`aedile run --until-idle --enable scrub --only scrub` lists the affected objects";
            findings.warn(TOPIC, text, fix);
        }
        // Only a catalog or a first backup identifies a store.
        StoreVerdict::Undetermined(_) if mode.pairs_with_store() => {}
        StoreVerdict::Refused(text) if mode.pairs_with_store() => {
            findings.fail(TOPIC, ErrorKind::Storage, text, recovery::RESTORE);
        }
        StoreVerdict::Undetermined(text) => {
            let fix = "expected on a new cluster: nodes verify the store before they delete";
            findings.warn(TOPIC, format!("unverified: {text}"), fix);
        }
        verdict @ StoreVerdict::Refused(_) => {
            let text = verdict.refusal().unwrap_or_default();
            let fix = "Aedile deletes nothing until that is resolved, but PicoMQ can. If the \
                       database was lost or set back, stop every node, and do not start PicoMQ \
                       before `aedile restore`";
            findings.fail(TOPIC, ErrorKind::Storage, text, fix);
        }
    }
}

fn properties(probe: Option<StoreProbe>, report: &StoreReport, findings: &mut Findings) {
    if let Some(probe) = probe {
        bucket(probe, findings);
    }
    match report.clock_offset_ms {
        None => {}
        Some(offset) if offset.unsigned_abs() > MAX_CLOCK_OFFSET_MS => {
            let text = format!("the store's clock differs from this machine's by {offset} ms");
            let fix = "check the time synchronisation of both; requests may be refused";
            findings.warn(TOPIC, text, fix);
        }
        Some(_) => findings.ok(TOPIC, "the store's clock agrees with this machine's"),
    }
}

fn bucket(probe: StoreProbe, findings: &mut Findings) {
    let unknown = |feature, reason| format!("cannot determine {feature} ({reason})");
    let fix = "restore and undelete read noncurrent versions, so keep them for longer than your \
               oldest backup. `aedile usage` shows how to purge older ones; a lifecycle rule needs \
               such a minimum age too, and ignores holds";
    match probe.versioning {
        Versioning::Off => findings.ok(TOPIC, "versioning is off, so deletes free space"),
        Versioning::On => findings.warn(TOPIC, "versioning is on, so deletes free no space", fix),
        Versioning::Suspended => {
            let text = "versioning is suspended: deletes keep versions written while it was on";
            findings.warn(TOPIC, text, fix);
        }
        Versioning::Unknown(reason) => findings.ok(TOPIC, unknown("versioning status", reason)),
    }
    match probe.bulk_delete {
        Found::Yes => findings.ok(TOPIC, "up to 1000 objects are deleted with one request"),
        Found::No => {
            let text = "the store refuses bulk deletes: objects are deleted one by one";
            let fix = "this is safe but slower; allow DeleteObjects if the service supports it";
            findings.warn(TOPIC, text, fix);
        }
        Found::Unknown(reason) => findings.ok(TOPIC, unknown("bulk delete support", reason)),
    }
    match probe.object_lock {
        Found::No => {}
        Found::Yes => {
            let text = "object lock is on: deleting a locked object fails and is retried later";
            let fix = "keep the lock, and make --version-grace longer than its retention";
            findings.warn(TOPIC, text, fix);
        }
        Found::Unknown(reason) => findings.ok(TOPIC, unknown("object lock status", reason)),
    }
}

/// Logs a store's bucket settings and clock offset, for a node that is starting.
///
/// # Errors
/// The store is unusable.
pub async fn log_store_properties(store: &Store) -> Result<(), StorageError> {
    let report = store.check().await?;
    let mut findings = Findings::default();
    properties(store.probe().await, &report, &mut findings);
    for Finding { text, fix, .. } in findings.0 {
        if fix.is_empty() {
            tracing::info!("storage: {text}");
        } else {
            tracing::warn!("storage: {text}; {fix}");
        }
    }
    Ok(())
}

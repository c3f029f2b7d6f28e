//! Stores a term's changes to the record of composites.

use std::sync::Mutex;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::{elapsed, lock};
use aedile_control::nonce;
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Action, Permit};
use aedile_storage::{ARCHIVE_PREFIX, FileKey};

use crate::Gc;
use crate::guard::composites::manifest::{FOLDER, Kind, Manifest};
use crate::guard::composites::{file, manifest};

/// The most replaced files that are deleted at a time.
const PRUNE_FILES: usize = 200;
/// The delay before a failed write is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// How often one of the stored files is read back.
const VERIFY_INTERVAL: Duration = Duration::from_secs(60);
/// How long a rebuilt record is reported.
const REBUILD_NOTICE: Duration = Duration::from_secs(24 * 3600);
const REBUILT: &str = "the record of composites was rebuilt after damage within the last day; only \
                       the job `orphans` can reclaim the parts that were waiting then";
/// The proposer of the manifest's keys.
const PROPOSER: &str = "aedile";

fn unavailable(error: impl ToString) -> BackendError {
    BackendError::Unavailable(error.to_string())
}

/// Writes the record during one term.
#[derive(Debug, Default)]
pub(super) struct Writer(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    /// When and why the last write failed, if it did.
    failure: Option<(BootInstant, String)>,
    is_recently_rebuilt: bool,
    /// The time of a rebuild that is too old to report.
    old_rebuild: Option<i64>,
    /// When a file was last read back, and how many have been.
    verified_at: Option<BootInstant>,
    verified: usize,
    /// Whether a file was damaged after this term had read or written it.
    needs_base: bool,
}

impl Writer {
    /// Why the stored record may be incomplete.
    pub(super) fn notes(&self) -> Vec<String> {
        let progress = lock(&self.0);
        let mut notes = Vec::new();
        if let Some((_, reason)) = &progress.failure {
            notes.push(format!(
                "the record of composites cannot be updated, so the next leader may not know all \
                 leaked parts: {reason}"
            ));
        }
        if progress.is_recently_rebuilt {
            notes.push(REBUILT.to_owned());
        }
        notes
    }

    /// Warns once in each term that follows a loss of entries closely.
    pub(super) async fn report_rebuild(&self, gc: &Gc<impl Backend>) {
        let rebuilt_at = gc.links.lock().composites.manifest().rebuilt_at();
        if rebuilt_at == lock(&self.0).old_rebuild {
            return;
        }
        if let Some(at) = rebuilt_at
            && let Ok(now) = gc.guards.backend.now().await
        {
            let is_recent = elapsed(at, now.0) < REBUILD_NOTICE;
            let mut progress = lock(&self.0);
            if !is_recent {
                progress.old_rebuild = Some(at);
            } else if !progress.is_recently_rebuilt {
                tracing::warn!("{REBUILT}");
            }
            progress.is_recently_rebuilt = is_recent;
        }
    }

    /// Stores what has changed. A failure is logged, and does not stop deletion.
    pub(super) async fn save(&self, gc: &Gc<impl Backend>) -> Result<(), BackendError> {
        let is_recent = |(at, _): &(_, _)| gc.guards.boot().since(*at) < RETRY_DELAY;
        let is_paused = lock(&self.0).failure.as_ref().is_some_and(is_recent);
        if is_paused || gc.guards.backend.is_dry_run() {
            return Ok(());
        }
        self.verify(gc).await?;
        let needs_base = lock(&self.0).needs_base;
        if !needs_base && !is_changed(gc) {
            return Ok(());
        }
        let result = Box::pin(write(gc, needs_base)).await;
        let mut progress = lock(&self.0);
        match result {
            Ok(()) => {
                progress.failure = None;
                progress.needs_base = false;
            }
            Err(BackendError::Unavailable(reason)) => {
                if progress.failure.is_none() {
                    tracing::warn!(%reason, "failed to update the record of composites");
                }
                progress.failure = Some((gc.guards.boot(), reason));
            }
            Err(lost) => return Err(lost),
        }
        Ok(())
    }

    /// Reads the files back in turn, so that damage is repaired while this term still knows what
    /// they held.
    async fn verify(&self, gc: &Gc<impl Backend>) -> Result<(), BackendError> {
        let turn = {
            let mut progress = lock(&self.0);
            let now = gc.guards.boot();
            if now.since(*progress.verified_at.get_or_insert(now)) < VERIFY_INTERVAL {
                return Ok(());
            }
            (progress.verified_at, progress.verified) = (Some(now), progress.verified + 1);
            progress.verified
        };
        let manifest = gc.links.lock().composites.manifest().clone();
        let damage = Box::pin(manifest.damage(gc.guards.backend.store(), turn));
        if let Some(reason) = gc.guards.until_term_ends(damage).await?
            && !std::mem::replace(&mut lock(&self.0).needs_base, true)
        {
            tracing::warn!("rewriting the record of composites: {reason}");
        }
        Ok(())
    }
}

fn is_changed(gc: &Gc<impl Backend>) -> bool {
    let record = &gc.links.lock().composites;
    let delays = record.manifest().delays();
    record.is_damaged()
        || record.has_unsaved()
        || delays.is_some_and(|delays| delays != gc.delays())
}

async fn write(gc: &Gc<impl Backend>, needs_base: bool) -> Result<(), BackendError> {
    let backend = &gc.guards.backend;
    let view = backend.latest();
    if let Permit::Refused(reason) = gc
        .guards
        .permit(Action::WriteOwnFiles, &view.state, &[])
        .await?
    {
        return Err(unavailable(reason));
    }
    let is_damaged = gc.links.lock().composites.is_damaged();
    let rebuilt_at = if is_damaged {
        Some(backend.now().await?.0)
    } else {
        None
    };
    let (before, changes, kind, bytes) = {
        let links = gc.links.lock();
        let record = &links.composites;
        let before = record.manifest().clone();
        let kind = if needs_base || is_damaged {
            Kind::Base
        } else {
            before.next_kind()
        };
        let linked = |id| (id, record.get(id).zip(links.parts(id)));
        let entries: Vec<_> = record.covered_by(kind).into_iter().map(linked).collect();
        (before, record.unsaved(), kind, file::encode(&entries))
    };
    let nonce = nonce(backend.clock());
    let file = before.next_file(kind, &bytes, nonce, gc.delays(), rebuilt_at);
    let key = FileKey::archive(&file.name()).map_err(unavailable)?;
    let gate = || backend.authority();
    let put = backend.store().put_file(&key, bytes.into(), &gate);
    gc.guards.until_term_ends(put).await?.map_err(unavailable)?;

    gc.guards.propose(PROPOSER, vec![file.commit()]).await?;
    let view = backend.fresh().await?;
    let stored = Manifest::of(&view.state);
    if !stored.contains(&file) {
        // Another leader was faster. The next step reads its file, and writes these changes again.
        return if stored == before {
            Err(unavailable("its manifest was not committed"))
        } else {
            Ok(())
        };
    }
    let mut after = before.clone();
    after.push(file);
    let replaced = after.delete_replaced(&view.state);
    gc.links.lock().composites.saved(kind, &changes, after);
    if !replaced.is_empty() {
        gc.guards.propose(PROPOSER, replaced).await?;
        // The files of the previous manifest stay, for commands and backups that still have it.
        prune(gc, before.first_number()).await?;
    }
    Ok(())
}

/// Deletes the files with numbers below `first`, including those of interrupted writes.
async fn prune(gc: &Gc<impl Backend>, first: u64) -> Result<(), BackendError> {
    let store = gc.guards.backend.store();
    let gate = || gc.guards.backend.authority();
    let prefix = format!("{ARCHIVE_PREFIX}{FOLDER}");
    let listed = gc
        .guards
        .until_term_ends(store.list(&prefix, None, PRUNE_FILES));
    for stored in listed.await?.map_err(unavailable)? {
        let name = stored.key.strip_prefix(ARCHIVE_PREFIX).unwrap_or_default();
        if manifest::number_of(name).is_some_and(|number| number < first)
            && let Ok(key) = FileKey::archive(name)
        {
            let delete = store.delete_file(&key, &gate);
            gc.guards
                .until_term_ends(delete)
                .await?
                .map_err(unavailable)?;
        }
    }
    Ok(())
}

//! Extends, verifies and prunes the archive during a term.

use std::sync::Mutex;
use std::time::Duration;

use aedile_backup::admission::id::READ_ONLY_KEY;
use aedile_backup::archive::chain::Chain;
use aedile_backup::archive::continuity::find_fork;
use aedile_backup::archive::coverage::is_change;
use aedile_backup::archive::head::{Addition, Head};
use aedile_backup::archive::replay::Unusable;
use aedile_backup::archive::serial::{last_written, note_failure, raise_serial};
use aedile_backup::archive::{ArchiveError, replay};
use aedile_clock::BootInstant;
use aedile_control::ArchiveHealth;
use aedile_control::model::lineage::{Lineage, is_pending};
use aedile_control::model::lock;
use aedile_engine::wit::Archive;
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Action, Guards, Permit};
use aedile_log::View;
use aedile_state::{Mode, State};
use aedile_storage::{ARCHIVE_PREFIX, FileKey, StorageError, Store};
use tokio::sync::Semaphore;

/// Routine rows are archived once this many wait: about an hour of an idle cluster.
const ROUTINE_ROWS: usize = 4096;
/// How long to wait after a store that takes no backups has denied a request.
const DENIED_PAUSE: Duration = Duration::from_secs(600);
/// How long to wait after pruning was refused, which can take a replay to find out.
const PRUNE_PAUSE: Duration = Duration::from_secs(12 * 3600);
/// The least that pruning keeps.
const MIN_KEEP: Duration = Duration::from_secs(3600);
/// The most files that one call deletes.
const PRUNE_FILES: usize = 200;
/// The most files that one call reads again, and the most bytes on average.
const VERIFIED_FILES: usize = 2;
const VERIFIED_BYTES: u64 = 256 << 10;
/// A truncation starts a new chain once the segments exceed this size, and this multiple of their
/// snapshot. The plugin does so earlier, unless it runs rarely.
const LONG_CHAIN_BYTES: u64 = 64 << 20;
const LONG_CHAIN_FACTOR: u64 = 8;

/// What a backup must add to the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// Every change. Routine rows can wait.
    Changes,
    /// Every change, and every row up to this index.
    Row(u64),
    NewChain,
}

/// The result of one attempt to bring the archive up to date.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(crate) archive: Archive,
    /// Why it could not store what it should have.
    pub(crate) failure: Option<String>,
    /// The last archived row, if it has succeeded.
    reached: Option<u64>,
}

/// A term's work on the archive.
#[derive(Debug)]
pub(crate) struct ArchiveWriter {
    /// The plugin and the log's truncation take turns, so that they extend the same chain.
    turn: Semaphore,
    /// A call takes it out, so a cancelled call causes a reload.
    progress: Mutex<Progress>,
    health: Mutex<Option<(BootInstant, ArchiveHealth)>>,
}

#[derive(Debug, Default)]
struct Progress {
    /// `None` until the archive has been compared with the database.
    head: Option<Head>,
    /// The last row that the archive was seen to have.
    archived: Option<u64>,
    /// Whether the last attempt has failed only in writing its file. Pruning may make room for it.
    has_failed_to_write: bool,
    health: ArchiveHealth,
    /// The next file of the newest chain to read again.
    next_verified: usize,
    /// How far verification is ahead of [`VERIFIED_BYTES`].
    verified_ahead: u64,
    paused_until: Option<BootInstant>,
    /// The chain that is known to replace all before it.
    prunable_before: Option<String>,
    prune_problem: Option<String>,
    prune_paused_until: Option<BootInstant>,
    /// Whether the last attempt did not reach the database.
    was_unavailable: bool,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the term has ended")]
    LeaseLost,
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Other(String),
}

impl From<BackendError> for Failure {
    fn from(error: BackendError) -> Self {
        match error {
            BackendError::LeaseLost => Self::LeaseLost,
            BackendError::Unavailable(reason) => Self::Unavailable(reason),
        }
    }
}

impl From<ArchiveError> for Failure {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Storage(StorageError::Denied { .. }) | ArchiveError::Unreadable(_) => {
                Self::Denied(error.to_string())
            }
            ArchiveError::Log(_) => Self::Unavailable(error.to_string()),
            _ => Self::Other(error.to_string()),
        }
    }
}

impl Default for ArchiveWriter {
    fn default() -> Self {
        Self {
            turn: Semaphore::new(1),
            progress: Mutex::default(),
            health: Mutex::default(),
        }
    }
}

impl ArchiveWriter {
    /// The time and the result of the last attempt to bring the archive up to date.
    pub(crate) fn health(&self) -> Option<(BootInstant, ArchiveHealth)> {
        lock(&self.health).clone()
    }

    /// Brings the archive up to date. A failure of the store is part of the result.
    pub(crate) async fn write(
        &self,
        guards: &Guards<impl Backend>,
        snapshot: bool,
    ) -> Result<Backup, BackendError> {
        let goal = if snapshot {
            Goal::NewChain
        } else {
            Goal::Changes
        };
        self.extend(guards, goal).await
    }

    /// Succeeds once an intact chain, which the database continues, reaches the row `index`.
    pub(crate) async fn cover(
        &self,
        guards: &Guards<impl Backend>,
        index: u64,
    ) -> Result<(), BackendError> {
        let Backup {
            archive, reached, ..
        } = self.extend(guards, Goal::Row(index)).await?;
        if reached < Some(index) {
            let reason =
                (archive.problem).unwrap_or_else(|| "the database did not answer".to_owned());
            return Err(BackendError::Unavailable(reason));
        }
        if archive.segment_bytes > LONG_CHAIN_BYTES.max(LONG_CHAIN_FACTOR * archive.snapshot_bytes)
        {
            self.extend(guards, Goal::NewChain).await?;
        }
        Ok(())
    }

    async fn extend(
        &self,
        guards: &Guards<impl Backend>,
        goal: Goal,
    ) -> Result<Backup, BackendError> {
        let _turn = guards.until_term_ends(self.turn.acquire()).await?;
        let mut progress = std::mem::take(&mut *lock(&self.progress));
        let mut wrote_snapshot = false;
        let (mut reached, mut failure) = (None, None);
        if progress.paused_until <= Some(guards.boot()) && !guards.backend.is_dry_run() {
            guards.authority()?;
            let result = guards
                .until_term_ends(Box::pin(progress.write(guards, goal)))
                .await?;
            guards.authority()?;
            wrote_snapshot = matches!(result, Ok(true));
            let head = progress.head.as_ref().filter(|_| result.is_ok());
            reached = head.and_then(|head| Some(head.tip.as_ref()?.last));
            let view = guards.backend.latest();
            let is_expected = progress.expects_backups(&view.state);
            if let Err(error) = &result {
                let has_changes =
                    |archived| rows_after(archived, goal, &guards.backend, &view).is_some();
                let was_due = goal == Goal::NewChain || progress.archived.is_none_or(has_changes);
                failure = (is_expected && was_due).then(|| error.to_string());
            }
            let pauses = !is_expected && matches!(result, Err(Failure::Denied(_)));
            progress.paused_until = pauses.then(|| guards.boot() + DENIED_PAUSE);
            progress.archived = reached.or(progress.archived);
            progress.record(result.err());
            *lock(&self.health) = Some((guards.boot(), progress.health.clone()));
        }
        let chain = progress.head.as_ref().and_then(|head| head.chains.last());
        let snapshot = chain.and_then(Chain::snapshot);
        let snapshot_bytes = snapshot.map_or(0, |file| file.source.size);
        let archive = Archive {
            current_at: progress.health.current_at,
            snapshot_at: snapshot.map(|file| file.time),
            snapshot_bytes,
            segment_bytes: chain.map_or(0, Chain::bytes) - snapshot_bytes,
            bytes: progress.health.bytes,
            wrote_snapshot,
            problem: progress.health.problem.clone(),
        };
        *lock(&self.progress) = progress;
        Ok(Backup {
            archive,
            failure,
            reached,
        })
    }

    /// Deletes old chains, if this term has found the archive intact. Returns their number.
    pub(crate) async fn prune(
        &self,
        guards: &Guards<impl Backend>,
        keep: Duration,
    ) -> Result<u32, BackendError> {
        let _turn = guards.until_term_ends(self.turn.acquire()).await?;
        let mut progress = std::mem::take(&mut *lock(&self.progress));
        let pruning = Box::pin(progress.prune(guards, keep.max(MIN_KEEP)));
        let pruned = guards.until_term_ends(pruning).await?;
        guards.authority()?;
        let problem = pruned.as_ref().err().map(ToString::to_string);
        if problem != progress.prune_problem
            && let Some(problem) = &problem
        {
            tracing::warn!("old backups were not deleted: {problem}");
        }
        progress.prune_problem = problem;
        *lock(&self.progress) = progress;
        Ok(pruned.unwrap_or(0))
    }
}

impl Progress {
    /// Whether the cluster relies on backups, unlike one whose store has always been read-only.
    fn expects_backups(&self, state: &State) -> bool {
        let has_had_one = self.health.current_at.is_some() || last_written(state) > 0;
        let needs_one = Mode::of(state).pairs_with_store() && state.kv_get(READ_ONLY_KEY).is_none();
        (has_had_one || needs_one) && !is_pending(state)
    }

    /// Returns whether it wrote a snapshot.
    async fn write(&mut self, guards: &Guards<impl Backend>, goal: Goal) -> Result<bool, Failure> {
        let backend = &guards.backend;
        let continuity = guards.trust.continuity();
        self.has_failed_to_write = false;
        let is_intact = match self.head {
            Some(_) => self.verify(backend.store()).await?,
            None => {
                let head = self.head.insert(continuity.head(backend).await?);
                head.is_unchanged(backend.store()).await?
            }
        };
        if !is_intact {
            self.head = None;
            continuity.forget();
        }
        let head = match &mut self.head {
            Some(head) => head,
            unknown => unknown.insert(continuity.head(backend).await?),
        };
        let archived_at = head.tip.as_ref().map(|tip| tip.time);
        self.health.current_at = self.health.current_at.or(archived_at);
        // In this order, a file has no row from after its time.
        let mut view = backend.fresh().await?;
        let mut time = backend.time().await?.now.0;
        if let Some(reason) = head.refusal(&view.state) {
            return Err(Failure::Other(reason));
        }
        if !Mode::of(&view.state).is_claimed() {
            return Ok(false);
        }
        let plan = |view: &View, time| match head.continuable(&view.state, time) {
            Some(archived) if goal != Goal::NewChain => rows_after(archived, goal, backend, view),
            _ => Some(new_chain(backend, view)),
        };
        let mut addition = plan(&view, time);
        if addition.is_some() {
            verify_store(guards, &view).await?;
            if let Some(commands) = raise_serial(&view.state) {
                guards.propose("aedile", commands).await?;
                view = backend.fresh().await?;
                time = backend.time().await?.now.0;
                addition = plan(&view, time);
            }
        }
        let wrote_snapshot = matches!(addition, Some(Addition::Snapshot(_)));
        if let Some(addition) = addition {
            let damage = head.damage.clone();
            let gate = || backend.authority();
            let written = head
                .append(backend.store(), addition, view.clone(), time, &gate)
                .await;
            self.has_failed_to_write = written.is_err();
            if written.is_err()
                && let Some(command) = note_failure(&view.state)
            {
                // Without the note, the backup counts as missing from the store.
                let _ = guards.propose("aedile", vec![command]).await;
            }
            written?;
            if let Some(damage) = damage {
                tracing::warn!(
                    "started a new chain of backups, because the last is damaged: {damage}"
                );
            }
        }
        self.health.current_at = Some(time);
        Ok(wrote_snapshot)
    }

    /// Lists the newest chain and reads its next files again. Returns whether it is as expected.
    async fn verify(&mut self, store: &Store) -> Result<bool, ArchiveError> {
        let Some(head) = &mut self.head else {
            return Ok(false);
        };
        if !head.is_unchanged(store).await? {
            return Ok(false);
        }
        let files = head.chains.last().map_or(&[][..], |chain| &chain.files);
        if let (Some(Unusable::Unreadable(_)), Some(snapshot)) = (&head.damage, files.first()) {
            return Ok(replay::verify(store, snapshot).await?.is_err());
        }
        self.verified_ahead = self.verified_ahead.saturating_sub(VERIFIED_BYTES);
        for _ in 0..VERIFIED_FILES.min(files.len()) {
            if head.tip.is_none() || self.verified_ahead >= VERIFIED_BYTES {
                break;
            }
            let at = self.next_verified % files.len();
            self.next_verified = at + 1;
            self.verified_ahead += files[at].source.size;
            if replay::verify(store, &files[at]).await?.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Notes the result of an attempt, and logs it if it is news.
    fn record(&mut self, failure: Option<Failure>) {
        if let Some(head) = &self.head {
            self.health.bytes = head.chains.iter().map(Chain::bytes).sum();
        }
        let is_unavailable = matches!(failure, Some(Failure::Unavailable(_)));
        let was_unavailable = std::mem::replace(&mut self.was_unavailable, is_unavailable);
        // A short outage of the database is not a fault of the archive.
        if is_unavailable && !was_unavailable {
            return;
        }
        let problem = failure.map(|failure| failure.to_string());
        match &problem {
            _ if problem == self.health.problem => {}
            Some(problem) => {
                tracing::warn!(
                    "the metadata is not being backed up to {ARCHIVE_PREFIX}: {problem}"
                );
            }
            None => tracing::info!("the metadata is being backed up again"),
        }
        self.health.problem = problem;
    }

    async fn prune(
        &mut self,
        guards: &Guards<impl Backend>,
        keep: Duration,
    ) -> Result<u32, Failure> {
        let backend = &guards.backend;
        let Some(Head {
            chains,
            tip: Some(_),
            ..
        }) = &mut self.head
        else {
            return Ok(0);
        };
        let is_doubtful = self.health.problem.is_some() && !self.has_failed_to_write;
        if is_doubtful || self.prune_paused_until > Some(guards.boot()) {
            return Ok(0);
        }
        let keep_ms = i64::try_from(keep.as_millis()).unwrap_or(i64::MAX);
        let cutoff = backend.now().await?.0.saturating_sub(keep_ms);
        // This chain reaches back to the cutoff, so none before it is needed.
        let covers = |chain: &Chain| chain.snapshot().is_some_and(|file| file.time <= cutoff);
        let Some(oldest @ 1..) = chains.iter().rposition(covers) else {
            return Ok(0);
        };
        let view = backend.latest();
        if self.prunable_before.as_ref() != Some(&chains[oldest].name) {
            if let Some(reason) = why_needed(backend.store(), chains, oldest, &view).await? {
                self.prune_paused_until = Some(guards.boot() + PRUNE_PAUSE);
                return Err(Failure::Other(reason));
            }
            self.prunable_before = Some(chains[oldest].name.clone());
        }
        verify_store(guards, &view).await?;
        Ok(delete_chains(backend, chains, oldest).await?)
    }
}

/// The segment with the rows after `archived`, or a snapshot if those are gone. `None` if they can wait.
fn rows_after(archived: u64, goal: Goal, backend: &impl Backend, view: &View) -> Option<Addition> {
    if archived == view.index {
        return None;
    }
    let Some(rows) = backend.recent_rows(archived + 1, view.index) else {
        return Some(new_chain(backend, view));
    };
    let has_change = rows.iter().any(|row| is_change(view.state.dialect(), row));
    let is_required = matches!(goal, Goal::Row(index) if index > archived);
    (is_required || rows.len() >= ROUTINE_ROWS || has_change).then_some(Addition::Segment(rows))
}

fn new_chain(backend: &impl Backend, view: &View) -> Addition {
    let last_row = backend.recent_rows(view.index, view.index);
    Addition::Snapshot(last_row.and_then(|mut rows| rows.pop()))
}

/// Why the chains before the one at `oldest` must stay, if they must.
async fn why_needed(
    store: &Store,
    chains: &[Chain],
    oldest: usize,
    view: &View,
) -> Result<Option<String>, ArchiveError> {
    if let Err(reason) = replay::verify(store, &chains[oldest].files[0]).await? {
        return Ok(Some(format!("their successor is damaged: {reason}")));
    }
    let fork = find_fork(store, chains, &Lineage::of(&view.state)).await?;
    Ok(fork.map(|fork| format!("{fork}; see `aedile check`")))
}

/// Deletes up to [`PRUNE_FILES`] of the first `count` chains. Returns how many chains are gone.
async fn delete_chains(
    backend: &impl Backend,
    chains: &mut Vec<Chain>,
    count: usize,
) -> Result<u32, ArchiveError> {
    let mut pruned = 0;
    let gate = || backend.authority();
    for _ in 0..PRUNE_FILES {
        // The snapshot goes last, so that what remains is still a chain.
        if let Some(file) = chains[0].files.last() {
            let key = FileKey::archive(&file.source.key[ARCHIVE_PREFIX.len()..])?;
            backend.store().delete_file(&key, &gate).await?;
            chains[0].files.pop();
        }
        if chains[0].files.is_empty() {
            chains.remove(0);
            pruned += 1;
            if pruned as usize == count {
                break;
            }
        }
    }
    Ok(pruned)
}

async fn verify_store(guards: &Guards<impl Backend>, view: &View) -> Result<(), Failure> {
    match guards
        .permit(Action::WriteOwnFiles, &view.state, &[])
        .await?
    {
        Permit::Refused(reason) => Err(Failure::Other(format!(
            "the store fails verification: {reason}"
        ))),
        Permit::Granted { .. } => Ok(()),
    }
}

//! Extends and prunes the archive during a term.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_engine::wit::Archive;
use aedile_log::View;
use aedile_log::internal::is_routine;
use aedile_state::codec;
use aedile_storage::internal::{self as storage, ARCHIVE_PREFIX, Source};
use aedile_storage::{FileError, StorageError};

use super::chain::{self, Chain, File};
use super::file::{self, Header};
use crate::backend::{Backend, BackendError};
use crate::guard::Guards;

/// Routine rows are archived once this many wait: about an hour of an idle cluster.
const ROUTINE_ROWS: usize = 4096;
/// How long to wait after the store has denied a request.
const DENIED_PAUSE: Duration = Duration::from_secs(600);
/// The least that pruning keeps.
const MIN_KEEP: Duration = Duration::from_secs(3600);
/// The most files that one call deletes.
const PRUNE_FILES: usize = 200;

/// A term's knowledge of the archive. A call takes it out, so a cancelled call causes a reload.
#[derive(Debug, Default)]
pub(crate) struct ArchiveWriter(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    /// `None` until the archive has been listed, and after a failure.
    listed: Option<Listed>,
    current_at: Option<i64>,
    bytes: u64,
    problem: Option<String>,
    prune_problem: Option<String>,
    paused_until: Option<BootInstant>,
    /// Whether the last attempt did not reach the database.
    was_unavailable: bool,
}

#[derive(Debug)]
struct Listed {
    chains: Vec<Chain>,
    /// The header of the last chain's tip, if that chain can be continued.
    tip: Option<Header>,
    /// Whether the tip is known to belong to this log.
    ours: bool,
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

impl From<StorageError> for Failure {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Denied { .. } => Self::Denied(error.to_string()),
            _ => Self::Other(error.to_string()),
        }
    }
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        match error {
            FileError::NotSent => Self::LeaseLost,
            FileError::Storage(error) => error.into(),
            _ => Self::Other(error.to_string()),
        }
    }
}

/// What to add to the archive.
enum Step {
    Nothing,
    Segment(u64, Vec<Arc<[u8]>>),
    Snapshot,
}

impl ArchiveWriter {
    fn swap(&self, progress: Progress) -> Progress {
        std::mem::replace(
            &mut self.0.lock().unwrap_or_else(PoisonError::into_inner),
            progress,
        )
    }

    /// Brings the archive up to date. A failure of the store is part of the result.
    pub(crate) async fn write(
        &self,
        guards: &Guards<impl Backend>,
        snapshot: bool,
    ) -> Result<Archive, BackendError> {
        let mut progress = self.swap(Progress::default());
        let paused = progress
            .paused_until
            .is_some_and(|until| guards.boot() < until);
        let mut wrote_snapshot = false;
        if !paused && !guards.backend.is_dry_run() {
            let result = progress.write(guards, snapshot).await;
            let is_unavailable = matches!(result, Err(Failure::Unavailable(_)));
            let was_unavailable = std::mem::replace(&mut progress.was_unavailable, is_unavailable);
            match result {
                Ok(wrote) => {
                    wrote_snapshot = wrote;
                    if progress.problem.take().is_some() {
                        tracing::info!("the metadata is being backed up again");
                    }
                }
                Err(Failure::LeaseLost) => return Err(BackendError::LeaseLost),
                // A short outage of the database is not a fault of the archive.
                Err(Failure::Unavailable(_)) if !was_unavailable => progress.listed = None,
                Err(failure) => {
                    let denied = matches!(failure, Failure::Denied(_));
                    progress.paused_until = denied.then(|| guards.boot() + DENIED_PAUSE);
                    progress.listed = None;
                    let problem = Some(failure.to_string());
                    if progress.problem != problem {
                        tracing::warn!(
                            "the metadata is not being backed up to {ARCHIVE_PREFIX}: {failure}"
                        );
                    }
                    progress.problem = problem;
                }
            }
        }
        let chain = progress
            .listed
            .as_ref()
            .and_then(|listed| listed.chains.last());
        let snapshot = chain.and_then(Chain::snapshot);
        let snapshot_bytes = snapshot.map_or(0, |file| file.source.size);
        let archive = Archive {
            current_at: progress.current_at,
            snapshot_at: snapshot.map(|file| file.time),
            snapshot_bytes,
            segment_bytes: chain.map_or(0, Chain::bytes) - snapshot_bytes,
            bytes: progress.bytes,
            wrote_snapshot,
            problem: progress.problem.clone(),
        };
        self.swap(progress);
        Ok(archive)
    }

    /// Deletes old chains, if this term has brought the archive up to date. Returns their number.
    pub(crate) async fn prune(
        &self,
        guards: &Guards<impl Backend>,
        keep: Duration,
    ) -> Result<u32, BackendError> {
        let mut progress = self.swap(Progress::default());
        let pruned = match progress.listed.as_mut().filter(|listed| listed.ours) {
            Some(listed) => listed.prune(guards, keep.max(MIN_KEEP)).await,
            None => Ok(0),
        };
        let problem = pruned.as_ref().err().map(ToString::to_string);
        if let Some(problem) = problem
            .as_ref()
            .filter(|_| problem != progress.prune_problem)
        {
            tracing::warn!("old backups were not deleted: {problem}");
        }
        progress.prune_problem = problem;
        self.swap(progress);
        guards.authority().map(|()| pruned.unwrap_or(0))
    }
}

impl Progress {
    /// Returns whether it wrote a snapshot.
    async fn write(
        &mut self,
        guards: &Guards<impl Backend>,
        snapshot: bool,
    ) -> Result<bool, Failure> {
        let backend = &guards.backend;
        // The view is read after the listing, so that it includes another leader's last segment.
        let listed = match &mut self.listed {
            Some(listed) => listed,
            empty => empty.insert(Listed::read(guards).await?),
        };
        self.bytes = listed.chains.iter().map(Chain::bytes).sum();
        let newest = listed.chains.iter().rev().find_map(Chain::tip);
        self.current_at = self.current_at.or(newest.map(|file| file.time));
        let (time, view) = (backend.time().await?.now.0, backend.fresh().await?);
        if let Some(reason) = chain::outdated(&listed.chains, &view.state, view.index) {
            return Err(Failure::Other(format!(
                "{reason}. Stop PicoMQ and run `aedile restore`, or accept this database with `aedile store confirm`"
            )));
        }
        // Until PicoMQ has started, there is nothing to restore and the dialect is a guess.
        if view.state.counts().nodes == 0 {
            return Ok(false);
        }
        let step = if snapshot {
            Step::Snapshot
        } else {
            listed.next_step(backend, &view)
        };
        let wrote_snapshot = matches!(step, Step::Snapshot);
        listed.perform(guards, step, view, time).await?;
        self.bytes = listed.chains.iter().map(Chain::bytes).sum();
        self.current_at = Some(time);
        Ok(wrote_snapshot)
    }
}

impl Listed {
    async fn read(guards: &Guards<impl Backend>) -> Result<Self, Failure> {
        guards.authority()?;
        let chains = guards
            .read_store(Box::pin(chain::list(guards.backend.store())))
            .await??;
        let whole = chains
            .last()
            .filter(|chain| chain.consecutive().len() == chain.files.len());
        let tip = match whole.and_then(Chain::tip) {
            // A segment is small, so all of it is checked.
            Some(tip) if tip.first > 0 => read(guards, tip, u64::MAX)
                .await?
                .and_then(|bytes| Some(file::check(&bytes).ok()?.0)),
            Some(tip) => read(guards, tip, file::HEADER_BYTES)
                .await?
                .and_then(|bytes| Some(file::header(&bytes).ok()?.0)),
            None => None,
        };
        Ok(Self {
            chains,
            tip,
            ours: false,
        })
    }

    fn next_step(&mut self, backend: &impl Backend, view: &View) -> Step {
        let now = Header::new(&view.state, 0, view.index, 0);
        let same_history =
            |tip: &&Header| (&tip.dialects, tip.generation) == (&now.dialects, now.generation);
        let Some(tip) = self.tip.as_ref().filter(same_history) else {
            return Step::Snapshot;
        };
        self.ours |= match last_row(backend, tip.last).zip(tip.last_row.as_ref()) {
            Some((own, archived)) => own == *archived,
            None => (tip.last, tip.counters) == (now.last, now.counters),
        };
        if self.ours && tip.last == view.index {
            return Step::Nothing;
        }
        let Some(rows) = backend
            .recent_rows(tip.last + 1, view.index)
            .filter(|_| self.ours)
        else {
            return Step::Snapshot;
        };
        let routine = |row: &Arc<[u8]>| {
            codec::decode_row(view.state.dialect(), row).is_ok_and(|row| row.iter().all(is_routine))
        };
        match rows.len() < ROUTINE_ROWS && rows.iter().all(routine) {
            true => Step::Nothing,
            false => Step::Segment(tip.last + 1, rows),
        }
    }

    async fn perform(
        &mut self,
        guards: &Guards<impl Backend>,
        step: Step,
        view: Arc<View>,
        time: i64,
    ) -> Result<(), Failure> {
        let (first, rows) = match step {
            Step::Nothing => return Ok(()),
            Step::Segment(first, rows) => (first, rows),
            Step::Snapshot => (0, Vec::new()),
        };
        verify_store(guards, &view).await?;
        let (backend, mut header) = (
            &guards.backend,
            Header::new(&view.state, first, view.index, time),
        );
        header.last_row = last_row(backend, view.index);
        let encode = {
            let header = header.clone();
            move || match first {
                0 => file::encode_snapshot(&header, &view.state),
                _ => file::encode(&header, rows.iter()),
            }
        };
        let encoded = backend.clock().workers().run(encode).await;
        let encoded = encoded
            .map_err(|error| error.to_string())
            .and_then(|file| file.map_err(|error| error.to_string()));
        let bytes = encoded.map_err(Failure::Other)?;

        let nonce = crate::model::entropy::nonce(backend.clock());
        if first == 0 {
            let last = self
                .chains
                .iter()
                .map(|chain| chain.number)
                .max()
                .unwrap_or(0);

            self.chains
                .push(Chain::new(last.saturating_add(1), header.generation, nonce));
        }
        let chain = self
            .chains
            .last_mut()
            .ok_or_else(|| Failure::Other("no chain".to_owned()))?;
        let key = storage::archive_key(&chain.name_for(&header, nonce))?;
        let source = Source {
            key: key.as_str().to_owned(),
            version: None,
            size: bytes.len() as u64,
        };
        let gate = || backend.authority();
        guards
            .read_store(Box::pin(backend.store().put_file(
                &key,
                bytes.into(),
                &gate,
            )))
            .await??;
        chain.files.push(File {
            source,
            first,
            last: header.last,
            time,
        });
        (self.tip, self.ours) = (Some(header), true);
        Ok(())
    }

    async fn prune(
        &mut self,
        guards: &Guards<impl Backend>,
        keep: Duration,
    ) -> Result<u32, Failure> {
        let backend = &guards.backend;
        let cutoff = backend
            .now()
            .await?
            .0
            .saturating_sub(i64::try_from(keep.as_millis()).unwrap_or(i64::MAX));
        // This chain reaches back to the cutoff, so none before it is needed.
        let covers = |chain: &Chain| chain.snapshot().is_some_and(|file| file.time <= cutoff);
        let Some(oldest @ 1..) = self.chains.iter().rposition(covers) else {
            return Ok(0);
        };
        let snapshot = &self.chains[oldest].files[0];
        let bytes = read(guards, snapshot, u64::MAX).await?.unwrap_or_default();
        let checked = backend
            .clock()
            .workers()
            .run(move || file::check(&bytes).map(drop))
            .await;
        if let Err(reason) = checked.unwrap_or_else(|error| Err(error.to_string())) {
            return Err(Failure::Other(format!(
                "their successor {} is damaged: {reason}",
                snapshot.source.key
            )));
        }
        verify_store(guards, &backend.latest()).await?;
        let (mut pruned, gate) = (0, || backend.authority());
        for _ in 0..PRUNE_FILES {
            // The snapshot goes last, so that what remains is still a chain.
            if let Some(file) = self.chains[0].files.last() {
                let key = storage::archive_key(&file.source.key[ARCHIVE_PREFIX.len()..])?;
                guards
                    .read_store(Box::pin(backend.store().delete_file(&key, &gate)))
                    .await??;
                self.chains[0].files.pop();
            }
            if self.chains[0].files.is_empty() {
                self.chains.remove(0);
                pruned += 1;
                if pruned as usize == oldest {
                    break;
                }
            }
        }
        Ok(pruned)
    }
}

fn last_row(backend: &impl Backend, index: u64) -> Option<String> {
    Some(file::row_digest(
        backend.recent_rows(index, index)?.first()?,
    ))
}

async fn read(
    guards: &Guards<impl Backend>,
    file: &File,
    limit: u64,
) -> Result<Option<bytes::Bytes>, Failure> {
    let read = storage::read(
        guards.backend.store(),
        &file.source,
        0..file.source.size.min(limit),
    );
    Ok(guards.read_store(Box::pin(read)).await??)
}

async fn verify_store(guards: &Guards<impl Backend>, view: &View) -> Result<(), Failure> {
    match guards
        .trust
        .refusal_of_writes(&guards.backend, &view.state)
        .await?
    {
        Some(reason) => Err(Failure::Other(format!(
            "the store fails verification: {reason}"
        ))),
        None => Ok(()),
    }
}

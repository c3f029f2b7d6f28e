//! Backs up the metadata on request. No lease is needed, because no two writers use the same key.

use std::sync::Arc;
use std::time::Duration;

use aedile_backup::admission::{CheckDepth, RefusalKind, check_admission};
use aedile_backup::archive::{
    Addition, Chain, Head, Unusable, note_failure, raise_serial, why_pending,
};
use aedile_control::RuntimeOptions;
use aedile_guard::verify_objects_with_reader;
use aedile_log::{Reader, View};
use aedile_state::{Command, Mode};
use aedile_storage::Store;

use super::{BackupChain, Progress};
use crate::connection::{with_log, with_reader};
use crate::{Cluster, Error};

impl Cluster {
    /// Brings the archive up to date, and returns the chain that has the current state. That chain
    /// is verified in full, and replaced if it is damaged.
    ///
    /// # Errors
    /// The database does not continue the archive or is not the store's, or one of them fails.
    pub async fn back_up(&self, progress: &Progress) -> Result<BackupChain, Error> {
        let store = self.store()?;
        store.check().await?;
        with_reader(self.reader(), async |reader| {
            back_up(self, &store, reader, progress).await
        })
        .await
    }
}

async fn back_up(
    cluster: &Cluster,
    store: &Store,
    reader: &Reader,
    progress: &Progress,
) -> Result<BackupChain, Error> {
    progress.set("replaying the archive");
    // An outdated database is refused below, where that is also noted.
    if let Some(refusal) = check_admission(reader, store, CheckDepth::Conclusive)
        .await?
        .refusal()
        && refusal.kind != RefusalKind::Outdated
    {
        return Err(Error::Unsafe(format!("nothing was backed up: {refusal}")));
    }
    let mut head = Head::of_reader(store, reader).await?;
    let mut view = Arc::new(reader.view().await?);
    let mut time = reader.database_now().await?.0;
    let refusal = refusal(&head, store, reader, &view).await?;
    if let Some(command) = head.fork_record(&view.state)
        && let Err(error) = append(cluster, vec![command]).await
    {
        tracing::warn!(%error, "failed to note the fork in the database");
    }
    if head.has_unsaved_note()
        && let Ok(log) = cluster.open_log().await
    {
        head.save_note(&log).await;
        log.close().await;
    }
    if let Some(reason) = refusal {
        return Err(Error::Unsafe(format!("nothing was backed up: {reason}")));
    }
    let nothing = || {
        Error::Precondition(
            "there is nothing to back up, because PicoMQ has not used this database, and it is not \
             standalone; see `aedile check`".to_owned(),
        )
    };
    if !Mode::of(&view.state).is_claimed() {
        return Err(nothing());
    }
    if head.continuable(&view.state, time) != Some(view.index) {
        progress.set("writing the archive");
        if let Some(commands) = raise_serial(&view.state) {
            // A database that refuses writes needs its backup all the more.
            if let Err(error) = append(cluster, commands).await {
                tracing::warn!(%error, "failed to note the backup in the database");
            }
            view = Arc::new(reader.view().await?);
            time = reader.database_now().await?.0;
        }
        let written = archive_rows(&mut head, store, reader, view.clone(), time).await;
        if written.is_err()
            && let Some(command) = note_failure(&view.state)
            && let Err(error) = append(cluster, vec![command]).await
        {
            tracing::debug!(%error, "failed to note the failed backup in the database");
        }
        written?;
    }
    head.chains.last().map(BackupChain::of).ok_or_else(nothing)
}

/// Archives the last rows of a database that a restore is about to replace, without writing to it.
/// Returns the chains afterwards, or `None` if that database may not be backed up.
pub(super) async fn archive_before_restore(
    store: &Store,
    reader: &Reader,
    view: &View,
) -> Result<Option<Vec<Chain>>, Error> {
    let mut head = Head::of_reader(store, reader).await?;
    let is_unreadable = matches!(head.damage, Some(Unusable::Unreadable(_)));
    if is_unreadable || refusal(&head, store, reader, view).await?.is_some() {
        return Ok(None);
    }
    let time = reader.database_now().await?.0;
    if (head.continuable(&view.state, time)).is_none_or(|archived| archived < view.index) {
        archive_rows(&mut head, store, reader, Arc::new(view.clone()), time).await?;
    }
    Ok(Some(head.chains))
}

/// Why a database may not be backed up to this store.
async fn refusal(
    head: &Head,
    store: &Store,
    reader: &Reader,
    view: &View,
) -> Result<Option<String>, Error> {
    // An archive that the database continues identifies a store without live objects.
    let options = RuntimeOptions {
        confirm_empty_store: !head.chains.is_empty(),
        ..RuntimeOptions::default()
    };
    let verdict = verify_objects_with_reader(reader, view, store, &options).await?;
    let other = verdict.refusal().or(why_pending(&view.state));
    Ok(head.refusal(&view.state).or(other.map(str::to_owned)))
}

/// Writes the rows up to `view` as a segment or, if the newest chain cannot take them, as a new chain.
async fn archive_rows(
    head: &mut Head,
    store: &Store,
    reader: &Reader,
    view: Arc<View>,
    time: i64,
) -> Result<(), Error> {
    let archived = head.continuable(&view.state, time);
    let first = archived.map_or(view.index, |archived| archived + 1);
    let rows = reader.rows(first, view.index).await?;
    let has_last = rows.last().is_some_and(|(index, _)| *index == view.index);
    let mut rows: Vec<_> = rows.into_iter().map(|(_, row)| Arc::from(row)).collect();
    let addition = match archived {
        Some(archived) if archived + rows.len() as u64 == view.index => Addition::Segment(rows),
        _ if has_last => Addition::Snapshot(rows.pop()),
        _ => Addition::Snapshot(None),
    };
    let gate = || Some(Duration::MAX);
    Ok(head.append(store, addition, view, time, &gate).await?)
}

async fn append(cluster: &Cluster, commands: Vec<Command>) -> Result<(), Error> {
    with_log(cluster, async |log| {
        super::online::propose(log, commands).await.map(drop)
    })
    .await
}

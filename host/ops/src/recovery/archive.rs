//! Lists and verifies the archive.

use aedile_backup::archive;
use aedile_backup::archive::{ArchiveError, Chain, Lineage, find_fork, replay};
use aedile_storage::Store;
use serde::Serialize;

use super::Progress;
use crate::{Cluster, Error};

/// What can be restored.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Backups {
    /// The chains, newest first.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub chains: Vec<BackupChain>,
    /// Their total size in bytes.
    pub bytes: u64,
    /// Whether every file was read and replayed. Otherwise only their names were checked.
    pub verified: bool,
}

/// A snapshot and the log segments that follow it. Times are Unix milliseconds.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupChain {
    /// Its folder below `aedile/backup/`.
    pub name: String,
    /// How often the cluster had been restored.
    pub generation: u64,
    /// The log rows from the snapshot to the last usable one; null without a usable snapshot.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub rows: Option<[u64; 2]>,
    /// When the first and the last of them were archived.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub times: Option<[i64; 2]>,
    /// The number of its files.
    pub files: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Why some or all of it cannot be replayed.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub problem: Option<String>,
}

impl BackupChain {
    pub(super) fn of(chain: &Chain) -> Self {
        let ends = chain.snapshot().zip(chain.tip());
        Self {
            name: chain.name.clone(),
            generation: chain.generation,
            rows: ends.map(|(first, last)| [first.last, last.last]),
            times: ends.map(|(first, last)| [first.time, last.time]),
            files: chain.files.len() as u64,
            bytes: chain.bytes(),
            problem: chain.gap(),
        }
    }
}

impl Backups {
    /// Lists the archive in a store. With `verify`, it also replays every chain.
    ///
    /// # Errors
    /// The store fails. Damage is part of the result.
    pub async fn read(store: &Store, verify: bool, progress: &Progress) -> Result<Self, Error> {
        store.check().await?;
        let mut chains = Vec::new();
        let listed = archive::list(store).await?;
        let mut lineage = None;
        for chain in listed.iter().rev() {
            let mut listed = BackupChain::of(chain);
            if verify {
                progress.set(format!("replaying {}", chain.name));
                match replay(store, chain, None, &mut |_| {}).await? {
                    Ok(replay) => {
                        listed.rows = listed.rows.map(|[first, _]| [first, replay.history.index]);
                        listed.times = listed.times.map(|[first, _]| [first, replay.header.time]);
                        listed.problem = replay.damage.map(|damage| damage.to_string());
                        lineage.get_or_insert_with(|| Lineage::of(&replay.history.state));
                    }
                    Err(reason) => {
                        listed.rows = None;
                        listed.times = None;
                        listed.problem = Some(reason.to_string());
                    }
                }
            }
            chains.push(listed);
        }
        if let Some(lineage) = lineage
            && let Some(fork) = find_fork(store, &listed, &lineage).await?
            && let Some(later) = chains
                .iter_mut()
                .find(|chain| chain.name == fork.later.name)
        {
            later.problem = Some(format!("{fork}; a restore needs --chain"));
        }
        let bytes = chains.iter().map(|chain| chain.bytes).sum();
        Ok(Self {
            chains,
            bytes,
            verified: verify,
        })
    }
}

impl Cluster {
    /// [`Backups::read`] on this cluster's store.
    ///
    /// # Errors
    /// The store fails.
    pub async fn backups(&self, verify: bool, progress: &Progress) -> Result<Backups, Error> {
        Backups::read(&self.store()?, verify, progress).await
    }
}

impl From<ArchiveError> for Error {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Storage(error) => error.into(),
            ArchiveError::Log(error) => error.into(),
            ArchiveError::Refused(reason) | ArchiveError::Unreadable(reason) => {
                Self::Unsafe(reason)
            }
        }
    }
}

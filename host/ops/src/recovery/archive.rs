//! Lists, verifies and replays the archive.

use aedile_runtime::internal::{self as format, Chain, File, Header};
use aedile_state::{Dialect, State, codec};
use aedile_storage::{StorageError, Store, internal as storage};
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use utoipa::ToSchema;

use super::{CONCURRENCY, Progress};
use crate::{Cluster, Error};

/// What can be restored.
#[derive(Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Backups {
    /// The chains, newest first.
    #[schema(inline)]
    pub chains: Vec<BackupChain>,
    /// Their total size in bytes.
    pub bytes: u64,
    /// Whether every file was read and replayed. Otherwise only their names were checked.
    pub verified: bool,
}

/// A snapshot and the log segments that follow it. Times are Unix milliseconds.
#[derive(Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct BackupChain {
    /// Its folder below `aedile/backup/`.
    pub name: String,
    /// How often the cluster had been restored.
    pub generation: u64,
    /// The log rows from the snapshot to the last usable one; null without a usable snapshot.
    #[schema(required)]
    pub rows: Option<[u64; 2]>,
    /// When the first and the last of them were archived.
    #[schema(required)]
    pub times: Option<[i64; 2]>,
    /// The number of its files.
    pub files: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Why some or all of it cannot be replayed.
    #[schema(required)]
    pub problem: Option<String>,
}

impl BackupChain {
    fn of(chain: &Chain) -> Self {
        let ends = chain.snapshot().zip(chain.tip());
        let problem = match ends {
            None => Some(NO_SNAPSHOT.to_owned()),
            Some((_, tip)) => chain
                .files
                .get(chain.consecutive().len())
                .map(|next| missing(tip.last, next)),
        };
        Self {
            name: chain.name.clone(),
            generation: chain.generation,
            rows: ends.map(|(first, last)| [first.last, last.last]),
            times: ends.map(|(first, last)| [first.time, last.time]),
            files: chain.files.len() as u64,
            bytes: chain.bytes(),
            problem,
        }
    }
}

const NO_SNAPSHOT: &str = "its snapshot is missing";

fn missing(last: u64, next: &File) -> String {
    format!(
        "the segment with rows {} to {} is missing",
        last + 1,
        next.first - 1
    )
}

impl Backups {
    /// Lists the archive in a store. With `verify`, it also replays every chain.
    ///
    /// # Errors
    /// The store fails. Damage is part of the result.
    pub async fn read(store: &Store, verify: bool, progress: &Progress) -> Result<Self, Error> {
        store.check().await?;
        let mut chains = Vec::new();
        for chain in format::list(store).await?.iter().rev() {
            let mut listed = BackupChain::of(chain);
            if verify {
                progress.set(format!("replaying {}", chain.name));
                match replay(store, chain, None, |_| {}).await? {
                    Ok(replay) => {
                        listed.rows = listed.rows.map(|[first, _]| [first, replay.index]);
                        listed.times = listed.times.map(|[first, _]| [first, replay.time]);
                        listed.problem = replay.damage;
                    }
                    Err(Unusable::Damaged(reason) | Unusable::Dialect(reason)) => {
                        (listed.rows, listed.times, listed.problem) = (None, None, Some(reason));
                    }
                }
            }
            chains.push(listed);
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

/// The state at the end of a chain.
#[derive(Debug)]
pub(super) struct Replay {
    pub(super) state: State,
    pub(super) index: u64,
    pub(super) time: i64,
    /// Whether the chain has a second dialect and none was requested.
    pub(super) ambiguous: bool,
    /// Why the replay ended early.
    pub(super) damage: Option<String>,
}

/// Why a chain gives no state.
#[derive(Debug)]
pub(super) enum Unusable {
    Damaged(String),
    Dialect(String),
}

/// A checked step of a replay, with the time at which it was archived.
pub(super) enum Step<'a> {
    Snapshot(&'a State, u64, Option<i64>),
    Rows(&'a [Vec<u8>], Option<i64>),
}

/// Replays a chain up to its end or its first damaged file.
pub(super) async fn replay(
    store: &Store,
    chain: &Chain,
    dialect: Option<Dialect>,
    mut observe: impl FnMut(Step<'_>),
) -> Result<Result<Replay, Unusable>, StorageError> {
    let Some(snapshot) = chain.snapshot() else {
        return Ok(Err(Unusable::Damaged(NO_SNAPSHOT.to_owned())));
    };
    let decoded = read(store, snapshot).await?.map_err(Unusable::Damaged);
    let mut replay =
        match decoded.and_then(|(header, payloads)| Replay::start(&header, &payloads, dialect)) {
            Ok(replay) => replay,
            Err(unusable) => return Ok(Err(unusable)),
        };
    observe(Step::Snapshot(
        &replay.state,
        replay.index,
        Some(replay.time),
    ));
    let segments = &chain.files[1..];
    let mut reads = stream::iter(0..segments.len())
        .map(|at| read(store, &segments[at]))
        .buffered(CONCURRENCY);
    for file in segments {
        let Some(decoded) = reads.next().await else {
            break;
        };
        // Two leaders may have written overlapping segments.
        if file.last <= replay.index {
            continue;
        }
        if file.first > replay.index + 1 {
            replay.damage = Some(missing(replay.index, file));
            break;
        }
        let applied = decoded?.and_then(|(header, rows)| {
            let new = rows
                .get((replay.index + 1 - file.first) as usize..)
                .unwrap_or_default();
            replay
                .apply(&header, new)
                .map_err(|reason| damaged(file, &reason))?;
            observe(Step::Rows(new, Some(header.time)));
            Ok(())
        });
        if let Err(reason) = applied {
            replay.damage = Some(reason);
            break;
        }
    }
    Ok(Ok(replay))
}

fn damaged(file: &File, reason: &str) -> String {
    format!("{} is unusable: {reason}", file.source.key.escape_debug())
}

type Decoded = Result<(Header, Vec<Vec<u8>>), String>;

async fn read(store: &Store, file: &File) -> Result<Decoded, StorageError> {
    let bytes = storage::read(store, &file.source, 0..file.source.size).await?;
    let decoded = bytes.map_or_else(
        || Err("it has disappeared".to_owned()),
        |bytes| format::decode(&bytes),
    );
    let checked = decoded.and_then(|(header, payloads)| {
        match (header.first, header.last) == (file.first, file.last) {
            true => Ok((header, payloads)),
            false => Err("its name does not match its contents".to_owned()),
        }
    });
    Ok(checked.map_err(|reason| damaged(file, &reason)))
}

impl Replay {
    fn start(
        header: &Header,
        payloads: &[Vec<u8>],
        wanted: Option<Dialect>,
    ) -> Result<Self, Unusable> {
        let dialects: Result<Vec<Dialect>, _> =
            header.dialects.iter().map(|name| name.parse()).collect();
        let dialects = dialects.map_err(|error| {
            Unusable::Dialect(format!("the archive's dialect is unknown: {error}"))
        })?;
        let fits = |dialect: Dialect| {
            wanted.is_none_or(|it| it == dialect || it.is_prerelease() && dialect.is_prerelease())
        };
        let mut choices = dialects.iter().zip(payloads);
        let (&dialect, payload) =
            choices
                .rfind(|(dialect, _)| fits(**dialect))
                .ok_or_else(|| {
                    let (found, wanted) =
                        (header.dialects.join(" or "), wanted.unwrap_or_default());
                    Unusable::Dialect(format!(
                        "the archive is in the dialect {found}, not {wanted}"
                    ))
                })?;
        let state = State::decode_snapshot_in(dialect, payload);
        Ok(Self {
            state: state
                .map_err(|error| Unusable::Damaged(format!("its snapshot is invalid: {error}")))?,
            index: header.last,
            time: header.time,
            ambiguous: wanted.is_none() && dialects.len() > 1,
            damage: None,
        })
    }

    /// Applies a whole segment or nothing of it.
    fn apply(&mut self, header: &Header, rows: &[Vec<u8>]) -> Result<(), String> {
        let mut state = self.state.clone();
        for row in rows {
            for entry in
                codec::decode_row(state.dialect(), row).map_err(|error| error.to_string())?
            {
                // PicoMQ logs rejected commands too.
                let _ = state.apply_entry(&entry);
            }
        }
        if format::counters(&state) != header.counters {
            return Err("it does not continue the rows before it".to_owned());
        }
        (self.state, self.index, self.time) = (state, header.last, header.time);
        Ok(())
    }
}

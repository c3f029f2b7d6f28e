//! Reads a chain back into a state.

use aedile_state::{Dialect, State, codec};
use aedile_storage::{StorageError, Store, source};
use futures_util::{StreamExt as _, stream};

use super::chain::{Chain, File};
use super::continuity::History;
use super::file::{self, Header};
use super::{ArchiveError, compute};

/// The most files that are read at a time.
const CONCURRENCY: usize = 32;

/// A chain up to its end or its first unusable file.
#[derive(Clone, Debug)]
pub struct Replay {
    /// What the chain leads to.
    pub history: History,
    /// The header of the last file that was applied.
    pub header: Header,
    /// When that file was written, by the store's clock.
    pub written: i64,
    /// Whether the chain has a second dialect and none was requested.
    pub ambiguous: bool,
    /// Why the replay ended early.
    pub damage: Option<Unusable>,
}

/// Why a file or a whole chain cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unusable {
    /// It is missing, or its contents are wrong.
    #[error("{0}")]
    Damaged(String),
    /// The store refuses to serve it, as it does from cold storage.
    #[error("{0}")]
    Unreadable(String),
    /// It is in another dialect than was requested.
    #[error("{0}")]
    Dialect(String),
}

/// A checked step of a replay, with the time at which it was archived.
#[derive(Debug)]
pub enum ReplayStep<'a> {
    /// A snapshot and its index.
    Snapshot(&'a State, u64, Option<i64>),
    /// The next rows.
    Rows(&'a [Vec<u8>], Option<i64>),
}

/// Replays a chain.
///
/// # Errors
/// The store is unavailable. Damage is part of the result.
pub async fn replay(
    store: &Store,
    chain: &Chain,
    dialect: Option<Dialect>,
    observe: &mut (dyn FnMut(ReplayStep<'_>) + Send),
) -> Result<Result<Replay, Unusable>, ArchiveError> {
    let Some(snapshot) = chain.snapshot() else {
        return Ok(Err(Unusable::Damaged(chain.gap().unwrap_or_default())));
    };
    let decoded = read(store, snapshot).await?;
    let written = snapshot.written.unwrap_or(snapshot.time);
    let mut replay = match compute(store, move || Replay::start(decoded?, written, dialect)).await?
    {
        Ok(replay) => replay,
        Err(unusable) => return Ok(Err(unusable)),
    };
    let History { state, index, .. } = &replay.history;
    observe(ReplayStep::Snapshot(
        state,
        *index,
        Some(replay.header.time),
    ));

    let segments = &chain.files[1..];
    let reads = stream::iter(0..segments.len()).map(|at| read(store, &segments[at]));
    let mut reads = reads.buffered(CONCURRENCY);
    for file in segments {
        let Some(decoded) = reads.next().await.transpose()? else {
            break;
        };
        // Rows beyond the damage still tell this history from another.
        if let Ok((_, rows)) = &decoded {
            replay.history.add_rows(file.first, rows);
        }
        // Two writers may have archived the same rows.
        if replay.damage.is_none() && file.last > replay.history.index {
            replay.damage = replay.apply(file, decoded, observe).err();
        }
    }
    Ok(Ok(replay))
}

type Decoded = (Header, Vec<Vec<u8>>);

/// Reads and decodes a file.
async fn read(store: &Store, file: &File) -> Result<Result<Decoded, Unusable>, ArchiveError> {
    parse(store, file, u64::MAX, file::decode).await
}

/// Reads a file and checks its checksum.
pub async fn verify(store: &Store, file: &File) -> Result<Result<(), Unusable>, ArchiveError> {
    let check = |bytes: &[u8]| Ok((file::check(bytes)?.0, ()));
    Ok(parse(store, file, u64::MAX, check).await?.map(drop))
}

/// Reads a file's header alone, without checking the checksum.
pub(super) async fn header(store: &Store, file: &File) -> Result<Option<Header>, ArchiveError> {
    let start = |bytes: &[u8]| Ok((file::header(bytes)?.0, ()));
    let parsed = parse(store, file, file::HEADER_BYTES, start).await?;
    Ok(parsed.ok().map(|(header, ())| header))
}

async fn parse<T: Send + 'static>(
    store: &Store,
    file: &File,
    limit: u64,
    parser: impl FnOnce(&[u8]) -> Result<(Header, T), String> + Send + 'static,
) -> Result<Result<(Header, T), Unusable>, ArchiveError> {
    let parsed = match source::read(store, &file.source, 0..file.source.size.min(limit)).await {
        Ok(Some(bytes)) => compute(store, move || parser(&bytes)).await?,
        Ok(None) => Err("it has disappeared".to_owned()),
        Err(StorageError::Denied { reason, .. } | StorageError::Failed { reason, .. }) => {
            return Ok(Err(Unusable::Unreadable(unusable(file, &reason))));
        }
        Err(error) => return Err(error.into()),
    };
    let reason = match parsed {
        Ok((header, contents)) if (header.first, header.last) == (file.first, file.last) => {
            return Ok(Ok((header, contents)));
        }
        Ok(_) => "its name does not match its contents".to_owned(),
        Err(reason) => reason,
    };
    Ok(Err(Unusable::Damaged(unusable(file, &reason))))
}

fn unusable(file: &File, reason: &str) -> String {
    format!("{} is unusable: {reason}", file.source.key.escape_debug())
}

impl Replay {
    fn start(
        (header, payloads): Decoded,
        written: i64,
        wanted: Option<Dialect>,
    ) -> Result<Self, Unusable> {
        let dialects: Result<Vec<Dialect>, _> =
            header.dialects.iter().map(|name| name.parse()).collect();
        let dialects = dialects.map_err(|error| {
            Unusable::Dialect(format!("the archive's dialect is unknown: {error}"))
        })?;
        let fits = |dialect: Dialect| {
            wanted.is_none_or(|wanted| {
                wanted == dialect || wanted.is_prerelease() && dialect.is_prerelease()
            })
        };
        let mut choices = dialects.iter().zip(&payloads);
        let Some((&dialect, payload)) = choices.rfind(|(dialect, _)| fits(**dialect)) else {
            return Err(Unusable::Dialect(format!(
                "the archive is in the dialect {}, not {}",
                header.dialects.join(" or "),
                wanted.unwrap_or_default()
            )));
        };
        let state = State::decode_snapshot_in(dialect, payload)
            .map_err(|error| Unusable::Damaged(format!("its snapshot is invalid: {error}")))?;
        let mut history = History::new(state, header.last);
        let last_row = header.last_row.clone().map(|digest| (header.last, digest));
        history.rows.extend(last_row);
        Ok(Self {
            history,
            header,
            written,
            ambiguous: wanted.is_none() && dialects.len() > 1,
            damage: None,
        })
    }

    /// Applies a whole segment or nothing of it.
    fn apply(
        &mut self,
        file: &File,
        decoded: Result<Decoded, Unusable>,
        observe: &mut dyn FnMut(ReplayStep<'_>),
    ) -> Result<(), Unusable> {
        let damaged = |reason: &str| Unusable::Damaged(unusable(file, reason));
        let Some(known) = (self.history.index + 1).checked_sub(file.first) else {
            return Err(Unusable::Damaged(file.gap_after(self.history.index)));
        };
        let (header, rows) = decoded?;
        let rows = rows.get(known as usize..).unwrap_or_default();
        let mut state = self.history.state.clone();
        for row in rows {
            let entries = codec::decode_row(state.dialect(), row);
            for entry in entries.map_err(|error| damaged(&error.to_string()))? {
                // PicoMQ logs rejected commands too.
                let _ = state.apply_entry(&entry);
            }
        }
        if file::counters(&state) != header.counters {
            return Err(damaged("it does not continue the rows before it"));
        }
        observe(ReplayStep::Rows(rows, Some(header.time)));
        self.history.state = state;
        self.history.index = header.last;
        self.written = file.written.unwrap_or(file.time);
        self.header = header;
        Ok(())
    }
}

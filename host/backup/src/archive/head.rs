//! The newest end of the archive: whether a database continues it, and adding files to it.

use std::sync::Arc;

use aedile_control::model::lineage::{Lineage, Position, STALE_RESTORE, is_pending};
use aedile_control::model::refusal::STAGING_ADVICE;
use aedile_control::nonce;
use aedile_log::{Log, LogError, Reader, View};
use aedile_state::{Command, Mode, State};
use aedile_storage::source::Source;
use aedile_storage::{FileKey, Gate, Store, source};
use futures_util::future::{BoxFuture, try_join};

use super::chain::{self, Chain, File};
use super::continuity::{History, Relation, supersedes};
use super::file::{self, Header};
use super::fork_record::{self, recorded_fork_from_store};
use super::lost_rows::LostRows;
use super::replay::{self, Replay, Unusable};
use super::{ArchiveError, compute};
use crate::catalog::Catalog;

/// How far a chain's times may be ahead of the database's clock.
const CLOCK_SKEW_MS: i64 = 15 * 60_000;
/// A file that shows whether the store would serve a new chain. Its name is like a chain's.
const PROBE: &str = "0-probe";

/// The archive, as compared with a database.
#[derive(Clone, Debug, Default)]
pub struct Head {
    /// The chains, oldest first.
    pub chains: Vec<Chain>,
    /// The header of the newest chain's last file, if that chain is intact and the database
    /// continues it.
    pub tip: Option<Header>,
    /// The header of the last file that a restore could use, if the database continues it.
    pub(super) readable: Option<Header>,
    /// Why the newest chain cannot be replayed to its end.
    pub damage: Option<Unusable>,
    /// Why the database does not continue the archive, whether or not an operator has accepted that.
    divergence: Option<Divergence>,
    /// The store's address.
    location: String,
    /// The database's note that it lacks archived rows.
    lost_rows: Option<LostRows>,
    /// A note that the database should have instead.
    unsaved_note: Option<LostRows>,
}

/// Why a database does not continue the archive.
#[derive(Clone, Debug, thiserror::Error)]
enum Divergence {
    /// Only the row numbers have been compared.
    #[error("the database is outdated or has forked: {0}")]
    Shorter(String),
    #[error("the database is outdated: {0}")]
    Outdated(String),
    #[error("the database has forked from the archive: {0}")]
    Forked(String),
}

/// What to add to the archive.
#[derive(Debug)]
pub enum Addition {
    /// The rows after the tip.
    Segment(Vec<Arc<[u8]>>),
    /// A new chain. The snapshot's last row is given if it is known.
    Snapshot(Option<Arc<[u8]>>),
}

impl Head {
    /// Replays the newest chain, and compares the database with it.
    ///
    /// # Errors
    /// The store is unavailable, or the database fails.
    pub async fn of_reader(store: &Store, reader: &Reader) -> Result<Self, ArchiveError> {
        Self::diagnose(store, reader).await
    }

    /// As [`Self::of_reader`], but starts from the comparison that admission has just made, if any.
    ///
    /// # Errors
    /// As for [`Self::of_reader`].
    pub async fn after_admission(
        compared: Option<Self>,
        store: &Store,
        reader: &Reader,
    ) -> Result<Self, ArchiveError> {
        match compared {
            Some(head) => head.classify_divergence(store, reader).await,
            None => Self::of_reader(store, reader).await,
        }
    }

    /// Reads the archive's head, and finds the cause of any divergence from the database.
    pub async fn diagnose(store: &Store, catalog: &dyn Catalog) -> Result<Self, ArchiveError> {
        let head = Self::read(store, catalog).await?;
        head.classify_divergence(store, catalog).await
    }

    /// Finds out whether a database with too few rows is outdated or has forked.
    async fn classify_divergence(
        mut self,
        store: &Store,
        catalog: &dyn Catalog,
    ) -> Result<Self, ArchiveError> {
        if let Some(Divergence::Shorter(ends)) = self.divergence.clone() {
            // An operator recovers differently from a fork. The refusal stands if this replay fails.
            let view = catalog.current().await?;
            self.divergence = Some(match self.clone().compare(store, catalog, &view).await {
                Ok(Some((Relation::Forks(evidence), _))) => Divergence::Forked(evidence),
                Ok(Some((Relation::Precedes, _))) => Divergence::Outdated(ends),
                _ => Divergence::Shorter(ends),
            });
        }
        Ok(self)
    }

    /// As [`Self::of_reader`], but refuses a database with too few rows without waiting for a replay.
    #[inline(never)]
    pub fn read<'a>(
        store: &'a Store,
        catalog: &'a dyn Catalog,
    ) -> BoxFuture<'a, Result<Self, ArchiveError>> {
        Box::pin(async move { Self::of_chains(store, catalog, chain::list(store).await?).await })
    }

    /// What the database has noted about an archive that cannot be read.
    pub async fn of_notes(store: &Store, catalog: &dyn Catalog) -> Result<Self, ArchiveError> {
        Box::pin(Self::of_chains(store, catalog, Vec::new())).await
    }

    /// As [`Self::read`], but takes a database that is long enough to continue the archive unless it
    /// has noted otherwise. The result serves only [`Self::refusal`].
    pub(crate) async fn of_listing(
        store: &Store,
        catalog: &dyn Catalog,
    ) -> Result<Self, ArchiveError> {
        let chains = chain::list(store).await?;
        let view = catalog.current().await?;
        let is_shorter = chains
            .last()
            .is_some_and(|chain| view.index < chain.end().row);
        let noted = Self::noted_refusal(catalog, &view.state, store.identity().await?).await?;
        if is_shorter || noted.is_some() {
            return Box::pin(Self::of_chains(store, catalog, chains)).await;
        }
        Ok(Self {
            chains,
            ..Self::default()
        })
    }

    /// The refusal that the database has noted about the archive at `location`, which is not read.
    pub(crate) async fn noted_refusal(
        catalog: &dyn Catalog,
        state: &State,
        location: String,
    ) -> Result<Option<String>, LogError> {
        let note = LostRows::read(catalog, &location, &[]).await?;
        let lost_rows = note.filter(|note| note.applies_to(state));
        let forked = fork_record::evidence_at(state, &location).map(Divergence::Forked);
        let outdated = lost_rows
            .as_ref()
            .map(|note| Divergence::Outdated(note.to_string()));
        let head = Self {
            divergence: forked.or(outdated),
            location,
            lost_rows,
            ..Self::default()
        };
        Ok(head.refusal(state))
    }

    async fn of_chains(
        store: &Store,
        catalog: &dyn Catalog,
        chains: Vec<Chain>,
    ) -> Result<Self, ArchiveError> {
        let mut head = Self {
            chains,
            location: store.identity().await?,
            ..Self::default()
        };
        // The view is read after the listing, so that it includes every archived row.
        let note = LostRows::read(catalog, &head.location, &head.chains);
        let (view, note) = try_join(catalog.current(), note).await?;
        head.lost_rows = note.filter(|note| note.applies_to(&view.state));
        let archived_row = head.chains.last().map_or(0, |chain| chain.end().row);
        if let Some(evidence) = recorded_fork_from_store(&view.state, &head.location, &head.chains)
        {
            head.divergence = Some(Divergence::Forked(evidence));
        } else if view.index < archived_row {
            head.refuse_shorter(&view, archived_row);
        } else {
            let comparison = head.compare(store, catalog, &view).await?;
            head.conclude(comparison);
        }
        Ok(head)
    }

    fn refuse_shorter(&mut self, view: &View, archived_row: u64) {
        self.divergence = Some(Divergence::Shorter(format!(
            "the archive reaches row {archived_row}, but the database ends at row {}",
            view.index
        )));
        // An unused database has nothing to delete, and a dump may be about to fill it.
        let is_used = Mode::of(&view.state).is_claimed();
        if self.lost_rows.is_none() && is_used && self.awaits_decision(&view.state) {
            self.unsaved_note = LostRows::new(view, &self.location, &self.chains);
        }
    }

    /// Decides about a database that has at least as many rows as the archive.
    fn conclude(&mut self, comparison: Option<(Relation, Header)>) {
        let end = match comparison {
            Some((Relation::Forks(evidence), _)) => {
                self.divergence = Some(Divergence::Forked(evidence));
                return;
            }
            other => other.map(|(_, header)| header),
        };
        let readable_row = end.as_ref().map_or(0, |header| header.last);
        if let Some(lost) = &self.lost_rows
            && readable_row < lost.archive_end().row
        {
            let evidence = format!("{lost}, and that backup is now missing or unreadable");
            self.divergence = Some(Divergence::Outdated(evidence));
            return;
        }
        self.unsaved_note = self.lost_rows.take().map(LostRows::recovered);
        self.tip = end.clone().filter(|_| self.damage.is_none());
        self.readable = end;
    }

    /// How the database relates to the newest usable chain, and that chain's last header.
    async fn compare(
        &mut self,
        store: &Store,
        catalog: &dyn Catalog,
        view: &View,
    ) -> Result<Option<(Relation, Header)>, ArchiveError> {
        let Some(replay) = self.replay_newest(store, &view.state).await? else {
            return Ok(None);
        };
        let database = History::of_database(catalog, view, &replay.history).await?;
        let lost_rows = self.lost_rows.clone();
        let relate = move || match lost_rows {
            Some(lost) => lost.relation(&database, &replay.history),
            None => database.relation_to(&replay.history),
        };
        Ok(Some((compute(store, relate).await?, replay.header)))
    }

    /// Replays the newest chain that has a usable snapshot, and notes the damage on the way.
    async fn replay_newest(
        &mut self,
        store: &Store,
        state: &State,
    ) -> Result<Option<Replay>, ArchiveError> {
        let mut successor: Option<&Chain> = None;
        for chain in self.chains.iter().rev() {
            // An operator has replaced this chain, so the database need not continue it.
            if successor.is_some_and(|successor| {
                successor.generation > chain.generation || supersedes(state, chain)
            }) {
                break;
            }
            successor = Some(chain);
            let replayed =
                match replay::replay(store, chain, Some(state.dialect()), &mut |_| {}).await? {
                    Err(Unusable::Dialect(_)) => {
                        replay::replay(store, chain, None, &mut |_| {}).await?
                    }
                    replayed => replayed,
                };
            match replayed {
                Ok(replay) => {
                    // A segment that cannot be read is replaced at once, unlike a snapshot.
                    let damage = replay
                        .damage
                        .as_ref()
                        .map(|damage| Unusable::Damaged(damage.to_string()));
                    self.damage = self.damage.take().or(damage);
                    return Ok(Some(replay));
                }
                Err(unusable) => drop(self.damage.get_or_insert(unusable)),
            }
        }
        Ok(None)
    }

    /// Why a database with this state may neither delete nor back up, and what to do about it.
    pub fn refusal(&self, state: &State) -> Option<String> {
        let divergence = self.divergence.as_ref()?;
        let is_noted = recorded_fork_from_store(state, &self.location, &self.chains).is_some()
            || self
                .lost_rows
                .as_ref()
                .is_some_and(|note| note.applies_to(state));
        if !is_noted
            && self
                .chains
                .last()
                .is_none_or(|chain| supersedes(state, chain))
        {
            return None;
        }
        if is_pending(state) {
            return Some(STALE_RESTORE.to_owned());
        }
        if Mode::of(state).pairs_with_store() {
            return Some(format!(
                "{divergence}. If this is the cluster's only database, stop every node and run \
                 `aedile restore --yes`, or keep it and give up the archived history with `aedile \
                 store confirm`. {STAGING_ADVICE}"
            ));
        }
        let writers = if Mode::of(state).has_picomq_nodes() {
            "PicoMQ"
        } else {
            "every node"
        };
        Some(format!(
            "{divergence}. If this is the cluster's database, stop {writers} and run `aedile \
             restore`, or give up the archived history with `aedile store confirm`"
        ))
    }

    /// The furthest that the archive is known to have reached, even if those files are missing.
    pub fn known_end(&self, state: &State) -> Option<Position> {
        let listed = self.chains.last().map(Chain::end);
        let lost = self.lost_rows.as_ref().map(LostRows::archive_end);
        let forked = fork_record::archive_end(state, &self.location, &self.chains);
        listed.max(lost).max(forked)
    }

    /// Whether the database is refused, although it is not known to have changes of its own.
    pub fn is_outdated(&self, state: &State) -> bool {
        !matches!(self.divergence, Some(Divergence::Forked(_))) && self.refusal(state).is_some()
    }

    /// The command that keeps a fork reported until an operator decides, if one is needed.
    pub fn fork_record(&self, state: &State) -> Option<Command> {
        let Some(Divergence::Forked(evidence)) = &self.divergence else {
            return None;
        };
        fork_record::command(state, &self.location, &self.chains, evidence)
            .filter(|_| self.awaits_decision(state))
    }

    /// Whether the database is refused. A restore that was never put to use can only be discarded.
    fn awaits_decision(&self, state: &State) -> bool {
        self.refusal(state).is_some() && !is_pending(state)
    }

    /// Whether [`Self::save_note`] has anything to write.
    pub fn has_unsaved_note(&self) -> bool {
        self.unsaved_note.is_some()
    }

    /// Notes in the database that it lacks archived rows, or has them again. A failure is logged.
    pub async fn save_note(&mut self, log: &Log) {
        let Some(note) = &self.unsaved_note else {
            return;
        };
        match note.write(log).await {
            Ok(()) => self.unsaved_note = None,
            Err(error) => tracing::warn!(%error, "failed to note whether the database is outdated"),
        }
    }

    /// The index of the last archived row, if a segment can continue from there at `time`.
    pub fn continuable(&self, state: &State, time: i64) -> Option<u64> {
        let tip = self.tip.as_ref()?;
        let next = Header::new(state, 0, 0, time);
        let newest = self.chains.last()?;
        // Files that an abandoned chain has lost can return, and would mix with the new ones.
        let abandoned = Lineage::of(state).abandoned_chain;
        if abandoned.is_some_and(|end| end.chain >= newest.name) {
            return None;
        }
        // A chain from the future would never grow old enough to be replaced.
        let mut files = newest.files.iter();
        let is_past = files.all(|file| file.time <= time.saturating_add(CLOCK_SKEW_MS));
        if !is_past || tip.dialects != next.dialects || tip.generation != next.generation {
            return None;
        }
        Some(tip.last)
    }

    /// Writes a file that ends with `view`. A snapshot is also read back.
    ///
    /// # Errors
    /// The database does not continue the archive, `gate` is closed, or the store fails.
    pub async fn append(
        &mut self,
        store: &Store,
        addition: Addition,
        view: Arc<View>,
        time: i64,
        gate: Gate<'_>,
    ) -> Result<(), ArchiveError> {
        if let Some(reason) = self.refusal(&view.state) {
            return Err(ArchiveError::Refused(reason));
        }
        if let Some(Unusable::Unreadable(reason)) = &self.damage {
            match Box::pin(serves_new_files(store, gate)).await {
                Ok(true) => {}
                Ok(false) => return Err(ArchiveError::Unreadable(reason.clone())),
                Err(_) => return Err(ArchiveError::Refused(reason.clone())),
            }
        }
        let nonce = nonce(store.clock());
        let mut header = Header::new(&view.state, 0, view.index, time);
        let mut chain = match (&addition, self.chains.last()) {
            (Addition::Segment(rows), Some(newest)) => {
                header.first = view.index + 1 - rows.len() as u64;
                header.last_row = rows.last().map(|row| file::row_digest(row));
                newest.clone()
            }
            (Addition::Segment(_), None) => {
                return Err(ArchiveError::Refused(
                    "there is no chain to continue".to_owned(),
                ));
            }
            (Addition::Snapshot(last_row), newest) => {
                let compared =
                    newest.filter(|chain| self.tip.is_some() || supersedes(&view.state, chain));
                header.follows = compared.map(Chain::end);
                header.last_row = last_row.as_deref().map(file::row_digest);
                let abandoned = Lineage::of(&view.state).abandoned_chain;
                let number = chain::next_number(newest, abandoned.as_ref());
                Chain::new(number, header.generation, nonce)
            }
        };
        let encode = {
            let header = header.clone();
            move || match addition {
                Addition::Segment(rows) => file::encode(&header, rows.iter()),
                Addition::Snapshot(_) => file::encode_snapshot(&header, &view.state),
            }
        };
        let bytes = compute(store, encode).await?;
        let bytes = bytes.map_err(|error| ArchiveError::Refused(error.to_string()))?;
        let key = FileKey::archive(&chain.name_for(&header, nonce))?;
        let file = File {
            source: Source {
                key: key.as_str().to_owned(),
                version: None,
                size: bytes.len() as u64,
            },
            first: header.first,
            last: header.last,
            time,
            written: None,
        };
        Box::pin(store.put_file(&key, bytes.into(), gate)).await?;
        if file.first == 0 {
            let verified = replay::verify(store, &file).await?;
            verified.map_err(|unusable| match unusable {
                Unusable::Unreadable(reason) => ArchiveError::Unreadable(reason),
                other => ArchiveError::Refused(other.to_string()),
            })?;
        }
        self.chains.pop_if(|newest| newest.name == chain.name);
        chain.files.push(file);
        self.chains.push(chain);
        self.readable = Some(header.clone());
        self.tip = Some(header);
        self.damage = None;
        self.divergence = None;
        Ok(())
    }

    /// Whether the newest chain still has the same files, and no other has followed it.
    pub async fn is_unchanged(&mut self, store: &Store) -> Result<bool, ArchiveError> {
        let mut listed = chain::list_from(store, self.chains.last()).await?;
        let (Some(known), [found]) = (self.chains.last_mut(), &mut listed[..]) else {
            return Ok(self.chains.is_empty() && listed.is_empty());
        };
        let mut pairs = known.files.iter().zip(&found.files);
        let is_unchanged = known.files.len() == found.files.len()
            && pairs.all(|(known, found)| is_same_file(known, found));
        if is_unchanged {
            std::mem::swap(known, found);
        }
        Ok(is_unchanged)
    }
}

fn is_same_file(known: &File, found: &File) -> bool {
    known.source == found.source && (known.written.is_none() || known.written == found.written)
}

/// Whether a file that is written now can be read back. Otherwise new chains would only pile up.
async fn serves_new_files(store: &Store, gate: Gate<'_>) -> Result<bool, ArchiveError> {
    let key = FileKey::archive(PROBE)?;
    let source = Source {
        key: key.as_str().to_owned(),
        version: None,
        size: PROBE.len() as u64,
    };
    store.put_file(&key, PROBE.into(), gate).await?;
    let read = source::read(store, &source, 0..source.size).await;
    // A role that may not delete leaves this one file.
    let _ = store.delete_file(&key, gate).await;
    Ok(matches!(read, Ok(Some(_))))
}

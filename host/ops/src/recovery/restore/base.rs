//! Chooses the history that is restored, and the state from which the restore starts.

use std::collections::BTreeMap;

use aedile_backup::archive::{
    ArchiveError, Chain, History, Lineage, LostRows, Relation, Replay, RestoreRecord,
    STALE_RESTORE, Unusable, find_fork, generation, is_pending, node_epochs, recorded_fork,
    recorded_fork_from_store, replay, supersedes,
};
use aedile_clock::{Mutant, mutant};
use aedile_log::{LogError, Reader, StoredLog, View};
use aedile_state::{Dialect, STANDALONE_KEY, State, Stream, StreamId};
use aedile_storage::{StorageError, Store};

use super::inventory::Inventory;
use super::report::{Base, Restore};
use super::revived::{self, Revived};
use super::succession::{Descent, Successor, descent, repeated};
use super::wal::Wal;
use crate::recovery::{Progress, history};
use crate::{Error, format};

/// Why no restore was planned.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The operator must choose between the database's history and that of this chain.
    Fork {
        chain: u64,
        evidence: String,
    },
    Other(Error),
}

macro_rules! from_error {
    ($($error:ty),*) => {$(
        impl From<$error> for Refusal {
            fn from(error: $error) -> Self {
                Self::Other(error.into())
            }
        }
    )*};
}
from_error!(Error, ArchiveError, LogError, StorageError);

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Other(error) => error,
            Refusal::Fork { chain, evidence } => Self::Unsafe(format!(
                "the database has forked from the archive: {evidence}. To go back to the archived \
                 history, add --chain {chain}; the database's state is then saved in the store. To \
                 give the archived history up instead, run `aedile store confirm`"
            )),
        }
    }
}

/// What the archive and the database say about the history that is restored.
#[derive(Debug)]
pub(super) struct Origin {
    /// The state that is rolled forward.
    pub(super) base: State,
    pub(super) source: Base,
    /// The last known state of that history. It is `base`, unless the restore goes back in time.
    pub(super) latest: State,
    /// Whether that is the database's.
    pub(super) is_database: bool,
    /// A still newer state of it, which a named chain leaves out or which was read later.
    pub(super) successor: Option<Successor>,
    /// The number of its newest chain.
    pub(super) chain: Option<u64>,
    /// The request's `--at` and `--until`, unless it is a repeat.
    pub(super) at: Option<i64>,
    pub(super) until: Option<i64>,
    /// The earlier restore that the request repeats.
    pub(super) repeats: Option<RestoreRecord>,
    /// The last rows of the streams that were deleted between `base` and `latest`.
    pub(super) deleted: BTreeMap<StreamId, Stream>,
    pub(super) revived: Vec<Revived>,
    /// The end of the archive, if it belongs to that history.
    pub(super) archived: Option<Replay>,
    /// The states of other histories that have used the store since.
    pub(super) rivals: Vec<State>,
    /// Whether a restore of that history has been in use since. It may have revived deleted streams.
    pub(super) was_restored: bool,
    /// Why the store did not serve a file of the archive, which may be newer than the base.
    pub(super) unreadable: Option<String>,
    /// The evidence of rows that were once archived, but are neither in the database nor in a usable backup.
    pub(super) missing_rows: Option<LostRows>,
    pub(super) warnings: Vec<String>,
}

impl Origin {
    fn new(state: State, source: Base, archived: Option<Replay>) -> Self {
        Self {
            base: state.clone(),
            is_database: matches!(source, Base::Database { .. }),
            successor: None,
            chain: None,
            at: None,
            until: None,
            repeats: None,
            source,
            latest: state,
            archived,
            rivals: Vec::new(),
            was_restored: false,
            unreadable: None,
            missing_rows: None,
            deleted: BTreeMap::new(),
            revived: Vec::new(),
            warnings: Vec::new(),
        }
    }

    fn of_chain(chain: &Chain, replay: Replay) -> Result<Self, Error> {
        if replay.ambiguous {
            return Err(ambiguous());
        }
        let source = Base::Archive {
            chain: chain.name.clone(),
            index: replay.history.index,
            time: replay.header.time,
        };
        Ok(Self {
            chain: Some(chain.number),
            ..Self::new(replay.history.state.clone(), source, Some(replay))
        })
    }

    /// The end of the archive as an origin, if the database has seen a node start since.
    pub(super) fn before_restart(&self) -> Option<Self> {
        let archived = self.archived.as_ref()?;
        let History { state, index, .. } = &archived.history;
        let source = Base::Database { index: *index };
        (node_epochs(state) != node_epochs(&self.latest))
            .then(|| Self::new(state.clone(), source, Some(archived.clone())))
    }

    /// About when `latest` was current; 0 if nothing is known.
    pub(super) fn known_until(&self) -> i64 {
        let archived = self
            .archived
            .as_ref()
            .map_or(0, |archived| archived.header.time);
        if self.archived.as_ref().is_some_and(|archived| {
            archived.history.state.next_object_id() == self.latest.next_object_id()
        }) {
            return archived;
        }
        let commits = self
            .latest
            .objects_after(None)
            .map(|object| object.committed_ms);
        commits.fold(archived, i64::max)
    }
}

/// The sources from which a history is chosen.
pub(super) struct Histories<'a> {
    pub(super) store: &'a Store,
    pub(super) inventory: &'a Inventory,
    /// The archive's chains, followed by the result of a restore that is in use but not archived.
    pub(super) chains: &'a [Chain],
    pub(super) wal: &'a Wal,
    /// The database, if PicoMQ has used it.
    pub(super) database: Option<(&'a Reader, &'a View)>,
    pub(super) dialect: Option<Dialect>,
    pub(super) unreadable: Option<String>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Histories<'a> {
    pub(super) async fn choose(mut self, request: &Restore) -> Result<Origin, Refusal> {
        let mut chains = self.chains;
        let mut origin = match &request.chain {
            Some(name) => {
                let at = position(chains, name)?;
                chains = &chains[..=at];
                self.named_or_repeated(at, request).await?
            }
            None => {
                let origin = self.newest().await?;
                self.check_no_fork_is_noted().await?;
                Origin {
                    missing_rows: self.missing_rows(&origin).await?,
                    repeats: repeated(&restores(&origin.latest), request, None)?,
                    ..origin
                }
            }
        };
        if origin.repeats.is_none() {
            (origin.at, origin.until) = (request.at, request.until);
        }
        // The metadata cannot be newer than the records.
        let until = origin.until.filter(|time| *time < origin.known_until());
        if let Some(time) = origin.at.or(until) {
            self.go_back(&mut origin, chains, time).await?;
        }
        let successor = origin.successor.as_ref().map(|later| &later.state);
        let database = self.database.map(|(_, view)| &view.state);
        let known = [Some(&origin.latest), successor, database]
            .into_iter()
            .flatten();
        if let Some(current) = known.max_by_key(|state| generation(state)) {
            origin.revived =
                Box::pin(revived::find(self.store, chains, &origin.base, current)).await?;
        }
        if !matches!(origin.source, Base::Database { .. }) {
            origin.unreadable = self.unreadable;
        }
        origin.warnings = self.warnings;
        Ok(origin)
    }

    /// Fails if the database has forked from a chain that is now damaged or missing.
    async fn check_no_fork_is_noted(&self) -> Result<(), Error> {
        let Some((_, view)) = self.database else {
            return Ok(());
        };
        let location = self.store.identity().await?;
        match recorded_fork_from_store(&view.state, &location, &self.inventory.chains) {
            None => Ok(()),
            Some(evidence) => Err(Error::Unsafe(format!(
                "the database has forked from a backup that is now unusable: {evidence}. Put its \
                 files back, restore into an empty database, or give up that history with `aedile \
                 store confirm`"
            ))),
        }
    }

    /// Replays a chain. `None`, with a warning, if it is unusable.
    async fn replay(&mut self, chain: &Chain) -> Result<Option<Replay>, Error> {
        let name = chain.name.escape_debug();
        let replayed = replay(self.store, chain, self.dialect, &mut |_| {}).await?;
        if let Some(Unusable::Unreadable(reason)) = replayed
            .as_ref()
            .map_or_else(Some, |replay| replay.damage.as_ref())
        {
            self.unreadable = Some(reason.clone());
        }
        let (replay, warning) = match replayed {
            Err(Unusable::Dialect(reason)) => return Err(Error::Precondition(reason)),
            Err(reason) => (
                None,
                Some(format!("the chain {name} was skipped: {reason}")),
            ),
            Ok(replay) => {
                let index = replay.history.index;
                let warning = replay
                    .damage
                    .as_ref()
                    .map(|damage| format!("the replay ended at row {index}: {damage}"));
                (Some(replay), warning)
            }
        };
        self.warnings
            .extend(warning.filter(|warning| !self.warnings.contains(warning)));
        Ok(replay)
    }

    fn foreign(&self, chain: &Chain, replay: &Replay) -> Option<String> {
        let reason = self
            .inventory
            .contradiction(&replay.history.state, Some(replay))?;
        Some(format!(
            "the chain {} belongs to another cluster: {reason}",
            chain.name.escape_debug()
        ))
    }

    async fn relation(
        &self,
        at: usize,
        replay: &Replay,
    ) -> Result<Option<(&'a View, Relation)>, Error> {
        let Some((reader, view)) = self.database else {
            return Ok(None);
        };
        if let Some(evidence) = recorded_fork(&view.state, &self.chains[..=at]) {
            return Ok(Some((view, Relation::Forks(evidence))));
        }
        let database = History::of_reader(reader, view, &replay.history).await?;
        let relation = match self.lost_rows().await? {
            Some(lost) => lost.relation(&database, &replay.history),
            None => database.relation_to(&replay.history),
        };
        Ok(Some((view, relation)))
    }

    async fn lost_rows(&self) -> Result<Option<LostRows>, Error> {
        let Some((reader, view)) = self.database else {
            return Ok(None);
        };
        let location = self.store.identity().await?;
        Ok(LostRows::of_reader(reader, &view.state, &location, &self.inventory.chains).await?)
    }

    async fn missing_rows(&self, origin: &Origin) -> Result<Option<LostRows>, Error> {
        let is_archived = |lost: &LostRows| {
            (origin.archived.iter()).any(|archived| lost.are_in(&archived.history))
        };
        Ok(self.lost_rows().await?.filter(|lost| !is_archived(lost)))
    }

    /// The database or the newest usable chain, whichever continues the other, or an empty state.
    async fn newest(&mut self) -> Result<Origin, Refusal> {
        let chains = self.chains;
        let mut foreign = None;
        for (at, chain) in chains.iter().enumerate().rev() {
            let Some(replay) = self.replay(chain).await? else {
                continue;
            };
            let relation = self.relation(at, &replay).await?;
            let is_fork = matches!(relation, Some((_, Relation::Forks(_))));
            if !is_fork && let Some(reason) = self.foreign(chain, &replay) {
                self.warnings.push(reason.clone());
                foreign = Some(reason);
                continue;
            }
            let origin = match relation {
                Some((view, _)) if self.is_chosen_over_archive(&view.state) => {
                    return Ok(self.of_database(view, None)?);
                }
                Some((view, Relation::Continues)) => Origin {
                    chain: Some(chain.number),
                    ..self.of_database(view, Some(replay))?
                },
                Some((view, Relation::Forks(evidence))) => {
                    return Err(self.forked(view, (chain, &replay), &evidence));
                }
                Some((_, Relation::Precedes)) | None => Origin::of_chain(chain, replay)?,
            };
            return match find_fork(self.store, &chains[..=at], &Lineage::of(&origin.latest)).await?
            {
                Some(fork) => Err(Error::Unsafe(format!(
                    "the archive has two histories: {fork}. Preview both, with --chain {} and with --chain {}",
                    argument(chains, &fork.earlier), argument(chains, chain)
                )).into()),
                None => Ok(origin),
            };
        }
        let origin = match (self.database, foreign, self.dialect) {
            (Some((_, view)), ..) => self.of_database(view, None),
            (None, Some(reason), _) => Err(Error::Unsafe(format!(
                "{reason}. Correct --storage. If the store is right, PicoMQ has overwritten its \
                 objects: name the chain with --chain"
            ))),
            (None, None, _) if self.inventory.objects.is_empty() && self.wal.objects.is_empty() => {
                Err(Error::Unsafe(
                    "the store has no archive and no data to restore from; check that it is mounted, and --storage"
                        .to_owned(),
                ))
            }
            (None, None, Some(dialect)) => {
                Ok(Origin::new(State::in_dialect(dialect), Base::Bucket, None))
            }
            (None, None, None) => Err(Error::Precondition(format!(
                "there is no usable archive, so pass --dialect: base before PicoMQ 0.1.0, kafka for PicoMQ 0.1.0 and 0.1.1, retention for later releases{}",
                String::from_iter(self.warnings.iter().map(|warning| format!("; {warning}")))
            ))),
        };
        Ok(origin?)
    }

    /// Whether a restore or a confirmation has made this state replace every known history.
    fn is_chosen_over_archive(&self, state: &State) -> bool {
        let unarchived = &self.chains[self.inventory.chains.len()..];
        let is_newest = unarchived
            .iter()
            .all(|chain| generation(state) >= chain.generation);
        is_newest
            && (self.inventory.chains.last())
                .map_or(!unarchived.is_empty(), |last| supersedes(state, last))
    }

    /// The chain at this position, or what has become of it if this request has restored it before.
    async fn named_or_repeated(&mut self, at: usize, request: &Restore) -> Result<Origin, Refusal> {
        let chosen = self.replay_named(at).await?;
        let successor = self.successor(at, &chosen.history).await?;
        let restored = successor.as_ref().filter(|successor| successor.is_restored);
        let newest = restored.map_or(&chosen.history.state, |successor| &successor.state);
        let number = restored.map(|_| self.chains[at].number);
        let repeats = repeated(&restores(newest), request, number)?;
        let origin = match restored
            .filter(|_| repeats.is_some())
            .map(|successor| successor.chain)
        {
            Some(None) => self.newest().await?,
            Some(Some(later)) => {
                let chosen = self.replay_named(later).await?;
                self.named(later, chosen).await?
            }
            None => Origin {
                successor,
                ..self.named(at, chosen).await?
            },
        };
        Ok(Origin { repeats, ..origin })
    }

    async fn replay_named(&mut self, at: usize) -> Result<Replay, Error> {
        let replayed = self.replay(&self.chains[at]).await?;
        replayed.ok_or_else(|| Error::Unsafe(self.warnings.join("; ")))
    }

    /// The newest state that has come from the chain at this position, which leads to `history`.
    async fn successor(
        &self,
        mut at: usize,
        history: &History,
    ) -> Result<Option<Successor>, Error> {
        let (named, its_history) = (&self.chains[at], history);
        // A restore of the named chain passes over those that followed it.
        let descent = |later: &History, chain: &Chain, history: &History| {
            let from_named =
                || descent(later, named, its_history).filter(|found| *found == Descent::Restored);
            descent(later, chain, history)
                .or_else(|| (generation(&later.state) > chain.generation).then(from_named)?)
        };
        let mut history = history.clone();
        let mut successor = None;
        let mut is_restored = false;
        for later in at + 1..self.chains.len() {
            if let Ok(replay) =
                replay(self.store, &self.chains[later], self.dialect, &mut |_| {}).await?
                && let Some(descent) = descent(&replay.history, &self.chains[at], &history)
            {
                is_restored |= descent == Descent::Restored;
                (at, history) = (later, replay.history);
                successor = Some(Some(later));
            }
        }
        if let Some((reader, view)) = self.database {
            let database = History::of_reader(reader, view, &history).await?;
            let descent = descent(&database, &self.chains[at], &history);
            let is_restore =
                descent == Some(Descent::Restored) && self.is_chosen_over_archive(&view.state);
            if is_restore || descent == Some(Descent::Continued) {
                is_restored |= is_restore;
                history = database;
                successor = Some(None);
            }
        }
        Ok(successor.map(|chain| Successor {
            state: history.state,
            chain,
            is_restored,
        }))
    }

    /// The end of a chain that the operator has chosen over the database and over later chains.
    async fn named(&mut self, at: usize, chosen: Replay) -> Result<Origin, Refusal> {
        let (chain, later) = (&self.chains[at], &self.chains[at + 1..]);
        let mut rivals = Vec::new();
        if let Some((view, Relation::Forks(evidence))) = self.relation(at, &chosen).await? {
            if !self.has_used_store(view, &chosen) {
                return Err(self.forked(view, (chain, &chosen), &evidence));
            }
            rivals.push(view.state.clone());
        }
        if let Some(next) = later.first()
            && let Ok(next) = replay(self.store, next, self.dialect, &mut |_| {}).await?
            && let Relation::Forks(_) = next.history.relation_to(&chosen.history)
        {
            rivals.push(next.history.state);
        }
        // A restore skips the used ids and offsets, so what was written after it rolls forward.
        let count = rivals.len();
        rivals.retain(|state| generation(state) <= chain.generation);
        let was_restored = rivals.len() < count;
        self.warnings.extend(self.foreign(chain, &chosen));
        Ok(Origin {
            rivals,
            was_restored,
            ..Origin::of_chain(chain, chosen)?
        })
    }

    /// Replaces the base with the last archived state up to `time`.
    async fn go_back(
        &mut self,
        origin: &mut Origin,
        chains: &[Chain],
        time: i64,
    ) -> Result<(), Error> {
        for (at, chain) in chains.iter().enumerate().rev() {
            let mut chain = chain.clone();
            chain.files.truncate(
                chain
                    .files
                    .iter()
                    .take_while(|file| file.time <= time)
                    .count(),
            );
            if chain.files.is_empty() {
                continue;
            }
            let Some(replay) = self.replay(&chain).await? else {
                continue;
            };
            if let Some(evidence) =
                aedile_state::contradiction(&replay.history.state, &origin.latest)
            {
                return Err(Error::Unsafe(format!(
                    "the history of {} has been replaced since: {evidence}. To go back to it, add --chain {}",
                    format::time(time),
                    chain.number
                )));
            }
            let earlier = Origin::of_chain(&chain, replay)?;
            origin.base = earlier.base;
            self.find_deleted(origin, &chains[at..]).await?;
            origin.source = earlier.source;
            return Ok(());
        }
        Err(Error::Precondition(format!(
            "no usable backup is from {} or earlier; see `aedile backup list`",
            format::time(time)
        )))
    }

    /// Finds where the streams ended that were deleted after the base, even if their records are gone.
    async fn find_deleted(&mut self, origin: &mut Origin, chains: &[Chain]) -> Result<(), Error> {
        let Origin {
            base,
            latest,
            source,
            deleted,
            ..
        } = origin;
        if base
            .streams_after(None)
            .all(|stream| latest.stream(stream.id).is_some())
        {
            return Ok(());
        }
        let log = match (source, self.database) {
            (Base::Database { .. }, Some((reader, _))) => StoredLog::of_reader(reader).await?,
            _ => StoredLog {
                index: u64::MAX,
                snapshot: Some(latest.encode_snapshot()),
                rows: Vec::new(),
            },
        };
        let (deletions, _) = history::read(
            self.store,
            chains,
            &log,
            latest.dialect(),
            &Progress::default(),
        )
        .await?;
        for partition in deletions.iter().flat_map(|deletion| &deletion.partitions) {
            let id = partition.stream.id;
            deleted.insert(id, partition.stream);
            if !partition.exact && base.stream(id).is_some() {
                self.warnings.push(format!("the archive lacks the deletion of stream {id}, which may have had later records"));
            }
        }
        Ok(())
    }

    fn of_database(&self, view: &View, archived: Option<Replay>) -> Result<Origin, Error> {
        if let Some(reason) = self.inventory.contradiction(&view.state, archived.as_ref()) {
            return Err(Error::Unsafe(format!(
                "the database belongs to another cluster or store: {reason}"
            )));
        }
        let state = if view.state.is_ambiguous() {
            view.state.under(self.dialect.ok_or_else(ambiguous)?)
        } else {
            view.state.clone()
        };
        Ok(Origin {
            chain: Lineage::of(&state)
                .restores
                .last()
                .and_then(|restore| restore.chain),
            ..Origin::new(state, Base::Database { index: view.index }, archived)
        })
    }

    /// Whether the database is known to be this cluster's: one of its nodes has written to the
    /// store, it was restored from there, or it has the archived cluster's standalone mark.
    fn has_used_store(&self, view: &View, archived: &Replay) -> bool {
        if let Some(mark) = view.state.kv_get(STANDALONE_KEY) {
            return archived.history.state.kv_get(STANDALONE_KEY) == Some(mark);
        }
        let epochs = node_epochs(&view.state);
        let restored_from = Lineage::of(&view.state)
            .supersedes
            .map(|superseded| superseded.chain);
        self.wal
            .processes()
            .keys()
            .any(|process| epochs.get(&process.node.0) == Some(&process.epoch))
            || self
                .inventory
                .chains
                .iter()
                .any(|chain| Some(&chain.name) == restored_from.as_ref())
    }

    fn forked(&self, view: &View, (chain, archived): (&Chain, &Replay), evidence: &str) -> Refusal {
        if is_pending(&view.state) {
            Error::Unsafe(STALE_RESTORE.to_owned()).into()
        } else if self.has_used_store(view, archived) {
            Refusal::Fork {
                chain: chain.number,
                evidence: evidence.to_owned(),
            }
        } else {
            Refusal::Other(Error::Unsafe(format!(
                "the database has forked from the archive: {evidence}. It is another cluster's, or \
                 a node has written to it since; restore into an empty database"
            )))
        }
    }
}

/// The restores that have led to a state.
fn restores(state: &State) -> Vec<RestoreRecord> {
    if mutant(Mutant::RepeatsRestore) {
        return Vec::new();
    }
    Lineage::of(state).restores
}

/// The shortest value of `--chain` that names only this chain.
fn argument(chains: &[Chain], chain: &Chain) -> String {
    let number = chain.number.to_string();
    position(chains, &number).map_or_else(|_| chain.name.escape_debug().to_string(), |_| number)
}

/// Finds a chain by its name or its number.
fn position(chains: &[Chain], name: &str) -> Result<usize, Error> {
    let name = name
        .trim()
        .trim_start_matches("aedile/backup/")
        .trim_end_matches('/');
    let matches = |at: &usize| chains[*at].name == name || name.parse() == Ok(chains[*at].number);
    let count = match (0..chains.len()).filter(matches).collect::<Vec<_>>()[..] {
        [at] => return Ok(at),
        [] => "no chain",
        _ => "more than one chain",
    };
    Err(Error::setting("chain")(format!(
        "`{}` names {count}; see `aedile backup list`",
        name.escape_debug()
    )))
}

fn ambiguous() -> Error {
    let text = "the log fits both proposer and retention, so pass --dialect; PicoMQ 0.1.2 and later use retention";
    Error::Precondition(text.to_owned())
}

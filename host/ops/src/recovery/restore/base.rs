//! Chooses the history that is restored, and the state from which the restore starts.

use std::collections::BTreeMap;

use aedile_log::internal::StoredLog;
use aedile_log::{Reader, View};
use aedile_runtime::internal::{
    Chain, History, Lineage, Relation, Replay, STALE_RESTORE, Unusable, find_fork, generation,
    is_pending, node_epochs, replay, supersedes,
};
use aedile_state::{Dialect, State, Stream, StreamId};
use aedile_storage::Store;

use super::report::{Base, Restore};
use super::survey::Survey;
use super::wal::Wal;
use crate::recovery::{Progress, history};
use crate::{Error, format};

/// What the archive and the database say about the history that is restored.
#[derive(Debug)]
pub(super) struct Origin {
    /// The state that is rolled forward.
    pub(super) base: State,
    pub(super) source: Base,
    /// The last known state of that history. It is `base`, unless the restore goes back in time.
    pub(super) latest: State,
    /// The last rows of the streams that were deleted between the two.
    pub(super) deleted: BTreeMap<StreamId, Stream>,
    /// The end of the archive, if it belongs to that history.
    pub(super) archived: Option<Replay>,
    /// The states of other histories that have used the store since.
    pub(super) rivals: Vec<State>,
    /// Whether a restore of that history has been in use since. It may have revived deleted streams.
    pub(super) was_restored: bool,
    /// Why the store did not serve a file of the archive, which may be newer than the base.
    pub(super) unreadable: Option<String>,
    pub(super) warnings: Vec<String>,
}

impl Origin {
    fn new(state: State, source: Base, archived: Option<Replay>) -> Self {
        Self {
            base: state.clone(),
            source,
            latest: state,
            archived,
            rivals: Vec::new(),
            was_restored: false,
            unreadable: None,
            deleted: BTreeMap::new(),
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
        Ok(Self::new(
            replay.history.state.clone(),
            source,
            Some(replay),
        ))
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
        let archived = self.archived.as_ref().map_or(0, |it| it.header.time);
        if self
            .archived
            .as_ref()
            .is_some_and(|it| it.history.state.next_object_id() == self.latest.next_object_id())
        {
            return archived;
        }
        let commits = self.latest.objects_after(None).map(|it| it.committed_ms);
        commits.fold(archived, i64::max)
    }
}

/// The sources from which a history is chosen.
pub(super) struct Sources<'a> {
    pub(super) store: &'a Store,
    pub(super) survey: &'a Survey,
    pub(super) wal: &'a Wal,
    /// The database, if PicoMQ has used it.
    pub(super) database: Option<(&'a Reader, &'a View)>,
    pub(super) dialect: Option<Dialect>,
    pub(super) unreadable: Option<String>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Sources<'a> {
    pub(super) async fn choose(mut self, request: &Restore) -> Result<Origin, Error> {
        let mut chains = &self.survey.chains[..];
        let mut origin = match &request.chain {
            Some(name) => {
                let (until, after) = chains.split_at(position(chains, name)? + 1);
                chains = until;
                self.named(&until[until.len() - 1], after).await?
            }
            None => self.newest().await?,
        };
        // The metadata cannot be newer than the records.
        let until = request.until.filter(|time| *time < origin.known_until());
        if let Some(time) = request.at.or(until) {
            self.go_back(&mut origin, chains, time).await?;
        }
        if !matches!(origin.source, Base::Database { .. }) {
            origin.unreadable = self.unreadable;
        }
        origin.warnings = self.warnings;
        Ok(origin)
    }

    /// Replays a chain. `None`, with a warning, if it is unusable.
    async fn replay(&mut self, chain: &Chain) -> Result<Option<Replay>, Error> {
        let name = chain.name.escape_debug();
        let replayed = replay(self.store, chain, self.dialect, &mut |_| {}).await?;
        if let Some(Unusable::Unreadable(reason)) =
            replayed.as_ref().map_or_else(Some, |it| it.damage.as_ref())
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
                    .map(|it| format!("the replay ended at row {index}: {it}"));
                (Some(replay), warning)
            }
        };
        self.warnings
            .extend(warning.filter(|it| !self.warnings.contains(it)));
        Ok(replay)
    }

    fn foreign(&self, chain: &Chain, replay: &Replay) -> Option<String> {
        let reason = self
            .survey
            .contradiction(&replay.history.state, Some(replay))?;
        Some(format!(
            "the chain {} belongs to another cluster: {reason}",
            chain.name.escape_debug()
        ))
    }

    async fn relation(&self, replay: &Replay) -> Result<Option<(&'a View, Relation)>, Error> {
        let Some((reader, view)) = self.database else {
            return Ok(None);
        };
        let database = History::of_reader(reader, view, &replay.history).await?;
        Ok(Some((view, database.relation_to(&replay.history))))
    }

    /// The database or the newest usable chain, whichever continues the other, or an empty state.
    async fn newest(&mut self) -> Result<Origin, Error> {
        let chains = &self.survey.chains;
        let mut foreign = None;
        for (at, chain) in chains.iter().enumerate().rev() {
            let Some(replay) = self.replay(chain).await? else {
                continue;
            };
            let relation = self.relation(&replay).await?;
            let is_fork = matches!(relation, Some((_, Relation::Forks(_))));
            if !is_fork && let Some(reason) = self.foreign(chain, &replay) {
                self.warnings.push(reason.clone());
                foreign = Some(reason);
                continue;
            }
            let origin = match relation {
                Some((view, _))
                    if chains
                        .last()
                        .is_some_and(|last| supersedes(&view.state, last)) =>
                {
                    return self.of_database(view, None);
                }
                Some((view, Relation::Continues)) => self.of_database(view, Some(replay))?,
                Some((view, Relation::Forks(evidence))) => {
                    return Err(self.forked(view, chain, &evidence));
                }
                Some((_, Relation::Precedes)) | None => Origin::of_chain(chain, replay)?,
            };
            return match find_fork(self.store, &chains[..=at], &Lineage::of(&origin.latest)).await?
            {
                Some(fork) => Err(Error::Unsafe(format!(
                    "the archive has two histories: {fork}. Preview both, with --chain {} and with --chain {}",
                    fork.earlier.number, chain.number
                ))),
                None => Ok(origin),
            };
        }
        match (self.database, foreign, self.dialect) {
            (Some((_, view)), ..) => self.of_database(view, None),
            (None, Some(reason), _) => Err(Error::Unsafe(format!(
                "{reason}. Correct --storage. If the store is right, PicoMQ has overwritten its \
                 objects: name the chain with --chain"
            ))),
            (None, None, _) if self.survey.objects.is_empty() && self.wal.objects.is_empty() => {
                Err(Error::Unsafe(
                    "the store has no archive and no data; mount it, or correct --storage"
                        .to_owned(),
                ))
            }
            (None, None, Some(dialect)) => {
                Ok(Origin::new(State::in_dialect(dialect), Base::Bucket, None))
            }
            (None, None, None) => Err(Error::Precondition(format!(
                "there is no usable archive, so pass --dialect: base before PicoMQ 0.1.0, kafka for 0.1.0 and 0.1.1, retention for later releases{}",
                String::from_iter(self.warnings.iter().map(|warning| format!("; {warning}")))
            ))),
        }
    }

    /// The end of a chain that the operator has chosen over the database and over later chains.
    async fn named(&mut self, chain: &Chain, later: &[Chain]) -> Result<Origin, Error> {
        let Some(chosen) = self.replay(chain).await? else {
            return Err(Error::Unsafe(self.warnings.join("; ")));
        };
        let mut rivals = Vec::new();
        if let Some((view, Relation::Forks(evidence))) = self.relation(&chosen).await? {
            if !self.has_used_store(view) {
                return Err(self.forked(view, chain, &evidence));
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
                aedile_state::internal::contradiction(&replay.history.state, &origin.latest)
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
            .all(|it| latest.stream(it.id).is_some())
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
        for partition in deletions.iter().flat_map(|it| &it.partitions) {
            let id = partition.stream.id;
            deleted.insert(id, partition.stream);
            if !partition.exact && base.stream(id).is_some() {
                self.warnings.push(format!("the archive lacks the deletion of stream {id}, which may have had later records"));
            }
        }
        Ok(())
    }

    fn of_database(&self, view: &View, archived: Option<Replay>) -> Result<Origin, Error> {
        if let Some(reason) = self.survey.contradiction(&view.state, archived.as_ref()) {
            return Err(Error::Unsafe(format!(
                "the database belongs to another cluster or store: {reason}"
            )));
        }
        let state = match view.state.is_ambiguous() {
            true => view.state.under(self.dialect.ok_or_else(ambiguous)?),
            false => view.state.clone(),
        };
        Ok(Origin::new(
            state,
            Base::Database { index: view.index },
            archived,
        ))
    }

    /// Whether the database is known to be this cluster's: one of its nodes has written to the
    /// store, or it was restored from there.
    fn has_used_store(&self, view: &View) -> bool {
        let epochs = node_epochs(&view.state);
        let restored_from = Lineage::of(&view.state).supersedes.map(|it| it.chain);
        self.wal
            .processes()
            .keys()
            .any(|it| epochs.get(&it.node.0) == Some(&it.epoch))
            || self
                .survey
                .chains
                .iter()
                .any(|chain| Some(&chain.name) == restored_from.as_ref())
    }

    fn forked(&self, view: &View, chain: &Chain, evidence: &str) -> Error {
        if is_pending(&view.state) {
            Error::Unsafe(STALE_RESTORE.to_owned())
        } else if self.has_used_store(view) {
            choice(chain, evidence)
        } else {
            Error::Unsafe(format!(
                "the database has forked from the archive: {evidence}. It is another cluster's, or \
                 PicoMQ has written to it since; restore into an empty database"
            ))
        }
    }
}

/// Asks the operator to choose between a chain's history and the database's.
pub(super) fn choice(chain: &Chain, evidence: &str) -> Error {
    Error::Unsafe(format!(
        "the database has forked from the archive: {evidence}. To go back to the archived history, \
         add --chain {}; the database's state is then saved in the store. To give the archived \
         history up instead, run `aedile store confirm`",
        chain.number
    ))
}

/// Finds a chain by its name or its number.
fn position(chains: &[Chain], name: &str) -> Result<usize, Error> {
    let name = name
        .trim()
        .trim_start_matches("aedile/backup/")
        .trim_end_matches('/');
    let matches = |at: &usize| chains[*at].name == name || name.parse() == Ok(chains[*at].number);
    let count = match Vec::from_iter((0..chains.len()).filter(matches))[..] {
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

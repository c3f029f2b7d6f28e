//! Gathers the facts about a database and a store, and remembers what only repeated looks can show.

use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::elapsed;
use aedile_control::model::lineage::is_pending;
use aedile_control::model::store_record::{Record, Recorded};
use aedile_log::{Log, LogError, View};
use aedile_state::{Mode, State};
use aedile_storage::{StorageError, Store, accepts_files};

use super::address::former_file;
use super::contents::{Contents, LastBackup, last_backup};
use super::facts::{Asker, Continuity, Facts, Sighting};
use super::id::{Pairing, StoreId, has_original};
use super::judge::judge;
use super::occupancy::{Database, Occupancy, Pulse};
use super::presence::{EXPIRY, LeaseProgress, OVERDUE, Phase, Presence, REFRESH};
use crate::archive::ArchiveError;
use crate::archive::head::Head;

/// How long the store may take to serve the id and the presence file.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// How long the comparison with the archive may take.
const REPLAY_LIMIT: Duration = Duration::from_secs(600);
/// The time between looks while the verdict is open.
pub const WATCH: Duration = Duration::from_secs(2);
/// The longest time between comparisons with a store that has no id.
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);
/// How long a command waits for a verdict. A running node refreshes the presence file sooner.
const PATIENCE: Duration = Duration::from_secs(50);

/// How closely the database is compared with the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Not again, while the store looks the same. The database is known to continue it.
    Routine,
    /// By the listing of the archive's files.
    Listing,
    /// By replaying the archive.
    Replay,
}

#[derive(Debug)]
struct Archive {
    head: Head,
    /// The database's last row at the comparison.
    index: u64,
    last_backup: Option<LastBackup>,
}

/// What the last comparison found. A store that can get no id is compared less and less often.
#[derive(Debug)]
struct Comparison {
    premises: (Pairing, Recorded, bool),
    contents: Option<Contents>,
    at: BootInstant,
    valid_for: Duration,
}

impl Comparison {
    fn premises(facts: &Facts) -> (Pairing, Recorded, bool) {
        (facts.pairing, facts.recorded.clone(), facts.leads())
    }

    fn after(earlier: Option<&Self>, facts: &Facts, at: BootInstant) -> Self {
        let premises = Self::premises(facts);
        let repeated = earlier.filter(|comparison| comparison.premises == premises);
        let valid_for = repeated.map_or(WATCH, |comparison| {
            (comparison.valid_for * 2).min(LONGEST_PAUSE)
        });
        Self {
            premises,
            contents: facts.contents,
            at,
            valid_for,
        }
    }

    fn applies_to(&self, facts: &Facts, now: BootInstant) -> bool {
        let is_recent = now.since(self.at) < self.valid_for;
        is_recent && facts.outage.is_none() && self.premises == Self::premises(facts)
    }
}

/// Gathers the facts about one database and store, and remembers them between rounds.
#[derive(Debug)]
pub struct Survey<'a> {
    database: &'a dyn Database,
    store: &'a Store,
    archive: Option<Archive>,
    last: Option<Comparison>,
    /// The presence file's present contents as they were first seen, and when.
    sighting: Option<(Sighting, BootInstant)>,
    first_pulse: Option<Pulse>,
    is_writable: bool,
    /// The most that a command believes of the presence file's age at its first look.
    credited_age: Duration,
}

impl<'a> Survey<'a> {
    /// A survey that has read nothing yet.
    pub fn new(database: &'a dyn Database, store: &'a Store) -> Self {
        Self {
            database,
            store,
            archive: None,
            last: None,
            sighting: None,
            first_pulse: None,
            is_writable: false,
            credited_age: Duration::MAX,
        }
    }

    /// Looks until the verdict no longer depends on time.
    pub(super) async fn conclude(&mut self, asker: Asker) -> Result<Option<Facts>, LogError> {
        let clock = self.store.clock();
        let mut deadline = None;
        // This leaves more than one poll to nodes whose store has only just come back.
        self.credited_age = REFRESH;
        loop {
            let facts = self.look(asker.clone(), Depth::Replay).await?;
            let is_open = facts.as_ref().is_some_and(needs_another_look);
            if !is_open || deadline.is_some_and(|deadline| clock.boot() >= deadline) {
                return Ok(facts);
            }
            if deadline.is_none() {
                let seconds = PATIENCE.as_secs();
                tracing::info!("waiting up to {seconds} s to see which nodes use the store");
                deadline = Some(clock.boot() + PATIENCE);
            }
            clock.sleep(WATCH).await;
        }
    }

    /// `None` unless the database is standalone. What the store does not answer stays unknown.
    pub async fn look(&mut self, asker: Asker, depth: Depth) -> Result<Option<Facts>, LogError> {
        let view = self.database.current().await?;
        if !Mode::of(&view.state).pairs_with_store() {
            return Ok(None);
        }
        let clock = self.store.clock();
        let mut facts = Facts {
            asker,
            is_pending: is_pending(&view.state),
            addresses: self.database.addresses(),
            ..Facts::default()
        };
        facts.former_file = former_file(&view.state, &facts.addresses, clock).await;
        let reading = Box::pin(self.read_files(&view, &mut facts));
        let read = clock.timeout(ANSWER_LIMIT, reading).await;
        let is_admitted = facts.node().is_some_and(|node| node.admitted.is_some());
        if !matches!(read, Ok(Ok(()))) && !is_admitted {
            // The other nodes may be unable to refresh the file, so this time does not count.
            if let Some((sighting, at)) = &mut self.sighting {
                (sighting.age, *at) = (Duration::ZERO, clock.boot());
                facts.sighting = Some(sighting.clone());
            }
        }
        facts.outage = match read {
            Err(elapsed) => Some(elapsed.to_string()),
            Ok(Err(error)) if error.is_temporary() => Some(error.to_string()),
            // A role may be allowed to read only the archive.
            Ok(_) => None,
        };
        let is_expected = facts.pairing == Pairing::Paired && !facts.is_elsewhere();
        let recent = self
            .last
            .as_ref()
            .filter(|comparison| comparison.applies_to(&facts, clock.boot()));
        if depth == Depth::Routine && (is_expected || recent.is_some()) {
            facts.contents = recent.and_then(|comparison| comparison.contents);
            facts.continuity = Continuity::Continues;
        } else if facts.outage.is_none() && facts.pairing != Pairing::Foreign {
            let comparing = Box::pin(self.compare(&view, depth, &mut facts));
            match clock.timeout(REPLAY_LIMIT, comparing).await {
                Ok(Err(ArchiveError::Log(error))) => return Err(error),
                Ok(Err(error)) => tracing::debug!(%error, "cannot read the archive"),
                Ok(Ok(())) => {
                    self.last = Some(Comparison::after(self.last.as_ref(), &facts, clock.boot()))
                }
                Err(elapsed) => tracing::debug!(%elapsed, "cannot read the archive"),
            }
        }
        if facts.continuity == Continuity::Unknown
            && let Some(reason) = noted_divergence(self.database, &view.state).await?
        {
            facts.continuity = Continuity::Diverges(reason);
        }
        let depth = if is_expected { depth } else { Depth::Replay };
        self.read_tables(depth, &mut facts).await?;
        Ok(Some(facts))
    }

    async fn read_files(&mut self, view: &View, facts: &mut Facts) -> Result<(), StorageError> {
        // A directory that has taken the store's place is only judged here; a node adopts it elsewhere.
        if let Some(replacement) = self.store.replacement().await? {
            let pairing = Pairing::of(&view.state, StoreId::read(&replacement).await?.as_ref());
            if pairing.refusal().is_some() {
                facts.pairing = pairing;
            }
        }
        let location = self.store.identity().await?;
        let id = StoreId::read(self.store).await?;
        let expected = StoreId::expected(&view.state);
        let presence = Presence::read(self.store, id.as_ref().unwrap_or(&expected)).await?;
        (facts.recorded, _) = Record::lookup(&view.state, &location);
        facts.pairing = Pairing::of(&view.state, id.as_ref());
        facts.sighting = self.follow(presence, &facts.asker);
        Ok(())
    }

    /// Ages the presence file by this process's own clock, from the first look on.
    fn follow(&mut self, presence: Option<Presence>, asker: &Asker) -> Option<Sighting> {
        let clock = self.store.clock();
        let earlier = self.sighting.take();
        let presence = presence?;
        let stated = elapsed(presence.at, clock.unix().0);
        let age = match (&earlier, asker) {
            (Some(_), _) => Duration::ZERO,
            // A node always watches for one refresh: a clock may be wrong, or the store just back.
            (None, Asker::Node(_)) => stated.min(EXPIRY.saturating_sub(OVERDUE)),
            (None, Asker::Command | Asker::Confirmation) => stated.min(self.credited_age),
        };
        let has_changed = earlier.is_some();
        let unchanged = earlier.filter(|(sighting, _)| sighting.presence == presence);
        let first = unchanged.unwrap_or((
            Sighting {
                presence,
                age,
                has_changed,
            },
            clock.boot(),
        ));
        let (first, at) = self.sighting.insert(first);
        Some(Sighting {
            age: first.age + clock.boot().since(*at),
            ..first.clone()
        })
    }

    /// Takes note of the observer's own write.
    pub fn wrote(&mut self, presence: Presence) {
        let sighting = Sighting {
            presence,
            age: Duration::ZERO,
            has_changed: true,
        };
        self.sighting = Some((sighting, self.store.clock().boot()));
    }

    async fn read_tables(&mut self, depth: Depth, facts: &mut Facts) -> Result<(), LogError> {
        let leases = self.database.leases().await?;
        facts.leases = LeaseProgress::of(&leases);
        if depth != Depth::Routine || needs_peers(facts) {
            facts.peers = Some(self.database.peers().await?);
        }
        let author = facts
            .sighting
            .as_ref()
            .map(|sighting| sighting.presence.started);
        let pulse = Pulse::of(&leases, facts.peers(), author);
        facts.occupancy = pulse.since(*self.first_pulse.get_or_insert(pulse));
        Ok(())
    }

    async fn compare(
        &mut self,
        view: &View,
        depth: Depth,
        facts: &mut Facts,
    ) -> Result<(), ArchiveError> {
        let (store, state) = (self.store, &view.state);
        let archive = self.archive(view, depth).await?;
        let Archive {
            head,
            last_backup: last,
            ..
        } = self.archive.insert(archive);
        facts.continuity = head
            .refusal(state)
            .map_or(Continuity::Continues, Continuity::Diverges);
        let is_unremarkable = facts.continuity == Continuity::Continues && !head.chains.is_empty();
        let needs_contents = match facts.pairing {
            _ if facts.is_elsewhere() || matches!(facts.asker, Asker::Confirmation) => true,
            Pairing::Unassigned => depth != Depth::Listing || !is_unremarkable,
            pairing => pairing == Pairing::Missing,
        };
        if !needs_contents {
            return Ok(());
        }
        let last = match last {
            Some(known) => known,
            unknown => unknown.insert(last_backup(store, &head.chains).await?),
        };
        let contents = Contents::of(store, state, &head.chains, last).await?;
        let may_be_read_only = facts.pairing == Pairing::Unassigned && !facts.is_elsewhere();
        // Trying a bucket takes a write, which a command that only reads must not send.
        let may_try = !matches!(facts.asker, Asker::Command) || store.uri().directory().is_some();
        if contents.missing_backups > 0
            && !contents.lacks_everything()
            && may_be_read_only
            && may_try
        {
            self.is_writable = self.is_writable || accepts_files(store).await?;
        }
        if facts.is_elsewhere() {
            facts.has_original = has_original(store, state).await;
        }
        (facts.contents, facts.is_writable) = (Some(contents), self.is_writable);
        Ok(())
    }

    /// The last comparison if it still holds, or else a new one.
    async fn archive(&mut self, view: &View, depth: Depth) -> Result<Archive, ArchiveError> {
        if let Some(mut known) = self.archive.take()
            && (known.index == view.index || known.head.refusal(&view.state).is_none())
            && known.head.is_unchanged(self.store).await?
        {
            return Ok(known);
        }
        let head = match depth {
            Depth::Listing => Head::of_listing(self.store, self.database).await?,
            Depth::Routine | Depth::Replay => Head::read(self.store, self.database).await?,
        };
        Ok(Archive {
            head,
            index: view.index,
            last_backup: None,
        })
    }

    /// The archive as it was last compared with the database.
    pub(super) fn into_head(self) -> Option<Head> {
        self.archive.map(|archive| archive.head)
    }

    /// Notes beside the log whether the database lacks archived rows.
    pub async fn save_note(&mut self, log: &Log) {
        if let Some(archive) = &mut self.archive {
            archive.head.save_note(log).await;
        }
    }

    /// Forgets what was seen of the database, which has lost rows.
    pub fn forget_database(&mut self) {
        (self.archive, self.first_pulse) = (None, None);
    }
}

/// Heartbeats can be large, so a node skips them while its own cluster keeps the presence file current.
fn needs_peers(facts: &Facts) -> bool {
    let (Some(node), Some(Sighting { presence, age, .. })) = (facts.node(), &facts.sighting) else {
        return true;
    };
    let is_own = presence.phase == Phase::Running && presence.is_at(&facts.addresses);
    !is_own || (!node.leads && *age >= REFRESH)
}

/// Why the database does not continue its store's archive, according to its own notes.
pub(super) async fn noted_divergence(
    database: &dyn Database,
    state: &State,
) -> Result<Option<String>, LogError> {
    for location in Record::read(state).unwrap_or_default().locations {
        if let Some(reason) = Head::noted_refusal(database, state, location).await? {
            return Ok(Some(reason));
        }
    }
    Ok(None)
}

/// A recent dump has the rows of running nodes, so a confirmation waits to see them write.
fn needs_another_look(facts: &Facts) -> bool {
    let is_confirmation = matches!(facts.asker, Asker::Confirmation) && !facts.is_pending;
    judge(facts).is_open() || (is_confirmation && facts.occupancy == Occupancy::Apparent)
}

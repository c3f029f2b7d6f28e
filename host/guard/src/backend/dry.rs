//! The dry-run backend. Commands change a scratch copy of the state; deletes are only
//! recorded.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_app_db::Database;
use aedile_backup::catalog::Catalog;
use aedile_clock::{SharedClock, UnixMillis};
use aedile_control::model::error::chain;
use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_control::model::orphan::{Orphan, is_note};
use aedile_control::model::plan::{PlannedClean, PlannedCommand, PlannedDelete, PlannedExpiry};
use aedile_control::model::report::operation_name;
use aedile_log::{Answer, View};
use aedile_outbound::TestSecrets;
use aedile_outbound::http::Responses;
use aedile_state::{Changes, Command, ObjectId, Operation, Rejection, State, StreamId, Value};
use aedile_storage::{DeleteCheck, DeleteOutcome, Store, Stored, object_key};
use async_trait::async_trait;

use super::effect::Overlay;
use super::{
    Answers, Backend, BackendError, DeleteCandidate, Effect, Evidence, Mode, Simulated,
    SimulatedStream,
};
use crate::backend::{ClockJump, DatabaseTime};

/// Maximum concurrent HEAD requests.
const READ_CONCURRENCY: usize = 16;
/// Objects looked up per check of a simulated delete.
const LOOKUP_BATCH: usize = 1000;

/// The effects that a dry run has recorded.
#[derive(Debug, Default)]
pub struct Effects {
    /// The objects that would be deleted.
    pub deletes: Vec<PlannedDelete>,
    /// The marks that would leave the queue.
    pub cleans: Vec<PlannedClean>,
    /// The reservations that would expire.
    pub expires: Vec<PlannedExpiry>,
    /// The other commands and requests.
    pub commands: Vec<PlannedCommand>,
    /// The raw commands, excluding orphan age records.
    pub proposed: Vec<Command>,
    /// The keys that were put, even with the value that they had.
    put_keys: BTreeSet<String>,
    /// The identity of each [`Effect`]. They are also listed in `commands`.
    pub external: Vec<String>,
    /// By plugin.
    pub answers: BTreeMap<String, Answers>,
    /// The requests of a plugin test that had no scripted response.
    pub unscripted: BTreeSet<String>,
}

/// The simulated state of a dry run.
#[derive(Clone, Debug, Default)]
pub struct World {
    /// The state, with the dry run's commands applied.
    pub view: Arc<View>,
    /// Objects whose deletion was simulated. They read as absent.
    pub gone: HashSet<ObjectId>,
    /// What it has done to resources outside the log.
    pub overlay: Overlay,
    /// The streams to which it has appended.
    pub streams: BTreeMap<StreamId, SimulatedStream>,
    /// The names of the streams that the dry run has created, including deleted ones.
    pub created: BTreeMap<StreamId, String>,
    /// The scripted HTTP responses of a plugin test.
    pub responses: Option<Responses>,
}

/// The scratch databases of a plugin test, which it writes to for real.
#[derive(Debug)]
pub struct TestDatabases {
    /// The databases, by the name that the plugin uses.
    pub by_name: BTreeMap<String, Database>,
    /// Takes the place of the cluster's id, so that a test never finds another's keys.
    pub cluster: String,
}

#[derive(Debug)]
struct Scratch {
    world: World,
    effects: Effects,
    /// A later view of the real database, read to explain absent objects.
    later: Option<Arc<View>>,
    /// Live objects that the store was seen to lack.
    absent: HashSet<ObjectId>,
    /// How many of them had been seen when `later` was read.
    explained: usize,
}

/// A scratch copy of the state, with read-only access to the store.
#[derive(Debug)]
pub struct Dry {
    scratch: Mutex<Scratch>,
    store: Store,
    clock: SharedClock,
    now: UnixMillis,
    jump: Option<ClockJump>,
    catalog: Option<Arc<dyn Catalog>>,
    databases: Option<Arc<TestDatabases>>,
    secrets: TestSecrets,
}

impl Dry {
    /// A dry run on `view`, whose ticks all have the time `now`.
    pub fn new(view: View, now: UnixMillis, store: Store, clock: SharedClock) -> Self {
        let world = World {
            view: Arc::new(view),
            ..World::default()
        };
        Self::of(world, now, store, clock)
    }

    /// Continues from the state of another dry run.
    pub fn of(world: World, now: UnixMillis, store: Store, clock: SharedClock) -> Self {
        Self {
            scratch: Mutex::new(Scratch {
                world,
                effects: Effects::default(),
                later: None,
                absent: HashSet::new(),
                explained: 0,
            }),
            store,
            clock,
            now,
            jump: None,
            catalog: None,
            databases: None,
            secrets: TestSecrets::default(),
        }
    }

    /// Compare what the store shows with this database, which goes on changing.
    pub fn with_catalog(mut self, catalog: Option<Arc<dyn Catalog>>) -> Self {
        self.catalog = catalog;
        self
    }

    /// Pause age-based decisions as a node would after this jump.
    pub fn with_clock_jump(mut self, jump: Option<ClockJump>) -> Self {
        self.jump = jump;
        self
    }

    /// Execute SQL on these databases.
    pub fn with_databases(mut self, databases: Option<Arc<TestDatabases>>) -> Self {
        self.databases = databases;
        self
    }

    /// The scratch databases of a plugin test.
    pub fn databases(&self) -> Option<&TestDatabases> {
        self.databases.as_deref()
    }

    /// Return these values instead of stand-ins.
    pub fn with_secrets(mut self, secrets: TestSecrets) -> Self {
        self.secrets = secrets;
        self
    }

    /// The scripted secrets of a plugin test.
    pub fn secrets(&self) -> &TestSecrets {
        &self.secrets
    }

    fn scratch(&self) -> MutexGuard<'_, Scratch> {
        self.scratch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current simulated state.
    pub fn world(&self) -> World {
        self.scratch().world.clone()
    }

    /// Reads or changes the simulated state.
    pub fn with_world<T>(&self, change: impl FnOnce(&mut World) -> T) -> T {
        change(&mut self.scratch().world)
    }

    /// Whether this is a plugin test, which has no cluster behind it.
    pub fn is_test(&self) -> bool {
        self.catalog.is_none()
    }

    /// Changes what is known about a plugin's answers.
    pub fn note_answers(&self, plugin: &str, change: impl FnOnce(&mut Answers)) {
        let answers = &mut self.scratch().effects.answers;
        change(answers.entry(plugin.to_owned()).or_default());
    }

    /// Notes that the answer to the last effect, about `subject`, was invented.
    pub fn note_invented(&self, plugin: &str, gap: NotExercised, subject: u64) {
        let effects = &mut self.scratch().effects;
        let answers = effects.answers.entry(plugin.to_owned()).or_default();
        answers.invent(gap, subject, &mut effects.commands);
    }

    /// Records a call to an outside service.
    pub fn note_call(
        &self,
        plugin: &str,
        effect: Option<Effect>,
        evidence: Evidence,
    ) -> Result<(), BackendError> {
        if let Some(effect) = effect {
            let _simulated = self.begin(plugin, effect)?;
        }
        let effects = &mut self.scratch().effects;
        let answers = effects.answers.entry(plugin.to_owned()).or_default();
        answers.add(evidence, &mut effects.commands);
        Ok(())
    }

    /// Whether a plugin has been given an invented answer.
    pub fn has_invented(&self, plugin: &str) -> bool {
        let answers = &self.scratch().effects.answers;
        answers.get(plugin).is_some_and(Answers::has_invented)
    }

    /// See [`Answers::unseen`].
    pub fn unseen(&self, plugin: &str, is_builtin: bool) -> Vec<DataSource> {
        let answers = &self.scratch().effects.answers;
        let answers = answers.get(plugin);
        answers.map_or_else(Vec::new, |answers| answers.unseen(is_builtin))
    }

    /// Notes a request that had no scripted response.
    pub fn note_unscripted(&self, request: String) {
        self.scratch().effects.unscripted.insert(request);
    }

    /// The value of a key, if the dry run itself has put it there.
    pub fn written_value(&self, key: &str) -> Option<Vec<u8>> {
        let scratch = self.scratch();
        if !scratch.effects.put_keys.contains(key) {
            return None;
        }
        scratch.world.view.state.kv_get(key).map(<[u8]>::to_vec)
    }

    /// Takes the recorded effects.
    pub fn take_effects(&self) -> Effects {
        std::mem::take(&mut self.scratch().effects)
    }
}

impl Effects {
    /// Records a command that changed the scratch state.
    fn command(&mut self, plugin: &str, before: &State, command: &Command) {
        if !is_note(command) {
            self.proposed.push(command.clone());
        }
        match command {
            Command::ExpirePreparedObjects { now_ms } => {
                self.expires.extend(
                    before
                        .lapsed(*now_ms)
                        .map(|(deadline, id)| PlannedExpiry { id: id.0, deadline }),
                );
            }
            Command::CleanDestroyedObjects { objects } => {
                self.cleans.extend(objects.iter().filter_map(|&id| {
                    let (_, operation) = before.mark(id)?;
                    Some(PlannedClean {
                        id: id.0,
                        operation: operation_name(operation).to_owned(),
                    })
                }));
            }
            // A plan lists the orphans themselves.
            note if is_note(note) => {}
            other => self.commands.push(PlannedCommand {
                plugin: plugin.to_owned(),
                command: other.name().to_owned(),
                detail: describe(other),
            }),
        }
    }
}

#[async_trait]
impl Backend for Dry {
    fn authority(&self) -> Option<Duration> {
        Some(Duration::from_secs(3600))
    }

    fn latest(&self) -> Arc<View> {
        self.scratch().world.view.clone()
    }

    async fn fresh(&self) -> Result<Arc<View>, BackendError> {
        let absent = self.scratch().absent.len();
        if let Some(catalog) = &self.catalog
            && absent > self.scratch().explained
        {
            let later = catalog.current().await;
            let later = later.map_err(|error| BackendError::Unavailable(chain(&error)))?;
            let mut scratch = self.scratch();
            scratch.later = Some(later);
            scratch.explained = absent;
        }
        Ok(self.latest())
    }

    fn catalog(&self) -> Option<Arc<dyn Catalog>> {
        self.catalog.clone()
    }

    async fn time(&self) -> Result<DatabaseTime, BackendError> {
        Ok(DatabaseTime {
            now: self.now,
            jump: self.jump,
        })
    }

    async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        let mut scratch = self.scratch();
        let mut state = scratch.world.view.state.clone();
        let mut answers = Vec::with_capacity(commands.len());
        for command in &commands {
            if let Command::PutKv { key, .. } = command {
                scratch.effects.put_keys.insert(key.clone());
            }
            let before = state.clone();
            answers.push(match state.apply(command) {
                Ok(applied) if applied.changes == Changes::None => Answer::Redundant(applied.value),
                Ok(applied) => {
                    scratch.effects.command(plugin, &before, command);
                    Answer::Applied(applied)
                }
                Err(Rejection::Redundant) => Answer::Redundant(Value::Unit),
                Err(rejection) => Answer::Rejected(rejection),
            });
        }
        let index = scratch.world.view.index + 1;
        scratch.world.view = Arc::new(View { index, state });
        Ok(answers)
    }

    async fn delete(
        &self,
        plugin: &str,
        objects: &[DeleteCandidate],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        let mut looks = Vec::with_capacity(objects.len());
        for batch in objects.chunks(LOOKUP_BATCH) {
            let mut ids: Vec<u64> = batch.iter().map(|selected| selected.id.0).collect();
            // A dry run has no progress that a crash could lose.
            let Some(approved) = check.approve(&ids, false).await else {
                break;
            };
            let approved: HashSet<u64> = approved.into_iter().collect();
            ids.retain(|id| approved.contains(id));
            let found = self.store.head_many(&ids, READ_CONCURRENCY).await;
            let selected = batch
                .iter()
                .filter(|selected| approved.contains(&selected.id.0));
            looks.extend(selected.zip(found));
        }
        let mut scratch = self.scratch();
        let mut outcomes = Vec::with_capacity(objects.len());
        for (selected, (_, look)) in looks {
            let id = selected.id;
            let bytes = match look {
                Ok(stored) if !scratch.world.gone.contains(&id) => stored.map(|stored| stored.size),
                Ok(_) => None,
                Err(error) => {
                    outcomes.push((id, DeleteOutcome::Retry(error.to_string())));
                    continue;
                }
            };
            outcomes.push((
                id,
                match bytes {
                    Some(_) => DeleteOutcome::Deleted,
                    None => DeleteOutcome::Absent,
                },
            ));
            scratch.world.gone.insert(id);
            scratch.effects.deletes.push(PlannedDelete {
                id: id.0,
                key: object_key(id.0),
                bytes,
                operation: operation_name(selected.operation).to_owned(),
                part_of: selected.part_of.map(|of| of.0),
                reason: reason(selected, bytes.is_some()),
                plugin: plugin.to_owned(),
            });
        }
        outcomes
    }

    async fn delete_orphans(
        &self,
        plugin: &str,
        orphans: &[Orphan],
        _: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        let mut scratch = self.scratch();
        let mut outcomes = Vec::with_capacity(orphans.len());
        for orphan in orphans {
            scratch.world.gone.insert(orphan.id);
            scratch.effects.deletes.push(PlannedDelete {
                id: orphan.id.0,
                key: object_key(orphan.id.0),
                bytes: Some(orphan.size),
                operation: "orphan".to_owned(),
                part_of: None,
                reason: format!(
                    "not in the catalog or linked by a composite; orphaned for {}",
                    humantime::format_duration(Duration::from_secs(orphan.age.counted.as_secs()))
                ),
                plugin: plugin.to_owned(),
            });
            outcomes.push((orphan.id, DeleteOutcome::Deleted));
        }
        outcomes
    }

    fn begin(&self, plugin: &str, effect: Effect) -> Result<Mode, BackendError> {
        let mut scratch = self.scratch();
        scratch.world.overlay.apply(&effect)?;
        scratch.effects.external.push(effect.identity());
        scratch.effects.commands.push(PlannedCommand {
            plugin: plugin.to_owned(),
            command: effect.command.to_owned(),
            detail: effect.detail,
        });
        Ok(Mode::Simulated)
    }

    fn simulated(&self, resource: &str) -> Option<Simulated> {
        self.scratch()
            .world
            .overlay
            .resources
            .get(resource)
            .cloned()
    }

    fn simulated_under(&self, prefix: &str) -> Vec<(String, Simulated)> {
        let scratch = self.scratch();
        let from = scratch.world.overlay.resources.range(prefix.to_owned()..);
        from.take_while(|(resource, _)| resource.starts_with(prefix))
            .map(|(resource, state)| (resource.clone(), state.clone()))
            .collect()
    }

    fn gone(&self, id: ObjectId) -> bool {
        self.scratch().world.gone.contains(&id)
    }

    fn dry(&self) -> Option<&Dry> {
        Some(self)
    }

    /// As in a live run, the answer is up to date from the next tick on: reading the
    /// database again for each absent object would replay the log each time.
    fn destroyed_since(&self, id: ObjectId) -> Option<Stored> {
        let mut scratch = self.scratch();
        let object = scratch.world.view.state.object(id)?;
        let later = scratch.later.as_ref();
        if later.is_none_or(|later| later.state.is_live(id)) {
            scratch.absent.insert(id);
            return None;
        }
        Some(Stored {
            key: object_key(id.0),
            id: Some(id.0),
            size: object.size,
            modified: UnixMillis(object.committed_ms),
        })
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn clock(&self) -> &SharedClock {
        &self.clock
    }
}

/// Explains why an object can be deleted.
fn reason(selected: &DeleteCandidate, there: bool) -> String {
    let named = match selected.part_of {
        Some(of) if selected.operation == Operation::Delete => {
            format!(
                "leaked part of the destroyed composite {of}, whose records are trimmed or deleted"
            )
        }
        Some(of) => format!("part of the composite {of}, which is deleted with its parts"),
        None => "marked destroyed".to_owned(),
    };
    let state = if there {
        "not live, not reserved, not linked by another object"
    } else {
        "its bytes are already gone"
    };
    format!("{named}; {state}")
}

/// Summarises a command for display.
fn describe(command: &Command) -> String {
    match command {
        Command::PutKv { key, value } | Command::PutKvIfAbsent { key, value } => {
            format!("{key} ({} bytes)", value.len())
        }
        Command::DeleteKv { key } => key.clone(),
        Command::TrimStream {
            stream,
            new_start_offset,
            ..
        } => format!("stream {stream} from offset {new_start_offset}"),
        Command::DeleteStream { stream, .. } => format!("stream {stream}"),
        Command::CompactStreamObject { request, .. } => {
            format!(
                "stream {}, {} objects",
                request.stream,
                request.sources.len()
            )
        }
        Command::TransferStream { stream, from, to } => {
            format!("stream {stream} from node {from} to node {to}")
        }
        other => format!("{other:?}"),
    }
}

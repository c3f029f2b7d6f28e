//! Aborts incomplete multipart uploads and purges noncurrent versions.
//!
//! A plugin only names candidates. Each is listed again and judged against a caught-up view
//! immediately before its request, so no state is carried from a scan to a removal.

mod scan;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::Reclaimed;
use aedile_control::hold::Holds;
use aedile_guard::backend::{Backend, BackendError, Effect, Mode};
use aedile_guard::{Action, Item, READ_CONCURRENCY};
use aedile_storage::{DeleteOutcome, Leftover, LeftoverKind, StorageError};
use futures_util::future::{join_all, try_join_all};

use self::scan::{Cursor, Scope};
use super::orphans::OrphanSweeper;
use crate::Gc;
use crate::guard::leftover::{Observed, Retained, Rules, data_object};

/// How long a call keeps starting removals, so that a low delete rate cannot time out a tick.
const CALL_BUDGET: Duration = Duration::from_secs(4);

/// Why a scan or a removal failed as a whole.
#[derive(Debug)]
pub enum LeftoverError {
    /// The term has ended, or the log has failed.
    Backend(BackendError),
    /// The store has failed.
    Storage(StorageError),
    /// The node has no grace period for versions.
    NoGrace,
    /// The cursor is not one that a scan has returned.
    BadCursor,
}

impl From<BackendError> for LeftoverError {
    fn from(error: BackendError) -> Self {
        Self::Backend(error)
    }
}

impl From<StorageError> for LeftoverError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// An entry of a scan.
#[derive(Debug)]
pub struct Scanned {
    /// The upload or version.
    pub entry: Leftover,
    /// The start of its grace period.
    pub since: UnixMillis,
    /// Why it may not be removed.
    pub retained: Option<String>,
}

/// The key, and the upload or version id, that a plugin asks to remove.
pub type Candidate = (String, String);

/// The name of a removal in plans and in the run history.
pub fn command_name(kind: LeftoverKind) -> &'static str {
    match kind {
        LeftoverKind::Upload => "AbortUpload",
        LeftoverKind::Version => "PurgeVersion",
    }
}

fn describe(entry: &Leftover) -> String {
    let Leftover { key, id, size, .. } = entry;
    match entry.kind {
        LeftoverKind::Upload => format!("{key} (upload {id})"),
        LeftoverKind::Version if entry.delete_marker => format!("{key} (delete marker {id})"),
        LeftoverKind::Version => format!("{key} (version {id}, {size} bytes)"),
    }
}

/// Names all of a key's entries of this kind, for a dry run that cannot recognise them by id.
fn describe_all(entry: &Leftover) -> String {
    format!("{} (every {:?})", entry.key, entry.kind)
}

/// What removing an entry frees. A listing does not give the size of an upload.
fn freed(entry: &Leftover) -> Reclaimed {
    match entry.kind {
        LeftoverKind::Upload => Reclaimed::object(None),
        LeftoverKind::Version if entry.delete_marker => Reclaimed::default(),
        LeftoverKind::Version => Reclaimed {
            purged_objects: data_object(&entry.key).is_some().into(),
            ..Reclaimed::object(Some(entry.size))
        },
    }
}

/// One plugin call on the uploads or the versions of the store.
#[derive(Debug)]
pub struct Leftovers<'a, B> {
    gc: &'a Gc<B>,
    orphans: &'a OrphanSweeper,
    kind: LeftoverKind,
    grace: Duration,
}

/// The progress of a removal call.
#[derive(Default)]
struct Removal {
    answers: Vec<Item>,
    /// The entries for which a request was sent.
    sent: HashSet<String>,
    reclaimed: Reclaimed,
    denial: Option<String>,
    /// A failure that ends the call.
    failure: Option<LeftoverError>,
}

impl Removal {
    fn answer(&mut self, outcome: DeleteOutcome) -> Item {
        let reason = match outcome {
            DeleteOutcome::Deleted => return Item::Applied,
            DeleteOutcome::Absent => return Item::Redundant,
            DeleteOutcome::NotSent => return Item::Unknown,
            DeleteOutcome::Denied(reason) => {
                return Item::Rejected(self.denial.insert(reason).clone());
            }
            DeleteOutcome::Throttled => "the store is throttling requests".to_owned(),
            DeleteOutcome::Retry(reason) => reason,
        };
        self.failure = Some(BackendError::Unavailable(reason).into());
        Item::Unknown
    }
}

impl<'a, B: Backend> Leftovers<'a, B> {
    /// Checks that the store and the node's settings allow work on this kind.
    pub async fn open(
        gc: &'a Gc<B>,
        orphans: &'a OrphanSweeper,
        kind: LeftoverKind,
    ) -> Result<Self, LeftoverError> {
        gc.guards.authority()?;
        let grace = match kind {
            LeftoverKind::Upload => gc.options.upload_grace,
            LeftoverKind::Version => {
                gc.guards
                    .until_term_ends(gc.guards.backend.store().require_versioning())
                    .await??;
                // Without the nodes' settings, a dry run reports the most that could be purged.
                let assumed = gc.guards.assumptions.is_configured && gc.guards.backend.is_dry_run();
                match gc.options.version_grace {
                    Some(grace) => grace,
                    None if assumed => Duration::ZERO,
                    None => return Err(LeftoverError::NoGrace),
                }
            }
        };
        Ok(Self {
            gc,
            orphans,
            kind,
            grace,
        })
    }

    fn scope(&self) -> Scope {
        let kind = self.kind;
        let grace = self.gc.options.wal_version_grace;
        let wal = kind == LeftoverKind::Version && grace.is_some();
        Scope { kind, wal }
    }

    /// Returns one page and the cursor of the next.
    pub async fn scan(
        &self,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Scanned>, Option<String>), LeftoverError> {
        let backend = &self.gc.guards.backend;
        let cursor = cursor.map(Cursor::parse).transpose()?;
        let page = scan::page(backend.store(), self.scope(), cursor, limit);
        let (mut found, next) = self.gc.guards.until_term_ends(page).await??;
        found.retain(|Observed { entry, .. }| {
            !backend.is_removed(&describe(entry)) && !backend.is_removed(&describe_all(entry))
        });
        let next = next.as_ref().map(Cursor::encode);
        if found.is_empty() {
            return Ok((Vec::new(), next));
        }
        self.read_marked_composites().await?;
        let scanned = self.judge_each(found, |rules, observed| Scanned {
            retained: rules
                .judge(&observed)
                .err()
                .map(|reason| reason.to_string()),
            since: observed.since.unwrap_or(observed.store_time),
            entry: observed.entry,
        });
        Ok((scanned.await?, next))
    }

    /// Removes the eligible candidates. Answers are in input order, and [`Item::Unknown`] for
    /// those that the call did not reach. It fails only if no removal was confirmed.
    pub async fn remove(
        &self,
        plugin: &str,
        candidates: &[Candidate],
    ) -> Result<Vec<Item>, LeftoverError> {
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        let gc = self.gc;
        let backend = &self.gc.guards.backend;
        let view = backend.fresh().await?;
        gc.guards
            .require(Action::InspectUnmarked, &view.state)
            .await?;
        self.read_marked_composites().await?;
        let deadline = gc.guards.boot() + CALL_BUDGET;
        let mut removal = Removal::default();
        while removal.failure.is_none() {
            let rest = &candidates[removal.answers.len()..];
            let Some(count) = self
                .admit(rest.len(), deadline.since(gc.guards.boot()))
                .await?
            else {
                break;
            };
            if let Err(error) = self
                .remove_batch(plugin, &rest[..count], &mut removal)
                .await
            {
                removal.failure = Some(error);
            }
        }
        gc.account_unmarked(plugin, removal.reclaimed).await;
        if !removal.answers.contains(&Item::Applied) {
            if let Some(error) = removal.failure {
                return Err(error);
            }
            if let Some(reason) = removal.denial {
                let place = backend.store().place();
                return Err(StorageError::Denied { place, reason }.into());
            }
        }
        removal.answers.resize(candidates.len(), Item::Unknown);
        Ok(removal.answers)
    }

    /// Waits for the delete rate. Returns the size of the next batch, or `None` when the
    /// candidates or the time have run out.
    async fn admit(&self, remaining: usize, time: Duration) -> Result<Option<usize>, BackendError> {
        let backend = &self.gc.guards.backend;
        let wanted = if time.is_zero() { 0 } else { remaining };
        match NonZeroUsize::new(wanted.min(READ_CONCURRENCY)) {
            Some(wanted) if !backend.is_dry_run() => {
                let admitted = backend
                    .clock()
                    .timeout(time, backend.store().admit_removals(wanted));
                Ok(self.gc.guards.until_term_ends(admitted).await?.ok())
            }
            wanted => Ok(wanted.map(NonZeroUsize::get)),
        }
    }

    /// Rechecks a batch, then sends all its requests at once.
    async fn remove_batch(
        &self,
        plugin: &str,
        batch: &[Candidate],
        removal: &mut Removal,
    ) -> Result<(), LeftoverError> {
        let backend = &self.gc.guards.backend;
        let lookups = try_join_all(batch.iter().map(|candidate| self.look_up(candidate)));
        let found = self.gc.guards.until_term_ends(lookups).await??;
        // The store can be slow, so the view comes last: a late commit or hold still counts.
        let verdicts = self.judge_each(found, |rules, observed| -> Result<Observed, Item> {
            let observed = observed?;
            rules
                .judge(&observed)
                .map_err(|reason| Item::Rejected(reason.to_string()))?;
            Ok(observed)
        });
        let gate = || backend.authority();
        let mut answers = Vec::new();
        let mut requests = Vec::new();
        for verdict in verdicts.await? {
            answers.push(match verdict {
                Err(answer) => answer,
                Ok(found) if !removal.sent.insert(describe(&found.entry)) => Item::Redundant,
                Ok(Observed {
                    entry, is_alias, ..
                }) => {
                    let name = if is_alias { describe_all } else { describe }(&entry);
                    let effect = Effect::new(command_name(self.kind), describe(&entry));
                    if backend.begin(plugin, effect.removes(name))? == Mode::Live {
                        let index = answers.len();
                        let gate = &gate;
                        requests.push(async move {
                            let outcome = backend.store().remove_leftover(&entry, gate).await;
                            (index, freed(&entry), outcome)
                        });
                    } else {
                        removal.reclaimed += freed(&entry);
                    }
                    Item::Applied
                }
            });
        }
        for (index, freed, outcome) in join_all(requests).await {
            answers[index] = removal.answer(outcome);
            backend.count(plugin, command_name(self.kind), answers[index].label());
            if answers[index] == Item::Applied {
                removal.reclaimed += freed;
                self.gc
                    .guards
                    .applied_commands
                    .fetch_add(1, Ordering::Relaxed);
            }
        }
        removal.answers.append(&mut answers);
        Ok(())
    }

    /// Finds a candidate in the store. The inner error is its answer if there is none to judge.
    async fn look_up(
        &self,
        (key, id): &Candidate,
    ) -> Result<Result<Observed, Item>, LeftoverError> {
        let backend = &self.gc.guards.backend;
        if !self.scope().covers(key) {
            return Ok(Err(Item::Rejected(Retained::NotData.to_string())));
        }
        let history = scan::history(backend.store(), self.kind, key).await?;
        let is_listed = history.iter().any(|observed| observed.entry.id == *id);
        if !is_listed && self.kind == LeftoverKind::Upload && !history.is_empty() {
            let again = scan::history(backend.store(), self.kind, key).await?;
            return Ok(scan::resolve_alias(id, &history, again).ok_or(Item::Redundant));
        }
        Ok(history
            .into_iter()
            .filter(|observed| {
                observed.entry.id == *id && !backend.is_removed(&describe(&observed.entry))
            })
            // If a service lists an id twice, a current entry must win.
            .max_by_key(|observed| (observed.entry.current, observed.since))
            .ok_or(Item::Redundant))
    }

    /// Loads the links of marked composites, which keep their parts' versions.
    async fn read_marked_composites(&self) -> Result<(), BackendError> {
        if self.kind == LeftoverKind::Version {
            self.orphans.known_composites(self.gc).await?;
        }
        Ok(())
    }

    /// Maps `items` with the rules of a caught-up view. Fails after a database clock jump.
    async fn judge_each<T, U>(
        &self,
        items: Vec<T>,
        judge: impl Fn(&Rules<'_>, T) -> U,
    ) -> Result<Vec<U>, BackendError> {
        let database_time = self.gc.guards.backend.now().await?;
        let (linked, view) = match self.kind {
            LeftoverKind::Upload => (None, self.gc.guards.backend.fresh().await?),
            LeftoverKind::Version => self.gc.final_views().await?,
        };
        let links = self.gc.links.lock();
        let rules = Rules {
            state: &view.state,
            links: &links,
            linked: &linked.as_ref().unwrap_or(&view).state,
            holds: &Holds::of(&view.state),
            database_time,
            delays: self.gc.delays(),
            grace: self.grace,
            wal_grace: self.gc.options.wal_version_grace,
        };
        Ok(items.into_iter().map(|item| judge(&rules, item)).collect())
    }
}

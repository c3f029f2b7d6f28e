//! Applies the store verdict to the deletes of one term.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_backup::admission::address::StoreKnowledge;
use aedile_backup::archive::ArchiveError;
use aedile_clock::{BootInstant, Mutant, mutant, watch};
use aedile_control::model::error::chain;
use aedile_control::model::lock;
use aedile_control::model::store_record::Record;
use aedile_state::{Command, Mode, ObjectId, State};
use tokio::sync::OnceCell;

use super::StoreVerdict;
use super::continuity::Continuity;
use super::evidence::{Inspector, deletable};
use super::verdict::{Evidence, Finding, judge_store};
use crate::backend::{Backend, BackendError};
use crate::{Permit, term};

/// How long a verdict is used before the store is inspected again.
const VALIDITY: Duration = Duration::from_secs(30);

/// The latest verdict of a term.
#[derive(Debug)]
pub struct StoreTrust {
    confirmed: bool,
    continuity: Arc<Continuity>,
    /// Set once the store of a standalone database has been inspected.
    inspected: OnceCell<()>,
    /// What a standalone node knows about its store, across terms.
    knowledge: Option<watch::Receiver<StoreKnowledge>>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// When the verdict was reached; `None` if there is none to reuse.
    reached: Option<BootInstant>,
    refusal: Option<String>,
    /// The store's location, from its verification until a refusal.
    verified: Option<String>,
    /// Unissued ids from the last full listing.
    suspects: Vec<ObjectId>,
}

/// An archive that cannot be read is no evidence against the database.
fn accept_unreadable_archive(compared: Result<(), ArchiveError>) -> Result<(), BackendError> {
    match compared {
        Ok(()) => {}
        Err(ArchiveError::Log(error)) => return Err(BackendError::Unavailable(chain(&error))),
        Err(error) => tracing::debug!(%error, "verifying the store without its archive"),
    }
    Ok(())
}

impl StoreTrust {
    /// `confirmed` is `--confirm-empty-store`.
    pub fn new(confirmed: bool) -> Self {
        Self {
            confirmed,
            continuity: Arc::default(),
            inspected: OnceCell::new(),
            knowledge: None,
            inner: Mutex::default(),
        }
    }

    /// Takes account of what the node has found out about the store before and beside this term.
    pub fn following(self, knowledge: watch::Receiver<StoreKnowledge>) -> Self {
        let knowledge = Some(knowledge);
        Self { knowledge, ..self }
    }

    /// What the node's admission has found out about the store.
    pub fn knowledge(&self) -> StoreKnowledge {
        let current = self.knowledge.as_ref().map(|knowledge| *knowledge.borrow());
        current.unwrap_or_default()
    }

    /// Completes once an outage leaves the node with its earlier verdict.
    async fn until_remembered(&self) {
        let is_remembered = |knowledge: &StoreKnowledge| *knowledge == StoreKnowledge::Remembered;
        if let Some(mut knowledge) = self.knowledge.clone()
            && knowledge.wait_for(is_remembered).await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    /// A verdict of its own for a dry run within this term, which shares the replay of the archive.
    pub fn for_dry_run(&self) -> Self {
        Self {
            continuity: self.continuity.clone(),
            ..Self::new(self.confirmed)
        }
    }

    /// The comparison of the database with the archive.
    pub fn continuity(&self) -> &Continuity {
        &self.continuity
    }

    /// Why the latest verdict refused the store, if it did.
    pub fn refusal(&self) -> Option<String> {
        lock(&self.inner).refusal.clone()
    }

    /// Whether deletes may be sent without inspecting the store first.
    pub fn is_verified(&self, now: BootInstant) -> bool {
        self.current(now) == Some(Ok(())) || mutant(Mutant::TrustsAnyStore)
    }

    /// Whether the last inspection reached a verdict about the whole store, expired or not.
    pub fn has_verdict(&self) -> bool {
        lock(&self.inner).reached.is_some()
    }

    /// Probe these ids in every inspection from now on.
    pub fn set_suspects(&self, ids: Vec<ObjectId>) {
        lock(&self.inner).suspects = ids;
    }

    fn current(&self, now: BootInstant) -> Option<Result<(), String>> {
        let inner = lock(&self.inner);
        if now.since(inner.reached?) >= VALIDITY {
            return None;
        }
        Some(inner.refusal.clone().map_or(Ok(()), Err))
    }

    fn update(&self, evidence: &Evidence, now: BootInstant) -> Result<(), String> {
        let verdict = StoreVerdict::of(evidence);
        let mut inner = lock(&self.inner);
        match (verdict.refusal(), &inner.refusal) {
            (Some(reason), None) => {
                tracing::warn!(%reason, "store verification failed; nothing is deleted")
            }
            (None, Some(_)) => tracing::info!("the store is no longer refused"),
            _ => {}
        }
        let finding = judge_store(evidence);
        inner.refusal = verdict.refusal().map(str::to_owned);
        inner.verified = if finding == Finding::Verified {
            Some(evidence.location.clone())
        } else {
            None
        };
        // That finding holds only for the objects that were looked up.
        inner.reached = if finding == Finding::NothingToDelete {
            None
        } else {
            Some(now)
        };
        inner.refusal.clone().map_or(Ok(()), Err)
    }

    async fn inspect_store(
        &self,
        backend: &impl Backend,
        state: &State,
        candidates: &[ObjectId],
    ) -> Result<Evidence, BackendError> {
        term::check_lease(backend)?;
        if self.knowledge() == StoreKnowledge::Unseen {
            let reason = "the store has not answered since this node loaded the database";
            return Err(BackendError::Unavailable(reason.to_owned()));
        }
        let (verified, suspects) = {
            let inner = lock(&self.inner);
            (inner.verified.is_some(), inner.suspects.clone())
        };
        let catalog = backend.catalog();
        let inspector = Inspector {
            store: backend.store(),
            catalog: catalog.as_deref(),
            attested: self.confirmed || verified,
            suspects: &suspects,
            candidates,
        };
        let both =
            futures_util::future::join(inspector.gather(state), self.continuity.refresh(backend));
        let (evidence, compared) = term::until_end(backend, Box::pin(both)).await?;
        let mut evidence = evidence.map_err(|error| BackendError::Unavailable(chain(&error)))?;
        accept_unreadable_archive(compared)?;
        evidence.divergence = self.continuity.refusal(&backend.latest().state);
        Ok(evidence)
    }

    /// Why Aedile's own files may not be written to the store, if they may not. This leaves the
    /// verdict for deletes unchanged.
    pub(crate) async fn refusal_of_writes(
        &self,
        backend: &impl Backend,
        state: &State,
    ) -> Result<Option<String>, BackendError> {
        if let Some(verdict) = self.current(backend.clock().boot()) {
            return Ok(verdict.err());
        }
        let evidence = self.inspect_store(backend, state, &[]).await?;
        Ok(StoreVerdict::of(&evidence).refusal().map(str::to_owned))
    }

    /// Reaches a term's first verdict on a standalone database, where no delete asks for one.
    pub async fn verify_if_standalone(&self, backend: &impl Backend) -> Result<(), BackendError> {
        if Mode::of(&backend.latest().state).pairs_with_store() {
            let inspect = || async { Box::pin(self.is_refused(backend)).await.map(drop) };
            self.inspected.get_or_try_init(inspect).await?;
        }
        Ok(())
    }

    /// Why plugins' files may not be changed, if they may not. A term's first change waits for the
    /// comparison with the archive, because a job on an outdated database would overwrite newer files.
    /// During an outage of the store, the node's own comparison takes its place.
    pub async fn refusal_of_files(
        &self,
        backend: &impl Backend,
    ) -> Result<Option<String>, BackendError> {
        let compare = async {
            self.verify_if_standalone(backend).await?;
            let compared =
                term::until_end(backend, Box::pin(self.continuity.load(backend))).await?;
            accept_unreadable_archive(compared)
        };
        if !backend.is_dry_run() {
            tokio::select! {
                biased;
                () = self.until_remembered() => {}
                compared = compare => compared?,
            }
        }
        Ok(self.known_refusal(&backend.latest().state))
    }

    /// Why the latest verdict or comparison forbids changes, if one does.
    pub fn known_refusal(&self, state: &State) -> Option<String> {
        self.refusal().or_else(|| self.continuity.refusal(state))
    }

    /// Verify the store at the start of a pass; `true` if it is refused.
    pub(crate) async fn is_refused(&self, backend: &impl Backend) -> Result<bool, BackendError> {
        let view = backend.fresh().await?;
        let evidence = self.inspect_store(backend, &view.state, &[]).await?;
        // A pass that has nothing to delete does not need the objects.
        let idle = deletable(&view.state).next().is_none();
        if idle
            && matches!(
                judge_store(&evidence),
                Finding::MostlyMissing | Finding::Pending
            )
        {
            return Ok(false);
        }
        Ok(self.update(&evidence, backend.clock().boot()).is_err())
    }

    /// Inspect a refused store again once the verdict has expired, so that the
    /// refusal also ends when no plugin asks for a delete.
    pub async fn review_refusal(&self, backend: &impl Backend) -> Result<(), BackendError> {
        if self.refusal().is_none() || self.current(backend.clock().boot()).is_some() {
            return Ok(());
        }
        // If the store does not answer, the refusal stands for another period.
        lock(&self.inner).reached = Some(backend.clock().boot());
        let view = backend.latest();
        let evidence = self.inspect_store(backend, &view.state, &[]).await?;
        let _ = self.update(&evidence, backend.clock().boot());
        Ok(())
    }

    /// Verifies the store before `candidates` are deleted.
    pub(crate) async fn verify_for_delete(
        &self,
        backend: &impl Backend,
        state: &State,
        candidates: &[ObjectId],
    ) -> Result<Permit, BackendError> {
        let (verdict, absent) = match self.current(backend.clock().boot()) {
            Some(verdict) => (verdict, Vec::new()),
            None => {
                let evidence = self.inspect_store(backend, state, candidates).await?;
                let verdict = self.update(&evidence, backend.clock().boot());
                (verdict, evidence.marked_absent)
            }
        };
        Ok(match verdict {
            Ok(()) => Permit::Granted {
                absent: absent.into_iter().collect(),
            },
            Err(reason) => Permit::Refused(reason),
        })
    }

    /// Renews a verdict that has expired during a call. Fails unless the store is verified.
    pub async fn renew(&self, backend: &impl Backend, state: &State) -> Result<(), BackendError> {
        let reason = match self.verify_for_delete(backend, state, &[]).await? {
            Permit::Granted { .. } if self.has_verdict() => return Ok(()),
            Permit::Granted { .. } => "nothing identifies the store any longer".to_owned(),
            Permit::Refused(reason) => reason,
        };
        Err(BackendError::Unavailable(reason))
    }

    /// Verify the store for the orphan sweep, which deletes what the catalog does
    /// not mention. It never reuses a verdict, needs every sampled live object,
    /// and without one needs the operator's confirmation.
    pub(crate) async fn verify_for_sweep(
        &self,
        backend: &impl Backend,
        state: &State,
    ) -> Result<(), BackendError> {
        let evidence = self.inspect_store(backend, state, &[]).await?;
        let verdict = self.update(&evidence, backend.clock().boot());
        verdict.map_err(BackendError::Unavailable)?;
        let (_, confirmation) = Record::lookup(state, &evidence.location);
        evidence
            .allows_sweep(self.confirmed || confirmation.is_some())
            .map_err(BackendError::Unavailable)
    }

    /// The command that records the verified store, if none is recorded yet. It
    /// is sent along with other work, so an idle node appends nothing.
    pub fn store_record(&self, backend: &impl Backend, state: &State) -> Option<Command> {
        if backend.is_dry_run() || Record::read(state).is_some() {
            return None;
        }
        lock(&self.inner).verified.clone().map(Record::first)
    }
}

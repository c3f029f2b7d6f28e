//! The safety checks of one term and the state they share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aedile_clock::BootInstant;
use aedile_control::Quotas;
use aedile_control::keys::confirmed_write::is_confirmed;
use aedile_control::model::entropy::Entropy;
use aedile_log::Answer;
use aedile_outbound::Services;
use aedile_outbound::services::Assumptions;
use aedile_state::{Changes, Command};
use tokio_util::task::TaskTracker;

use super::append_budget::AppendBudgets;
use super::{StoreTrust, term};
use crate::backend::{Backend, BackendError};

/// The result for one item of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// It has changed the state.
    Applied,
    /// The state was already so.
    Redundant,
    /// It was refused, for this reason.
    Rejected(String),
    /// It may or may not have been applied.
    Unknown,
}

impl Item {
    /// The label of [`Self::Applied`].
    pub const APPLIED: &'static str = "applied";
    /// The label of [`Self::Redundant`].
    pub const REDUNDANT: &'static str = "redundant";
    /// The label of [`Self::Rejected`].
    pub const REJECTED: &'static str = "rejected";
    /// The label of [`Self::Unknown`].
    pub const UNKNOWN: &'static str = "unknown";

    /// The result's name in metrics and the run history.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Applied => Self::APPLIED,
            Self::Redundant => Self::REDUNDANT,
            Self::Rejected(_) => Self::REJECTED,
            Self::Unknown => Self::UNKNOWN,
        }
    }
}

/// The safety checks of one term. Every command and write of a job passes through them.
#[derive(Debug)]
pub struct Guards<B> {
    /// The log and the store.
    pub backend: B,
    /// Whether the store is this cluster's.
    pub trust: StoreTrust,
    /// The source of jitter.
    pub entropy: Arc<Entropy>,
    /// The jobs' commands that have changed the state, other than cleans and expiries.
    pub applied_commands: AtomicU64,
    /// Calls in progress. They are joined before the lease is released.
    pub in_flight: TaskTracker,
    /// The outside services.
    pub services: Services,
    /// What a dry run takes for granted.
    pub assumptions: Assumptions,
    /// What each job may store.
    pub quotas: Quotas,
    /// What each job may still append.
    pub append_budgets: AppendBudgets,
}

impl<B: Backend> Guards<B> {
    /// The guards of a term with the default quotas and no outside service.
    pub fn new(backend: B, trust: StoreTrust, entropy: Arc<Entropy>) -> Self {
        Self {
            backend,
            trust,
            entropy,
            applied_commands: AtomicU64::new(0),
            in_flight: TaskTracker::new(),
            services: Services::default(),
            assumptions: Assumptions::default(),
            quotas: Quotas::default(),
            append_budgets: AppendBudgets::new(None),
        }
    }

    /// Sets the outside services.
    #[must_use]
    pub fn with_services(self, services: Services) -> Self {
        Self { services, ..self }
    }

    /// Sets the quotas.
    #[must_use]
    pub fn with_quotas(self, quotas: Quotas) -> Self {
        Self {
            append_budgets: AppendBudgets::new(quotas.append_bytes),
            quotas,
            ..self
        }
    }

    /// Sets what a dry run takes for granted.
    #[must_use]
    pub fn assuming(self, assumptions: Assumptions) -> Self {
        Self {
            assumptions,
            ..self
        }
    }

    /// The current time by the boot clock.
    pub fn boot(&self) -> BootInstant {
        self.backend.clock().boot()
    }

    /// Fails if the term has ended.
    pub fn authority(&self) -> Result<(), BackendError> {
        term::check_lease(&self.backend)
    }

    /// Awaits a store read, cancelling it if the term ends.
    pub async fn until_term_ends<T>(
        &self,
        read: impl Future<Output = T>,
    ) -> Result<T, BackendError> {
        term::until_end(&self.backend, read).await
    }

    /// Verifies the store at the start of a pass. Returns `true` if it is refused.
    pub async fn is_store_refused(&self) -> Result<bool, BackendError> {
        self.trust.is_refused(&self.backend).await
    }

    /// Notes a fork that this term has found in the database, so that it stays reported.
    pub async fn record_fork(&self) -> Result<(), BackendError> {
        let view = self.backend.latest();
        if let Some(command) = self.trust.continuity().fork_record(&view.state) {
            self.propose("aedile", vec![command]).await?;
        }
        Ok(())
    }

    /// Proposes commands if the lease is still held.
    pub async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        term::propose(&self.backend, plugin, commands).await
    }

    /// Writes the host's own keys. Fails unless every write is known to be in the log.
    pub async fn write_own_keys(&self, commands: Vec<Command>) -> Result<(), BackendError> {
        if commands.is_empty() {
            return Ok(());
        }
        let answers = self.propose("aedile", commands).await?;
        match answers.iter().find(|answer| !is_confirmed(answer)) {
            None => Ok(()),
            Some(Answer::FencedOut(_)) => Err(BackendError::LeaseLost),
            Some(_) => Err(BackendError::Unavailable(
                "the log did not confirm a write".to_owned(),
            )),
        }
    }

    /// Proposes commands other than cleans and expiries, counting those that change the
    /// state.
    pub async fn propose_other(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        let answers = self.propose(plugin, commands).await?;
        let applied = answers
            .iter()
            .filter(|answer| item(answer) == Item::Applied)
            .count();
        self.applied_commands
            .fetch_add(applied as u64, Ordering::Relaxed);
        Ok(answers)
    }
}

/// Converts the log's answer to a whole command.
pub fn item(answer: &Answer) -> Item {
    match answer {
        Answer::Applied(applied) if applied.changes == Changes::None => Item::Redundant,
        Answer::Applied(_) => Item::Applied,
        Answer::Redundant(_) => Item::Redundant,
        Answer::Rejected(rejection) => Item::Rejected(rejection.to_string()),
        Answer::FencedOut(reason) => Item::Rejected(reason.clone()),
        Answer::Unknown => Item::Unknown,
    }
}

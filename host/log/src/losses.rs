//! Lets a node's client outlive the loss of rows in a standalone database.
//!
//! The time between two losses is an [`Era`]. A proposal is sent only in the era in which it was made,
//! and a [`pinned`] handle works only in its own. What the client knew before a loss is kept until
//! the node has settled it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use aedile_clock::{UnixMillis, watch};
use aedile_state::{Mode, State};

use crate::{Log, LogError, View};

/// How many unsettled losses are kept. Each holds a state and its last rows.
const MAX_UNSETTLED: usize = 8;

/// Why a call of an earlier era fails.
pub(crate) const ERA_ENDED: &str = "the database has lost rows that this node had read";

/// Whether the second state lacks something of the first that no later row would have removed. It
/// judges a snapshot that has replaced every row that could be compared.
pub type LossTest = fn(&State, &State) -> bool;

/// What a client knew when its database lost rows.
#[derive(Debug)]
pub struct Loss {
    /// When the client noticed, by its own clock.
    pub noticed: UnixMillis,
    /// Its last view.
    pub former: View,
    /// The last rows of that view, oldest first.
    pub rows: Vec<Arc<[u8]>>,
    /// How many of them, from the end, are known to be lost.
    pub lost_rows: usize,
}

/// A period in which a client's views continue each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Era {
    Numbered(u64),
    /// The time between a loss and its reload, in which nothing may be done.
    Void,
}

impl Default for Era {
    fn default() -> Self {
        Self::Numbered(0)
    }
}

/// What a client's tasks and handles share about reloads.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    test: OnceLock<LossTest>,
    reloads: AtomicU64,
    era: watch::Sender<Era>,
    unsettled: watch::Sender<Vec<Arc<Loss>>>,
    /// Whether the appender is sending a batch.
    pub(crate) is_sending: watch::Sender<bool>,
}

impl Losses {
    /// The node's test, if a client with this state reloads after a loss.
    pub(crate) fn test(&self, state: &State) -> Option<LossTest> {
        let test = self.test.get().copied();
        test.filter(|_| Mode::of(state).reloads_after_lost_rows())
    }

    pub(crate) fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::SeqCst)
    }

    pub(crate) fn count_reload(&self) {
        self.reloads.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn era(&self) -> Era {
        *self.era.borrow()
    }

    pub(crate) fn has_ended(&self, era: Era) -> bool {
        era == Era::Void || era != self.era()
    }

    pub(crate) async fn until_ended(&self, era: Era) {
        let mut changes = self.era.subscribe();
        while !self.has_ended(era) {
            changes.another().await;
        }
    }

    pub(crate) fn end_era(&self) {
        self.era.send_replace(Era::Void);
    }

    /// Begins an era, unless one is in progress.
    pub(crate) fn ensure_era(&self) {
        if self.era() == Era::Void {
            self.era.send_replace(Era::Numbered(self.reloads()));
        }
    }

    /// The oldest losses are kept, because no job has run on this node since.
    pub(crate) fn add(&self, loss: Loss) {
        self.unsettled.send_modify(|losses| {
            losses.truncate(MAX_UNSETTLED - 1);
            losses.push(Arc::new(loss));
        });
    }
}

/// Makes a client reload a standalone database that has lost rows, instead of stopping. The caller
/// must settle each [`unsettled_loss`].
pub fn survive_losses(log: &Log, test: LossTest) {
    log.losses().test.get_or_init(|| test);
}

/// How often the client has loaded the log again. It rises before the new view is published.
pub fn reloads(log: &Log) -> u64 {
    log.losses().reloads()
}

/// The oldest loss that has not been settled.
pub fn unsettled_loss(log: &Log) -> Option<Arc<Loss>> {
    log.losses().unsettled.borrow().first().cloned()
}

/// Forgets a loss whose consequences are in the log.
pub fn mark_settled(log: &Log, loss: &Arc<Loss>) {
    let unsettled = &log.losses().unsettled;
    unsettled.send_modify(|losses| losses.retain(|other| !Arc::ptr_eq(other, loss)));
}

/// A handle that neither appends nor catches up once the client has noticed another loss.
pub fn pinned(log: &Log) -> Log {
    log.pinned_to(log.era())
}

/// A [`pinned`] handle that is void from the start if a loss is unsettled.
pub fn for_term(log: &Log) -> Log {
    // The era is read first, because a loss is added before the next one begins.
    let era = log.era();
    log.pinned_to(unsettled_loss(log).map_or(era, |_| Era::Void))
}

/// Whether a loss has ended the use of a [`pinned`] handle.
pub fn is_void(log: &Log) -> bool {
    log.losses().has_ended(log.era())
}

/// Waits until the handle [`is_void`].
pub async fn until_void(log: &Log) {
    log.losses().until_ended(log.era()).await;
}

/// Appends a row that changes nothing. A failover that loses an earlier commit to any table loses
/// this row too, which the client notices.
///
/// # Errors
/// As [`Log::propose`].
pub async fn append_witness(log: &Log) -> Result<(), LogError> {
    let key = crate::proposer::NONCE.to_owned();
    let command = aedile_state::Command::DeleteKv { key };
    log.propose(vec![command]).await.map(drop)
}

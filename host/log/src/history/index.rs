//! Adds the index on `(plugin, id)` to a table that an earlier release has created.

use std::time::Duration;

use aedile_clock::SharedClock;
use tokio_util::sync::CancellationToken;

use super::HistoryStore;
use crate::schema::{AEDILE_RUN, RUN_INDEX};
use crate::{Backend, Log, LogError, LogErrorKind, Reader};

const FIRST_RETRY: Duration = Duration::from_secs(1);
const LONGEST_RETRY: Duration = Duration::from_secs(600);

/// Whether the history has its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexState {
    /// Queries can use it.
    Usable,
    /// PostgreSQL is building an index on the table.
    Building,
    /// An interrupted build has left one that PostgreSQL does not use.
    Invalid,
    /// There is none.
    Missing,
}

impl IndexState {
    /// Reads the state; `None` if there is no table.
    ///
    /// # Errors
    /// The database fails.
    pub async fn read(reader: &Reader) -> Result<Option<Self>, LogError> {
        if !reader.present(AEDILE_RUN.name).await? {
            return Ok(None);
        }
        let state = reader.read(|store| async move { store.history().index_state().await });
        state.await.map(Some)
    }

    /// The statements that make the index usable. Each must run outside a transaction. Only
    /// SQLite's blocks writers.
    pub fn remedy(self, backend: Backend) -> Vec<String> {
        let name = RUN_INDEX.name;
        let index = format!(
            "{name} ON {} {}",
            AEDILE_RUN.name,
            RUN_INDEX.columns(backend)
        );
        let create = match backend {
            Backend::Sqlite => format!("CREATE INDEX IF NOT EXISTS {index}"),
            Backend::Postgres => format!("CREATE INDEX CONCURRENTLY IF NOT EXISTS {index}"),
            Backend::Mariadb => format!("CREATE INDEX {index} LOCK = NONE"),
        };
        match self {
            Self::Usable | Self::Building => Vec::new(),
            Self::Invalid => vec![format!("DROP INDEX CONCURRENTLY IF EXISTS {name}"), create],
            Self::Missing => vec![create],
        }
    }
}

/// Has the client add the index in the background, if it is missing. Recording a run does that too.
pub fn index_history(log: &Log) {
    log.records().writer.wants_index.notify_one();
}

/// Tries until the index is usable or `cancel` fires.
pub(super) async fn ensure(
    store: &dyn HistoryStore,
    clock: &SharedClock,
    cancel: &CancellationToken,
) {
    let mut delay = FIRST_RETRY;
    let mut has_warned = false;
    loop {
        match attempt(store).await {
            Ok(IndexState::Usable) => return,
            Ok(_) => {}
            Err(error) => {
                if error.kind() == LogErrorKind::ReadOnly {
                    delay = LONGEST_RETRY;
                }
                tracing::debug!(%error, "failed to index the run history");
            }
        }
        if delay == LONGEST_RETRY && !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "this node cannot index the run history, which makes it slower; `aedile check` \
                 prints the statement for the table's owner"
            );
        }
        // Nodes whose builds have collided must not try again together.
        let mut jitter = [0];
        clock.random(&mut jitter);
        let pause = clock.sleep(delay + delay * u32::from(jitter[0]) / u32::from(u8::MAX));
        if cancel.run_until_cancelled(pause).await.is_none() {
            return;
        }
        delay = (delay * 2).min(LONGEST_RETRY);
    }
}

async fn attempt(store: &dyn HistoryStore) -> Result<IndexState, LogError> {
    match store.index_state().await? {
        IndexState::Invalid | IndexState::Missing => {
            store.build_index().await?;
            store.index_state().await
        }
        state => Ok(state),
    }
}

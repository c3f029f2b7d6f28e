//! One term whose ticks the caller makes, so that a benchmark can run the same
//! plugin natively and in Wasm against the same guarded host functions.

use std::sync::Arc;
use std::time::Duration;

use aedile_control::{JobSpec, RuntimeError, RuntimeOptions};
use aedile_engine::{Control, Host};
use aedile_guard::Guards;
use aedile_guard::backend::{Backend as _, BackendError, Live};
use aedile_lease::Keeper;
use aedile_log::Log;
use aedile_picomq::RetryPolicy;
use tokio_util::sync::CancellationToken;

use super::{Parts, build_context, close};
use crate::host::PluginHost;
use crate::node::context::NodeContext;
use crate::node::pass::AcquiredTerm;
use crate::source::JobSet;

/// A term, held until [`Ticks::end`].
#[derive(Debug)]
pub struct Ticks {
    context: Arc<NodeContext>,
    keeper: Keeper,
    held: AcquiredTerm,
}

impl Ticks {
    /// Catch up with the log and wait for the lease.
    ///
    /// # Errors
    /// The lease was not acquired in time, or the log is unreachable.
    pub async fn begin(
        options: RuntimeOptions,
        parts: Parts,
        wait: Duration,
    ) -> Result<Self, RuntimeError> {
        let (context, keeper) = build_context(
            options,
            parts,
            aedile_outbound::Services::default(),
            JobSet::default(),
            RetryPolicy::Once,
        );
        let stop = CancellationToken::new();
        match AcquiredTerm::begin(&context, &keeper, Some(wait), &stop).await {
            Ok(held) => Ok(Self {
                context,
                keeper,
                held,
            }),
            Err(error) => {
                close(keeper, context.deps.log.clone()).await;
                Err(error)
            }
        }
    }

    fn guards(&self) -> &Arc<Guards<Live>> {
        &self.held.tasks.guards
    }

    /// The host of one tick of this plugin, on a view that has caught up with the
    /// log, and the database's time in milliseconds.
    ///
    /// # Errors
    /// The term has ended, or the log is unreachable.
    pub async fn host(&self, plugin: &str) -> Result<(Box<dyn Host>, i64), RuntimeError> {
        let backend = &self.guards().backend;
        let pinned = async { Ok((backend.fresh().await?, backend.now().await?.0)) };
        let (view, now) = pinned.await.map_err(runtime_error)?;
        let host = PluginHost::new(&self.held.tasks, plugin, &JobSpec::default(), view, now);
        Ok((Box::new(host), now))
    }

    /// Verifies the store, as a pass does before its first tick. Returns whether it is refused.
    ///
    /// # Errors
    /// The term has ended, or the log or the store is unreachable.
    pub async fn is_store_refused(&self) -> Result<bool, RuntimeError> {
        self.guards()
            .is_store_refused()
            .await
            .map_err(runtime_error)
    }

    /// The stop signal and authority check for a tick.
    pub fn control(&self) -> Control {
        let authority = self.guards().backend.authority.clone();
        Control {
            authority: Arc::new(move || authority.holds()),
            stop: CancellationToken::new(),
        }
    }

    /// The log.
    pub fn log(&self) -> &Log {
        &self.context.deps.log
    }

    /// Waits for requests in flight, releases the lease and closes the log.
    pub async fn end(self) {
        self.held.end(&self.keeper).await;
        close(self.keeper, self.context.deps.log.clone()).await;
    }
}

fn runtime_error(error: BackendError) -> RuntimeError {
    match error {
        BackendError::LeaseLost => RuntimeError::LeaseLost,
        BackendError::Unavailable(reason) => RuntimeError::Unavailable { reason },
    }
}

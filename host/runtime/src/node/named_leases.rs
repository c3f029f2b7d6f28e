//! Contends for the named leases that plugins use, with one task per lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aedile_control::model::error::chain;
use aedile_lease::{LeaseError, LeaseGroup, LeaseOptions};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::node::context::NodeContext;
use crate::node::leader::Leader;

/// The task for one lease.
#[derive(Debug)]
struct Task {
    stop: CancellationToken,
    work: JoinHandle<()>,
}

/// The tasks for all named leases.
#[derive(Debug)]
pub(crate) struct NamedLeases {
    context: Arc<NodeContext>,
    options: LeaseOptions,
    /// Started with the first named lease, to save its thread and connection otherwise.
    bundle: Option<LeaseGroup>,
    tasks: BTreeMap<String, Task>,
    /// The last error, kept so that it is logged only once.
    last_error: Option<String>,
}

impl NamedLeases {
    pub(crate) fn new(context: Arc<NodeContext>, options: LeaseOptions) -> Self {
        Self {
            context,
            options,
            bundle: None,
            tasks: BTreeMap::new(),
            last_error: None,
        }
    }

    /// Contend for the leases that the enabled plugins name, and for no others.
    pub(crate) fn reconcile(&mut self) {
        let set = self.context.plugins.set.borrow().clone();
        let users: Vec<_> = self.context.plugins.stats.lease_users(&set).collect();
        let mut wanted: BTreeSet<&str> = BTreeSet::new();
        if self.context.deps.options.contends {
            wanted.extend(
                users
                    .iter()
                    .filter_map(|loaded| loaded.settings.lease.as_deref()),
            );
        }
        for (lease, task) in &self.tasks {
            if !wanted.contains(&**lease) {
                task.stop.cancel();
            }
        }
        self.tasks.retain(|lease, task| {
            let ended = task.work.is_finished();
            if ended {
                self.context.leases.remove_named(lease);
            }
            !ended
        });
        for lease in wanted {
            if self.tasks.contains_key(lease) {
                continue;
            }
            let begun = self.begin(lease);
            let last_error = begun.err().map(|error| chain(&error));
            if let Some(error) = last_error.as_ref()
                && last_error != self.last_error
            {
                tracing::error!(lease, %error, "this node cannot contend for a lease");
            }
            self.last_error = last_error;
        }
    }

    fn begin(&mut self, lease: &str) -> Result<(), LeaseError> {
        let bundle = match self.bundle.take() {
            Some(bundle) => bundle,
            None => LeaseGroup::start(self.options.clone(), self.context.deps.clock.clone())?,
        };
        let keeper = self.bundle.insert(bundle).keeper(lease)?;
        self.context.leases.add_named(lease, &keeper);
        let leader = Leader::new(self.context.clone(), keeper, Some(lease.to_owned()));
        let stop = CancellationToken::new();
        let work = tokio::spawn(leader.run(stop.clone()));
        self.tasks.insert(lease.to_owned(), Task { stop, work });
        Ok(())
    }

    /// End every term. When this returns, the ticks have been joined and the leases are
    /// released.
    pub(crate) async fn stop(&mut self) {
        for task in self.tasks.values() {
            task.stop.cancel();
        }
        for (lease, task) in std::mem::take(&mut self.tasks) {
            if let Err(error) = task.work.await {
                tracing::error!(lease, %error, "lease task failed");
            }
            self.context.leases.remove_named(&lease);
        }
        if let Some(bundle) = self.bundle.take() {
            bundle.stop().await;
        }
    }
}

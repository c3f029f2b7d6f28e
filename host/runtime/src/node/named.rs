//! The leases that plugins name: this node contends for each, and each is led by a
//! task of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aedile_lease::{Bundle, LeaseError, LeaseOptions};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::model::error::chain;
use crate::node::leader::Leader;
use crate::node::shared::Shared;

/// Who leads one lease.
#[derive(Debug)]
struct Task {
    stop: CancellationToken,
    work: JoinHandle<()>,
}

/// The leases that plugins name.
#[derive(Debug)]
pub(crate) struct Named {
    shared: Arc<Shared>,
    options: LeaseOptions,
    /// There from the first lease on: who names none has neither its thread nor its
    /// connection.
    bundle: Option<Bundle>,
    tasks: BTreeMap<String, Task>,
    /// Why the last lease could not be contended for.
    trouble: Option<String>,
}

impl Named {
    pub(crate) fn new(shared: Arc<Shared>, options: LeaseOptions) -> Self {
        Self {
            shared,
            options,
            bundle: None,
            tasks: BTreeMap::new(),
            trouble: None,
        }
    }

    /// Contend for the leases that the enabled plugins name, and for no others.
    pub(crate) fn adjust(&mut self) {
        let set = self.shared.set.borrow().clone();
        let mut wanted: BTreeSet<&str> = BTreeSet::new();
        if self.shared.options.contends {
            let enabled = set.plugins.values().filter(|of| of.settings.enabled);
            wanted.extend(enabled.filter_map(|of| of.settings.lease.as_deref()));
        }
        for (lease, task) in &self.tasks {
            if !wanted.contains(&**lease) {
                task.stop.cancel();
            }
        }
        self.tasks.retain(|lease, task| {
            let ended = task.work.is_finished();
            if ended {
                self.shared.gave_up(lease);
            }
            !ended
        });
        for lease in wanted {
            if self.tasks.contains_key(lease) {
                continue;
            }
            let begun = self.begin(lease);
            let trouble = begun.err().map(|error| chain(&error));
            if let Some(error) = trouble.as_ref().filter(|_| trouble != self.trouble) {
                tracing::error!(lease, %error, "this node cannot contend for a lease");
            }
            self.trouble = trouble;
        }
    }

    fn begin(&mut self, lease: &str) -> Result<(), LeaseError> {
        let bundle = match self.bundle.take() {
            Some(bundle) => bundle,
            None => Bundle::start(self.options.clone(), self.shared.clock.clone())?,
        };
        let keeper = self.bundle.insert(bundle).keeper(lease)?;
        self.shared.contends_for(lease, &keeper);
        let leader = Leader::new(self.shared.clone(), keeper, Some(lease.to_owned()));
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
                tracing::error!(lease, %error, "the task of a lease died");
            }
            self.shared.gave_up(&lease);
        }
        if let Some(bundle) = self.bundle.take() {
            bundle.stop().await;
        }
    }
}

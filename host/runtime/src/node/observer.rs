//! Access to a running node for status pages and metrics.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_control as control;
use aedile_control::compat::DialectStatus;
use aedile_control::hold::Target;
use aedile_control::model::activity::Running;
use aedile_control::{ArchiveHealth, Heartbeat, KnownFacts, Record, Status, UndeleteWindow};
use aedile_lease::{Freezer, Leadership};
use aedile_log::{Log, RunRecord};
use aedile_state::ObjectId;
use aedile_storage::Store;

use crate::node::context::NodeContext;
use crate::node::status::StatusBuilder;

/// Interval and timeout of the store health check.
const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(30);
const STORE_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// A cloneable handle for inspecting a running node. Status queries read memory and put no
/// load on the database.
#[derive(Clone, Debug)]
pub struct Observer {
    context: Arc<NodeContext>,
    status: watch::Receiver<Arc<Status>>,
}

impl Observer {
    pub(crate) fn new(context: Arc<NodeContext>, status: watch::Receiver<Arc<Status>>) -> Self {
        Self { context, status }
    }

    /// The node's current status.
    pub fn status(&self) -> Status {
        StatusBuilder::new(&self.context).build()
    }

    /// The status as it changes, at most five times a second.
    pub fn changes(&self) -> watch::Receiver<Arc<Status>> {
        self.status.clone()
    }

    /// Whether the runtime is still running.
    pub fn is_running(&self) -> bool {
        self.status.has_changed().is_ok()
    }

    /// Describes a task of the scheduler that has stopped making progress, if any. Such a node
    /// stops renewing its leases, and only a restart is certain to end the task.
    pub fn stall(&self) -> Option<String> {
        self.context.watchdog.stall()
    }

    /// Whether the node has caught up with the log at least once.
    pub fn has_caught_up(&self) -> bool {
        self.context.caught_up.load(Ordering::Relaxed)
    }

    /// Watches the node's role for the shared lease.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.context.leases.leadership.clone()
    }

    /// The handle for freezing and unfreezing the leases.
    pub fn freezer(&self) -> &Freezer {
        &self.context.deps.freezer
    }

    /// The metadata log.
    pub fn log(&self) -> &Log {
        &self.context.deps.log
    }

    /// The cluster's dialect and its last verification.
    pub fn dialect(&self) -> DialectStatus {
        DialectStatus::new(&self.log().view(), self.log().verification())
    }

    /// The held objects and streams whose data has disappeared from the store.
    pub fn lost_holds(&self) -> Vec<Target> {
        self.context.lost_holds.list()
    }

    /// The node's clock.
    pub fn clock(&self) -> &SharedClock {
        &self.context.deps.clock
    }

    /// The jump of the database clock for which age-based decisions are paused.
    pub fn clock_jump(&self) -> Option<aedile_guard::backend::ClockJump> {
        self.context.clock_guard.jump()
    }

    /// When this node started, as its heartbeat row records it.
    pub fn started(&self) -> aedile_clock::UnixMillis {
        self.context.started
    }

    /// This process's recent runs, newest first, including those not yet written to the
    /// database.
    pub fn runs(&self) -> Vec<Arc<RunRecord>> {
        self.context.plugins.stats.runs()
    }

    /// The runs in progress on this node.
    pub fn running(&self) -> Vec<Running> {
        let all = self.context.plugins.stats.activities.report().into_values();
        all.filter_map(|activity| activity.running).collect()
    }

    /// This node's settings for a built-in plugin. `None` if the plugin is not built in or
    /// runs a deployed revision.
    pub fn builtin_defaults(&self, name: &str) -> Option<Record> {
        let set = self.context.plugins.set.borrow().clone();
        let ours = self.context.deps.options.builtin_names().contains(name);
        let loaded = set
            .plugins
            .get(name)
            .filter(|loaded| loaded.origin.module_file().is_none())
            .filter(|loaded| ours && loaded.revision.is_none() && !loaded.canary_only)?;
        let grants = &loaded.manifest().grants;
        let grants = grants.iter().map(ToString::to_string).collect();
        Some(control::builtin_record(loaded.settings.clone(), grants))
    }

    /// Why the deletion of a marked object is deferred or parked, and whether it needs an
    /// operator.
    pub fn set_aside(&self, id: ObjectId) -> Option<(String, bool)> {
        StatusBuilder::new(&self.context).deferral(id)
    }

    /// The hold that protects a marked object, if this node knows of one.
    pub fn held(&self, id: ObjectId) -> Option<String> {
        StatusBuilder::new(&self.context).hold_reason(id)
    }

    /// The undelete window, if enabled.
    pub fn undelete_window(&self) -> Option<UndeleteWindow> {
        StatusBuilder::new(&self.context).window()
    }

    /// The sequence number of the oldest mark that is due for deletion: not parked, held or
    /// inside the undelete window.
    pub fn oldest_due(&self) -> Option<u64> {
        StatusBuilder::new(&self.context).oldest_due()
    }

    /// The result of the last store health check; `None` before the first.
    pub fn store_said(&self) -> Option<Result<(), String>> {
        self.context.store_health.last_check()
    }

    /// Checks the store's health with one small request every 30 seconds, for as long as
    /// the future is polled. The result appears in the status.
    pub async fn follow_store(&self) -> Infallible {
        let deps = &self.context.deps;
        loop {
            self.context
                .store_health
                .check(&deps.store, &deps.clock, STORE_CHECK_TIMEOUT)
                .await;
            deps.clock.sleep(STORE_CHECK_INTERVAL).await;
        }
    }
}

/// The heartbeat that the node would write now.
pub fn own_heartbeat(observer: &Observer) -> Heartbeat {
    super::heartbeat::compose(&observer.context, observer.status())
}

/// What the node knows about the jobs' attempts.
pub fn known_facts(observer: &Observer) -> KnownFacts {
    observer.context.job_health.known()
}

/// Reads what other nodes have stored about them. The node logs a lasting failure.
pub async fn refresh_facts(observer: &Observer) {
    observer.context.job_health.refresh().await;
}

/// Whether the node has loaded a plugin.
pub fn is_loaded(observer: &Observer, name: &str) -> bool {
    observer
        .context
        .plugins
        .set
        .borrow()
        .plugins
        .contains_key(name)
}

/// The node's store.
pub fn own_store(observer: &Observer) -> &Store {
    &observer.context.deps.store
}

/// What the node would report about the archive along with this status.
pub fn archive_health(observer: &Observer, status: &Status) -> Option<ArchiveHealth> {
    super::archive_health::of(&observer.context, status)
}

/// Whether leaked parts are due, but a term of this node cannot delete them.
pub fn are_parts_blocked(observer: &Observer) -> bool {
    let leases = &observer.context.leases;
    leases.find_in_terms(|term| term.parts.blocked()).is_some()
}

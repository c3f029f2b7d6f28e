//! A look at a running node, for whoever shows it to people.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_lease::{Freezer, Leadership};
use aedile_log::{Log, RunRecord};
use aedile_state::ObjectId;

use crate::control::compat::DialectStatus;
use crate::control::hold::Target;
use crate::control::{self, Record};
use crate::model::status::{Status, UndeleteWindow};
use crate::node::shared::Shared;

/// How often the store is asked whether it can be used, and how long it may take.
const STORE_EVERY: Duration = Duration::from_secs(30);
const STORE_LIMIT: Duration = Duration::from_secs(5);

/// Looks at a running node. Clones look at the same one; what they see is in
/// memory, so that any number of them costs the database nothing.
#[derive(Clone, Debug)]
pub struct Observer {
    shared: Arc<Shared>,
    status: watch::Receiver<Arc<Status>>,
}

impl Observer {
    pub(crate) fn new(shared: Arc<Shared>, status: watch::Receiver<Arc<Status>>) -> Self {
        Self { shared, status }
    }

    /// What the runtime knows about itself now.
    pub fn status(&self) -> Status {
        self.shared.status()
    }

    /// The status as it changes, at most five times a second.
    pub fn changes(&self) -> watch::Receiver<Arc<Status>> {
        self.status.clone()
    }

    /// Whether the runtime has not ended.
    pub fn is_running(&self) -> bool {
        self.status.has_changed().is_ok()
    }

    /// Whether it has caught up with the log since it began.
    pub fn has_caught_up(&self) -> bool {
        self.shared.caught_up.load(Ordering::Relaxed)
    }

    /// Where the node stands to the lease, now and from now on.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.clone()
    }

    /// What freezes the leases.
    pub fn freezer(&self) -> &Freezer {
        &self.shared.freezer
    }

    /// The metadata log.
    pub fn log(&self) -> &Log {
        &self.shared.log
    }

    /// The cluster's dialect and its last verification.
    pub fn dialect(&self) -> DialectStatus {
        DialectStatus::new(&self.log().view(), self.log().verification())
    }

    /// The held objects and streams whose data has disappeared from the store.
    pub fn lost_holds(&self) -> Vec<Target> {
        self.shared.lost_holds.list()
    }

    /// Time.
    pub fn clock(&self) -> &SharedClock {
        &self.shared.clock
    }

    /// The jump of the database clock for which age-based decisions are paused.
    pub fn clock_jump(&self) -> Option<crate::backend::ClockJump> {
        self.shared.clock_guard.jump()
    }

    /// When this node started, as its heartbeat row records it.
    pub fn started(&self) -> aedile_clock::UnixMillis {
        self.shared.started
    }

    /// The last runs of this process, newest first, known before the database has
    /// them.
    pub fn runs(&self) -> Vec<Arc<RunRecord>> {
        self.shared.book.runs()
    }

    /// What a built-in plugin runs with here by itself: while nobody has deployed
    /// anything under its name.
    pub fn by_itself(&self, name: &str) -> Option<Record> {
        let set = self.shared.set.borrow().clone();
        let ours = self.shared.options.builtin_names().contains(name);
        let loaded = set
            .plugins
            .get(name)
            .filter(|loaded| ours && loaded.revision.is_none() && !loaded.shadow)?;
        let grants = &loaded.manifest().grants;
        let grants = grants.iter().map(ToString::to_string).collect();
        Some(control::by_itself(loaded.settings.clone(), grants))
    }

    /// Why an object's bytes are still there although it is marked, as far as this
    /// node knows, and whether that waits for an operator.
    pub fn set_aside(&self, id: ObjectId) -> Option<(String, bool)> {
        self.shared.set_aside(id)
    }

    /// Why an operator's hold keeps an object's bytes although it is marked, as far as
    /// this node knows.
    pub fn held(&self, id: ObjectId) -> Option<String> {
        self.shared.why_held(id)
    }

    /// How long marks wait before their objects may go; none if they do not.
    pub fn undelete_window(&self) -> Option<UndeleteWindow> {
        self.shared.window(&self.shared.log.view())
    }

    /// The place in the destroyed queue of the first mark whose object is to go now:
    /// neither parked, nor held, nor too young.
    pub fn oldest_due(&self) -> Option<u64> {
        self.shared.oldest_due()
    }

    /// What the store said when it was last asked whether it can be used; none before.
    pub fn store_said(&self) -> Option<Result<(), String>> {
        self.shared.store_said()
    }

    /// Ask the store every half minute whether it can be used, with one small question,
    /// for as long as this is awaited. What it says is part of the status.
    pub async fn follow_store(&self) -> Infallible {
        loop {
            self.shared.ask_store(STORE_LIMIT).await;
            self.shared.clock.sleep(STORE_EVERY).await;
        }
    }
}

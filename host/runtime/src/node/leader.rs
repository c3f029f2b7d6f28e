//! Leads while this node holds one lease, and says whether it is fit to.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, mutant, watch};
use aedile_lease::{Authority, Keeper, Leadership, Term};
use aedile_log::{LogHealth, RunRecord};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::control::SHARED_LEASE;
use crate::control::lease_history::record;
use crate::node::election::Election;
use crate::node::shared::Shared;
use crate::scheduler::{Lead, LeaderIdentity, lead};

/// How often fitness is looked at when nothing else happens.
pub(crate) const LOOK: Duration = Duration::from_secs(1);

/// How often it is said that the leases are frozen.
const REMIND: Duration = Duration::from_secs(600);

/// A term that is being led.
struct Leading {
    term: Term,
    lead: Arc<Lead>,
    task: JoinHandle<()>,
    /// Cancelled when the task ends, however it does.
    done: CancellationToken,
}

impl std::fmt::Debug for Leading {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leading")
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

/// Why a term ends: a word, and more about it.
type Cause = (&'static str, String);

/// Follows the leadership of one lease.
#[derive(Debug)]
pub(crate) struct Leader {
    shared: Arc<Shared>,
    election: Election,
    /// Its name; none of the shared one.
    lease: Option<String>,
    leading: Option<Leading>,
    /// The last term that was led to its end: it does not begin again.
    over: Option<Term>,
    /// Not a contender before this: its plugins were all quarantined.
    cool_down: Option<BootInstant>,
    eligible: Option<Result<(), String>>,
    /// Since when it is frozen, as was last said.
    frozen: Option<BootInstant>,
}

impl Leader {
    pub(crate) fn new(shared: Arc<Shared>, keeper: Keeper, lease: Option<String>) -> Self {
        Self {
            shared,
            election: Election::new(keeper),
            lease,
            leading: None,
            over: None,
            cool_down: None,
            eligible: None,
            frozen: None,
        }
    }

    /// Follow it until `stop`. When this returns, the ticks have been joined and the
    /// lease is released.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let clock = self.shared.clock.clone();
        let mut leadership = self.leadership();
        let mut health = self.shared.log.health();
        let mut set = self.shared.set.subscribe();
        let mut stops = self.shared.stops.subscribe();
        loop {
            self.judge().await;
            let now = leadership.borrow_and_update().clone();
            self.follow(now).await;
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = leadership.changed() => if changed.is_err() { break },
                () = health.another() => {}
                () = set.another() => {}
                () = stops.another() => {}
                () = self.ended() => {}
                () = clock.sleep(LOOK) => {}
            }
        }
        self.end_term(("stopped", String::new())).await;
        self.stop().await;
    }

    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.election.keeper.leadership()
    }

    /// Stop the keeper. The term has ended.
    pub(crate) async fn stop(self) {
        self.election.stop(&self.shared).await;
    }

    /// Ends when the term's task does; never if no term is led.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + use<> {
        let leading = self.leading.as_ref().map(|now| now.done.clone());
        async move {
            match leading {
                Some(done) => done.cancelled().await,
                None => std::future::pending().await,
            }
        }
    }

    pub(crate) fn set_eligible(&mut self, eligible: Result<(), String>) {
        if self.eligible.as_ref() != Some(&eligible) {
            let lease = self.lease.as_deref().unwrap_or(SHARED_LEASE);
            match &eligible {
                Err(reason) if self.shared.options.contends => {
                    tracing::warn!(lease, %reason, "this node does not contend for the lease");
                }
                Err(reason) => tracing::info!(lease, %reason, "this node follows"),
                Ok(()) => {}
            }
            self.election.keeper.set_eligible(eligible.clone());
            self.eligible = Some(eligible);
            self.shared.book.touch();
        }
    }

    /// Whether this node is fit to lead; a term is ended when it is not.
    pub(crate) async fn judge(&mut self) {
        let eligible = self.relocate().await.and_then(|()| self.fitness());
        self.election.occupy(&self.shared, eligible.is_ok()).await;
        let unfit = eligible.as_ref().err().cloned();
        self.set_eligible(eligible);
        if let Some(reason) = unfit {
            self.end_term(("unfit", reason)).await;
        }
    }

    /// Leave `meta_lease` to PicoMQ once the log shows a dialect that needs it.
    async fn relocate(&mut self) -> Result<(), String> {
        if self.election.is_misplaced(&self.shared) {
            let reason = "leaving meta_lease to PicoMQ".to_owned();
            self.election.keeper.set_eligible(Err(reason.clone()));
            self.end_term(("unfit", reason)).await;
            self.election.relocate(&self.shared).await?;
            self.eligible = None;
        }
        Ok(())
    }

    fn fitness(&mut self) -> Result<(), String> {
        if !self.shared.options.contends {
            return Err("it never contends: it was started with --no-lease".to_owned());
        }
        let now = self.shared.clock.boot();
        match &*self.shared.log.health().borrow() {
            LogHealth::Healthy => {}
            LogHealth::Unreachable { error, since } => {
                // A short outage is the lease's own to judge.
                if now.since(*since) > self.shared.options.catch_up * 2 {
                    return Err(format!("the metadata log cannot be reached: {error}"));
                }
            }
            LogHealth::Poisoned { index, reason } => {
                return Err(format!(
                    "the metadata log is poisoned at row {index}: {reason}"
                ));
            }
            other => return Err(format!("the metadata log is not usable: {other}")),
        }
        if !self.shared.caught_up.load(Ordering::Relaxed) {
            return Err("not caught up with the log".to_owned());
        }
        if let Some(obstacle) = self.shared.log.write_obstacle() {
            return Err(obstacle);
        }
        self.shared.store_access.borrow().eligibility()?;
        if self.lease.is_some()
            && let Leadership::WrongRole { detail } = &*self.shared.leadership.borrow()
        {
            return Err(detail.clone());
        }
        let lease = self.lease.as_deref();
        let set = self.shared.set.borrow().clone();
        let mut led = set
            .plugins
            .iter()
            .filter(|(_, loaded)| loaded.is_led_by(lease))
            .peekable();
        if led.peek().is_none() {
            return Err("no plugin is there to run".to_owned());
        }
        // Another node may lead what is stopped here only.
        let stops = self.shared.stops.borrow().clone();
        if led.all(|(name, _)| stops.stops(name)) {
            return Err("the stop file stops every plugin on this node".to_owned());
        }
        if self.cool_down.is_some_and(|until| now < until) {
            return Err("every plugin is quarantined; another node may try".to_owned());
        }
        self.cool_down = None;
        // A holder whose work is dead does not renew for ever.
        if self.leading.is_some() && self.shared.book.dead(&set, lease) {
            self.cool_down = Some(now + self.shared.options.quarantine);
            return Err("every plugin is quarantined; another node may try".to_owned());
        }
        Ok(())
    }

    pub(crate) async fn follow(&mut self, leadership: Leadership) {
        self.heed_frozen(&leadership);
        match leadership {
            Leadership::Holder { term, authority } => {
                if let Some(now) = self.leading.as_ref().filter(|now| now.term == term) {
                    if now.done.is_cancelled() {
                        self.end_term(("lost", "its authority ended".to_owned()))
                            .await;
                    }
                    return;
                }
                let next = format!("it leads again, at epoch {}", term.epoch);
                self.end_term(("lost", next)).await;
                if self.over.as_ref() == Some(&term) || !authority.holds() {
                    return;
                }
                self.begin(term, authority);
            }
            other => self.end_term(why(&other)).await,
        }
    }

    /// Say it loudly that nobody is to lead.
    fn heed_frozen(&mut self, leadership: &Leadership) {
        let now = self.shared.clock.boot();
        let by = match leadership {
            Leadership::Follower { seen: Some(seen) } => seen.frozen(),
            Leadership::Holder { .. } => None,
            _ => return,
        };
        match (by, self.frozen) {
            // Once for all leases.
            (Some(by), last)
                if self.lease.is_none() && last.is_none_or(|last| now.since(last) >= REMIND) =>
            {
                self.frozen = Some(now);
                tracing::warn!(
                    by,
                    "ALL MAINTENANCE IS FROZEN: no node leads, until `aedile lease unfreeze`"
                );
            }
            (None, Some(_)) => {
                self.frozen = None;
                tracing::warn!("the leases are no longer frozen; this node contends again");
            }
            _ => {}
        }
    }

    fn begin(&mut self, term: Term, authority: Authority) {
        let shared = &self.shared;
        let lease = self.lease.as_deref().unwrap_or(SHARED_LEASE);
        tracing::info!(epoch = term.epoch, holder = %term.holder, lease, "leading");
        shared.terms_told.note(self.record(&term));
        let soft = CancellationToken::new();
        let hard = CancellationToken::new();
        let guards = shared.guards(&term, authority, hard.clone());
        // What others cleaned meanwhile is nothing to remember.
        let view = shared.log.view();
        shared
            .aside
            .retain(|id| view.state.mark(aedile_state::ObjectId(id)).is_some());
        if mutant(Mutant::ForgetsTheQueue) {
            let left = view.state.marks_after(None).map(|(_, id, _)| id.0);
            shared.aside.give_up(left, shared.clock.boot());
        }
        shared.began_term(self.lease.clone(), guards.clone());
        let leading = Arc::new(Lead {
            lease: self.lease.clone(),
            clock: shared.clock.clone(),
            guards,
            identity: Arc::new(LeaderIdentity {
                node: shared.options.node.clone(),
                epoch: term.epoch,
            }),
            book: shared.book.clone(),
            stops: shared.stops.subscribe(),
            builtins: shared.set.borrow().builtins.clone(),
            roll_back_after: shared.options.roll_back_after,
            soft,
            hard,
            leave: OnceLock::new(),
        });
        let done = CancellationToken::new();
        let ended = done.clone().drop_guard();
        let work = lead(leading.clone(), shared.set.subscribe());
        let task = tokio::spawn(async move {
            work.await;
            drop(ended);
        });
        self.leading = Some(Leading {
            term,
            lead: leading,
            task,
            done,
        });
        shared.book.touch();
    }

    fn record(&self, term: &Term) -> RunRecord {
        let (node, now) = (&self.shared.options.node, self.shared.clock.unix());
        record(self.lease.as_deref(), node, &term.holder, term.epoch, now)
    }

    /// Stop the ticks, wait for the last to end, then release.
    pub(crate) async fn end_term(&mut self, cause: Cause) {
        let Some(leading) = self.leading.take() else {
            return;
        };
        let lease = self.lease.as_deref().unwrap_or(SHARED_LEASE);
        let epoch = leading.term.epoch;
        tracing::info!(epoch, lease, "the term ends; stopping its ticks");
        leading.lead.soft.cancel();
        if mutant(Mutant::ReleasesEarly) {
            self.election.keeper.release(&leading.term).await;
        }
        if let Err(error) = leading.task.await {
            // What it had in flight is still tracked: nothing may be left behind.
            tracing::error!(%error, "the task of the term died");
            leading.lead.hard.cancel();
            leading.lead.guards.in_flight.close();
            leading.lead.guards.in_flight.wait().await;
        }
        tracing::info!(epoch, lease, "all ticks have stopped");
        let mut end = self.record(&leading.term);
        (end.outcome, end.summary) = (cause.0.to_owned(), cause.1);
        self.election.update_reservation(&self.shared);
        match leading.lead.leave.get() {
            Some(request) => {
                end.outcome = "stepped-down".to_owned();
                end.summary = format!("asked by {}", request.who);
                let cool_down = request.cool_down;
                self.election
                    .keeper
                    .step_down(&leading.term, cool_down)
                    .await;
            }
            None => self.election.keeper.release(&leading.term).await,
        }
        tracing::info!(epoch, lease, cause = end.outcome, "no longer leading");
        self.shared.terms_told.note(end);
        self.over = Some(leading.term);
        self.shared.ended_term(&self.lease);
    }
}

/// Why a term is over that this took the place of.
fn why(now: &Leadership) -> Cause {
    match now {
        Leadership::Unreachable { error, .. } => ("unreachable", error.clone()),
        Leadership::WrongRole { detail } => ("wrong-role", detail.clone()),
        Leadership::Ineligible { reason } => ("unfit", reason.clone()),
        _ => (
            "lost",
            "its renewal was refused: another took the lease, it was frozen, or it had lapsed"
                .to_owned(),
        ),
    }
}

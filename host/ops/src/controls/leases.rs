//! Asking a leader to step down, and freezing the leases.

use std::time::Duration;

use aedile_control as control;
use aedile_control::compat::picomq_lease;
use aedile_control::model::status::lease_statuses;
use aedile_control::{COOL_DOWN, LeaseStatus, OpenTerm, SHARED_LEASE, TermWatch};
use aedile_lease::Freezer;
use aedile_log::{LogError, PICOMQ_LEASE, Reader, RunRecord, add_record};
use aedile_state::{Mode, State};

use super::stopping::{LeaseTables, Patience, STOP_TIMEOUT};
use super::{Access, Controls, log_error};
use crate::Error;
use crate::connection::with_reader;

/// A request for the holder of a lease to release it.
#[derive(Clone, Debug)]
pub struct StepDown {
    /// The lease. By default the one that elects the leader.
    pub lease: String,
    /// Fail unless the lease is at this epoch.
    pub if_epoch: Option<u64>,
    /// How long the node then waits before it contends again: at most an hour.
    pub cool_down: Duration,
}

impl Default for StepDown {
    fn default() -> Self {
        Self {
            lease: SHARED_LEASE.to_owned(),
            if_epoch: None,
            cool_down: COOL_DOWN,
        }
    }
}

/// A stored request to step down.
#[derive(Debug)]
pub struct SteppedDown {
    /// Who is asked.
    pub holder: String,
    /// The epoch that is to end.
    pub epoch: u64,
    /// The time of the request, in Unix milliseconds.
    pub at: i64,
}

/// A freeze that is in effect.
#[derive(Debug)]
pub struct Frozen {
    /// Its author, epoch and end.
    pub freeze: aedile_lease::Frozen,
    /// Whether PicoMQ's own maintenance stops too; `None` if that could not be read afterwards.
    pub stops_picomq: Option<bool>,
    /// The same as a sentence.
    pub scope: &'static str,
}

/// The result of lifting a freeze.
#[derive(Debug)]
pub struct Unfrozen {
    /// Who had frozen the leases; `None` if they were not frozen.
    pub was_frozen_by: Option<String>,
}

/// Finds a lease by name.
///
/// # Errors
/// [`Error::UnknownLease`].
pub fn find_lease<'a>(leases: &'a [LeaseStatus], name: &str) -> Result<&'a LeaseStatus, Error> {
    let found = leases.iter().find(|lease| lease.name == name);
    found.ok_or_else(|| Error::UnknownLease {
        name: name.to_owned(),
        known: leases.iter().map(|lease| lease.name.clone()).collect(),
    })
}

/// The holder of a lease, if it can be asked to step down.
fn holder(lease: &LeaseStatus, if_epoch: Option<u64>) -> Result<String, String> {
    let epoch = lease.epoch;
    match (&lease.holder, &lease.frozen, if_epoch) {
        (None, Some(by), _) => Err(format!("cannot step down: the lease is frozen by {by}")),
        (None, None, _) => Err("cannot step down: no node holds the lease".to_owned()),
        (Some(holder), ..) if lease.native => Err(format!(
            "the holder {holder} is a PicoMQ node, which ignores step-down requests; up to \
             PicoMQ 0.1.1, `aedile run --take-over` takes the lease from it"
        )),
        (_, _, Some(seen)) if seen != epoch => Err(format!(
            "the lease is at epoch {epoch}, not {seen}; check the current holder and retry"
        )),
        (Some(holder), ..) => Ok(holder.clone()),
    }
}

fn describe_open(term: &OpenTerm, now: i64) -> String {
    let left = crate::format::span(Duration::from_millis(term.until.abs_diff(now)));
    format!(
        "{} has not reported the end of its term, and can act for another {left}",
        term.holder
    )
}

impl Controls<'_> {
    /// Asks the holder of a lease to finish its ticks and release it. It does not wait for that.
    ///
    /// # Errors
    /// No Aedile node holds the lease at the expected epoch, or the database fails.
    pub async fn step_down(&self, request: &StepDown) -> Result<SteppedDown, Error> {
        let log = self.open().await?;
        let result = async {
            let leases = lease_statuses(&log).await.map_err(log_error)?;
            let lease = find_lease(&leases, &request.lease)?;
            let holder = holder(lease, request.if_epoch).map_err(Error::Precondition)?;
            let name = Some(&*lease.name).filter(|name| *name != SHARED_LEASE);
            let epoch = lease.epoch;
            let clock = self.clock();
            let cool_down = request.cool_down;
            let at = control::ask_to_step_down(&log, clock, (name, epoch), self.by(), cool_down);
            let at = at.await?;
            Ok(SteppedDown { holder, epoch, at })
        };
        self.close(&log, result.await).await
    }

    /// Stops all maintenance for `length`, or until [`Controls::unfreeze`]. On success, no tick is running.
    ///
    /// # Errors
    /// No lease exists, the freeze could stop PicoMQ's failover, or the database fails. After
    /// [`Error::NotStopped`], the freeze has been stored.
    pub async fn freeze(&self, length: Option<Duration>) -> Result<Frozen, Error> {
        let frozen = self.store_freeze(length).await?;
        self.await_freeze(&frozen).await?;
        Ok(frozen)
    }

    /// The first half of [`Controls::freeze`].
    ///
    /// # Errors
    /// Nothing was frozen.
    pub async fn store_freeze(&self, length: Option<Duration>) -> Result<Frozen, Error> {
        let before = self.leases().await.map_err(log_error)?;
        let exists = |name| find_lease(&before, name).is_ok();
        if !exists(SHARED_LEASE) {
            let text =
                "no lease exists yet, so there is nothing to freeze; `aedile run` creates it";
            return Err(Error::Precondition(text.to_owned()));
        }
        let state = self.state().await;
        let mode = state.as_ref().ok().map(Mode::of);
        let freezer = match state {
            Ok(state) => control::freezer_for(&self.freezer(), &state),
            // Aedile's own row can be frozen whatever the log holds.
            Err(_) if exists(PICOMQ_LEASE) => self.freezer(),
            Err(error) => return Err(Error::NotFrozen(error)),
        };
        let (freeze, record) = control::freeze(&freezer, self.clock(), self.by(), length).await?;
        self.record(&record).await;
        let after = self.leases().await.ok();
        let after = after.as_deref();
        let stops_picomq =
            after.map(|all| picomq_lease(all).is_some_and(|row| row.frozen.is_some()));
        let unknown = "`aedile lease ls` shows whether PicoMQ is stopped too";
        Ok(Frozen {
            freeze,
            stops_picomq,
            scope: match mode {
                Some(mode) if !mode.has_streams() => "no job runs",
                _ => after.map_or(unknown, control::freeze_scope),
            },
        })
    }

    /// The second half: waits until every term has ended.
    ///
    /// # Errors
    /// [`Error::NotStopped`], or the freeze has ended first.
    pub async fn await_freeze(&self, frozen: &Frozen) -> Result<(), Error> {
        let patience = Patience::new(self.clock(), STOP_TIMEOUT);
        let mut watch = TermWatch::after(&frozen.freeze);
        loop {
            let obstacle = match patience.poll(Box::pin(self.lease_tables())).await {
                Ok(tables) if tables.leases.iter().all(|row| row.frozen.is_none()) => {
                    let text = "the freeze has expired or been lifted before the jobs were seen to \
                                stop, so they may be running; freeze again, for longer than the lease's TTL";
                    return Err(Error::Precondition(text.to_owned()));
                }
                Ok(LeaseTables {
                    now,
                    leases,
                    history,
                }) => match watch.look(now, &leases, &history).first() {
                    Some(term) => describe_open(term, now),
                    None => return Ok(()),
                },
                Err(reason) => reason,
            };
            if !patience.pause().await {
                return Err(Error::NotStopped(format!(
                    "the leases are frozen, but a tick may still be running: {obstacle}. To wait \
                     longer, repeat the freeze"
                )));
            }
        }
    }

    async fn lease_tables(&self) -> Result<LeaseTables, LogError> {
        match self.access {
            Access::Database(cluster) => {
                with_reader(cluster.reader(), LeaseTables::of_reader).await
            }
            Access::Node(node) => LeaseTables::of_log(node.log()).await,
        }
    }

    /// Lets the nodes contend again. This works even if the log is unreadable.
    ///
    /// # Errors
    /// The database fails.
    pub async fn unfreeze(&self) -> Result<Unfrozen, Error> {
        // Fails on a missing SQLite file, which the freezer would create.
        self.leases().await.map_err(log_error)?;
        let freezer = match self.state().await {
            Ok(state) => control::freezer_for(&self.freezer(), &state),
            Err(_) => self.freezer(),
        };
        let lifted = control::unfreeze(&freezer, self.clock(), self.by()).await?;
        if let Some((_, record)) = &lifted {
            self.record(record).await;
        }
        let was_frozen_by = lifted.map(|(freeze, _)| freeze.by);
        Ok(Unfrozen { was_frozen_by })
    }

    fn freezer(&self) -> Freezer {
        match self.access {
            Access::Database(cluster) => Freezer::new(cluster.url.expose(), cluster.clock.clone()),
            Access::Node(node) => node.freezer().clone(),
        }
    }

    /// Reads the lease rows without opening the log.
    async fn leases(&self) -> Result<Vec<LeaseStatus>, LogError> {
        let cluster = match self.access {
            Access::Database(cluster) => cluster,
            Access::Node(node) => return lease_statuses(node.log()).await,
        };
        let (now, rows) = with_reader(cluster.reader(), async |reader| {
            Ok::<_, LogError>((reader.database_now().await?.0, reader.lease_rows().await?))
        })
        .await?;
        Ok(rows
            .into_iter()
            .map(|row| LeaseStatus::new(row, now))
            .collect())
    }

    async fn state(&self) -> Result<State, LogError> {
        match self.access {
            Access::Database(cluster) => {
                Ok(with_reader(cluster.reader(), Reader::view).await?.state)
            }
            // The last view of a stopped log may be in a dialect that the cluster has left.
            Access::Node(node) if node.log().health().borrow().is_final() => {
                Ok(node.log().trace(|_| ()).await?.view.state)
            }
            Access::Node(node) => Ok(node.log().view().state.clone()),
        }
    }

    /// Adds an action to the lease history. It has already taken effect, so a failure only warns.
    async fn record(&self, record: &RunRecord) {
        let added = match self.access {
            Access::Database(cluster) => add_record(&cluster.url, record, &cluster.clock).await,
            Access::Node(node) => node.log().records().run(record).await,
        };
        if let Err(error) = added {
            tracing::warn!(%error, "the change took effect but was not recorded in the lease history");
        }
    }
}

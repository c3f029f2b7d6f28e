//! Adding and releasing holds.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_control::compat::{LeasePolicy, picomq_lease, unenforced_holds};
use aedile_control::hold::{Hold, Target};
use aedile_control::model::status::lease_statuses;
use aedile_control::{LeaseStatus, hold, terms};
use aedile_log::Log;
use aedile_runtime::own_store;
use aedile_state::{Operation, State};
use aedile_storage::StorageError;

use super::{Access, Controls, log_error};
use crate::recovery::RESTORE_HOLDER;
use crate::{Error, describe};

/// How long the store may take to say whether it keeps versions.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// PicoMQ goes on cleaning until it next tries to renew its lease, which it does every 2.5 s.
const CLEANER_LAG: Duration = Duration::from_secs(3);

/// The records of the lease history in which the current term is looked for.
const RECENT_TERMS: u32 = 100;

/// The warning of a hold that depends on the bucket's versions.
const ONLY_VERSIONS: &str = "PicoMQ's own cleaner may leave only noncurrent versions of the held \
    objects, so no lifecycle rule may expire those";

/// Holds that the log has confirmed.
#[derive(Debug)]
pub struct Held {
    /// What is held. A topic gives one target for each partition.
    pub targets: Vec<Target>,
    /// When the last hold was added, in Unix milliseconds.
    pub since: i64,
    /// What else the hold depends on, if only the bucket's versions outlast PicoMQ's cleaner.
    pub warning: Option<String>,
    /// The state in which the targets were resolved.
    pub state: State,
}

/// Holds that have been released.
#[derive(Debug)]
pub struct Released {
    /// The holds of all operators on the targets.
    pub holds: Vec<Hold>,
}

impl Controls<'_> {
    /// Holds a target such as `46` or `stream:/orders`, until the Unix milliseconds `until` or
    /// until it is released.
    ///
    /// # Errors
    /// The target is unknown, `until` has passed, or the database fails. After
    /// [`Error::Unenforceable`], the hold is recorded.
    pub async fn hold(&self, target: &str, until: Option<i64>) -> Result<Held, Error> {
        let log = self.open().await?;
        let result = async {
            let state = log.view().state.clone();
            let targets = Target::resolve(target, &state).map_err(Error::Invalid)?;
            let mut since = log.database_now().await.map_err(log_error)?.0;
            if until.is_some_and(|until| until <= since) {
                return Err(Error::setting("until")("must be in the future".to_owned()));
            }
            for target in &targets {
                target.check(&state).map_err(Error::Precondition)?;
            }
            let leases = lease_statuses(&log).await.map_err(log_error)?;
            for &target in &targets {
                since = hold::add(&log, self.clock(), target, self.by(), until).await?;
            }
            let is_in_reach = (targets.iter()).any(|target| cleaner_can_reach(&state, *target));
            let cleaner_runs = unenforced_holds(state.dialect(), &leases).is_some();
            if is_in_reach && !cleaner_runs {
                self.await_cleaners_end(&log, &leases, since).await;
            }
            let held = Held {
                targets,
                since,
                warning: None,
                state,
            };
            Ok((held, is_in_reach && cleaner_runs))
        };
        let (mut held, is_exposed) = self.close_changed(&log, result.await).await?;
        if !is_exposed {
            return Ok(held);
        }
        if let Err(cause) = Box::pin(self.require_versions()).await {
            return Err(Error::Unenforceable {
                remedy: remedy(LeasePolicy::of(held.state.dialect())),
                held: Box::new(held),
                cause,
            });
        }
        held.warning = Some(ONLY_VERSIONS.to_owned());
        Ok(held)
    }

    /// Waits until PicoMQ has noticed that Aedile has its lease, unless that term is old enough.
    async fn await_cleaners_end(&self, log: &Log, leases: &[LeaseStatus], now: i64) {
        let records = log.records().terms(RECENT_TERMS).await.unwrap_or_default();
        let current = picomq_lease(leases).map(|row| (&row.name, row.epoch));
        let age = terms(&records, leases)
            .iter()
            .find(|term| Some((&term.lease, term.epoch)) == current)
            .and_then(|term| u64::try_from(now - term.began).ok())
            .map_or(Duration::ZERO, Duration::from_millis);
        self.clock().sleep(CLEANER_LAG.saturating_sub(age)).await;
    }

    /// Fails with the reason unless the store is known to keep a version of what is deleted.
    async fn require_versions(&self) -> Result<(), String> {
        let unknown = |reason| format!("it is unknown whether the store keeps versions ({reason})");
        let store = match self.access {
            Access::Node(node) => own_store(node).clone(),
            Access::Database(cluster) if cluster.storage.is_none() => {
                return Err(unknown("`storage` is not set".to_owned()));
            }
            Access::Database(cluster) => {
                cluster.store().map_err(|error| unknown(describe(&error)))?
            }
        };
        let asked = self
            .clock()
            .timeout(STORE_TIMEOUT, store.require_versioning());
        match asked.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(StorageError::Unversioned { reason, .. })) => {
                Err(format!("the store keeps no versions ({reason})"))
            }
            Ok(Err(error)) => Err(unknown(describe(&error))),
            Err(late) => Err(unknown(late.to_string())),
        }
    }

    /// Releases every hold on a target. [`RESTORE_HOLDER`] stands for all that restores have placed.
    ///
    /// # Errors
    /// The target is unknown or not held, or the database fails.
    pub async fn release(&self, target: &str) -> Result<Released, Error> {
        let log = self.open().await?;
        let result = async {
            let state = &log.view().state;
            let holds = if target == RESTORE_HOLDER {
                let mut holds = hold::holds(state);
                holds.retain(|hold| hold.who == RESTORE_HOLDER);
                holds
            } else {
                let targets = Target::resolve(target, state).map_err(Error::Invalid)?;
                hold::of_all(state, &targets).map_err(Error::Precondition)?
            };
            for some in holds.chunks(10_000) {
                hold::remove(&log, some).await?;
            }
            Ok(Released { holds })
        };
        self.close_changed(&log, result.await).await
    }
}

/// Whether PicoMQ's cleaner could delete an object of the target, now or later. It deletes only what
/// leaves the catalog with a mark, so never an orphan or a composite's part.
fn cleaner_can_reach(state: &State, target: Target) -> bool {
    let deletes = |operation| operation != Operation::KeepData;
    match target {
        Target::Object(id) => {
            let is_marked = state.mark(id).is_some_and(|(_, mark)| deletes(mark));
            is_marked || state.has_disputed_mark(id) || state.is_live(id) || state.is_reserved(id)
        }
        // A mark does not say whose data its object has.
        Target::Stream(id) => {
            state.stream(id).is_some()
                || state.marks_after(None).any(|(_, _, mark)| deletes(mark))
                || state.disputed_marks() > 0
                || !state.in_stream_sets(&BTreeSet::from([id])).is_empty()
        }
    }
}

fn remedy(policy: LeasePolicy) -> &'static str {
    match policy {
        LeasePolicy::Never => {
            "that cleaner cannot be stopped on this version of PicoMQ, so use a bucket with versioning"
        }
        _ => "stop that cleaner with `aedile run --take-over`, or use a bucket with versioning",
    }
}

//! Adding and releasing holds.

use aedile_runtime::compat::unenforced_holds;
use aedile_runtime::hold::{self, Hold, Target};
use aedile_runtime::status::lease_statuses;
use aedile_state::State;

use super::{Controls, log_error};
use crate::Error;
use crate::recovery::RESTORE_HOLDER;

/// Holds that the log has confirmed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Held {
    /// What is held. A topic gives one target for each partition.
    pub targets: Vec<Target>,
    /// When the last hold was added, in Unix milliseconds.
    pub since: i64,
    /// Why PicoMQ may still delete the data, if it may.
    pub warning: Option<String>,
    /// The state in which the targets were resolved.
    pub state: State,
}

/// Holds that have been released.
#[derive(Debug)]
#[non_exhaustive]
pub struct Released {
    /// The holds of all operators on the targets.
    pub holds: Vec<Hold>,
}

impl Controls<'_> {
    /// Holds a target such as `46` or `stream:/orders`, until the Unix milliseconds `until` or
    /// until it is released.
    ///
    /// # Errors
    /// The target is unknown, `until` has passed, or the database fails.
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
            Ok(Held {
                targets,
                since,
                warning: unenforced_holds(state.dialect(), &leases),
                state,
            })
        };
        self.close_changed(&log, result.await).await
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

//! A keeper that runs as two tasks on the current runtime, for single-threaded simulations.
//! Blocked threads are covered by `keeper::tests`.

use std::sync::Arc;

use aedile_clock::SharedClock;

use crate::publisher::LeadershipPublisher;
use crate::store::simulated::{Connected, Database};
use crate::{Keeper, LeaseError, LeaseOptions};

/// Starts an initially ineligible keeper with this holder name. `options.url` is ignored.
///
/// # Errors
/// The options are invalid.
pub fn start(
    options: LeaseOptions,
    clock: SharedClock,
    holder: String,
    seed: u64,
    database: Arc<dyn Database>,
) -> Result<Keeper, LeaseError> {
    options.validate()?;
    let connector = Box::new(Connected(database));
    let publisher = LeadershipPublisher::new(clock.clone(), options.name.clone(), holder);
    let (keeper, driver_task, watchdog_task) =
        Keeper::build(options, clock, publisher, connector, seed);
    tokio::spawn(driver_task);
    tokio::spawn(watchdog_task);
    Ok(keeper)
}

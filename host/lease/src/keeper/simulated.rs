//! A keeper that runs as two tasks on the current runtime, for single-threaded simulations.
//! Blocked threads are covered by `keeper::tests`.

use std::sync::Arc;

use aedile_clock::SharedClock;

use crate::board::Board;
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
    let board = Board::new(clock.clone(), options.name.clone(), holder);
    let (keeper, keeping, guarding) = Keeper::build(options, clock, board, connector, seed);
    tokio::spawn(keeping);
    tokio::spawn(guarding);
    Ok(keeper)
}

//! A keeper whose two threads are tasks of the runtime that it is started on: a
//! simulation has but one thread. What blocks one of them there is tested apart,
//! with the threads.

use std::sync::Arc;

use aedile_clock::SharedClock;

use crate::board::Board;
use crate::store::simulated::{Connected, Database};
use crate::{Keeper, LeaseError, LeaseOptions};

/// Start contending under this name, not yet eligible. The URL of the options
/// counts for nothing.
///
/// # Errors
/// The options are wrong.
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

//! Model checks of the lease, fenced appends and the scheduler.

mod fence;
mod lease;
mod mutants;
mod scheduler;

//! Model checks of the lease and of fenced appends.

mod fence;
mod lease;
mod mutants;

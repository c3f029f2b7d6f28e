//! Commands for plugin authors.

mod bench;
mod build;
mod capture;
mod check;
mod environment;
mod expect;
mod export;
mod new;
mod test;

pub(crate) use bench::bench;
pub(crate) use build::{build, dev};
pub(crate) use check::check;
pub(crate) use export::export;
pub(crate) use new::new;
pub(crate) use test::test;

/// A plugin failed to load.
#[derive(Debug, thiserror::Error)]
#[error("{what} is refused: {reason}")]
pub(crate) struct Refused {
    /// The module's path.
    what: String,
    /// The cause and a suggested fix.
    reason: String,
}

//! Commands for plugin authors.

mod bench;
mod build;
mod capture;
mod check;
mod environment;
mod expect;
mod export;
mod new;
mod next_steps;
mod scratch;
mod script;
mod test;

use crate::exit::Refused;

pub(crate) use bench::bench;
pub(crate) use build::{build, build_deferred, dev};
pub(crate) use check::check;
pub(crate) use export::export;
pub(crate) use new::new;
pub(crate) use test::test;

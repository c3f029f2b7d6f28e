//! One term of leadership: the plugins' ticks, from the first to the join.

pub(crate) mod audit;
mod book;
#[cfg(test)]
mod book_tests;
mod calendar;
mod canary;
mod drain;
mod follow;
mod lead;
mod metrics;
mod probation;
mod requests;
mod runs;
mod tick;

pub(crate) use book::Book;
pub(crate) use drain::{Went, drain, left_over};
pub(crate) use lead::{Lead, lead};
pub(crate) use runs::Runs;
pub(crate) use tick::{LeaderIdentity, TickResult, tick, tick_on};

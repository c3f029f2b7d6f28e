//! A job's SQL on real nodes and databases.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod clients;
mod exactly_once;
mod secrets;
mod sessions;
mod waits;

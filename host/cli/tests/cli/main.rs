//! Tests that run the `aedile` executable.

#![allow(clippy::unwrap_used)]

mod author;
mod bad_input;
mod cluster;
mod configuration;
mod cron;
mod databases;
mod demo;
mod long_input;
mod progress;
mod read_only;
mod sample;
mod signals;
mod status;

//! The interfaces of `wit/`, one file each.

mod backup;
mod bucket;
mod commands;
mod health;
mod http;
mod job;
mod logging;
mod metrics;
mod nodes;
pub(crate) mod records;
mod reply;
mod run;
mod secrets;
mod sql;
mod state;
mod storage;
mod streams;
mod uploads;
mod versions;

use super::context::Context;
use crate::bindings::generated::aedile::maintenance::types;

impl types::Host for Context {}

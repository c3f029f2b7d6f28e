//! The admin listener of a node: probes, metrics, a JSON API, and the dashboard.
//!
//! It shows what an [`Observer`](aedile_runtime::Observer) sees and does what an
//! operator may do through the log. It is no part of the work: a node without it
//! does the same.
//!
//! What always holds, and the test that tries to break it (`tests/admin`):
//!
//! 1. **Looking costs the database nothing.** Answers come from memory; what only
//!    the database has is asked for by one task at its own pace, whoever looks or
//!    not, and each answer says how old that is
//!    (`dashboards_cause_no_database_queries`).
//! 2. **No token, no change**, and no address that other machines reach
//!    (`nothing_changes_without_the_token`).
//! 3. **A page of somebody else's cannot ask through a browser**
//!    (`cross_origin_requests_are_rejected`).
//! 4. **Everything is bounded**: bytes, time, requests at once and a second
//!    (`oversized_and_malformed_requests_are_rejected`), and nobody can use up what others need
//!    (`nobody_keeps_the_others_out`).
//! 5. **The API is what its document says** (every answer in `tests/admin` is
//!    validated against `openapi.json`).
//!
//! Read in this order: `server` (connections, with `places` and `write_timeout`),
//! `gate` (who may ask what), `site` (what the answers are made of), `known` (what the
//! database told), `past` (what is remembered over time), `program` (what is done
//! outside of the node), `api`, [`metrics`], `live`, `assets`, and `waiting` (before the
//! node has started).

mod api;
mod assets;
mod gate;
mod known;
mod live;
pub mod metrics;
mod options;
mod past;
mod places;
mod program;
mod ready;
mod server;
mod site;
mod waiting;
mod write_timeout;

pub use options::{AdminError, AdminOptions, Token};
pub use program::Program;
pub use server::{Admin, Listener};
pub use waiting::{Part, Waiting};

/// The description of the API, as the listener serves it.
pub const OPENAPI: &str = include_str!("openapi.json");

//! A node's admin listener: health probes, metrics, the JSON API and the dashboard.
//!
//! It reports what an [`Observer`](aedile_runtime::Observer) sees and submits operator
//! changes through the metadata log. It is optional: maintenance runs the same without it.
//!
//! # Guarantees
//!
//! 1. **Status requests do not query the database.** They are served from memory. One task
//!    polls the database at a fixed interval, and responses state the age of that data
//!    (`dashboards_cause_no_database_queries`). Only requested runs and older runs are
//!    read on demand (`a_poller_hides_no_other_run`).
//! 2. **Changes require the token**, and so does listening on a non-loopback address
//!    (`nothing_changes_without_the_token`).
//! 3. **Third-party pages cannot use the API through a browser**
//!    (`cross_origin_requests_are_rejected`).
//! 4. **Request size, duration, concurrency and rate are limited**
//!    (`oversized_and_malformed_requests_are_rejected`), and no peer can lock out the
//!    others (`one_peer_cannot_use_all_connections`).
//! 5. **Responses match [`OPENAPI`].** The client in `tests/admin` validates them.
//!
//! # Modules
//!
//! Each module imports only those listed before it. A lint in `xtask` enforces this.
//!
//! | Modules | Purpose |
//! |---|---|
//! | `connection_limit`, `write_timeout`, `assets` | Connection limits and the dashboard's files |
//! | `response`, `field_schemas`, `program`, `options` | Bodies and their schemas, child processes and options |
//! | `cluster_cache`, `history`, `state` | Data behind the responses |
//! | `ready`, [`metrics`], `monitor` | Probes, metrics and the tasks that collect their data |
//! | `middleware`, `openapi`, `api` | Authentication, request limits, and the routes with their description |
//! | `server`, `waiting`, `simulation` | Connections, probes before the node has started, and the API without a socket |

mod api;
mod assets;
mod audience;
mod cluster_cache;
mod connection_limit;

mod feeds;
#[cfg(feature = "openapi")]
mod field_schemas;
mod history;
pub mod metrics;
mod middleware;
mod monitor;
mod openapi;
mod options;
mod program;
mod rate_limit;
mod ready;
mod response;
mod run_searches;
mod server;
#[cfg(feature = "simulation")]
mod simulation;
mod state;
mod waiting;
mod write_timeout;

#[cfg(feature = "openapi")]
pub use api::generate_openapi;
pub use openapi::OPENAPI;
pub use options::{AdminError, AdminOptions, Token};
pub use program::Program;
pub use server::{Admin, Listener};
#[cfg(feature = "simulation")]
pub use simulation::{Api, record_on_this_thread};
pub use waiting::{Part, Waiting};

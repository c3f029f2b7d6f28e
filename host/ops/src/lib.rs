//! Operator tasks as a library, shared by the command line, the admin API and embedders.
//!
//! Each change to a plugin writes one revision that holds its complete settings. Everything
//! is validated before the first write, and of two concurrent changes only one is written.
//!
//! ```no_run
//! # async fn example(wasm: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
//! use aedile_ops::{Author, Change, Cluster, Deploy};
//!
//! let mut cluster = Cluster::new("sqlite:pico.db".parse()?);
//! cluster.storage = Some("-2@file:///srv/objects".parse()?);
//! let mut deploy = Deploy::new(wasm, "file:kv_ttl.wasm");
//! deploy.grants.names.push("commands.put-kv".to_owned());
//! let report = cluster.apply(Change::Deploy(deploy), &Author::new("ci", "release")).await?;
//! println!("{} is at revision {:?}", report.plugin, report.revision);
//! # Ok(())
//! # }
//! ```

pub mod check;
mod cluster;
pub mod controls;
mod deploy;
mod edit;
mod error;
pub mod explain;
mod file_settings;
pub mod follow;
pub mod format;
pub mod in_force;
mod input;
pub mod keys;
mod local;
mod logins;
mod node;
mod prune;
pub mod recovery;
pub mod removal;
mod report;
mod request;
pub mod review;
mod rollback;
pub mod rollout;
pub mod runs;
pub mod schema;
mod settings;
mod standby;
pub mod status;
pub mod task;
pub mod usage;

pub use cluster::Cluster;
pub use controls::Controls;
pub use edit::{Editor, check_name};
pub use error::{Conflict, Error, ErrorKind, describe};
pub use file_settings::FileSettings;
pub use logins::Logins;
pub use node::Node;
pub use report::{Outcome, Report};
pub use request::{Author, Change, Deploy, Edit, Import};
pub use settings::{Grants, Settings};

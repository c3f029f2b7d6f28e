//! A fake S3 service in memory, shared by the storage client's unit tests, the simulator and the
//! benchmarks. Each adds its own faults around [`Objects::serve`].
//!
//! It uses no Aedile crate. The servers in `tests/support` are the independent check of the protocol.

mod message;
mod objects;
mod quota;
mod transport;
mod versioned;

pub use message::{Request, Response};
pub use objects::Objects;
pub use quota::Quota;
pub use transport::{client, listen};
pub use versioned::Versioned;

//! Object storage: PicoMQ's key layout, and bulk deletes with a per-object outcome.
//!
//! This crate names, reads and deletes objects. It has no access to the catalog, so the
//! caller must decide whether an object is safe to delete.
//!
//! # Invariants
//! 1. An object is reported as deleted only if the store confirmed it. Objects in a lost or
//!    failed request are reported as retryable
//!    (`storage_s3_wire::a_lost_reply_is_retried`).
//! 2. One object's error is never attributed to another
//!    (`storage_s3_wire::automq_3393_three_denied_keys_leave_the_others_deleted`).
//! 3. A key never escapes a `file://` root, even through symbolic links
//!    (`directory_tests::a_linked_directory_does_not_lead_out`).
//! 4. No request is sent after the [`Gate`] closes, and [`Store::delete`] returns only when
//!    every request it sent has finished
//!    (`directory_tests::workers::a_shut_gate_ends_after_what_was_sent`).
//! 5. A key identifies a data object only if it equals the key derived from its id
//!    (`keys::tests::key_kind_inverts_object_key`).
//! 6. A module is returned only if it has the requested size and digest
//!    (`storage_modules::damaged_module_is_detected_and_replaced`), and module keys never
//!    collide with data keys (`modules::tests::no_modules_key_is_a_data_objects`).
//!
//! # Reading order
//! `keys` (object names), `uri` (store locations), `store` (operations), `delete` and
//! `limiter` (batching and rate control), `file` and `s3` (backends), `composite` (objects
//! that link to others), `contents` (the streams in an object), `modules` (plugin modules),
//! `leftovers` (multipart uploads and object versions).
//!
//! ```
//! use aedile_storage::{KeyKind, key_kind, object_key};
//!
//! assert_eq!(object_key(46), "e2000000/DEFAULT/46");
//! assert_eq!(key_kind("e2000000/DEFAULT/46"), KeyKind::Data(46));
//! assert_eq!(key_kind("00000000/DEFAULT/46"), KeyKind::Foreign);
//! ```

mod bench_fixture;
mod capabilities;
mod certificate;
mod clients;
mod cluster_files;
mod delete;
mod dir_cleanup;
#[cfg(test)]
mod directory_tests;
mod environment;
mod error;
mod file;
mod format;
mod identity;
mod keys;
mod leftovers;
mod limiter;
mod listing;
mod modules;
mod options;
mod outcome;
mod owner;
mod page;
mod plugin_files;
mod profile;
mod response;
mod rotation;
mod s3;
#[cfg(test)]
mod service_tests;
#[cfg(feature = "simulation")]
mod simulation;
pub mod source;
mod store;
mod transport;
mod uri;
mod walk;
mod wire;

pub use bench_fixture::TRIAL_IDS;
pub use capabilities::{DeleteAccess, Found, StoreProbe, Versioning};
pub use certificate::with_certificate_remedy;
pub use cluster_files::{
    CLUSTER_ID_KEY, PRESENCE_KEY, accepts_files, read_cluster_file, write_cluster_file,
};
pub use delete::DeleteCheck;
pub use error::StorageError;
pub use format::blocks::{Batch, ObjectWriter};
pub use format::contents::{Block, Contents, ObjectIndex};
pub use format::index::IndexEntry;
pub use format::{payload, wal};
pub use keys::{KeyKind, key_kind, object_key, wal_prefix};
pub use leftovers::{Leftover, LeftoverKind, LeftoverPage, ListMarker};
pub use listing::{Listing, ListingPage, Skipped};
pub use modules::{MODULE_BYTES, MODULE_PREFIX, ModuleDigest, ModuleError, PutModule};
/// The HTTP client type of [`StoreOptions::http`].
pub use object_store::client::HttpClient;
pub use options::{Credentials, StoreOptions};
pub use outcome::{Composite, DeleteOutcome, Location, StoreReport, StoreTraits, Stored};
pub use owner::{create_file, create_private_directory, prepare_database};
pub use plugin_files::{ARCHIVE_PREFIX, CopySource, FILES_PREFIX, FileError, FileKey, OWN_PREFIX};
#[cfg(feature = "simulation")]
pub use simulation::route;
pub use store::{Gate, Store};
pub use uri::{DEFAULT_BUCKET, S3Location, StorageUri};

//! Modules in OCI registries, using the CNCF Wasm artifact layout.
//!
//! Running plugins never depend on a registry: a deploy pulls once, stores the module with
//! the cluster's data and records its origin by digest.

mod component;
mod credentials;
mod error;
mod layout;
mod reference;
mod registry;

pub use credentials::Credentials;
pub use layout::{Package, SIGNATURE_ANNOTATION};
pub use reference::OciReference;
pub use registry::{Pulled, Registry, RegistryOptions};

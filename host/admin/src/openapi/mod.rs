//! The OpenAPI document, and the description of each route in it.
//!
//! [`OPENAPI`] is a constant, so the generated document is checked in as `openapi.json`.
//! `make generated` rewrites that file, and a test fails while it is out of date. Only generating
//! it needs the feature `openapi`.

#[cfg(feature = "openapi")]
mod document;
#[cfg(not(feature = "openapi"))]
mod method_only;
#[cfg(feature = "openapi")]
mod schemas;

#[cfg(feature = "openapi")]
pub(crate) use document::{Operation, document};
#[cfg(not(feature = "openapi"))]
pub(crate) use method_only::Operation;

/// The OpenAPI document served at `/api/v1/openapi.json`; the output of `generate_openapi`.
pub const OPENAPI: &str = include_str!("../../openapi.json");

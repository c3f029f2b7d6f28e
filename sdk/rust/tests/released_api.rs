//! Compiles only while every item of the released SDK keeps its path and signature.
#![allow(warnings, clippy::all)]

include!("../../../tests/compat/released/sdk-api.rs.in");

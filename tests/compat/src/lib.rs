//! Uses every public item of the released host crates. A compile error here is a breaking change.
#![allow(warnings, clippy::all, reason = "generated code that is never run")]

include!("../released/host-api.rs.in");

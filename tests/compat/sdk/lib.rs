//! The manual's Rust snippets for plugins, with the items that their pages leave out.
#![allow(warnings, clippy::all, reason = "the snippets are only compiled")]

use aedile_plugin::{Error, Host};

#[derive(serde::Deserialize)]
struct Order {
    id: u64,
}

include!(concat!(env!("OUT_DIR"), "/snippets.rs"));

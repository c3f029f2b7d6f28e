//! The Rust snippets of the page on embedding, with the imports that the page leaves out.
#![allow(warnings, clippy::all, reason = "the snippets are only compiled")]

use std::time::Duration;

use aedile_ops::{Author, Change, Cluster, Deploy, Node};
use aedile_runtime::{DatabaseAccess, DatabaseEntry};
use serde_json::json;

include!(concat!(env!("OUT_DIR"), "/snippets.rs"));

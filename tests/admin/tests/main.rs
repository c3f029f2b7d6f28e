//! Admin listener tests, in one binary so that their waits overlap.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod access;
mod api;
mod browser;
mod cost;
mod disk_full;
mod fuzz;
mod history;
mod long_input;
mod monitoring;
mod prometheus;
mod schema;
mod starting;
mod step_down;
mod tasks;
mod usage;

use aedile_tests_admin::{Client, TOKEN};
use aedile_tests_support::binary::Node;
use aedile_tests_support::environment::Environment;

/// Starts a node with an admin listener and token. The client sends no token.
async fn start(env: &Environment, name: &str, more: &[&str]) -> (Node, Client) {
    let admin = ["--admin", "127.0.0.1:0", "--admin-token", TOKEN];
    let node = env.node(name, &[&admin[..], more].concat());
    let client = Client::of(&node).await;
    (node, client)
}

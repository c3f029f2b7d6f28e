//! Tests the oracle against PicoMQ's captures, and `aedile-state` against the oracle.

mod captures;
mod differential;

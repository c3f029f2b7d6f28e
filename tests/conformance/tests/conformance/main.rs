//! Conformance with PicoMQ, and tests of the harness itself.

mod captures;
mod harness;

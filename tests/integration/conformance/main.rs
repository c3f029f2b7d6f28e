//! Conformance with PicoMQ, and tests of the harness itself.

mod captures;
mod harness;
mod name_records;
mod oracle_captures;
mod oracle_differential;

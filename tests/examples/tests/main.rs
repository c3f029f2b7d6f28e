//! Every example, built and run, as one binary: their waits overlap.

mod author;
mod contract;
mod generated;
mod jobs;
mod templates;

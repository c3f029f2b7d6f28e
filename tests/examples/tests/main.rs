//! Every example, built and run, as one binary: their waits overlap.

mod author;
mod behaviours;
mod capabilities;
mod contract;
mod dev;
mod generated;
mod jobs;
mod libraries;
mod manual;
mod migration;
mod mistakes;
mod next_steps;
mod records;
mod redrive;
mod site;
mod sql;
mod templates;

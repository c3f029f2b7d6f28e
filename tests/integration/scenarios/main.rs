//! The `aedile` commands and the admin API on a simulated cluster, in virtual time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod admission;
mod alerts;
mod approvals;
mod authoring;
mod backups;
mod candidates;
mod check;
mod cluster;
mod cluster_view;
mod coexistence;
mod deploy;
mod dialects;
mod health;
mod held_runs;
mod holds;
mod jobs_file;
mod leases;
mod lifecycle;
mod listings;
mod load_failures;
mod lost_commits;
mod many_jobs;
mod modules;
mod notices;
mod parked;
mod plugin_files;
mod plugin_state;
mod previews;
mod repeats;
mod requested;
mod retries;
mod rollbacks;
mod run_ids;
mod run_limit_settings;
mod scheduling;
mod settings;
mod shared_modules;
mod status;
mod stops;
mod store;
mod swaps;
mod truncation;
mod usage;
mod verdicts;

//! Runs plugin ticks: on their schedules during a term, or until idle in a single pass.

mod activity;
pub(crate) mod audit;
mod canary;
mod cron;
mod custom_metrics;
mod drain;
mod health;
#[cfg(test)]
mod health_tests;
mod last_run;
mod metrics;
mod plugin_task;
mod probation;
mod request_pass;
mod request_sweep;
mod requests;
mod runs;
mod step_down;
mod term;
mod tick;

pub(crate) use drain::{PluginPass, drain, left_over};
pub(crate) use health::PluginHealthRegistry;
pub(crate) use request_pass::serve_requests;
pub(crate) use runs::RunRecorder;
pub(crate) use term::{TermContext, run_term};
pub(crate) use tick::{LeaderIdentity, TickResult, tick, tick_on};

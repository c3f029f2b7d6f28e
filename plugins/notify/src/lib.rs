//! `notify`: posts to a webhook when a job starts failing, is late, is rolled back or recovers.

mod config;
mod decide;
mod message;
mod record;
mod slack;
mod store;
#[cfg(test)]
mod tests;
mod webhook;

use aedile_endpoint::DRY_RUN;
use aedile_plugin::{Failure, Host, JobHealth, Plugin, Report, RunTrigger};

pub use crate::config::Config;
use crate::decide::{Context, Decision, decide};
use crate::message::Message;
use crate::record::{Record, Records};
use crate::store::Setup;
use crate::webhook::Undelivered;

const PAGE: u32 = 2000;

/// The plugin.
#[derive(Debug)]
pub struct Notify;

impl Plugin for Notify {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.check()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let (now, trigger) = (host.now(), host.current_trigger());
        let stored_setup = Setup::load(host);
        let setup = Setup::new(stored_setup.as_ref(), config, now);
        let has_changed = stored_setup.as_ref() != Some(&setup);
        if has_changed {
            setup.save(host)?;
            // Reading the id appends to the log, so an idle tick must not.
            if host.current_run()?.id == DRY_RUN {
                return rehearse(host, config);
            }
        }
        let jobs = watched_jobs(host, config)?;
        if has_changed || trigger == RunTrigger::Request {
            warn_of_unmatched_patterns(host, config, &jobs);
        }

        let stored = store::load(host);
        let context = Context {
            now,
            watching_since: setup.watching_since,
            wait: config.wait,
            trigger,
        };
        let Decision { mut records, due } = decide(stored.clone(), &jobs, context);
        let delivery = deliver(host, config, trigger, &mut records, &due);
        store::save(host, &stored, &records)?;

        let has_pending = records.values().any(|record| !record.pending.is_empty());
        match (delivery, trigger) {
            (Ok(report), RunTrigger::Request) => Ok(report),
            (Ok(report), _) if has_pending && due.is_empty() => Ok(Report {
                summary: "gathering changes for one message".to_owned(),
                more: true,
                ..report
            }),
            (Ok(report), _) => Ok(Report {
                more: has_pending,
                ..report
            }),
            // This fails a test at once, and does not count towards a rollback as `reject` would.
            (Err(error), RunTrigger::Request) => Ok(Report {
                summary: error.reason,
                failed: 1,
                ..Report::idle()
            }),
            // After `reject`, the jobs would go unwatched for ten minutes.
            (Err(error), _) => Err(Failure::retry(error.pause, error.reason)),
        }
    }
}

aedile_plugin::export!(Notify);

/// Lets the host check a new origin in a dry run.
fn rehearse(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
    if config
        .url()
        .starts_with("https://hooks.slack.com/services/")
    {
        host.warn(
            "anyone who can read the metadata can read `url`; move it to `@url` in `http-allow`",
        );
    }
    deliver(host, config, RunTrigger::Request, &mut Records::new(), &[])
        .map_err(|error| Failure::Reject(error.reason))?;
    Ok(Report {
        summary: format!("would post to {}", config.origin()),
        ..Report::idle()
    })
}

/// Leaves out the notifier, because each failed delivery would cause another message.
fn watched_jobs(host: &impl Host, config: &Config) -> Result<Vec<JobHealth>, Failure> {
    let mut jobs = Vec::<JobHealth>::new();
    loop {
        let page = host.health_jobs(jobs.last().map(|job| &*job.name), PAGE)?;
        if page.is_empty() {
            break;
        }
        jobs.extend(page);
    }
    let own = host.plugin();
    jobs.retain(|job| job.name != own && config.watches(&job.name));
    Ok(jobs)
}

fn warn_of_unmatched_patterns(host: &impl Host, config: &Config, jobs: &[JobHealth]) {
    for pattern in config.patterns() {
        if !jobs.iter().any(|job| config::matches(pattern, &job.name)) {
            host.warn(&format!("no other job matches \"{pattern}\" in `jobs`"));
        }
    }
}

/// Sends the events of the jobs that are due, and a test for a requested run.
fn deliver(
    host: &mut impl Host,
    config: &Config,
    trigger: RunTrigger,
    records: &mut Records,
    due: &[String],
) -> Result<Report, Undelivered> {
    let message = Message {
        title: config.title(),
        notifier: &host.plugin(),
        now: host.now(),
        is_test: trigger == RunTrigger::Request,
        jobs: due
            .iter()
            .map(|job| (job.as_str(), &records[job]))
            .collect(),
    };
    if message.jobs.is_empty() && !message.is_test {
        return Ok(Report::idle());
    }
    let sent = webhook::post(host, config, message)?;
    let summary = format!("posted to {}: {}", config.origin(), sent.summary());
    for job in &due[..sent.jobs.len()] {
        records
            .entry(job.clone())
            .and_modify(Record::mark_delivered);
    }
    Ok(Report {
        summary,
        done: 1,
        ..Report::idle()
    })
}

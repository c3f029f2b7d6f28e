//! Drains the destroyed queue: deletes objects from storage, then cleans their marks.
//!
//! The delete always comes first. Marks are cleaned in batches about every three seconds,
//! because each append makes other log writers wait. A crash before the clean repeats the
//! deletes, which are idempotent. A `keep-data` mark is cleaned without a storage call.
//!
//! Delete calls are large, so that the host can overlap their requests. If the store is slow,
//! the host postpones the rest of a call, and the next tick continues from there.
//!
//! An object that cannot be deleted stays in the queue without blocking the others: this
//! tick skips it, and the host hides it from later ticks during its backoff.

mod batch;
mod config;
mod tally;
#[cfg(test)]
mod tests;

use aedile_plugin::{Failure, Host, Mark, Plugin, Report};

use batch::CleanBatch;
pub use config::Config;
use tally::Tally;

/// The plugin.
#[derive(Debug)]
pub struct Cleaner;

impl Plugin for Cleaner {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let mut tally = Tally::default();
        let mut batch = CleanBatch::new(host);
        let drained = drain(host, config, &mut tally, &mut batch);
        // Completed deletes are cleaned even after a failure.
        let cleaned = batch.clean(host, &mut tally);
        let (waiting, failure) = match drained.and_then(|waiting| cleaned.map(|()| waiting)) {
            Ok(waiting) => (waiting, None),
            Err(failure) => (false, Some(failure)),
        };
        tally.count(host);
        if let Some(line) = tally.failure_line() {
            host.warn(&line);
        }
        match failure {
            // Report partial progress. If the failure persists, the next tick returns it.
            Some(failure) if tally.cleaned == 0 => Err(failure),
            Some(failure) => {
                host.warn(&format!("stopped early: {}", reason(&failure)));
                Ok(tally.report(false))
            }
            None => Ok(tally.report(waiting)),
        }
    }
}

/// Processes the queue until it is empty, the budget is exhausted, the host requests a stop
/// or postpones deletes, or the store check fails. Returns whether work remains.
fn drain(
    host: &mut impl Host,
    config: &Config,
    tally: &mut Tally,
    batch: &mut CleanBatch,
) -> Result<bool, Failure> {
    let mut cursor = None;
    let mut budget = config.objects_per_tick as usize;
    let size = config.chunk as usize;
    let mut unhandled: Vec<Mark> = Vec::new();
    loop {
        while unhandled.len() < size && budget > 0 {
            let limit = config.batch.min(u32::try_from(budget).unwrap_or(u32::MAX));
            let page = host.destroyed(cursor, limit);
            let Some(last) = page.last() else { break };
            cursor = Some(last.seq);
            budget = budget.saturating_sub(page.len());
            unhandled.extend(page);
        }
        if unhandled.is_empty() {
            return Ok(budget == 0 && !host.destroyed(cursor, 1).is_empty());
        }
        if host.should_stop() {
            return Ok(true);
        }
        let chunk = unhandled.drain(..size.min(unhandled.len()));
        delete(host, chunk.as_slice(), tally, batch)?;
        if tally.store_suspect {
            return Ok(false);
        }
        if tally.postponed {
            return Ok(true);
        }
        if batch.is_due(host) {
            batch.clean(host, tally)?;
        }
    }
}

/// Deletes a chunk's objects and batches the marks that can be cleaned, in queue order.
fn delete(
    host: &mut impl Host,
    chunk: &[Mark],
    tally: &mut Tally,
    batch: &mut CleanBatch,
) -> Result<(), Failure> {
    let ids: Vec<_> = chunk
        .iter()
        .filter(|mark| tally::needs_delete(mark))
        .map(|mark| mark.id)
        .collect();
    let outcomes = if ids.is_empty() {
        Vec::new()
    } else {
        host.delete(&ids)?
    };
    let mut outcomes = outcomes.into_iter();
    for mark in chunk {
        let can_clean = if tally::needs_delete(mark) {
            // Without an outcome the delete is unconfirmed, so keep the mark.
            outcomes
                .next()
                .is_some_and(|outcome| tally.record_delete(mark.id, outcome))
        } else {
            tally.kept += 1;
            true
        };
        if can_clean {
            batch.push(mark.id);
        }
    }
    Ok(())
}

fn reason(failure: &Failure) -> &str {
    match failure {
        Failure::Retry(retry) => &retry.reason,
        Failure::Reject(text) => text,
    }
}

aedile_plugin::export!(Cleaner);

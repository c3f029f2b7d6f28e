//! The resumable scan that the `multipart` and `versions` plugins share.
//!
//! A scan that takes several ticks saves its cursor in the key-value map, so that another
//! leader can continue it. A scan that fits one tick writes nothing.

mod kinds;
#[cfg(test)]
mod tests;

use aedile_plugin::{Answer, CallError, ErrorKind, Failure, Host, Put, Report, TimestampMs};
use serde::{Deserialize, Serialize};

pub use kinds::{Leftover, Page};

/// The pause after a scan of several ticks. `plan` and `--until-idle` tick again after any
/// write, including that of a cursor, and would otherwise list the bucket repeatedly.
const PAUSE_MS: i64 = 60_000;

/// The per-tick budget. The grace periods are host settings.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Config {
    /// Entries per listing request, 1 to 1000.
    pub page_size: u32,
    /// Pages per tick, 1 to 50.
    pub pages_per_tick: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            page_size: 1000,
            pages_per_tick: 20,
        }
    }
}

impl Config {
    /// Checks the ranges.
    ///
    /// # Errors
    /// Returns a message with the invalid key and its valid range.
    pub fn validate(&self) -> Result<(), String> {
        for (key, value, max) in [
            ("page-size", self.page_size, 1000),
            ("pages-per-tick", self.pages_per_tick, 50),
        ] {
            if !(1..=max).contains(&value) {
                return Err(format!("{key} is {value}; it must be 1 to {max}"));
            }
        }
        Ok(())
    }
}

/// The saved state of a scan.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Progress {
    Cursor(String),
    Finished { epoch: u64, at: TimestampMs },
}

/// Runs one tick of the scan, removing the entries that the host finds eligible.
///
/// # Errors
/// Fails if a host call fails. The removals made until then are still counted.
pub fn sweep<T: Leftover>(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
    let key = format!("aedile/kv/{}/progress", host.plugin());
    let (now, epoch) = (host.now(), host.epoch());
    let saved = match host
        .kv_get(&key)
        .and_then(|bytes| serde_json::from_slice(&bytes).ok())
    {
        Some(Progress::Cursor(cursor)) => Some(cursor),
        Some(Progress::Finished { epoch: then, at })
            if then == epoch && (0..PAUSE_MS).contains(&now.saturating_sub(at)) =>
        {
            return Ok(Report::idle());
        }
        _ => None,
    };
    let mut scan = Scan {
        cursor: saved.clone(),
        ..Scan::default()
    };
    let more = scan.run::<T>(host, config);
    if scan.removed > 0 {
        host.count(T::REMOVED, scan.removed);
    }
    if scan.bytes > 0 {
        host.count(&format!("{}_bytes", T::REMOVED), scan.bytes);
    }
    // A first tick that fails is simply repeated, so that its retry leaves the same state.
    let repeat = saved.is_none() && matches!(&more, Err(error) if error.kind != ErrorKind::Denied);
    if scan.cursor != saved && !repeat {
        let progress = scan
            .cursor
            .take()
            .map_or(Progress::Finished { epoch, at: now }, Progress::Cursor);
        // Strings and numbers always serialize.
        let value = serde_json::to_vec(&progress).unwrap_or_default();
        if let Some(Answer::Rejected(reason)) = host.put_kv(&[Put { key, value }])?.pop() {
            return Err(Failure::Reject(format!(
                "cannot save the scan position: {reason}"
            )));
        }
    }
    Ok(scan.report::<T>(more?))
}

/// A number of entries that remain, with the first as an example.
#[derive(Default)]
struct Remaining {
    count: u64,
    example: Option<String>,
}

impl Remaining {
    fn add(&mut self, key: &str, reason: &str) {
        self.count += 1;
        self.example
            .get_or_insert_with(|| format!("{key}: {reason}"));
    }

    fn describe(&self, label: &str) -> Option<String> {
        Some(format!(
            "{label}: {} (such as {})",
            self.count,
            self.example.as_ref()?
        ))
    }
}

/// The position and totals of one tick.
#[derive(Default)]
struct Scan {
    cursor: Option<String>,
    removed: u64,
    bytes: u64,
    kept: Remaining,
    refused: Remaining,
}

impl Scan {
    /// Returns whether the scan has further pages.
    fn run<T: Leftover>(
        &mut self,
        host: &mut impl Host,
        config: &Config,
    ) -> Result<bool, CallError> {
        for _ in 0..config.pages_per_tick {
            if host.should_stop() {
                break;
            }
            let (items, next) = match T::scan(host, self.cursor.as_deref(), config.page_size) {
                Err(error) if error.kind == ErrorKind::InvalidArgument && self.cursor.is_some() => {
                    host.warn("the saved scan position is invalid; starting a new scan");
                    T::scan(host, None, config.page_size)?
                }
                page => page?,
            };
            let (eligible, kept): (Vec<T>, Vec<T>) = items
                .into_iter()
                .partition(|item| item.retained().is_none());
            match self.remove(host, &eligible) {
                Ok(true) => self.cursor = next,
                // The next tick lists the rest of this page again.
                Ok(false) => break,
                Err(error) => {
                    // Locked versions must not block the pages after them.
                    if error.kind == ErrorKind::Denied {
                        self.cursor = next;
                    }
                    return Err(error);
                }
            }
            for item in &kept {
                self.kept
                    .add(item.key(), item.retained().unwrap_or_default());
            }
            if self.cursor.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether every item got a definite answer.
    fn remove<T: Leftover>(
        &mut self,
        host: &mut impl Host,
        items: &[T],
    ) -> Result<bool, CallError> {
        if items.is_empty() {
            return Ok(true);
        }
        let (mut settled, before) = (true, self.removed);
        for (item, answer) in items.iter().zip(T::remove(host, items)?) {
            match answer {
                Answer::Applied => {
                    self.removed += 1;
                    self.bytes += item.size().unwrap_or(0);
                }
                Answer::Redundant => {}
                Answer::Rejected(reason) => self.refused.add(item.key(), &reason),
                Answer::Unknown => settled = false,
            }
        }
        if !settled && self.removed == before {
            let reason =
                "no removal was confirmed; other deletes may be using all of --delete-rate";
            return Err(CallError::new(ErrorKind::Timeout, reason));
        }
        Ok(settled)
    }

    fn report<T: Leftover>(&self, more: bool) -> Report {
        if self.removed + self.kept.count + self.refused.count == 0 {
            return Report {
                more,
                ..Report::idle()
            };
        }
        let parts = [
            Some(format!("{} {}: {}", T::NOUN, T::REMOVED, self.removed)),
            (self.bytes > 0).then(|| format!("bytes freed: {}", self.bytes)),
            self.refused.describe("refused"),
            self.kept.describe("kept"),
        ];
        Report {
            summary: parts.into_iter().flatten().collect::<Vec<_>>().join("; "),
            done: self.removed,
            failed: self.refused.count,
            more,
        }
    }
}

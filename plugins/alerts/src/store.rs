//! The notifier's keys: `setup`, and `jobs/NAME` for each record.
//!
//! A job's events are in the same key as the knowledge of them, so a leader can fail between any
//! two writes without losing one.

use std::time::Duration;

use aedile_plugin::{Answer, Failure, Host, Put, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::delivery::{Receiver, Size};
use crate::record::Records;
use crate::watch::Watch;

const SETUP: &str = "setup";
/// This many of the largest records fit in the default `host-call-bytes`.
const PAGE: u32 = 50;
/// Of each kind, to stay within the default limit on commands. The next tick finds the rest again.
const MAX_WRITES: usize = 4000;

/// The settings whose change matters, and what else concerns no single job.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setup {
    origin: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    jobs: Option<Vec<String>>,
    pub(crate) watching_since: TimestampMs,
    /// The id of the run that created the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_run: Option<String>,
    #[serde(default)]
    pub(crate) size: Size,
}

impl Setup {
    pub(crate) fn load(host: &impl Host) -> Option<Self> {
        host.get_json(SETUP).unwrap_or_else(|failure| {
            host.warn(&format!("replacing a damaged key: {failure}"));
            None
        })
    }

    pub(crate) fn new(
        stored: Option<&Self>,
        watch: Watch<'_>,
        receiver: &impl Receiver,
        now: TimestampMs,
    ) -> Self {
        let unchanged = stored.filter(|stored| stored.jobs.as_deref() == watch.patterns);
        Self {
            origin: receiver.origin().to_owned(),
            secret: receiver.secret().map(str::to_owned),
            jobs: watch.patterns.map(<[String]>::to_vec),
            watching_since: unchanged.map_or(now, |stored| stored.watching_since.min(now)),
            first_run: stored.and_then(|stored| stored.first_run.clone()),
            size: stored.map(|stored| stored.size).unwrap_or_default(),
        }
    }

    pub(crate) fn save(&self, host: &mut impl Host) -> Result<(), Failure> {
        host.set_json(SETUP, self)
    }
}

fn prefix(host: &impl Host) -> String {
    format!("aedile/kv/{}/jobs/", host.plugin())
}

/// A damaged record counts as an empty one, because repeating a report is better than silence.
pub(crate) fn load(host: &impl Host) -> Records {
    let (prefix, mut records, mut after) = (prefix(host), Records::new(), None);
    loop {
        let page = host.kv_scan(&prefix, after.as_deref(), PAGE);
        if page.is_empty() {
            return records;
        }
        for entry in page {
            let record = serde_json::from_slice(&entry.value).inspect_err(|error| {
                host.warn(&format!(
                    "replacing the damaged key `{}`: {error}",
                    entry.key
                ));
            });
            records.insert(
                entry.key[prefix.len()..].to_owned(),
                record.unwrap_or_default(),
            );
            after = Some(entry.key);
        }
    }
}

/// Writes only the differences.
pub(crate) fn save(
    host: &mut impl Host,
    stored: &Records,
    records: &Records,
) -> Result<(), Failure> {
    let prefix = prefix(host);
    let changed = records
        .iter()
        .filter(|(job, record)| stored.get(*job) != Some(record));
    let puts = Vec::from_iter(changed.take(MAX_WRITES).map(|(job, record)| Put {
        key: format!("{prefix}{job}"),
        value: serde_json::to_vec(record).expect("a record has only text and numbers"),
    }));
    let forgotten = stored.keys().filter(|job| !records.contains_key(*job));
    let deletes = Vec::from_iter(
        forgotten
            .take(MAX_WRITES)
            .map(|job| format!("{prefix}{job}")),
    );
    if !deletes.is_empty() {
        confirm(host.delete_kv(&deletes)?)?;
    }
    puts.chunks(PAGE as usize)
        .try_for_each(|page| confirm(host.put_kv(page)?))
}

fn confirm(answers: Vec<Answer>) -> Result<(), Failure> {
    answers.into_iter().try_for_each(|answer| match answer {
        Answer::Applied | Answer::Redundant => Ok(()),
        Answer::Rejected(reason) => Err(Failure::Reject(format!(
            "cannot store the events: {reason}"
        ))),
        Answer::Unknown => Err(Failure::retry(
            Duration::ZERO,
            "it is unknown whether the events were stored",
        )),
    })
}

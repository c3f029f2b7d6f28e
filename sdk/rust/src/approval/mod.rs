//! Holds a run until an operator approves it with `aedile approve`.
//!
//! A job's *selection* is the part of its configuration that chooses what it deletes. A run that
//! finds too much stores a [`Hold`] and fails. The operator's approval is a copy of that hold, which
//! one later run of the same selection can [`take`]. A selection is *new* until the job has
//! [`settle`]d on it. It needs the grants `state`, `commands.put-kv` and `commands.delete-kv`.
//!
//! ```
//! use aedile_plugin::approval::{self, Answer, Hold};
//! use aedile_plugin::{Failure, Host};
//!
//! fn check(host: &mut impl Host, prefix: &str, found: u64, total: u64) -> Result<(), Failure> {
//!     let approved = match approval::take(host, prefix)? {
//!         Some(Answer::Approved(hold)) => hold.limit(),
//!         _ => 0,
//!     };
//!     if found <= approval::most_of(total).max(approved) {
//!         approval::release(host);
//!         return Ok(());
//!     }
//!     let summary = format!("would delete {found} of {total} files");
//!     Hold::new(host, prefix, found, &summary).store(host)?;
//!     Err(Failure::Reject(format!("it {summary}; run {}", approval::command(host))))
//! }
//!
//! let mut host = aedile_plugin::testing::Host::new("files");
//! assert!(check(&mut host, "tmp/", 80, 100).is_ok());
//! assert!(check(&mut host, "tmp/", 81, 100).is_err());
//! ```

mod epoch;
mod settled;

use std::hash::Hash;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::epoch::Epoch;
pub use self::settled::{Config, earlier_configs, live_configs, settle, settled};
use crate::json::own_key;
use crate::{Failure, Host, Job, TimestampMs, fingerprint};

const HELD: &str = "held";
const APPROVED: &str = "approved";

/// The share of everything that a new selection may delete without an approval. A dropped digit or
/// a wrong unit deletes about 90% or more.
pub const MOST_PERCENT: u64 = 80;
/// An approval also covers this many further items, and this share.
const SPARE_ITEMS: u64 = 10;
const SPARE_PERCENT: u64 = 5;

/// The most items that a new selection may delete without an approval.
#[must_use]
pub fn most_of(total: u64) -> u64 {
    percent(total, MOST_PERCENT)
}

fn percent(count: u64, share: u64) -> u64 {
    count / 100 * share + count % 100 * share / 100
}

/// What a run would do if it were approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hold {
    selection: String,
    /// The items that it has found.
    pub count: u64,
    /// The time at which it has judged them. The approved run should judge by this time too.
    pub since: TimestampMs,
    /// What the operator is shown.
    pub summary: String,
    /// Whether a dry run has stopped counting, so that there may be any number of further items.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

impl Hold {
    /// The hold of a run that has found `count` items at the tick's time.
    pub fn new(host: &impl Host, selection: impl Hash, count: u64, summary: &str) -> Self {
        Self {
            selection: identify(host, selection),
            count,
            since: host.now(),
            summary: summary.to_owned(),
            partial: false,
        }
    }

    /// Offers it for approval. In a dry run, that lets `aedile apply` ask in advance.
    ///
    /// # Errors
    /// The key was not written.
    pub fn store(&self, host: &mut impl Host) -> Result<(), Failure> {
        host.set_json(HELD, self)
    }

    /// The most items that its approval covers, because a few more may have come to match.
    #[must_use]
    pub fn limit(&self) -> u64 {
        if self.partial {
            return u64::MAX;
        }
        let spare = SPARE_ITEMS + percent(self.count, SPARE_PERCENT);
        self.count.saturating_add(spare)
    }
}

/// A restore can bring back an approval that has been used, so each belongs to its epoch.
fn identify(host: &impl Host, selection: impl Hash) -> String {
    format!("{:016x}", fingerprint((selection, Epoch::current(host))))
}

/// What an operator has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// This hold of the same selection is approved.
    Approved(Hold),
    /// The approval is damaged, is for another selection, or is older than a restore.
    Void,
}

/// The answer that [`take`] would return.
pub fn pending(host: &impl Host, selection: impl Hash) -> Option<Answer> {
    let value = host.kv_get(&own_key(host, APPROVED))?;
    Some(match serde_json::from_slice::<Hold>(&value) {
        Ok(hold) if hold.selection == identify(host, selection) => Answer::Approved(hold),
        _ => Answer::Void,
    })
}

/// Uses up the operator's answer, if there is one. Call it once in a tick. A run of several ticks
/// must store the result itself.
///
/// # Errors
/// The approval may remain, so the run must not rely on it.
pub fn take(host: &mut impl Host, selection: impl Hash) -> Result<Option<Answer>, Failure> {
    let Some(answer) = pending(host, selection) else {
        return Ok(None);
    };
    let keys = [APPROVED, HELD].map(|name| own_key(host, name));
    match host.delete_kv(&keys)?.first() {
        Some(crate::Answer::Applied | crate::Answer::Redundant) => Ok(Some(answer)),
        _ => Err(Failure::retry(
            Duration::ZERO,
            format!("the key `{APPROVED}` could not be deleted"),
        )),
    }
}

/// Withdraws an earlier tick's hold, once a run can proceed. If that fails, a later run does it.
pub fn release(host: &mut impl Host) {
    let key = own_key(host, HELD);
    if host.kv_get(&key).is_some() && host.delete_kv(&[key]).is_err() {
        host.debug(&format!("the key `{HELD}` could not be deleted"));
    }
}

/// The command that approves the job's hold, in backticks.
pub fn command(host: &impl Job) -> String {
    format!("`aedile approve {}`", host.plugin())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::State as _;
    use crate::testing::Host;

    /// Holds a run, and approves it as the host does.
    fn approved(selection: &str) -> (Host, Hold) {
        let mut host = Host::new("job");
        let hold = Hold::new(&host, selection, 1000, "would delete 1000 rows");
        hold.store(&mut host).unwrap();
        host.pin();
        let held = host.kv_get("aedile/kv/job/held").unwrap();
        host.state.put("aedile/kv/job/approved", &held);
        host.pin();
        (host, hold)
    }

    #[test]
    fn an_approval_serves_once() {
        let (mut host, hold) = approved("a");
        assert_eq!(take(&mut host, "a").unwrap(), Some(Answer::Approved(hold)));
        host.pin();
        assert_eq!(take(&mut host, "a").unwrap(), None);
        assert_eq!(host.kv_get("aedile/kv/job/held"), None);
    }

    #[test]
    fn another_selection_uses_an_approval_up_and_gains_nothing() {
        let (mut host, _) = approved("a");
        assert_eq!(take(&mut host, "b").unwrap(), Some(Answer::Void));
        host.pin();
        assert_eq!(pending(&host, "a"), None);
    }

    #[test]
    fn a_restore_or_a_loss_of_commits_voids_an_approval() {
        for marker in ["aedile/backup/lineage", "aedile/lost-commits/1-node"] {
            let (mut host, _) = approved("a");
            host.state.put(marker, b"1");
            host.pin();
            assert_eq!(pending(&host, "a"), Some(Answer::Void));
        }
    }

    #[test]
    fn shares_are_rounded_down_and_never_overflow() {
        assert_eq!([0, 1, 5, 99, 100].map(most_of), [0, 0, 4, 79, 80]);
        assert_eq!(most_of(u64::MAX), u64::MAX / 5 * 4);
        let (_, mut hold) = approved("a");
        assert_eq!(hold.limit(), 1060);
        hold.count = u64::MAX;
        assert_eq!(hold.limit(), u64::MAX);
    }
}

//! Adds up the leaked parts that wait in the trash or the undelete window.

use std::time::{Duration, UNIX_EPOCH};

/// Formats a database time.
pub(crate) fn time(millis: i64) -> impl std::fmt::Display {
    let since_epoch = Duration::from_millis(u64::try_from(millis).unwrap_or(0));
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since_epoch)
}

/// The listed objects that are in the trash.
#[derive(Debug, Default)]
pub(super) struct Trash {
    objects: u64,
    /// The recorded parts that have left it.
    expired: u64,
    bytes: u64,
    /// When the first and the last of them expire.
    expiries: Option<(i64, i64)>,
}

impl Trash {
    pub(super) fn add(&mut self, size: u64, until: i64) {
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(size);
        let (first, last) = self.expiries.unwrap_or((until, until));
        self.expiries = Some((first.min(until), last.max(until)));
    }

    pub(super) fn add_expired(&mut self) {
        self.expired += 1;
    }

    /// The orphaned objects that the record explains, which do not trip the circuit breaker.
    pub(super) fn explained(&self) -> u64 {
        self.objects + self.expired
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let expired = (self.expired > 0).then(|| {
            format!(
                "leaked parts make up {} of the orphaned objects; the default job `parts` \
                 deletes those without `orphans`",
                self.expired
            )
        });
        self.waiting().into_iter().chain(expired)
    }

    fn waiting(&self) -> Option<String> {
        let (first, last) = self.expiries?;
        let first = time(first).to_string();
        let last = time(last).to_string();
        let when = if first == last {
            format!("at {last}")
        } else {
            format!("between {first} and {last}")
        };
        Some(format!(
            "the trash has {} of the orphaned objects ({} bytes); with the last leader's \
             settings, they expire {when}",
            self.objects, self.bytes
        ))
    }
}

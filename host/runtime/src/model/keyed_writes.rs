//! Decides from the history whether only its keys keep a run from being applied twice.

use aedile_log::RunRecord;

use super::outcome::RunOutcome;
use super::run_detail::RunDetail;

/// How many of a plugin's latest entries are read to tell how it has been writing.
pub const RECENT_ENTRIES: usize = 50;

/// What is known of the run that the next tick belongs to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunSoFar<'a> {
    pub(crate) id: &'a str,
    /// The revision with which it began, if the next tick may repeat one that has committed.
    pub(crate) in_doubt_since: Option<u64>,
    /// For a retry, the [`keyed_revision`] that was found when it was requested.
    pub(crate) retried_keys: Option<u64>,
}

impl RunSoFar<'_> {
    /// Whether [`Self::needs_key`] depends on the history.
    pub(crate) fn needs_history(&self, revision: u64) -> bool {
        self.in_doubt_since.is_some_and(|began| began != revision)
    }

    /// Whether a tick of `revision` must claim a key before it writes, because another revision may
    /// have committed the same work under one. `recent` are the plugin's entries from the newest.
    pub(crate) fn needs_key(&self, revision: u64, recent: &[RunRecord]) -> bool {
        let keyed = [self.retried_keys, self.repeated_keys(recent)];
        keyed.into_iter().flatten().any(|keyed| keyed != revision)
    }

    /// The [`keyed_revision`] of the ticks since the run's last progress.
    fn repeated_keys(&self, recent: &[RunRecord]) -> Option<u64> {
        let began = self.in_doubt_since?;
        let (mut unfinished, mut others) = (Vec::new(), Vec::new());
        for entry in recent {
            let detail = RunDetail::of(entry);
            if detail.run_id.as_deref() != Some(self.id) {
                others.push(detail);
            } else if RunOutcome::parse(&entry.outcome).is_success() {
                // Other runs do not show how this one writes after its first tick.
                return keyed_revision(&unfinished, [], began);
            } else {
                unfinished.push(detail);
            }
        }
        keyed_revision(&unfinished, &others, began)
    }
}

/// The revision under which a run has written SQL, if it had a key for every write.
///
/// `own` are the run's entries. A crash can leave none that shows a write. The run is then taken to
/// have written under the revision with which it `began`, and in the same way as the first of the
/// job's `other` entries that shows one.
pub fn keyed_revision<'a>(
    own: impl IntoIterator<Item = &'a RunDetail>,
    other: impl IntoIterator<Item = &'a RunDetail>,
    began: u64,
) -> Option<u64> {
    let has_written =
        |detail: &&RunDetail| detail.has_keyless_write || detail.key_retention_ms.is_some();
    let writes: Vec<&RunDetail> = own.into_iter().filter(has_written).collect();
    if writes.is_empty() {
        let example = other.into_iter().find(has_written)?;
        return (!example.has_keyless_write).then_some(began);
    }
    if writes.iter().any(|detail| detail.has_keyless_write) {
        return None;
    }
    let revisions = writes.iter().map(|detail| detail.revision.unwrap_or(began));
    revisions.min()
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::json;

    use super::*;

    /// Reads entries such as `a1k:retry`: the run `a`, revision 1, and a write with a key. `w` is a
    /// write without one, and `-` is none.
    fn history(entries: &str) -> Vec<RunRecord> {
        let parse = |entry: &str| RunRecord {
            id: 0,
            plugin: String::new(),
            version: String::new(),
            digest: String::new(),
            node: String::new(),
            epoch: 1,
            started: UnixMillis(0),
            ended: UnixMillis(0),
            outcome: entry[4..].to_owned(),
            summary: String::new(),
            detail: json!({
                "run_id": entry[..1],
                "revision": entry[1..2].parse::<u64>().unwrap(),
                "key_retention_ms": (&entry[2..3] == "k").then_some(1),
                "has_keyless_write": &entry[2..3] == "w",
            }),
        };
        entries.split_whitespace().map(parse).collect()
    }

    #[test]
    fn a_key_is_needed_to_repeat_what_another_revision_wrote_with_keys() {
        for (began, newest_first, expected) in [
            (2, "a2k:retry", true),
            (2, "a3-:retry a2k:retry b1w:done", true),
            (2, "b2w:done a2k:retry", true),
            (2, "a2w:retry a2k:retry", false),
            (2, "a3k:retry", false),
            (2, "", false),
            // A crash has left no entry that shows a write.
            (2, "a2-:waiting b1k:done c1w:done", true),
            (2, "b1w:done c1k:done", false),
            (3, "b1k:done", false),
            // The run has made progress.
            (2, "a2k:more b1k:done", false),
            (2, "a3-:retry a2k:more", false),
            (2, "a2k:retry a2w:more", true),
            // A restore has taken the revisions back.
            (2, "a7k:retry", true),
        ] {
            let run = RunSoFar {
                id: "a",
                in_doubt_since: Some(began),
                retried_keys: None,
            };
            let needs_key = run.needs_key(3, &history(newest_first));
            assert_eq!(needs_key, expected, "{began}: {newest_first}");
        }
    }

    #[test]
    fn a_retry_needs_a_key_under_any_other_revision_than_its_runs() {
        let run = RunSoFar {
            id: "a",
            in_doubt_since: None,
            retried_keys: Some(2),
        };
        let needs_key = [1, 2, 3].map(|revision| run.needs_key(revision, &[]));
        assert_eq!(needs_key, [true, false, true]);
    }
}

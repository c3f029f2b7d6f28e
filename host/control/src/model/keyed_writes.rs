//! Decides whether a tick may repeat what another revision has committed under a key. The table of
//! keys then tells whether it would.

use aedile_log::RunRecord;

use super::outcome::RunOutcome;
use super::run_detail::RunDetail;

/// How many of a plugin's latest entries are read to tell how it has been writing.
pub const RECENT_ENTRIES: usize = 50;

/// Whether a tick of `revision` may repeat a keyed tick of its run, which began under another one.
/// `recent` are the plugin's entries from the newest. A crash or a restore can leave none, so it may
/// unless they show otherwise.
pub fn may_repeat_keys(run_id: &str, revision: u64, recent: &[RunRecord]) -> bool {
    let details: Vec<RunDetail> = recent.iter().map(RunDetail::of).collect();
    let is_keyed = |detail: &RunDetail| detail.key_retention_ms.is_some();
    let is_progress = |entry: &RunRecord| RunOutcome::parse(&entry.outcome) == RunOutcome::More;
    let last_step = (recent.iter().zip(&details))
        .filter(|(_, detail)| detail.run_id.as_deref() == Some(run_id))
        .find(|(entry, detail)| is_progress(entry) || is_keyed(detail));
    if last_step.is_some_and(|(entry, _)| is_progress(entry)) {
        // The run's keys belong to steps that it has left behind.
        return false;
    }
    let Some(keyed) = details.iter().find(|detail| is_keyed(detail)) else {
        return true;
    };
    let keeps_keys = keyed.revision == Some(revision);
    let mixes_writes = (details.iter())
        .any(|detail| detail.revision == keyed.revision && detail.has_keyless_write);
    !keeps_keys && !mixes_writes
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::json;

    use super::*;

    /// Reads entries such as `a1k:retry`: the run `a`, revision 1, and a write with a key. `w` is a
    /// write without one, `b` is both, and `-` is none.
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
                "key_retention_ms": "kb".contains(&entry[2..3]).then_some(1),
                "has_keyless_write": "wb".contains(&entry[2..3]),
            }),
        };
        entries.split_whitespace().map(parse).collect()
    }

    #[test]
    fn only_progress_or_a_job_that_keeps_its_keys_rules_out_a_repeat() {
        for (newest_first, expected) in [
            ("a2k:retry", true),
            ("a3-:retry a2k:retry z1w:done", true),
            ("a3w:retry a2k:retry", true),
            ("a2k:done", true),
            // A crash or a restore has left no entry that shows the run's write.
            ("", true),
            ("a2-:waiting z1w:done", true),
            ("z1w:more", true),
            // The job has not dropped its keys.
            ("a3k:retry", false),
            ("z3k:done a2k:failed", false),
            ("a2b:retry", false),
            ("z2w:done z2k:more", false),
            // The run has made progress.
            ("z2k:done a2k:more", false),
            ("a3-:retry a2k:more", false),
            ("a2k:retry a2k:more", true),
        ] {
            let may_repeat = may_repeat_keys("a", 3, &history(newest_first));
            assert_eq!(may_repeat, expected, "{newest_first}");
        }
    }
}

//! Decides from the history whether only its keys keep a run from being applied twice.

use super::run_detail::RunDetail;

/// The revision under which a run has written SQL, if it had a key for every write.
///
/// `own` are the run's entries. A crash can leave none that shows a write, and the first such entry
/// in `earlier`, the job's other entries from the newest, then stands in for them.
pub fn keyed_revision<'a>(
    own: impl IntoIterator<Item = &'a RunDetail>,
    earlier: impl IntoIterator<Item = &'a RunDetail>,
) -> Option<u64> {
    let has_written =
        |detail: &&RunDetail| detail.has_keyless_write || detail.key_retention_ms.is_some();
    let mut writes: Vec<&RunDetail> = own.into_iter().filter(has_written).collect();
    if writes.is_empty() {
        writes.extend(earlier.into_iter().find(has_written));
    }
    if writes.iter().any(|detail| detail.has_keyless_write) {
        return None;
    }
    let revisions = writes.iter().map(|detail| detail.revision.unwrap_or(0));
    revisions.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `k` wrote with a key, `w` without one, and `-` not at all. The revisions count down from 9.
    fn entries(letters: &str) -> Vec<RunDetail> {
        let entry = |(letter, revision)| RunDetail {
            revision: Some(revision),
            key_retention_ms: (letter == 'k').then_some(1),
            has_keyless_write: letter == 'w',
            ..RunDetail::default()
        };
        letters.chars().zip((0..=9).rev()).map(entry).collect()
    }

    #[test]
    fn the_last_write_of_the_job_stands_in_for_a_run_that_shows_none() {
        for (own, earlier, expected) in [
            ("-kk", "w", Some(7)),
            ("kw", "k", None),
            ("-", "-kw", Some(8)),
            ("", "wk", None),
            ("", "", None),
        ] {
            let found = keyed_revision(&entries(own), &entries(earlier));
            assert_eq!(found, expected, "{own} after {earlier}");
        }
    }
}

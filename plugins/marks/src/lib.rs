//! How far a run has come with work that must not be done twice.
//!
//! A job stores its run's mark before it acts. The log takes no key from a former leader, so whoever
//! ticks next sees the mark of everything that may have happened.
//!
//! The marks are the values below `run-mark/`. The host reads their `run`, `phase`, `has_effect` and `at`.
//! Deployed jobs have no grant to delete a key, so the keys are numbered, and used again.

use aedile_plugin::{Failure, Host, KvEntry, OperatorRetry};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const FOLDER: &str = "run-mark/";
/// The id of every dry run, which stores no mark.
const DRY_RUN: &str = "dry-run";

/// It exceeds the number of unsettled runs that the host keeps.
const MAX_MARKS: usize = 128;
/// The host may not have recorded a success yet, so the latest few keep their marks.
const KEPT_FINISHED: usize = 8;

/// What a job knows about its run.
pub trait Progress: Clone + PartialEq + Serialize + DeserializeOwned {
    /// Whether the run may have taken effect.
    fn has_effect(&self) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Phase {
    Open,
    /// No further attempt can help, so the host ends the run, even without a limit on attempts.
    GivenUp,
    Finished,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Mark<P> {
    run: String,
    /// A later run has a higher one.
    serial: u64,
    phase: Phase,
    has_effect: bool,
    /// The time of the tick that has written it. A restore can bring back an outdated mark.
    #[serde(default)]
    at: i64,
    /// The retry that has written it.
    retry: Option<String>,
    progress: P,
}

/// The mark of one run.
#[derive(Debug)]
pub struct Marker<P> {
    run: String,
    retry: Option<OperatorRetry>,
    /// The key, below the plugin's own prefix.
    name: String,
    serial: u64,
    stored: Option<Mark<P>>,
}

impl<P: Progress> Marker<P> {
    /// Finds the run's mark, or a key for it.
    pub fn open(host: &impl Host, run: &str) -> Self {
        let mut marks = read_all::<P>(host);
        let own = marks.iter().position(|(_, mark)| mark.run == run);
        let (name, serial, stored) = match own.map(|index| marks.swap_remove(index)) {
            Some((name, mark)) => (name, mark.serial, Some(mark)),
            None => {
                let latest = marks.iter().map(|(_, mark)| mark.serial).max();
                (free_name(&marks), latest.unwrap_or(0) + 1, None)
            }
        };
        Self {
            run: run.to_owned(),
            retry: host.current_attempt().retry,
            name,
            serial,
            stored,
        }
    }

    /// What the mark says, if there is one.
    pub fn progress(&self) -> Option<&P> {
        self.stored.as_ref().map(|mark| &mark.progress)
    }

    /// Whether an earlier attempt has done all of the work.
    pub fn is_finished(&self) -> bool {
        (self.stored.as_ref()).is_some_and(|mark| mark.phase == Phase::Finished)
    }

    /// The operator's retry, until it has written a mark. What it allows, it allows once.
    pub fn unused_retry(&self) -> Option<&OperatorRetry> {
        let used = self.stored.as_ref().and_then(|mark| mark.retry.as_ref());
        self.retry.as_ref().filter(|retry| Some(&retry.id) != used)
    }

    /// Stores the progress, unless the mark has it.
    ///
    /// # Errors
    /// The log has not confirmed the write.
    pub fn save(&mut self, host: &mut impl Host, progress: &P) -> Result<(), Failure> {
        self.write(host, Phase::Open, progress)
    }

    /// Stores that some work is about to start.
    ///
    /// # Errors
    /// The work must not start. The mark says `before` again, if the log allows.
    pub fn announce(&mut self, host: &mut impl Host, before: &P, next: &P) -> Result<(), Failure> {
        self.save(host, next)
            .inspect_err(|_| self.note(host, before))
    }

    /// Stores that some work has not happened after all.
    pub fn note(&mut self, host: &mut impl Host, progress: &P) {
        self.write_or_warn(host, Phase::Open, progress);
    }

    /// Stores that the run has succeeded.
    pub fn finish(&mut self, host: &mut impl Host, progress: &P) {
        self.write_or_warn(host, Phase::Finished, progress);
    }

    /// Ends the run, which only an operator's retry can continue.
    pub fn give_up(&mut self, host: &mut impl Host, progress: &P, reason: String) -> Failure {
        self.write_or_warn(host, Phase::GivenUp, progress);
        Failure::Reject(reason)
    }

    /// Takes the mark from a run that goes on without one.
    ///
    /// # Errors
    /// The log has not confirmed the write.
    pub fn release(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        match self.stored.take() {
            Some(_) => host.set_json(&self.name, &()),
            None => Ok(()),
        }
    }

    /// The earlier mark can only overstate what has happened, so the tick keeps its own result.
    fn write_or_warn(&mut self, host: &mut impl Host, phase: Phase, progress: &P) {
        if let Err(failure) = self.write(host, phase, progress) {
            host.warn(&format!("failed to store the run's progress: {failure}"));
        }
    }

    fn write(&mut self, host: &mut impl Host, phase: Phase, progress: &P) -> Result<(), Failure> {
        let mark = Mark {
            run: self.run.clone(),
            serial: self.serial,
            phase,
            has_effect: progress.has_effect(),
            at: host.now(),
            retry: self.retry.as_ref().map(|retry| retry.id.clone()),
            progress: progress.clone(),
        };
        if self.run != DRY_RUN && self.stored.as_ref() != Some(&mark) {
            // After a failure, the key can have either value.
            self.stored = None;
            host.set_json(&self.name, &mark)?;
            self.stored = Some(mark);
        }
        Ok(())
    }
}

/// The job's marks, each with its name.
fn read_all<P: Progress>(host: &impl Host) -> Vec<(String, Mark<P>)> {
    let own = format!("aedile/kv/{}/", host.plugin());
    let prefix = format!("{own}{FOLDER}");
    let mut entries: Vec<KvEntry> = Vec::new();
    loop {
        let after = entries.last().map(|entry| entry.key.as_str());
        let page = host.kv_scan(&prefix, after, MAX_MARKS as u32);
        if page.is_empty() {
            break;
        }
        entries.extend(page);
    }
    let decode = |entry: KvEntry| {
        let mark = serde_json::from_slice(&entry.value).ok()?;
        Some((entry.key[own.len()..].to_owned(), mark))
    };
    entries.into_iter().filter_map(decode).collect()
}

/// The name for a new mark. It replaces the one that a retry is least likely to need.
fn free_name<P>(marks: &[(String, Mark<P>)]) -> String {
    let is_finished = |mark: &Mark<P>| mark.phase == Phase::Finished;
    let finished = marks.iter().filter(|(_, mark)| is_finished(mark));
    let has_spare = finished.count() >= KEPT_FINISHED;
    let mut names = (0..MAX_MARKS).map(|number| format!("{FOLDER}{number}"));
    let unused = names.find(|name| marks.iter().all(|(used, _)| used != name));
    let oldest = marks
        .iter()
        .filter(|(_, mark)| is_finished(mark) == has_spare)
        .min_by_key(|(_, mark)| (!has_spare && mark.has_effect, mark.serial))
        .map(|(name, _)| name.clone());
    let name = unused.filter(|_| !has_spare).or(oldest);
    name.unwrap_or_else(|| format!("{FOLDER}0"))
}

/// Identifies some texts, and is the same in every build. It is their FNV-1a hash.
pub fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    // No text has this byte.
    const SEPARATOR: &[u8] = &[0xff];
    let bytes = parts.into_iter().flat_map(|part| [part, SEPARATOR]);
    bytes.flatten().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use aedile_plugin::testing::Host;

    use super::*;

    impl Progress for bool {
        fn has_effect(&self) -> bool {
            *self
        }
    }

    fn open(host: &mut Host, run: &str) -> Marker<bool> {
        host.pin();
        Marker::open(host, run)
    }

    #[test]
    fn a_failed_run_keeps_its_mark_while_others_succeed_or_fail_without_effect() {
        let mut host = Host::new("job");
        open(&mut host, "failed").note(&mut host, &true);
        for number in 0..300 {
            open(&mut host, &format!("good-{number}")).finish(&mut host, &true);
        }
        assert_eq!(host.state.kv.len(), 1 + KEPT_FINISHED);
        assert!(open(&mut host, "good-293").is_finished());
        for number in 0..300 {
            open(&mut host, &format!("refused-{number}")).note(&mut host, &false);
        }
        assert_eq!(open(&mut host, "failed").progress(), Some(&true));
        assert_eq!(host.state.kv.len(), MAX_MARKS);
    }

    #[test]
    fn the_latest_hundred_runs_in_doubt_keep_their_marks() {
        let mut host = Host::new("job");
        for number in 0..400 {
            open(&mut host, &format!("good-{number}")).finish(&mut host, &true);
            open(&mut host, &format!("failed-{number}")).note(&mut host, &true);
        }
        for number in 300..400 {
            let marker = open(&mut host, &format!("failed-{number}"));
            assert_eq!(marker.progress(), Some(&true));
        }
        assert_eq!(host.state.kv.len(), MAX_MARKS);
    }
}

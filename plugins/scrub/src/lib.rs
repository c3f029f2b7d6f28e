//! Checks that every object in the catalog exists in storage with its committed size. It
//! only reports problems and never deletes objects.
//!
//! A pass scans the catalog in id order over many ticks. Its cursor is stored in the
//! key-value map, so a new lease holder can resume it. A missing object is first recorded
//! as a suspect, and is confirmed as lost only if a later view still contains it:
//!
//! 1. Data is uploaded before its object is committed, and deleted only after the object
//!    leaves the catalog.
//! 2. A finding is written after the HEAD request, so any view that contains the finding is
//!    newer than the request.
//! 3. An object that is live in the views before and after the request was live when
//!    storage reported it missing.
//!
//! A composite holds no data, so its links are read and each part is checked for existence. A
//! part is needed for as long as its composite is live.
//!
//! If a lookup fails while storage responds for other objects, the failure is reported and
//! the scan continues: on a failing disk, checking the rest matters most.

mod composite;
mod config;
mod records;
mod subject;
#[cfg(test)]
mod tests;

use aedile_plugin::{Answer, Failure, Host, HostError, ObjectId, Plugin, Put, Report};

pub use config::Config;
use records::{Finding, MAX_FINDINGS, Mismatch, Pass, finding_key, findings, key};
use subject::Subject;

/// Objects per page.
const PAGE: u32 = 1000;

/// Key-value entries per host call.
const BATCH: usize = 500;

/// Number of other objects to probe after a failed lookup. Each probe may take the store's
/// full timeout.
const PROBES: usize = 2;

/// Maximum objects listed in one message.
const MAX_LISTED: usize = 10;

/// The plugin.
#[derive(Debug)]
pub struct Scrub;

impl Plugin for Scrub {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let now = host.now();
        let before = Pass::load(host);
        // Nothing to check. This also leaves an empty log empty: its format is unknown.
        if before.is_none() && host.sizes().objects == 0 {
            return Ok(Report::idle());
        }
        let every = i64::try_from(config.pass_interval.as_millis()).unwrap_or(i64::MAX);
        let due = before.as_ref().is_none_or(|pass| {
            // Treat a start time far in the future as invalid.
            pass.ended
                && (now >= pass.began.saturating_add(every)
                    || pass.began > now.saturating_add(every))
        });
        let mut pass = match &before {
            Some(pass) if !due => pass.clone(),
            _ => Pass::begin(now),
        };
        let mut work = Work::load(host, &pass);
        let mut end = work.recheck(host);
        if end.is_ok() && !pass.ended {
            end = work.scan(host, config, &mut pass);
        }
        if let Err(HostError::Unavailable(reason)) = &end
            && work.lookups == 0
        {
            return Err(HostError::Unavailable(reason.clone()).into());
        }
        work.save(host, &pass, before.as_ref() != Some(&pass))?;
        if let Err(error) = end {
            host.warn(&format!("stopped early: {error:?}"));
        }
        let ended = pass.ended && before.is_none_or(|before| !before.ended || due);
        Ok(work.report(host, &pass, ended))
    }
}

/// The result of checking one object.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Check {
    /// The stored object matches the catalog, and has these parts.
    Intact(Vec<ObjectId>),
    Mismatch(Mismatch),
    /// The lookup failed, although storage responds for other objects.
    Failed,
}

/// The findings, pending writes and counters of one tick.
#[derive(Debug, Default)]
struct Work {
    now: i64,
    pass: i64,
    /// All stored findings, including this tick's changes.
    known: Vec<(ObjectId, Finding)>,
    puts: Vec<Put>,
    deletes: Vec<String>,
    /// Objects looked up.
    lookups: u64,
    /// The last object for which the storage answered.
    answered: Option<ObjectId>,
    /// Objects that could not be looked up although the storage answers for others.
    failed: u64,
    /// The first failed lookup, with the reason.
    first_failure: Option<(ObjectId, String)>,
    /// Objects of the pass that were looked up.
    checked: u64,
    /// New unconfirmed findings, which the next tick rechecks.
    suspects: u64,
    /// Findings dropped because `MAX_FINDINGS` was reached.
    dropped: u64,
    /// Losses confirmed in this tick.
    losses: Vec<(ObjectId, Finding)>,
    /// Confirmed findings that no longer apply.
    resolved: u64,
}

impl Work {
    fn load(host: &impl Host, pass: &Pass) -> Self {
        let (known, damaged) = findings(host);
        Self {
            now: host.now(),
            pass: pass.began,
            known,
            deletes: damaged,
            ..Self::default()
        }
    }

    /// Rechecks stored findings: suspects immediately, losses once per pass, and the losses
    /// listed in the report on every tick.
    fn recheck(&mut self, host: &mut impl Host) -> Result<(), HostError> {
        let mut left = Vec::new();
        let mut end = Ok(());
        for (id, mut finding) in std::mem::take(&mut self.known) {
            let fresh = finding.confirmed && finding.pass == self.pass;
            let subject = Subject::find(host, id, finding.part_of);
            let skip = fresh && left.len() >= MAX_LISTED && subject.is_some();
            if skip || end.is_err() || host.should_stop() {
                left.push((id, finding));
                continue;
            }
            let check = match subject {
                None => Ok(Check::Intact(Vec::new())),
                Some(subject) => self.check(host, subject),
            };
            match check {
                Err(error) => {
                    end = Err(error);
                    left.push((id, finding));
                }
                Ok(Check::Failed) => {
                    if finding.confirmed && !fresh {
                        finding.pass = self.pass;
                        self.put(host, id, &finding);
                    }
                    left.push((id, finding));
                }
                Ok(Check::Intact(_)) => {
                    self.deletes.push(finding_key(host, id));
                    self.resolved += u64::from(finding.confirmed);
                }
                Ok(Check::Mismatch(wrong)) if fresh && wrong == finding.wrong => {
                    left.push((id, finding))
                }
                Ok(Check::Mismatch(wrong)) => {
                    let certain = !finding.confirmed;
                    finding.wrong = wrong;
                    finding.confirmed = true;
                    finding.pass = self.pass;
                    self.put(host, id, &finding);
                    if certain {
                        self.losses.push((id, finding.clone()));
                    }
                    left.push((id, finding));
                }
            }
        }
        self.known = left;
        end
    }

    /// Continues the pass from its cursor.
    fn scan(
        &mut self,
        host: &mut impl Host,
        config: &Config,
        pass: &mut Pass,
    ) -> Result<(), HostError> {
        let mut left = config.objects_per_tick;
        while left > 0 {
            let page = host.objects(pass.after, left.min(PAGE));
            if page.is_empty() {
                pass.ended = true;
                return Ok(());
            }
            for object in page {
                if left == 0 || self.must_pause(host) {
                    return Ok(());
                }
                let resumed = pass.within.filter(|&(id, _)| id == object.id);
                let parts = self.visit(host, pass, Subject::object(&object), resumed.is_none())?;
                left -= u32::from(resumed.is_none());
                let done = resumed.map_or(0, |(_, done)| done);
                for (done, &part) in parts.iter().enumerate().skip(done) {
                    pass.within = Some((object.id, done));
                    if left == 0 || self.must_pause(host) {
                        return Ok(());
                    }
                    self.visit(host, pass, Subject::part(part, object.id), true)?;
                    left -= 1;
                }
                (pass.after, pass.within) = (Some(object.id), None);
            }
        }
        Ok(())
    }

    /// When the findings list is full, the next tick must recheck the suspects first, because
    /// they may all have been deleted legitimately.
    fn must_pause(&self, host: &impl Host) -> bool {
        host.should_stop() || (self.suspects > 0 && self.known.len() >= MAX_FINDINGS)
    }

    /// Checks a subject of the pass, and returns its parts.
    fn visit(
        &mut self,
        host: &impl Host,
        pass: &mut Pass,
        subject: Subject,
        is_first_visit: bool,
    ) -> Result<Vec<ObjectId>, HostError> {
        let parts = match self.check(host, subject)? {
            Check::Failed => return Ok(Vec::new()),
            Check::Intact(parts) => parts,
            Check::Mismatch(wrong) => {
                self.suspect(host, subject, wrong);
                Vec::new()
            }
        };
        pass.checked += u64::from(is_first_visit);
        self.checked += u64::from(is_first_visit);
        Ok(parts)
    }

    /// Checks one subject. Fails only if storage also fails for other objects.
    fn check(&mut self, host: &impl Host, subject: Subject) -> Result<Check, HostError> {
        let found = match subject.look_up(host) {
            Ok(found) => found,
            Err(error) if self.storage_responds(host, subject.id) => {
                self.failed += 1;
                self.first_failure
                    .get_or_insert_with(|| (subject.id, reason(&error).to_owned()));
                return Ok(Check::Failed);
            }
            Err(error) => return Err(error),
        };
        self.answered = Some(subject.id);
        self.lookups += 1;
        Ok(found.map_or_else(Check::Mismatch, Check::Intact))
    }

    /// Whether storage responds for some other object.
    fn storage_responds(&mut self, host: &impl Host, id: ObjectId) -> bool {
        let others: Vec<_> = match self.answered {
            Some(answered) => vec![answered],
            None => probe_candidates(host, id),
        };
        let answered = others
            .into_iter()
            .find(|other| !host.should_stop() && host.head(*other).is_ok());
        self.answered = answered.or(self.answered);
        answered.is_some()
    }

    fn suspect(&mut self, host: &impl Host, object: Subject, wrong: Mismatch) {
        if self.known.iter().any(|(id, _)| *id == object.id) {
            return;
        }
        if self.known.len() >= MAX_FINDINGS {
            self.dropped += 1;
            return;
        }
        let finding = Finding {
            wrong,
            committed: object.committed(),
            part_of: object.part_of(),
            since: self.now,
            confirmed: false,
            pass: self.pass,
        };
        self.put(host, object.id, &finding);
        self.known.push((object.id, finding));
        self.suspects += 1;
    }

    fn put(&mut self, host: &impl Host, id: ObjectId, finding: &Finding) {
        // Cannot fail: there is no I/O and no map with non-string keys.
        if let Ok(value) = serde_json::to_vec(finding) {
            let key = finding_key(host, id);
            self.puts.push(Put { key, value });
        }
    }

    /// Writes the findings, then the cursor, so a crash in between only repeats some
    /// lookups.
    fn save(&mut self, host: &mut impl Host, pass: &Pass, moved: bool) -> Result<(), Failure> {
        if moved && let Ok(value) = serde_json::to_vec(pass) {
            let key = key(host, "pass");
            self.puts.push(Put { key, value });
        }
        let mut refused = None;
        for entries in self.puts.chunks(BATCH) {
            refused = refused.or(rejection(host.put_kv(entries)?));
        }
        for keys in self.deletes.chunks(BATCH) {
            refused = refused.or(rejection(host.delete_kv(keys)?));
        }
        match refused {
            Some(why) => Err(Failure::Reject(format!(
                "failed to save scrub progress: {why}"
            ))),
            None => Ok(()),
        }
    }

    fn report(&self, host: &mut impl Host, pass: &Pass, ended: bool) -> Report {
        if self.checked > 0 {
            host.count("checked", self.checked);
        }
        let count = |of: fn(&Mismatch) -> bool| {
            let certain = self.known.iter().filter(|(_, finding)| finding.confirmed);
            certain.filter(|(_, finding)| of(&finding.wrong)).count() as u64
        };
        let missing = count(|wrong| *wrong == Mismatch::Missing);
        let sizes = count(|wrong| *wrong != Mismatch::Missing);
        if ended || missing + sizes > 0 || self.resolved > 0 {
            host.gauge("missing", missing as f64);
            host.gauge("wrong_size", sizes as f64);
        }
        if let Some((id, why)) = &self.first_failure {
            host.count("failed", self.failed);
            host.warn(&format!(
                "{} objects could not be looked up; object {id}: {why}",
                self.failed
            ));
        }
        if self.dropped > 0 {
            host.error(&format!(
                "{} more objects are missing or have the wrong size; only {MAX_FINDINGS} findings are stored",
                self.dropped
            ));
        }
        let mut parts = Vec::new();
        if !self.losses.is_empty() {
            host.error(&losses(&self.losses));
        }
        let mut outstanding = self.known.clone();
        outstanding.retain(|(_, finding)| finding.confirmed);
        if !outstanding.is_empty() {
            parts.push(losses(&outstanding));
        }
        if self.resolved > 0 {
            parts.push(format!("{} findings resolved", self.resolved));
        }
        if self.failed > 0 {
            parts.push(format!("{} objects could not be looked up", self.failed));
        }
        if ended {
            parts.push(format!(
                "{} objects compared: {missing} missing, {sizes} with the wrong size",
                pass.checked
            ));
        }
        if self.suspects > 0 {
            parts.push(format!(
                "{} suspected losses await confirmation",
                self.suspects
            ));
        }
        Report {
            summary: parts.join("; "),
            done: self.checked,
            failed: self.losses.len() as u64 + self.failed,
            // Recheck suspects immediately in the next view.
            more: self.suspects > 0,
        }
    }
}

/// Picks objects to probe. The choice varies by tick, because the neighbours of a damaged
/// object may be damaged too.
fn probe_candidates(host: &impl Host, id: ObjectId) -> Vec<ObjectId> {
    let first = host.object_ids(None, PROBES as u32 + 1);
    let lowest = first.first().copied().unwrap_or_default();
    let span = id.saturating_sub(lowest).max(host.sizes().objects).max(1);
    // The seed changes only when the log does, so use the time.
    let from = lowest.saturating_add(host.now().unsigned_abs() % span);
    let mut others = host.object_ids(Some(from), PROBES as u32 + 1);
    others.extend(first);
    others.retain(|other| *other != id);
    others.truncate(PROBES);
    others
}

fn reason(error: &HostError) -> &str {
    match error {
        HostError::InvalidArgument(text) | HostError::Unavailable(text) => text,
    }
}

/// Formats losses as one line.
fn losses(found: &[(ObjectId, Finding)]) -> String {
    let mut named: Vec<_> = found
        .iter()
        .take(MAX_LISTED)
        .map(|(id, finding)| match (finding.wrong, finding.part_of) {
            (Mismatch::Missing, Some(of)) => format!("{id} (a part of {of}) is missing"),
            (_, Some(of)) => format!("{id} (a part of {of}) is empty"),
            (Mismatch::Missing, _) => format!("{id} ({} bytes) is missing", finding.committed),
            (Mismatch::Size(size), _) => {
                format!("{id} has {size} bytes, not {}", finding.committed)
            }
            (Mismatch::Links, _) => format!("{id} is a composite with damaged links"),
        })
        .collect();
    if found.len() > MAX_LISTED {
        named.push(format!("and {} more", found.len() - MAX_LISTED));
    }
    format!("live objects are damaged: {}", named.join(", "))
}

/// The first rejection reason, if any.
fn rejection(answers: Vec<Answer>) -> Option<String> {
    answers.into_iter().find_map(|answer| match answer {
        Answer::Rejected(why) => Some(why),
        _ => None,
    })
}

aedile_plugin::export!(Scrub);

//! A live tick: takes a run through its stages, and stores how far it has come.

use std::time::Duration;

use aedile_plugin::approval::{self, Hold};
use aedile_plugin::{Failure, Host, Report, Retry, TimestampMs};

use crate::count::counts::{Count, Kept};
use crate::count::scan::Counter;
use crate::count::tally::{Accuracy, Tally};
use crate::delete::sweep::Sweep;
use crate::dispose::disposal::Disposal;
use crate::dry_run::advice;
use crate::limits::budget::Budget;
use crate::limits::limit::Base;
use crate::limits::selection::Standing;
use crate::limits::survey::{Finding, Survey};
use crate::progress::cursor::{Cursor, Stage};
use crate::progress::deadline::Deadline;
use crate::progress::outcome::{End, Excess, Progress};
use crate::progress::pause::Gate;
use crate::progress::{overdue, stall, standstill};
use crate::read::walk::Walker;
use crate::rules::config::Config;
use crate::rules::row_security::SEES_NO_ROW;
use crate::words;

/// How long a tick deletes. It is short because a corrected configuration waits for the tick's end.
const DELETING_TIME: Duration = Duration::from_secs(2);
/// How long it works otherwise. A tick that continues a run ends a revision's probation, so one whose
/// runs all fail should find that out in its first.
const CHECKING_TIME: Duration = Duration::from_secs(20);

const EXHAUSTED: &str = "stopped at `max-delete`, and left the other expired rows to the next run";

/// What a tick makes of its run, once nothing has kept it from its work.
pub(crate) type Conclusion = Result<Report, Failure>;

#[derive(Debug)]
pub(crate) struct Run<'a> {
    config: &'a Config,
    now: TimestampMs,
    gate: Option<Gate<'a>>,
    /// Whether `pause-while` has ended this tick.
    is_paused: bool,
    sweep: Sweep<'a>,
}

impl<'a> Run<'a> {
    pub(crate) fn resume(
        host: &mut impl Host,
        now: TimestampMs,
        gate: Option<Gate<'a>>,
        mut sweep: Sweep<'a>,
    ) -> Result<Self, Failure> {
        // The budget decides whether the run may delete, because a cursor can be lost or outdated.
        let left = sweep.budget.as_ref().map(Budget::left);
        match (&sweep.cursor.stage, left) {
            (Stage::Survey(_), None | Some(Some(_))) => sweep.cursor.stage = Stage::Sweep,
            (Stage::Sweep, Some(None)) => {
                let survey = Survey::new(host, &sweep.walker)?;
                sweep.cursor.stage = Stage::Survey(Box::new(survey));
            }
            _ => {}
        }
        sweep.prepare(host)?;
        Ok(Self {
            config: sweep.setup.config,
            now,
            gate,
            is_paused: false,
            sweep,
        })
    }

    pub(crate) fn tick(mut self, host: &mut impl Host) -> Result<Conclusion, Failure> {
        let first = self.sweep.cursor.clone();
        let checking = Deadline::after(host, CHECKING_TIME);
        let result = self.work(host, checking);
        let done = self.sweep.cursor.deleted - first.deleted;
        if done > 0 {
            host.count("deleted_rows", done);
            stall::note_deletion(host, &self.sweep.walker.statements.target.name);
        }
        let children = self.sweep.cursor.deleted_children.total() - first.deleted_children.total();
        if children > 0 {
            host.count("deleted_child_rows", children);
        }
        // A longer `ttl` replaces the settled one, so that a later slip is judged against it.
        if self.sweep.setup.standing == Standing::Settled || self.sweep.cursor.deleted > 0 {
            approval::settle(host, &self.config.selection)?;
        }
        let failure = match result {
            Ok(Some(end)) => return Ok(self.finish(host, end, done)),
            Ok(None) => None,
            Err(failure) => Some(failure),
        };
        if let Some(budget) = &mut self.sweep.budget {
            budget.settle(host)?;
        }
        if let Some(failure) = failure {
            // A failure would lose this tick's count and position, and a smaller window may succeed
            // where one has timed out. If the cause persists, a later tick meets it without advancing.
            let may_have_timed_out = checking.has_passed(host);
            let has_advanced = self.sweep.cursor.is_ahead_of(&first);
            match &failure {
                Failure::Retry(_) if has_advanced && may_have_timed_out => {}
                _ if done > 0 => {}
                _ => return Err(failure),
            }
            let (Failure::Reject(reason) | Failure::Retry(Retry { reason, .. })) = failure;
            host.warn(&format!("stopped early: {reason}"));
        }
        self.sweep.cursor.is_catching_up = overdue::was_behind(host, self.config.fingerprint);
        self.sweep.cursor.save(host)?;
        if let Some(gate) = self.gate.as_ref().filter(|_| self.is_paused) {
            gate.pause(host, None)?;
        }
        Ok(Ok(self.progress(host).unfinished(done)))
    }

    /// Works until the run ends or must pause, or the tick's time is up.
    fn work(&mut self, host: &mut impl Host, checking: Deadline) -> Result<Option<End>, Failure> {
        let deleting = Deadline::after(host, DELETING_TIME);
        // A slow row needs almost a whole tick.
        let starting = Deadline::after(host, DELETING_TIME.min(self.sweep.wall / 10));
        loop {
            if let Some(gate) = &mut self.gate
                && gate.is_closed(host)?
            {
                self.is_paused = true;
                return Ok(None);
            }
            if let Some(end) = self.step(host)? {
                return Ok(Some(end));
            }
            let cursor = &self.sweep.cursor;
            let deadline = match cursor.stage {
                Stage::Sweep if cursor.is_patient => starting,
                Stage::Sweep if !cursor.is_failing_so_far() => deleting,
                _ => checking,
            };
            if deadline.has_passed(host) {
                return Ok(None);
            }
        }
    }

    /// Does a step of the present stage.
    fn step(&mut self, host: &mut impl Host) -> Result<Option<End>, Failure> {
        let Sweep { walker, cursor, .. } = &mut self.sweep;
        match &mut cursor.stage {
            Stage::Survey(_) => self.survey(host),
            Stage::Sweep => {
                self.sweep.step(host)?;
                if self.sweep.cursor.route.next().is_some()
                    || self.sweep.return_to_slow_rows(host)?
                {
                    return Ok(None);
                }
                let Sweep { walker, cursor, .. } = &self.sweep;
                let mut kept = cursor.kept;
                kept += walker.kept_elsewhere(host, &cursor.route)?;
                self.check_kept(host, kept)
            }
            Stage::FindTime(times) => {
                times.step(host, walker)?;
                match times.rows() {
                    found if found.rows > 0 => self.check_overdue(host),
                    found => Ok((!found.is_partial).then_some(End::NoReadableTime)),
                }
            }
            Stage::FindShare(size) => {
                size.step(host, walker)?;
                match stall::is_most(cursor.kept.stuck(), size.rows()) {
                    Some(true) => Ok(Some(End::Stalled(size.rows().rows))),
                    Some(false) => self.check_overdue(host),
                    None => Ok(None),
                }
            }
            Stage::FindOverdue(at, tally) => {
                let age = self.config.max_overdue.unwrap_or_default();
                let walker = overdue::walker(walker, self.config, *at)?;
                tally.step(host, &walker, Accuracy::Exact)?;
                let overdue = tally.expired();
                if overdue.is_partial {
                    Ok(None)
                } else if overdue.rows == 0 {
                    Ok(Some(End::Complete))
                } else if self.sweep.recover_missed(host, overdue.rows)? {
                    self.sweep.cursor.stage = Stage::Sweep;
                    Ok(None)
                } else {
                    Ok(Some(End::Overdue(overdue.rows, age)))
                }
            }
        }
    }

    fn survey(&mut self, host: &mut impl Host) -> Result<Option<End>, Failure> {
        let Sweep {
            walker,
            cursor,
            budget,
            setup,
            protection,
            ..
        } = &mut self.sweep;
        let (Stage::Survey(survey), Some(budget), Some(protection)) =
            (&mut cursor.stage, budget, &*protection)
        else {
            return Err(Failure::Reject("the cursor is damaged".to_owned()));
        };
        let (guards, limits) = (&protection.guards, setup.limits());
        match survey.step(host, (walker, guards), &limits, budget.approval())? {
            None => Ok(None),
            Some(Finding::Nothing(kept)) => {
                approval::release(host);
                self.check_kept(host, kept)
            }
            Some(Finding::Allowed(rows)) => {
                approval::release(host);
                budget.grant(rows);
                cursor.stage = Stage::Sweep;
                Ok(None)
            }
            Some(Finding::TooMany(excess)) => {
                let since = budget.began();
                budget.refuse(host, excess.found)?;
                self.hold(host, excess, since)?;
                Ok(Some(End::OverLimit(excess)))
            }
        }
    }

    /// Offers the deletion for approval.
    fn hold(
        &self,
        host: &mut impl Host,
        excess: Excess,
        since: TimestampMs,
    ) -> Result<(), Failure> {
        let statements = &self.sweep.walker.statements;
        let cutoff = words::cutoff(self.config.ttl, statements.cutoff);
        let summary = excess.summary(
            Count::exactly(excess.found),
            &statements.target.name,
            &cutoff,
        );
        let mut hold = Hold::new(host, &self.config.selection, excess.found, &summary);
        hold.since = since;
        hold.store(host)
    }

    /// Starts the stage after the sweep, which has kept these rows.
    fn check_kept(&mut self, host: &mut impl Host, kept: Kept) -> Result<Option<End>, Failure> {
        let Sweep { walker, cursor, .. } = &mut self.sweep;
        let table = &walker.statements.target.name;
        let end = if cursor.deleted == 0 && kept.are_only_unreadable() {
            cursor.stage = Stage::FindTime(Counter::times(host, walker)?);
            None
        } else if cursor.deleted == 0
            && !cursor.is_exhausted
            && stall::is_suspected(host, table, kept)
        {
            cursor.stage = Stage::FindShare(Counter::size(host, walker, Base::Table)?);
            None
        } else {
            self.check_overdue(host)?
        };
        self.sweep.cursor.kept = kept;
        Ok(end)
    }

    /// Starts the last stage. It measures from now, so that a run which takes too long is behind.
    fn check_overdue(&mut self, host: &impl Host) -> Result<Option<End>, Failure> {
        if self.config.max_overdue.is_none() {
            return Ok(Some(End::Complete));
        }
        let walker = overdue::walker(&self.sweep.walker, self.config, self.now)?;
        self.sweep.cursor.stage = Stage::FindOverdue(self.now, Tally::new(host, &walker)?);
        Ok(None)
    }

    fn finish(mut self, host: &mut impl Host, end: End, done: u64) -> Result<Report, Failure> {
        let Sweep { walker, cursor, .. } = &self.sweep;
        let mut warnings = Vec::new();
        if cursor.is_exhausted {
            warnings.push(EXHAUSTED);
        }
        if cursor.deleted == 0 && self.sweep.setup.security.hides_all_rows(host)? {
            warnings.push(SEES_NO_ROW);
        }
        warnings.iter().for_each(|warning| host.warn(warning));
        if !matches!(end, End::OverLimit(_)) {
            cursor.kept.publish(host, &walker.statements.target.name);
            if let Some(budget) = &mut self.sweep.budget {
                budget.close(host)?;
            }
        }
        match end {
            End::Overdue(..) => overdue::remember(host, self.config.fingerprint)?,
            End::Complete => overdue::forget(host),
            End::OverLimit(_) | End::NoReadableTime | End::Stalled(_) => {}
        }
        let progress = Progress {
            warnings,
            advice: self.advice(host, end)?,
            ..self.progress(host)
        };
        let verdict = progress.finished(end, done);
        let report = match end {
            End::Complete | End::Stalled(_) => {
                let locked = if progress.deleted == 0 {
                    progress.kept.locked.rows
                } else {
                    0
                };
                standstill::judge(host, self.config.fingerprint, verdict, locked)?
            }
            End::OverLimit(_) | End::NoReadableTime | End::Overdue(..) => verdict?,
        };
        Cursor::clear(host);
        Ok(report)
    }

    fn advice(&self, host: &impl Host, end: End) -> Result<Vec<String>, Failure> {
        let (End::Stalled(_), Some(protection)) = (end, &self.sweep.protection) else {
            return Ok(Vec::new());
        };
        let Walker { db, statements } = &self.sweep.walker;
        let archive = self.sweep.setup.disposal.and_then(Disposal::archive_name);
        let table = &statements.target.name;
        Ok(advice::clauses(
            host,
            *db,
            table,
            &protection.reach,
            archive,
        )?)
    }

    fn progress(&self, host: &impl Host) -> Progress<'_> {
        let (statements, cursor) = (&self.sweep.walker.statements, &self.sweep.cursor);
        Progress {
            approval_command: approval::command(host),
            table: &statements.target.name,
            column: &statements.target.column.name,
            ttl: self.config.ttl,
            cutoff: statements.cutoff,
            deleted: cursor.deleted,
            children: &cursor.deleted_children,
            archive: self.sweep.setup.disposal.and_then(Disposal::archive_name),
            deleted_earlier: cursor.deleted_earlier,
            kept: cursor.kept,
            first_fault: cursor.faults.first.as_deref(),
            has_isolated_faults: stall::are_faults_isolated(
                host,
                &statements.target.name,
                cursor.kept,
            ),
            is_catching_up: cursor.is_catching_up,
            is_count_partial: host.run_totals().at_least,
            warnings: Vec::new(),
            advice: Vec::new(),
        }
    }
}

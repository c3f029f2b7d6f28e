//! A dry run: counts what a run would delete, and finds what else it would change or meet.

use std::time::Duration;

use aedile_plugin::sql::{Error, ErrorKind};
use aedile_plugin::{Failure, Host, TimestampMs, approval};

use crate::count::counts::Count;
use crate::count::scan::Counter;
use crate::count::tally::{Accuracy, Tally};
use crate::db::blame;
use crate::dispose::disposal::Disposal;
use crate::dry_run::preview::{Preview, Size};
use crate::dry_run::{advice, losses};
use crate::limits::limit;
use crate::limits::limit::Base;
use crate::progress::deadline::Deadline;
use crate::progress::pause::Gate;
use crate::protect::guards::{Guards, Selection};
use crate::protect::protection::Protection;
use crate::read::walk::Walker;
use crate::table::catalog;
use crate::{DRY_RUN, Setup};

/// How long it counts the expired rows, while an operator waits.
pub(crate) const COUNTING_TIME: Duration = Duration::from_secs(3);
/// How long it spends on each further figure.
const EXTRA_TIME: Duration = Duration::from_secs(1);
/// It reads this many windows however long they take, so a small table's figures are exact.
const MIN_WINDOWS: u32 = 4;
/// A cutoff that hardly any time precedes: 3 January 1971.
const EARLY: TimestampMs = 367 * 24 * 3_600_000;

pub(crate) fn make<'a>(
    host: &impl Host,
    walker: &Walker<'a>,
    setup: Setup<'a>,
) -> Result<Preview<'a>, Failure> {
    let (db, target) = (walker.db, walker.statements.target);
    check_condition(host, walker)?;
    let protection = Protection::read(host, walker, setup)?;
    let Protection { reach, guards, .. } = &protection;
    let (tally, selection) = tally(host, walker, guards)?;
    let (expired, kept) = (tally.expired(), tally.kept(host, walker)?);
    let guarded = guards.for_counting(walker.clone(), selection);
    let archive = setup.disposal.and_then(Disposal::archive_name);
    let may_have_protected_rows = kept.protected != Count::exactly(0)
        || (expired.rows > 0 && !guards.cover(reach, selection));
    let advice = if may_have_protected_rows {
        advice::clauses(host, db, &target.name, reach, archive)?
    } else {
        Vec::new()
    };
    let is_newest_old = expired.is_partial
        && target.time_index.is_some()
        && !db
            .read(host, &walker.statements.newest_if_old())?
            .is_empty();
    let size = size(host, walker, expired)?;
    let base_size = match limit::base(&setup.limits()) {
        Base::Table => size.counted(),
        Base::Expirable => count_base(host, &guarded, Base::Expirable, expired, Duration::ZERO)?,
    };
    Ok(Preview {
        setup,
        target,
        cutoff: walker.statements.cutoff,
        size,
        base_size,
        is_newest_old,
        has_index: target.time_index.is_some() || has_other_index(host, walker)?,
        has_no_time: expired.rows == 0 && kept.are_only_unreadable() && has_no_time(host, walker)?,
        may_hide_keys: catalog::may_hide_tables(host, db, &target.name.schema)?,
        losses: losses::clauses(host, &guarded, &protection, (expired, size.best_guess()))?,
        archive,
        advice,
        // This comes last, because the host excuses failures that follow an invented answer.
        pause: Gate::open(host, setup.config, DRY_RUN)?
            .map(|gate| gate.clause(host))
            .transpose()?,
        expired,
        kept,
        protection,
    })
}

/// Whether a run will look its rows up once few have expired. It asks about an early cutoff,
/// because the planner prefers a scan for a backlog.
fn has_other_index(host: &impl Host, walker: &Walker<'_>) -> Result<bool, Failure> {
    let early = Walker::new(walker.db, walker.statements.target, EARLY, Duration::ZERO)?;
    Ok(early.can_look_up(host, &early.statements.expiry.old_ranges)?)
}

/// Tries `where` alone, so that its error can name it.
fn check_condition(host: &impl Host, walker: &Walker<'_>) -> Result<(), Error> {
    let target = walker.statements.target;
    let Some(condition) = &target.condition else {
        return Ok(());
    };
    let query = format!("SELECT 1 FROM {} WHERE ({condition}) LIMIT 0", target.table);
    let result = walker.db.query(host, &query, ());
    result.map(drop).map_err(|error| match error.kind {
        ErrorKind::Statement => blame("where", error),
        _ => error,
    })
}

/// Reads windows until `step` says that it has seen enough, or the time is up.
pub(crate) fn read_for(
    host: &impl Host,
    time: Duration,
    mut step: impl FnMut() -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let deadline = Deadline::after(host, time);
    for windows in 1.. {
        if step()? || (windows >= MIN_WINDOWS && deadline.has_passed(host)) {
            break;
        }
    }
    Ok(())
}

/// Tests the keys without an index in a second pass, which counts only if it finishes.
fn tally(
    host: &impl Host,
    walker: &Walker<'_>,
    guards: &Guards,
) -> Result<(Tally, Selection), Failure> {
    let count = |tally: &mut Tally, selection, time| {
        let guarded = guards.for_counting(walker.clone(), selection);
        read_for(host, time, || {
            tally.step(host, &guarded, Accuracy::Preview)?;
            Ok(!tally.expired().is_partial)
        })
    };
    let mut rough = Tally::new(host, walker)?;
    count(&mut rough, Selection::Indexed, COUNTING_TIME)?;
    let expired = rough.expired();
    if !expired.is_partial && expired.rows > 0 && guards.has_more_than(Selection::Indexed) {
        let mut exact = Tally::in_small_steps(host, walker)?;
        count(&mut exact, Selection::All, EXTRA_TIME)?;
        if !exact.expired().is_partial {
            return Ok((exact, Selection::All));
        }
    }
    Ok((rough, Selection::Indexed))
}

/// Counts for the `least` time, and for longer while a run may still delete most of the base.
fn count_base(
    host: &impl Host,
    walker: &Walker<'_>,
    base: Base,
    expired: Count,
    least: Duration,
) -> Result<Count, Failure> {
    let brief = Deadline::after(host, least);
    let mut counter = Counter::size(host, walker, base)?;
    read_for(host, COUNTING_TIME, || {
        counter.step(host, walker)?;
        let size = counter.base_size(expired);
        let may_be_most = !expired.is_partial && approval::most_of(size.rows) < expired.rows;
        Ok(!size.is_partial || (!may_be_most && brief.has_passed(host)))
    })?;
    Ok(counter.base_size(expired))
}

fn size(host: &impl Host, walker: &Walker<'_>, expired: Count) -> Result<Size, Failure> {
    let counted = count_base(host, walker, Base::Table, expired, EXTRA_TIME)?;
    if !counted.is_partial {
        return Ok(Size::Counted(counted));
    }
    let estimate = catalog::estimate(host, walker.db, &walker.statements.target.name)?;
    let least = counted.rows.max(expired.rows);
    Ok(match estimate.filter(|&estimate| estimate > least) {
        Some(estimate) => Size::Estimated { least, estimate },
        None => Size::Counted(Count::exactly(least).or_more()),
    })
}

/// Whether it finds in time that the table has no readable time.
fn has_no_time(host: &impl Host, walker: &Walker<'_>) -> Result<bool, Failure> {
    let mut times = Counter::times(host, walker)?;
    read_for(host, EXTRA_TIME, || {
        times.step(host, walker)?;
        Ok(times.rows() != Count::exactly(0).or_more())
    })?;
    Ok(times.rows() == Count::exactly(0))
}

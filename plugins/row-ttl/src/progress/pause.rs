//! `pause-while`: asks the query, and pauses the run while it is not false.

use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Row, Value};
use aedile_plugin::{Failure, Host, Report, TimestampMs, fingerprint};
use aedile_turns::Stopwatch;
use serde::{Deserialize, Serialize};

use crate::count::tally::{Accuracy, Tally};
use crate::db::{Db, blame};
use crate::progress::deadline::Deadline;
use crate::progress::{keys, outcome, overdue};
use crate::read::walk::Walker;
use crate::rules::config::Config;

const KEY: &str = "pause";

/// How long an answer holds.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the answer may stay null or unavailable, and how long a pause lasts before overdue rows
/// are counted.
const PATIENCE: Duration = Duration::from_mins(5);
/// The longest time between two such counts.
const MAX_COUNT_INTERVAL: Duration = Duration::from_hours(1);
/// How long one tick counts.
const COUNTING_TIME: Duration = Duration::from_secs(10);

const NULL_REMEDY: &str =
    "fix what it watches, or say what a null means with coalesce(…, true) or coalesce(…, false)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    False,
    True,
    Null,
    /// The database has become unreachable during a pause. As only a success ends a failure, a short
    /// outage would otherwise leave the job failing for as long as the pause lasts.
    Unavailable,
}

/// What a paused run remembers. It changes seldom, so that a long pause writes next to nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pause {
    /// Identifies the run and its configuration.
    owner: u64,
    /// The answer has been null each time since then.
    null_since: Option<TimestampMs>,
    /// The database has been unreachable each time since then.
    #[serde(default)]
    unavailable_since: Option<TimestampMs>,
    /// When to count the overdue rows.
    count_at: TimestampMs,
    /// The count in progress, of the rows that were overdue at this time.
    count: Option<(TimestampMs, Tally)>,
}

fn later(time: TimestampMs, span: Duration) -> TimestampMs {
    time.saturating_add(span.as_millis().try_into().unwrap_or(TimestampMs::MAX))
}

impl Pause {
    fn new(owner: u64, now: TimestampMs) -> Self {
        Self {
            owner,
            null_since: None,
            unavailable_since: None,
            count_at: later(now, PATIENCE),
            count: None,
        }
    }

    /// The state after another answer. A clock that goes back postpones nothing for long.
    fn after(self, answer: Answer, now: TimestampMs) -> Self {
        let start = |since: Option<TimestampMs>| Some(since.unwrap_or(now).min(now));
        let (null_since, unavailable_since) = match answer {
            Answer::False | Answer::True => (None, None),
            Answer::Null => (start(self.null_since), None),
            Answer::Unavailable => (self.null_since, start(self.unavailable_since)),
        };
        Self {
            null_since,
            unavailable_since,
            count_at: self.count_at.min(later(now, MAX_COUNT_INTERVAL)),
            ..self
        }
    }

    fn is_null_too_long(&self, now: TimestampMs) -> bool {
        (self.null_since).is_some_and(|since| later(since, PATIENCE) <= now)
    }

    fn tolerates_outage(&self, now: TimestampMs) -> bool {
        (self.unavailable_since).is_none_or(|since| now < later(since, PATIENCE))
    }
}

/// The query of a job that has one.
#[derive(Debug)]
pub(crate) struct Gate<'a> {
    db: Db<'a>,
    query: &'a str,
    config: &'a Config,
    owner: u64,
    /// The pause in which the run's last tick has ended.
    stored: Option<Pause>,
    /// This tick's latest answer, and the time since.
    latest: Option<(Answer, Stopwatch)>,
}

impl<'a> Gate<'a> {
    pub(crate) fn open(
        host: &impl Host,
        config: &'a Config,
        run: &str,
    ) -> Result<Option<Self>, Error> {
        let Some(query) = &config.pause_while else {
            return Ok(None);
        };
        let name = config.pause_database.as_ref().unwrap_or(&config.database);
        let owner = fingerprint((run, config.fingerprint));
        let stored = host.get_json::<Pause>(KEY).ok().flatten();
        Ok(Some(Self {
            db: Db::open(host, name).map_err(|error| blame("pause-database", error))?,
            query,
            config,
            owner,
            stored: stored.filter(|pause| pause.owner == owner),
            latest: None,
        }))
    }

    /// Whether the run must wait. A null is no sign that it is safe to work.
    pub(crate) fn is_closed(&mut self, host: &impl Host) -> Result<bool, Error> {
        let answer = match self.latest {
            Some((answer, since)) if since.elapsed(host) < INTERVAL => answer,
            _ => {
                let answer = self.check(host)?;
                self.latest = Some((answer, Stopwatch::start(host)));
                answer
            }
        };
        if answer == Answer::False {
            self.stored = None;
        }
        Ok(answer != Answer::False)
    }

    fn check(&self, host: &impl Host) -> Result<Answer, Error> {
        let is_patient =
            (self.stored.as_ref()).is_some_and(|pause| pause.tolerates_outage(host.now()));
        match self.ask(host) {
            Ok(Some(false)) => Ok(Answer::False),
            Ok(Some(true)) => Ok(Answer::True),
            Ok(None) => Ok(Answer::Null),
            Err(error) if is_patient && error.kind == ErrorKind::Unavailable => {
                Ok(Answer::Unavailable)
            }
            Err(error) => Err(error),
        }
    }

    fn latest_answer(&self) -> Answer {
        self.latest.map_or(Answer::True, |(answer, _)| answer)
    }

    /// Whether a pause continues, and its tick needs nothing but the query.
    pub(crate) fn stays_closed(&mut self, host: &impl Host) -> Result<bool, Error> {
        let Some(pause) = &self.stored else {
            return Ok(false);
        };
        let must_count = self.must_count(pause, host.now());
        Ok(self.is_closed(host)? && (!must_count || self.latest_answer() == Answer::Unavailable))
    }

    fn must_count(&self, pause: &Pause, now: TimestampMs) -> bool {
        self.config.max_overdue.is_some() && pause.count_at <= now
    }

    /// Pauses the run, unless it must fail. With a `walker` for the table and its time, that includes
    /// `max-overdue`.
    pub(crate) fn pause(
        &self,
        host: &mut impl Host,
        table: Option<(&Walker<'_>, TimestampMs)>,
    ) -> Result<Report, Failure> {
        let (now, answer) = (host.now(), self.latest_answer());
        let earlier = (self.stored.clone()).unwrap_or_else(|| Pause::new(self.owner, now));
        let mut pause = earlier.after(answer, now);
        if pause.is_null_too_long(now) {
            return Err(Failure::Reject(format!(
                "`pause-while` has stayed null, so the run has stopped; {NULL_REMEDY}"
            )));
        }
        if let Some((walker, time)) = table.filter(|_| self.must_count(&pause, now)) {
            self.count_overdue(host, &mut pause, walker, time)?;
        }
        if self.stored.as_ref() != Some(&pause) {
            host.set_json(KEY, &pause)?;
        }
        host.pause(match answer {
            Answer::Null => "`pause-while` is null",
            Answer::Unavailable => "the database of `pause-while` is unreachable",
            Answer::False | Answer::True => "`pause-while` is true",
        });
        Ok(Report::idle())
    }

    /// Continues the count, and fails if that finds overdue rows.
    fn count_overdue(
        &self,
        host: &mut impl Host,
        pause: &mut Pause,
        walker: &Walker<'_>,
        time: TimestampMs,
    ) -> Result<(), Failure> {
        let age = self.config.max_overdue.unwrap_or_default();
        let at = pause.count.as_ref().map_or(time, |(at, _)| *at);
        let walker = overdue::walker(walker, self.config, at)?;
        let mut tally = match pause.count.take() {
            Some((_, tally)) => tally,
            None => Tally::new(host, &walker)?,
        };
        let deadline = Deadline::after(host, COUNTING_TIME);
        loop {
            tally.step(host, &walker, Accuracy::Exact)?;
            if !tally.expired().is_partial {
                break;
            }
            if deadline.has_passed(host) {
                pause.count = Some((at, tally));
                return Ok(());
            }
        }
        if let rows @ 1.. = tally.expired().rows {
            overdue::remember(host, self.config.fingerprint)?;
            let excess = outcome::overdue(rows, &walker.statements.target.name, age);
            return Err(Failure::Reject(format!(
                "{excess}; `pause-while` holds the run back"
            )));
        }
        pause.count_at = later(host.now(), age.clamp(PATIENCE, MAX_COUNT_INTERVAL));
        Ok(())
    }

    /// What a preview says.
    pub(crate) fn clause(&self, host: &impl Host) -> Result<String, Error> {
        let is_unlisted =
            (self.db.invents_results(host)).map_err(|error| blame("pause-database", error))?;
        let state = if is_unlisted {
            "was not checked: this command has no such `pause-database`"
        } else {
            match self.ask(host)? {
                Some(true) => "is true now, so a run would wait",
                Some(false) => "is false now",
                None => &format!("is null now, so a run would wait, and then fail: {NULL_REMEDY}"),
            }
        };
        Ok(format!("`pause-while` {state}"))
    }

    fn ask(&self, host: &impl Host) -> Result<Option<bool>, Error> {
        let result = self.db.query(host, self.query, ()).and_then(|rows| {
            let rows: Vec<_> = rows.iter().map(Row::values).collect();
            answer(self.db.dialect, &rows)
                .map_err(|problem| Error::new(ErrorKind::Statement, problem))
        });
        result.map_err(|error| blame("pause-while", error))
    }
}

/// Ends any pause. Its record can contain a row's key.
pub(crate) fn forget(host: &mut impl Host) {
    keys::discard_if_present(host, KEY);
}

/// A result of another shape is an error, because it may mean that the query watches nothing.
fn answer(dialect: Dialect, rows: &[&[Value]]) -> Result<Option<bool>, String> {
    let found = match rows {
        [[Value::Null]] => return Ok(None),
        [[Value::Boolean(is_true)]] => return Ok(Some(*is_true)),
        [[Value::Integer(number @ (0 | 1))]] if dialect != Dialect::Postgres => {
            return Ok(Some(*number == 1));
        }
        [[_]] => "another value; write a comparison".to_owned(),
        [columns] => format!("{} columns", columns.len()),
        _ => format!("{} rows; use an aggregate or EXISTS", rows.len()),
    };
    Err(format!("it must return one boolean, but returned {found}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: TimestampMs = 60_000;

    fn after(answers: &[(bool, TimestampMs)]) -> Pause {
        let next = |pause: Pause, &(is_null, minute): &(bool, TimestampMs)| {
            let answer = if is_null { Answer::Null } else { Answer::True };
            pause.after(answer, minute * MINUTE)
        };
        answers.iter().fold(Pause::new(0, 999 * MINUTE), next)
    }

    #[test]
    fn a_null_fails_only_if_it_lasts_five_minutes() {
        let pause = after(&[(true, 0), (true, 3), (false, 4), (true, 5), (true, 9)]);
        assert!(!pause.is_null_too_long(9 * MINUTE) && pause.is_null_too_long(10 * MINUTE));
        assert!(!after(&[(true, 0), (false, 1)]).is_null_too_long(99 * MINUTE));
    }

    #[test]
    fn an_outage_is_tolerated_for_five_minutes_and_hides_no_null() {
        let down = |pause: Pause, minute| pause.after(Answer::Unavailable, minute * MINUTE);
        let pause = down(down(after(&[(true, 0)]), 1), 4);
        assert!(pause.tolerates_outage(5 * MINUTE) && !pause.tolerates_outage(6 * MINUTE));
        assert!(pause.is_null_too_long(5 * MINUTE));
        let answered = pause.after(Answer::True, 7 * MINUTE);
        assert!(answered.tolerates_outage(99 * MINUTE));
    }

    #[test]
    fn a_clock_that_goes_back_postpones_nothing_for_long() {
        let pause = after(&[(true, 999), (true, 1)]);
        assert!(pause.is_null_too_long(6 * MINUTE));
        assert_eq!(pause.count_at, 61 * MINUTE);
    }

    #[test]
    fn only_one_boolean_is_an_answer() {
        let (yes, one) = (Value::Boolean(true), Value::Integer(1));
        assert_eq!(answer(Dialect::Postgres, &[&[Value::Null]]), Ok(None));
        assert_eq!(
            answer(Dialect::Mysql, &[&[Value::Integer(1)]]),
            Ok(Some(true))
        );
        assert!(answer(Dialect::Postgres, &[&[one]]).is_err());
        for rows in [
            &[][..],
            &[&[yes.clone(), yes.clone()][..]],
            &[&[Value::Null][..], &[yes]],
            &[&[Value::Integer(2)][..]],
            &[&[Value::Text("false".to_owned())][..]],
        ] {
            assert!(answer(Dialect::Sqlite, rows).is_err(), "{rows:?}");
        }
    }
}

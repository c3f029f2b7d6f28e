//! `pause-while`: asks the query, and decides how long a run waits for it.

use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Row, Value};
use aedile_plugin::{Host, TimestampMs};
use aedile_turns::Stopwatch;
use serde::{Deserialize, Serialize};

use crate::DRY_RUN;
use crate::config::Config;
use crate::db::{Db, blame};

/// How long an answer holds.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// After a pause this long, a run leaves the rest to the next.
const PATIENCE: Duration = Duration::from_mins(5);

pub(crate) const NULL_REMEDY: &str =
    "fix what it watches, or say what a null means with coalesce(…, true) or coalesce(…, false)";

/// How far a run is held back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Pause {
    #[default]
    None,
    /// The query has not been false since then.
    Waiting {
        since: TimestampMs,
        /// It has been null each time since then.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        null_since: Option<TimestampMs>,
    },
    TooLong,
    NullTooLong,
}

impl Pause {
    /// The state after another answer. A null is no sign that it is safe to work.
    pub(crate) fn after(self, answer: Option<bool>, now: TimestampMs, patience: Duration) -> Self {
        let (since, null_since) = match self {
            Self::Waiting { since, null_since } => (since, null_since.unwrap_or(now)),
            Self::None | Self::TooLong | Self::NullTooLong => (now, now),
        };
        let (since, null_since) = (since.min(now), null_since.min(now));
        let has_lasted = |since| Duration::from_millis(now.abs_diff(since)) >= patience;
        match answer {
            Some(false) => Self::None,
            Some(true) if has_lasted(since) => Self::TooLong,
            None if has_lasted(null_since) => Self::NullTooLong,
            _ => Self::Waiting {
                since,
                null_since: answer.is_none().then_some(null_since),
            },
        }
    }

    pub(crate) fn is_waiting(self) -> bool {
        matches!(self, Self::Waiting { .. })
    }

    /// Whether it has ended the run's work.
    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::TooLong | Self::NullTooLong)
    }

    /// Why the run is waiting, if it is.
    pub(crate) fn reason(self) -> Option<&'static str> {
        match self {
            Self::Waiting {
                null_since: None, ..
            } => Some("`pause-while` is true"),
            Self::Waiting { .. } => Some("`pause-while` is null"),
            Self::None | Self::TooLong | Self::NullTooLong => None,
        }
    }
}

/// The query of a job that has one.
#[derive(Debug)]
pub(crate) struct Gate<'a> {
    db: Db<'a>,
    query: &'a str,
    pub(crate) patience: Duration,
    /// This tick's latest answer, and the time since.
    latest: Option<(Option<bool>, Stopwatch)>,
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
        Ok(Some(Self {
            db: Db::open(host, name).map_err(|error| blame("pause-database", error))?,
            query,
            patience: if run == DRY_RUN {
                Duration::ZERO
            } else {
                PATIENCE
            },
            latest: None,
        }))
    }

    /// What the query says, or said a moment ago.
    pub(crate) fn answer(&mut self, host: &impl Host) -> Result<Option<bool>, Error> {
        if let Some((answer, since)) = self.latest
            && since.elapsed(host) < INTERVAL
        {
            return Ok(answer);
        }
        let answer = self.ask(host)?;
        self.latest = Some((answer, Stopwatch::start(host)));
        Ok(answer)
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
        let next = |pause: Pause, &(is_true, minute): &(bool, TimestampMs)| {
            pause.after(Some(is_true), minute * MINUTE, PATIENCE)
        };
        answers.iter().fold(Pause::None, next)
    }

    #[test]
    fn only_five_minutes_without_a_break_are_too_long() {
        assert!(after(&[(true, 1), (true, 5)]).is_waiting());
        assert_eq!(after(&[(true, 1), (true, 5), (true, 6)]), Pause::TooLong);
        assert_eq!(after(&[(true, 1), (false, 9)]), Pause::None);
        assert!(after(&[(true, 1), (false, 2), (true, 3), (true, 7)]).is_waiting());
    }

    #[test]
    fn a_null_waits_and_fails_only_if_it_lasts_five_minutes() {
        let (mut pause, yes) = (Pause::None, Some(true));
        for (answer, minute) in [(None, 0), (None, 3), (yes, 4), (None, 5), (None, 9)] {
            pause = pause.after(answer, minute * MINUTE, PATIENCE);
            assert!(pause.is_waiting(), "{minute}");
        }
        let next = |answer| pause.after(answer, 10 * MINUTE, PATIENCE);
        let ends = [None, yes, Some(false)].map(next);
        assert_eq!(ends, [Pause::NullTooLong, Pause::TooLong, Pause::None]);
    }

    #[test]
    fn a_clock_that_goes_back_does_not_prolong_the_wait() {
        assert_eq!(after(&[(true, 999), (true, 1), (true, 6)]), Pause::TooLong);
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

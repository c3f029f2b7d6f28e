//! Chooses a session's limits. A default never loosens the login's own.

use std::fmt;
use std::time::Duration;

use jiff::SignedDuration;

use crate::Options;

/// A limit of the login that the entry or the job loosens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplacedLimit {
    /// The server's name for it.
    pub setting: &'static str,
    /// The login's value.
    pub value: Duration,
    replacement: &'static str,
}

impl fmt::Display for ReplacedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = SignedDuration::try_from(self.value).unwrap_or(SignedDuration::MAX);
        let (setting, replacement) = (self.setting, self.replacement);
        write!(
            f,
            "{replacement} replaces the login's tighter {setting} of {value:#}"
        )
    }
}

/// Answers with the value for each of a server's settings, given the login's if it has one.
pub(crate) struct Limits {
    options: Options,
    statement: Duration,
    pub(crate) replaced: Vec<ReplacedLimit>,
}

impl Limits {
    pub(crate) fn new(options: &Options, statement: Duration) -> Self {
        Self {
            options: *options,
            statement,
            replaced: Vec::new(),
        }
    }

    pub(crate) fn lock(&mut self, setting: &'static str, login: Option<Duration>) -> Duration {
        match self.options.chosen_lock_timeout() {
            Some(limit) => self.impose(limit, "the entry's `lock-timeout`", setting, login),
            None => tighter(self.options.lock_timeout, login),
        }
    }

    pub(crate) fn idle(&mut self, setting: &'static str, login: Option<Duration>) -> Duration {
        let key = "the entry's `idle-transaction-timeout`";
        match self.options.chosen_idle_timeout() {
            Some(limit) => self.impose(limit, key, setting, login),
            None => tighter(self.options.idle_transaction_timeout, login),
        }
    }

    pub(crate) fn statement(&mut self, setting: &'static str, login: Option<Duration>) -> Duration {
        self.impose(self.statement, "a job's `wall` limit", setting, login)
    }

    fn impose(
        &mut self,
        limit: Duration,
        replacement: &'static str,
        setting: &'static str,
        login: Option<Duration>,
    ) -> Duration {
        let loosened = login.filter(|&value| value < limit);
        self.replaced.extend(loosened.map(|value| ReplacedLimit {
            setting,
            value,
            replacement,
        }));
        limit
    }
}

fn tighter(default: Duration, login: Option<Duration>) -> Duration {
    login.map_or(default, |login| login.min(default))
}

/// A setting in milliseconds, for which zero means no limit.
pub(crate) fn unless_zero(milliseconds: u64) -> Option<Duration> {
    (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entry_loosens_a_limit_and_is_named_for_it() {
        for (entry, login, expected, is_named) in [
            (0, 0, 2000, false),
            (0, 100, 100, false),
            (0, 9000, 2000, false),
            (5000, 0, 5000, false),
            (2000, 100, 2000, true),
            (5000, 5000, 5000, false),
        ] {
            let mut options = Options::default();
            if let Some(limit) = unless_zero(entry) {
                options.set_lock_timeout(limit);
            }
            let mut limits = Limits::new(&options, Duration::MAX);
            let chosen = limits.lock("lock_timeout", unless_zero(login));
            assert_eq!(chosen.as_millis(), expected, "{entry} {login}");
            assert_eq!(limits.replaced.len(), usize::from(is_named));
        }
    }
}

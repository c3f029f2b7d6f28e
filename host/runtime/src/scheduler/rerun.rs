//! Decides whether a single pass starts a plugin again after it has finished.

use super::TickResult;
use crate::source::LoadedJob;

/// What a plugin has done in a pass so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PassActivity {
    /// It has, or may have, changed something in an outside service.
    pub(super) has_acted_outside: bool,
    has_run_sql: bool,
    /// It is built in or has reported `more`, so a tick without `more` is the end of its work.
    reports_more: bool,
    /// Its latest tick has changed a key, which may be a cursor.
    changed_keys: bool,
}

/// What a later round does with a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rerun {
    /// It ticks again, because the earlier rounds may have created work for it.
    Allowed,
    /// Its work is done. Another tick would repeat its requests, or its scan of a table.
    Finished,
    /// It may have more work, but another tick could repeat a request or a write.
    Stopped,
}

impl PassActivity {
    pub(super) fn add(&mut self, loaded: &LoadedJob, ticked: &TickResult) {
        self.has_acted_outside |= ticked.noted.has_acted_outside();
        self.has_run_sql |= ticked.noted.has_run_sql();
        self.reports_more |= loaded.is_builtin || ticked.end.wants_more();
        self.changed_keys = ticked.noted.has_changed_keys();
    }

    pub(super) fn rerun(self) -> Rerun {
        let may_have_work = self.changed_keys && !self.reports_more;
        if self.has_acted_outside && may_have_work {
            Rerun::Stopped
        } else if self.has_acted_outside || (self.has_run_sql && !may_have_work) {
            Rerun::Finished
        } else {
            Rerun::Allowed
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Rerun::{Allowed, Finished, Stopped};
    use super::*;

    #[test]
    fn only_a_cursor_without_more_restarts_a_reader_or_names_a_sender() {
        // The columns are a plugin that uses only the metadata, a reader of SQL and a sender.
        for (reports_more, changed_keys, expected) in [
            (false, false, [Allowed, Finished, Finished]),
            (false, true, [Allowed, Allowed, Stopped]),
            (true, false, [Allowed, Finished, Finished]),
            (true, true, [Allowed, Finished, Finished]),
        ] {
            let plain = PassActivity {
                reports_more,
                changed_keys,
                ..PassActivity::default()
            };
            let reader = PassActivity {
                has_run_sql: true,
                ..plain
            };
            let sender = PassActivity {
                has_acted_outside: true,
                ..plain
            };
            assert_eq!(
                [plain, reader, sender].map(PassActivity::rerun),
                expected,
                "{plain:?}"
            );
        }
    }
}

//! How a tick ended, and what that means for a request.

use std::time::Duration;

/// The evidence that a tick made progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Work {
    /// The host saw it change something.
    Seen,
    /// Only the plugin says that items are done.
    Reported,
    /// There is none.
    None,
}

/// How a tick ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TickStatus {
    /// It succeeded, and has no more work.
    Finished,
    /// It succeeded, and asks for another tick.
    More(Work),
    /// It asks for another tick after a pause.
    Paused(Work),
    /// It asks to be repeated after at least this long.
    Retry(Duration),
    /// It was rejected, trapped or exceeded a limit.
    Failed,
    /// The host could not start it, for example during an outage of the database.
    NotStarted,
    /// It lacked a connection, its key or the store's verification.
    Waiting,
    /// The host stopped it before its run was complete.
    Interrupted,
}

/// What becomes of a request after one of its ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Settlement {
    /// Its attempt goes on.
    Continue,
    /// It ends, and has succeeded unless all of its items failed.
    Complete,
    /// It ends, and has failed.
    Fail,
    /// It has used up an attempt. The next one waits at least this long.
    Retry(Duration),
    /// It starts again after a delay, and keeps its attempts.
    Postpone,
    /// It returns to the queue, and keeps its attempts.
    Requeue,
    /// It goes on once its wait has ended, and keeps its attempts.
    Wait,
}

impl TickStatus {
    /// What this means for the requests that the tick served.
    pub fn settlement(self) -> Settlement {
        match self {
            Self::More(Work::Seen | Work::Reported) | Self::Paused(Work::Seen | Work::Reported) => {
                Settlement::Continue
            }
            Self::Finished | Self::More(Work::None) => Settlement::Complete,
            Self::Failed => Settlement::Fail,
            Self::Retry(after) => Settlement::Retry(after),
            Self::NotStarted => Settlement::Postpone,
            Self::Waiting | Self::Paused(Work::None) => Settlement::Wait,
            Self::Interrupted => Settlement::Requeue,
        }
    }

    /// Whether the tick did work, and its run goes on at once.
    pub(crate) fn is_under_way(self) -> bool {
        matches!(self, Self::More(Work::Seen | Work::Reported))
    }
}

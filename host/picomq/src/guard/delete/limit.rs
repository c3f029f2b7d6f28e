//! Bounds the duration of a delete call.
//!
//! A plugin must pass many objects for requests to overlap, but cannot know how long they
//! will take. The host therefore ends a slow call early and postpones the rest.

use std::sync::OnceLock;
use std::time::Duration;

use aedile_clock::BootInstant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A call is large if it has more objects than one page of the destroyed queue.
const LARGE: usize = 2000;
/// How long a large call starts requests once it has deleted something. Marks are cleaned
/// between calls, so this is the work that a crash repeats.
const LARGE_CALL_TIME: Duration = Duration::from_secs(3);
/// How long any call starts requests: half of a tick's default time limit.
const CALL_TIME: Duration = Duration::from_secs(30);

/// Decides when a delete call stops starting requests.
#[derive(Debug, Default)]
pub struct CallLimit {
    large: bool,
    stop: CancellationToken,
    first_request: OnceLock<BootInstant>,
}

impl CallLimit {
    /// The limit for a call with this many objects. A large call ends when its tick is asked
    /// to `stop`. A small one does not, so that a stopping plugin can finish its batch.
    pub fn new(objects: usize, stop: &CancellationToken) -> Self {
        if objects <= LARGE {
            return Self::default();
        }
        Self {
            large: true,
            stop: stop.child_token(),
            ..Self::default()
        }
    }

    /// Ends the call when the returned guard is dropped.
    pub fn end_on_drop(&self) -> DropGuard {
        self.stop.clone().drop_guard()
    }

    /// Whether a request may start. Time counts from the first request, so that slow
    /// preparation cannot prevent all progress.
    pub(super) fn admits(&self, now: BootInstant, progressed: bool) -> bool {
        let time = if self.large && progressed {
            LARGE_CALL_TIME
        } else {
            CALL_TIME
        };
        !self.stop.is_cancelled() && now.since(*self.first_request.get_or_init(|| now)) < time
    }
}

//! Detects tasks that have stopped making progress.
//!
//! The lease keeper has its own thread, so it would go on renewing for a scheduler that is
//! blocked. Every wait in a watched task is bounded, so one that has not been polled within its
//! limit is stuck in a wait or in its last poll.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};

use super::lock;

/// How long a task may make no progress, apart from its plugin's time limits. It exceeds the timeouts
/// of the database, the store and the compiler.
pub const STALL_LIMIT: Duration = Duration::from_secs(90);

/// The watched tasks of a node.
#[derive(Debug)]
pub struct Watchdog {
    clock: SharedClock,
    tasks: Mutex<BTreeMap<u64, Arc<Task>>>,
    next_id: AtomicU64,
}

#[derive(Debug)]
struct Task {
    name: String,
    /// When the task was last polled, and how long it may wait.
    progress: Mutex<(BootInstant, Duration)>,
}

/// A task's registration, which ends when it is dropped.
#[derive(Debug)]
pub struct Watched<'a> {
    watchdog: &'a Watchdog,
    id: u64,
    task: Arc<Task>,
}

impl Watchdog {
    /// A watchdog without tasks.
    pub fn new(clock: SharedClock) -> Self {
        Self {
            clock,
            tasks: Mutex::default(),
            next_id: AtomicU64::new(0),
        }
    }

    /// Registers a task with [`STALL_LIMIT`].
    pub fn register(&self, name: impl Into<String>) -> Watched<'_> {
        let task = Arc::new(Task {
            name: name.into(),
            progress: Mutex::new((self.clock.boot(), STALL_LIMIT)),
        });
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        lock(&self.tasks).insert(id, task.clone());
        Watched {
            watchdog: self,
            id,
            task,
        }
    }

    /// Describes a task that has stalled, if any.
    pub fn stall(&self) -> Option<String> {
        let now = self.clock.boot();
        for task in lock(&self.tasks).values() {
            let (polled, limit) = *lock(&task.progress);
            if now.since(polled) >= limit {
                let (name, seconds) = (&task.name, limit.as_secs());
                return Some(format!("{name} has made no progress for {seconds} s"));
            }
        }
        None
    }
}

impl Watched<'_> {
    /// Sets how long the task may wait from now on.
    pub fn set_limit(&self, limit: Duration) {
        lock(&self.task.progress).1 = limit;
    }

    /// Runs `work`, counting each of its polls as progress.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
            lock(&self.task.progress).0 = self.watchdog.clock.boot();
            work.as_mut().poll(context)
        })
        .await
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        lock(&self.watchdog.tasks).remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::{ManualClock, UnixMillis};
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_task_stalls_when_it_is_not_polled_within_its_limit() {
        let clock = ManualClock::new(UnixMillis(0));
        let watchdog = Watchdog::new(Arc::new(clock.clone()));
        let watched = watchdog.register("the task");
        let mut work = Box::pin(watched.run(std::future::pending::<()>()));
        for _ in 0..3 {
            clock.advance(STALL_LIMIT / 2);
            assert_eq!((watchdog.stall(), (&mut work).now_or_never()), (None, None));
        }
        watched.set_limit(2 * STALL_LIMIT);
        clock.advance(STALL_LIMIT);
        assert_eq!(watchdog.stall(), None);
        clock.advance(STALL_LIMIT);
        assert!(watchdog.stall().unwrap().starts_with("the task"));
        drop(work);
        drop(watched);
        assert_eq!(watchdog.stall(), None);
    }
}

//! A low-priority thread pool for compilation and CPU-heavy ticks.
//!
//! A tick starts on its caller's runtime, where most finish within a millisecond. It moves
//! to this pool for as long as it computes, and the plugin's next tick then starts there. Host
//! calls still use the caller's runtime, because the connections they open outlive the tick.

use std::future::{Future, poll_fn};
use std::io;
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::Pin;
use std::task::Poll;

use aedile_clock::Workers;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinHandle};
use tokio_util::context::TokioContext;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

type Tick<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The thread pool. Absent in a simulation.
#[derive(Debug)]
pub(crate) struct Background(Option<Runtime>);

impl Background {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .thread_name("aedile-plugins")
            .on_thread_start(lower_priority)
            .build()?;
        Ok(Self(Some(runtime)))
    }

    /// Runs everything on the caller's runtime instead of a pool.
    #[cfg(feature = "simulation")]
    pub(crate) fn none() -> Self {
        Self(None)
    }

    /// Spawns blocking work.
    pub(crate) fn compile<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match &self.0 {
            Some(runtime) => runtime.spawn_blocking(work),
            None => Workers::Tasks.run(work),
        }
    }

    /// Polls `tick` on the pool while `in_background` returns true, and otherwise in place.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        mut tick: Tick<T>,
        in_background: impl Fn() -> bool + Clone + Send + Sync + 'static,
    ) -> Result<T, JoinError> {
        let Some(runtime) = &self.0 else {
            return Ok(tick.await);
        };
        loop {
            tick = match poll_until(tick, in_background.clone()).await {
                Break(ended) => return Ok(ended),
                Continue(tick) => tick,
            };
            let in_background = in_background.clone();
            let visit = poll_until(tick, move || !in_background());
            let visit = TokioContext::new(visit, Handle::current()).in_current_span();
            tick = match AbortOnDropHandle::new(runtime.spawn(visit)).await? {
                Break(ended) => return Ok(ended),
                Continue(tick) => tick,
            };
        }
    }
}

/// Polls a tick until it ends, or gives it back if it `must_move` before a poll.
async fn poll_until<T>(mut tick: Tick<T>, must_move: impl Fn() -> bool) -> ControlFlow<T, Tick<T>> {
    let ended = poll_fn(|context| {
        if must_move() {
            Poll::Ready(None)
        } else {
            tick.as_mut().poll(context).map(Some)
        }
    });
    ended.await.map_or(Continue(tick), Break)
}

impl Drop for Background {
    fn drop(&mut self) {
        // The engine may be dropped in an async task, which must not block on threads.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Lowers the current thread's priority. Does nothing on systems without per-thread
/// priorities.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    {
        /// Gives about two thirds of a normal CPU share: waking threads run first, but a
        /// tick does not starve on a busy machine.
        const NICE_INCREMENT: i32 = 2;
        let this = Some(rustix::thread::gettid());
        if let Ok(now) = rustix::process::getpriority_process(this) {
            let _ = rustix::process::setpriority_process(this, (now + NICE_INCREMENT).min(19));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;

    fn thread_name() -> String {
        thread::current().name().unwrap_or_default().to_owned()
    }

    #[tokio::test]
    async fn a_tick_moves_to_the_pool_and_back_and_keeps_its_runtime_context() {
        let background = Background::start().expect("threads");
        let busy = Arc::new(AtomicBool::new(false));
        let turns_out = busy.clone();
        let tick = Box::pin(async move {
            let mut places = Vec::new();
            for is_busy in [false, true, false] {
                turns_out.store(is_busy, Ordering::Relaxed);
                tokio::task::yield_now().await;
                places.push((thread_name(), Handle::current().id()));
            }
            places
        });
        let here = (thread_name(), Handle::current().id());
        let pool = ("aedile-plugins".to_owned(), here.1);
        let ran = background.run(tick, move || busy.load(Ordering::Relaxed));
        assert_eq!(ran.await.expect("it ends"), [here.clone(), pool, here]);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn pool_threads_have_lower_priority() {
        let background = Background::start().expect("threads");
        let priority = || rustix::process::getpriority_process(Some(rustix::thread::gettid()));
        let ours = priority().expect("a priority");
        let its = background.compile(priority).await.expect("it ends");
        assert!(its.expect("a priority") > ours);
    }
}

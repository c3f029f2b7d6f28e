//! A low-priority thread pool for compilation and CPU-heavy ticks.
//!
//! A tick starts on its caller's runtime, where most finish within a millisecond. A
//! long-running tick moves to this pool, and the plugin's next tick starts there. Host calls
//! still use the caller's runtime, because the connections they open outlive the tick.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::Poll;

use aedile_clock::Workers;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinHandle};
use tokio_util::context::TokioContext;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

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

    /// Polls `tick` in place until `is_long` returns true, then moves it to the pool.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        mut tick: Pin<Box<dyn Future<Output = T> + Send>>,
        is_long: impl Fn() -> bool,
    ) -> Result<T, JoinError> {
        let Some(runtime) = &self.0 else {
            return Ok(tick.await);
        };
        let short = poll_fn(|context| {
            if is_long() {
                Poll::Ready(None)
            } else {
                tick.as_mut().poll(context).map(Some)
            }
        });
        if let Some(ended) = short.await {
            return Ok(ended);
        }
        let tick = TokioContext::new(tick, Handle::current()).in_current_span();
        AbortOnDropHandle::new(runtime.spawn(tick)).await
    }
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
    async fn a_long_tick_moves_to_the_pool_and_keeps_its_runtime_context() {
        let background = Background::start().expect("threads");
        let long = Arc::new(AtomicBool::new(false));
        let turns_out = long.clone();
        let tick = Box::pin(async move {
            let began = thread_name();
            turns_out.store(true, Ordering::Relaxed);
            tokio::task::yield_now().await;
            let asks_in = Handle::current().id();
            (began, thread_name(), asks_in)
        });
        let here = (thread_name(), Handle::current().id());
        let ran = background.run(tick, || long.load(Ordering::Relaxed)).await;
        let (began, ended, asked) = ran.expect("it ends");
        assert_eq!((began, asked), here);
        assert_eq!(ended, "aedile-plugins");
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

//! A simulated machine. Each has its own Tokio runtime, and all share one thread.
//!
//! A machine runs until all its tasks are blocked, which takes no simulated time. The world
//! then advances to the next event. A crash drops the runtime and all its tasks.

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Poll;

use futures_util::task::AtomicWaker;
use tokio::runtime::{Builder, Runtime};

/// Whether a runtime has nothing left to do.
#[derive(Debug, Default)]
struct Idle {
    now: AtomicBool,
    waker: AtomicWaker,
    /// Whether work ran on another thread, which makes the run impossible to reproduce.
    strayed: AtomicBool,
}

/// A machine that is up.
#[derive(Debug)]
pub(crate) struct Up {
    runtime: Runtime,
    idle: Arc<Idle>,
}

impl Up {
    pub(crate) fn boot(program: impl Future<Output = ()> + Send + 'static) -> Self {
        let idle = Arc::new(Idle::default());
        let (parked, strayed) = (idle.clone(), idle.clone());
        let runtime = Builder::new_current_thread()
            .on_thread_park(move || {
                parked.now.store(true, Relaxed);
                parked.waker.wake();
            })
            .on_thread_start(move || strayed.strayed.store(true, Relaxed))
            .build()
            .expect("a runtime without timers and sockets needs nothing");
        runtime.spawn(program);
        Self { runtime, idle }
    }

    /// Runs until all tasks are blocked. Returns whether all work stayed on this thread.
    pub(crate) fn run(&self) -> bool {
        let idle = &self.idle;
        idle.now.store(false, Relaxed);
        self.runtime.block_on(poll_fn(|context| {
            if idle.now.load(Relaxed) {
                return Poll::Ready(());
            }
            idle.waker.register(context.waker());
            Poll::Pending
        }));
        !idle.strayed.load(Relaxed)
    }
}

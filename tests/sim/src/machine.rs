//! A simulated machine. Each has its own Tokio runtime, and all share one thread.
//!
//! A machine runs until all its tasks are blocked, which takes no simulated time. The world
//! then advances to the next event. A crash drops the runtime and all its tasks.

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::LocalBoxFuture;
use futures_util::task::AtomicWaker;
use tokio::runtime::{Builder, Runtime};

/// Whether a runtime has nothing left to do.
#[derive(Debug, Default)]
struct Idle {
    now: AtomicBool,
    waker: AtomicWaker,
    /// Whether the main function must be polled.
    woken: AtomicBool,
    /// Whether work ran on another thread, which makes the run impossible to reproduce.
    strayed: AtomicBool,
}

impl Wake for Idle {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Relaxed);
        self.waker.wake();
    }
}

/// How a machine's turn has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// All its tasks are blocked.
    Blocked,
    /// Its main function has returned.
    Exited,
    /// It ran something on another thread.
    Strayed,
}

/// A machine that is up.
pub(crate) struct Up {
    runtime: Runtime,
    idle: Arc<Idle>,
    main: Option<LocalBoxFuture<'static, ()>>,
}

impl Up {
    /// Starts a machine that stays up after `program` has ended.
    pub(crate) fn boot(program: impl Future<Output = ()> + Send + 'static) -> Self {
        let up = Self::with_main(None);
        up.spawn(program);
        up
    }

    /// Starts a machine whose tasks end with `main`, as those of a process do.
    pub(crate) fn with_main(main: Option<LocalBoxFuture<'static, ()>>) -> Self {
        let idle = Arc::new(Idle {
            woken: AtomicBool::new(main.is_some()),
            ..Idle::default()
        });
        let (parked, strayed) = (idle.clone(), idle.clone());
        let runtime = Builder::new_current_thread()
            .on_thread_park(move || {
                parked.now.store(true, Relaxed);
                parked.waker.wake();
            })
            .on_thread_start(move || strayed.strayed.store(true, Relaxed))
            .build()
            .expect("a runtime without timers and sockets needs nothing");
        Self {
            runtime,
            idle,
            main,
        }
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Runs until all tasks are blocked.
    pub(crate) fn run(&mut self) -> Turn {
        let Self {
            runtime,
            idle,
            main,
        } = self;
        idle.now.store(false, Relaxed);
        let turn = runtime.block_on(poll_fn(|context| {
            idle.waker.register(context.waker());
            if let Some(main) = main.as_mut().filter(|_| idle.woken.swap(false, Relaxed)) {
                idle.now.store(false, Relaxed);
                let waker = Waker::from(idle.clone());
                let polled = main.as_mut().poll(&mut Context::from_waker(&waker));
                return polled.map(|()| Turn::Exited);
            }
            if idle.now.load(Relaxed) {
                Poll::Ready(Turn::Blocked)
            } else {
                Poll::Pending
            }
        }));
        if idle.strayed.load(Relaxed) {
            Turn::Strayed
        } else {
            turn
        }
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        // Destructors may spawn tasks.
        let _entered = self.runtime.enter();
        self.main = None;
    }
}

//! Execution of blocking work.

use tokio::task::JoinHandle;

/// An executor for blocking work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Workers {
    /// Tokio's blocking thread pool.
    #[default]
    Threads,
    /// A task on the caller's runtime, which keeps a simulation single-threaded and
    /// deterministic.
    Tasks,
}

impl Workers {
    /// Spawns `work`. A panic is returned as the handle's error.
    pub fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match self {
            Self::Threads => tokio::task::spawn_blocking(work),
            Self::Tasks => tokio::spawn(async { work() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_executors_return_results_and_catch_panics() {
        for workers in [Workers::Threads, Workers::Tasks] {
            assert_eq!(workers.run(|| 7).await.expect("an answer"), 7);
            let failed = workers.run(|| panic!("on purpose")).await;
            assert!(failed.expect_err("a panic").is_panic());
        }
    }
}

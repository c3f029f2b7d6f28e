//! Programs that open the database, the store and the engine as they do in production.

use std::sync::mpsc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_runtime::Observer;
use futures_util::future::LocalBoxFuture;
use tokio_util::sync::CancellationToken;

use super::{Sim, TIMEOUT};
use crate::logs;
use crate::machine::Up;
use crate::node::{Seen, Window};

/// What a machine gives its program.
#[derive(Debug)]
pub struct Machine {
    /// Its clock.
    pub clock: SharedClock,
    /// Cancelled by [`Sim::stop`].
    pub stop: CancellationToken,
    window: Window,
}

impl Machine {
    /// Makes the program's node visible to [`Sim::status`].
    pub fn show(&self, node: &Observer) {
        let (log, runtime) = (node.log().clone(), node.clone());
        self.window.show(Some(Seen { log, runtime }));
    }
}

impl Sim {
    /// Replaces a machine's process with `main`. For it, the selected database is at `url`, and
    /// every S3 store is a simulated one.
    pub fn launch(
        &mut self,
        machine: usize,
        url: &str,
        main: impl FnOnce(Machine) -> LocalBoxFuture<'static, ()>,
    ) {
        self.0.reset(machine);
        self.0.route(url);
        logs::keep(machine);
        let host = &mut self.0.hosts[machine];
        host.up = Some(Up::with_main(Some(main(Machine {
            clock: host.clock.clone(),
            stop: host.stop.clone(),
            window: host.window.clone(),
        }))));
    }

    /// Whether a machine has a process.
    pub fn is_up(&self, machine: usize) -> bool {
        self.0.hosts[machine].up.is_some()
    }

    /// How often a machine has read its boot-time clock before this instant.
    pub fn clock_reads(&self, machine: usize) -> u64 {
        let reading = &self.0.shared.lock().machines[machine].reading;
        reading
            .earlier_reads
            .load(std::sync::atomic::Ordering::Relaxed)
    }

    /// What the last program that was launched on a machine has logged.
    pub fn log(&self, machine: usize) -> String {
        logs::read(machine)
    }

    /// Runs a task within a node's process.
    #[track_caller]
    pub fn within<T: Send + 'static, F: Future<Output = T> + Send>(
        &mut self,
        machine: usize,
        task: impl FnOnce(Observer) -> F + Send + 'static,
    ) -> T {
        let (host, (result, received)) = (&mut self.0.hosts[machine], mpsc::channel());
        let node = host.window.look().expect("a started node").runtime;
        host.ready = true;
        host.up.as_ref().expect("a process").spawn(async move {
            result.send(task(node).await).expect("the script waits");
        });
        for _ in 0..TIMEOUT.as_millis() {
            self.advance(Duration::from_millis(1));
            if let Ok(value) = received.try_recv() {
                return value;
            }
        }
        panic!("the task on machine {machine} did not end");
    }
}

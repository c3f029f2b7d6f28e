//! Runs the `aedile` command line on a simulated machine.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use aedile_clock::SharedClock;
use aedile_runtime::Observer;
use tokio_util::sync::CancellationToken;

use super::{Machine, Sim};

/// A running or ended command.
#[derive(Clone, Debug)]
pub struct Process {
    /// The machine that it runs on.
    pub machine: usize,
    output: Rc<Output>,
}

#[derive(Debug, Default)]
struct Output {
    stdout: RefCell<String>,
    stderr: RefCell<String>,
    code: Cell<Option<u8>>,
}

impl Process {
    /// Its standard output so far.
    pub fn stdout(&self) -> String {
        self.output.stdout.borrow().clone()
    }

    /// Its exit code, once it has ended.
    pub fn code(&self) -> Option<u8> {
        self.output.code.get()
    }
}

#[derive(Debug)]
struct System {
    machine: Machine,
    variables: BTreeMap<&'static str, String>,
    output: Rc<Output>,
}

impl aedile::simulation::Process for System {
    fn clock(&self) -> SharedClock {
        self.machine.clock.clone()
    }

    fn stop(&self) -> CancellationToken {
        self.machine.stop.clone()
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn stdout(&self, line: &str) {
        *self.output.stdout.borrow_mut() += &format!("{line}\n");
    }

    fn stderr(&self, line: &str) {
        *self.output.stderr.borrow_mut() += &format!("{line}\n");
    }

    fn started(&self, node: &Observer) {
        self.machine.show(node);
    }
}

impl Sim {
    /// Starts `aedile` on a machine, with the selected database at `url`.
    pub fn execute(
        &mut self,
        machine: usize,
        url: &str,
        arguments: Vec<String>,
        mut variables: BTreeMap<&'static str, String>,
    ) -> Process {
        variables.insert("AEDILE_META_URL", url.to_owned());
        let output = Rc::<Output>::default();
        let process = Process {
            machine,
            output: output.clone(),
        };
        self.launch(machine, url, |machine| {
            let system = Rc::new(System {
                machine,
                variables,
                output: output.clone(),
            });
            Box::pin(async move {
                let code = aedile::simulation::execute(arguments, system).await;
                output.code.set(Some(code));
            })
        });
        process
    }

    /// A process's standard output, standard error and log.
    pub fn output(&self, process: &Process) -> String {
        let (stderr, log) = (process.output.stderr.borrow(), self.log(process.machine));
        format!("{}{stderr}{log}", process.stdout())
    }
}

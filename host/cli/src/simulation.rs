//! Runs commands with a simulator's clock, signals and output.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use aedile_clock::SharedClock;
use aedile_runtime::Observer;
use tokio_util::sync::CancellationToken;

use crate::args::Invocation;
use crate::config::{Config, Source};
use crate::{args, exit, settings};

tokio::task_local! {
    static PROCESS: Rc<dyn Process>;
}

/// What a command otherwise gets from the operating system.
pub trait Process: fmt::Debug {
    /// The machine's clock.
    fn clock(&self) -> SharedClock;

    /// A token that stands for `SIGTERM`.
    fn stop(&self) -> CancellationToken;

    /// The value of an environment variable that holds a setting.
    fn variable(&self, name: &str) -> Option<String>;

    /// Takes a line of standard output.
    fn stdout(&self, line: &str);

    /// Takes a line of standard error. Log events go to the caller's subscriber.
    fn stderr(&self, line: &str);

    /// Reports that `aedile run` has started its node.
    fn started(&self, node: &Observer);
}

/// The process of the current command, if that is simulated.
pub(crate) fn process() -> Option<Rc<dyn Process>> {
    PROCESS.try_with(Rc::clone).ok()
}

type Values = BTreeMap<&'static str, (String, Source)>;

/// Replaces the values from the real environment with those of the simulated one.
pub(crate) fn settings(process: &dyn Process, mut values: Values) -> Values {
    values.retain(|_, (_, source)| matches!(source, Source::Flag));
    for setting in settings::ALL {
        if let Some(value) = process.variable(setting.env) {
            values.entry(setting.name).or_insert((value, Source::Env));
        }
    }
    values
}

/// Runs a command that uses a configuration, and returns its exit code.
///
/// # Panics
/// If the command uses none.
pub async fn execute(arguments: Vec<String>, process: Rc<dyn Process>) -> u8 {
    let arguments = ["aedile".to_owned()].into_iter().chain(arguments);
    let (command, flags) = match args::parse(arguments.map(Into::into).collect()) {
        Ok((Invocation::Configured(command), flags)) => (command, flags),
        Ok((other, _)) => panic!("{other:?} cannot be simulated"),
        Err(error) => {
            process.stderr(&error.to_string());
            return exit::Exit::Usage.code();
        }
    };
    let run = async {
        let ended = async { crate::dispatch::run(&Config::load(&flags)?, &command).await };
        ended
            .await
            .unwrap_or_else(|error| crate::fail(&error))
            .code()
    };
    PROCESS.scope(process, run).await
}

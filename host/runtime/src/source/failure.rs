//! Why a plugin did not load, and whether another attempt can succeed.

use std::io;
use std::time::Duration;

use aedile_clock::doubled;
use aedile_control::model::error::chain;
use aedile_control::model::tick::describe;
use aedile_engine::{LimitName, LoadError, TickEnd};

const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// The delay after a failed load that follows `before` others.
pub(super) fn backoff(before: u32) -> Duration {
    doubled(FIRST_BACKOFF, before).min(MAX_BACKOFF)
}

/// The step of a load that failed.
#[derive(Clone, Copy, Debug)]
pub enum LoadFault<'a> {
    /// Reading a plugin's files.
    Read(&'a io::Error),
    /// Inspecting or compiling its module.
    Compile(&'a LoadError),
    /// Its `validate-config`, which gave no answer.
    Validation(&'a TickEnd),
}

/// How long a failure lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// It depends on the node's condition. The load is retried.
    Temporary,
    /// It probably needs an operator. It is reported as a refusal, but the load is retried.
    Uncertain,
    /// The same module and settings always fail.
    Permanent,
}

impl LoadFault<'_> {
    /// How long this failure lasts.
    pub fn persistence(self) -> Persistence {
        match self {
            Self::Read(error) => match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::FileTooLarge => Persistence::Permanent,
                _ => Persistence::Uncertain,
            },
            // Only a valid module is compiled, so the compiler was short of time or memory.
            Self::Compile(LoadError::CompileTimeout { .. } | LoadError::Compile { .. }) => {
                Persistence::Temporary
            }
            Self::Compile(LoadError::CompilerPanic { .. }) => Persistence::Uncertain,
            Self::Compile(_) => Persistence::Permanent,
            Self::Validation(TickEnd::Limit { which, .. }) => match which {
                LimitName::Wall | LimitName::Cpu => Persistence::Temporary,
                _ => Persistence::Permanent,
            },
            // A plugin also traps if the system denies it memory within its limit.
            Self::Validation(TickEnd::Trap { .. }) => Persistence::Uncertain,
            Self::Validation(_) => Persistence::Temporary,
        }
    }
}

/// Why a plugin failed to load, with its name if known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadFailure {
    pub(crate) plugin: Option<String>,
    pub text: String,
    pub(super) persistence: Persistence,
}

impl LoadFailure {
    pub(super) fn new(text: String, persistence: Persistence) -> Self {
        Self {
            plugin: None,
            text,
            persistence,
        }
    }

    /// A verdict on the module or its settings.
    pub(super) fn refusal(text: String) -> Self {
        Self::new(text, Persistence::Permanent)
    }

    pub(super) fn of_job(self, name: &str) -> Self {
        Self {
            plugin: Some(name.to_owned()),
            ..self
        }
    }
}

impl From<LoadFault<'_>> for LoadFailure {
    fn from(fault: LoadFault<'_>) -> Self {
        let text = match fault {
            LoadFault::Read(error) => error.to_string(),
            LoadFault::Compile(error) => chain(error),
            LoadFault::Validation(end) => format!(
                "the plugin failed while validating its configuration: {}",
                describe(end).text
            ),
        };
        Self::new(text, fault.persistence())
    }
}

impl From<LoadError> for LoadFailure {
    fn from(error: LoadError) -> Self {
        LoadFault::Compile(&error).into()
    }
}

//! Views, command results and client health.

use std::fmt;

use aedile_state::{Applied, Changes, Mode, Outcome, Rejection, State, Value};

/// An immutable state after a known number of rows. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Index of the last row that it contains; 0 for the empty log.
    pub index: u64,
    /// The state after that row.
    pub state: State,
}

/// The result of a proposed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The command was appended and changed the state.
    Applied(Applied),
    /// The command was appended but had already taken effect. Holds the state machine's
    /// result, or `Unit` if it reports redundancy as an error.
    Redundant(Value),
    /// The command was appended, and the state machine rejected it.
    Rejected(Rejection),
    /// The command may or may not have been appended. Either the reply was lost and a
    /// snapshot covers the row's index, or only part of a multi-row proposal was appended.
    Unknown,
    /// The command was not appended because its fence's term has ended. The text describes
    /// the current lease row.
    FencedOut(String),
}

impl From<Outcome> for Answer {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Ok(Applied {
                value,
                changes: Changes::None,
            }) => Self::Redundant(value),
            Ok(applied) => Self::Applied(applied),
            Err(Rejection::Redundant) => Self::Redundant(Value::Unit),
            Err(rejection) => Self::Rejected(rejection),
        }
    }
}

/// The health of a log client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LogHealth {
    /// Rows arrive and are applied.
    #[default]
    Healthy,
    /// The database is unreachable. The client keeps retrying.
    Unreachable {
        /// When the first failure occurred, on the boot-time clock.
        since: aedile_clock::BootInstant,
        /// The last error.
        error: String,
    },
    /// A row or a snapshot cannot be decoded. Nothing is applied past it.
    Poisoned {
        /// Index of the row, or of the snapshot.
        index: u64,
        /// What is wrong with it.
        reason: String,
    },
    /// Log and snapshot end before what this client has already applied: a
    /// restored backup, or a failover that lost rows.
    WentBack {
        /// The last index that was applied here.
        applied: u64,
        /// Where the log ends now, or how it differs.
        found: String,
    },
    /// Another node's snapshot contradicts the local state. The divergence is recorded in
    /// the database and survives restarts. Once an operator clears it, the client reloads
    /// the log.
    Diverged {
        /// Index of the snapshot.
        index: u64,
        /// The first section that differs.
        section: String,
        /// A description of the mismatch and its remedy.
        reason: String,
    },
}

impl fmt::Display for LogHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Healthy => f.write_str("healthy"),
            Self::Unreachable { error, .. } => {
                write!(f, "the metadata database is unreachable: {error}")
            }
            Self::Poisoned { index, reason } => {
                write!(f, "the log cannot be read at index {index}: {reason}")
            }
            Self::WentBack { applied, found } => write!(
                f,
                "the log went backwards: this node applied index {applied}, but {found}; \
                 if the database was set back or lost rows, use `aedile restore`, then restart \
                 this node"
            ),
            Self::Diverged { reason, .. } => {
                write!(f, "this node has diverged from the cluster: {reason}")
            }
        }
    }
}

impl LogHealth {
    /// The log no longer continues `view`.
    pub(crate) fn went_back(view: &View, mut found: String) -> Self {
        if Mode::of(&view.state).has_streams() {
            found += "; stop PicoMQ at once, in case the database has lost rows";
        }
        Self::WentBack {
            applied: view.index,
            found,
        }
    }

    /// Whether the client will never apply another row.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Poisoned { .. } | Self::WentBack { .. })
    }

    /// Whether the client has stopped applying and appending, permanently or until an
    /// operator intervenes.
    pub fn has_stopped(&self) -> bool {
        self.is_final() || matches!(self, Self::Diverged { .. })
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::{Command, STANDALONE_KEY, State};

    use super::{LogHealth, View};

    #[test]
    fn a_standalone_node_is_not_told_to_stop_picomq() {
        let names_picomq = |state: &State| {
            let view = View {
                index: 1,
                state: state.clone(),
            };
            let health = LogHealth::went_back(&view, "the log is empty".to_owned());
            health.to_string().contains("stop PicoMQ")
        };
        let mut state = State::default();
        assert!(names_picomq(&state));
        let put = Command::PutKv {
            key: STANDALONE_KEY.to_owned(),
            value: b"id".to_vec(),
        };
        state.apply(&put).expect("applied");
        assert!(!names_picomq(&state));
    }
}

//! Traces a value derived from the state through the retained log, command by command.

use aedile_state::{Command, State};

use super::{ATTEMPTS, Reader};
use crate::proposer::is_nonce;
use crate::store::SqlBackend;
use crate::{LogError, View};

/// A command that changed the traced value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<T> {
    /// Index of its row.
    pub index: u64,
    /// The latest timestamp in any command up to this one, in Unix milliseconds.
    pub time: Option<i64>,
    /// Whether `time` comes from this command. Otherwise it is a lower bound.
    pub timed: bool,
    /// The command, as [`aedile_state::Entry::into_command`] gives it.
    pub command: Command,
    /// Whether Aedile appended the row, as opposed to PicoMQ.
    pub ours: bool,
    /// The value after the command.
    pub now: T,
}

/// The history of a traced value.
#[derive(Clone, Debug)]
pub struct Trace<T> {
    /// The current state.
    pub view: View,
    /// The index of the snapshot where the trace starts, or 0 if the log is complete.
    pub since: u64,
    /// The value at `since`.
    pub first: T,
    /// The commands that changed it, in order.
    pub changes: Vec<Change<T>>,
}

impl Reader {
    /// Replays the log and records each command that changes the result of `select`.
    ///
    /// # Errors
    /// As [`Reader::view`].
    pub async fn trace<T: PartialEq + Clone>(
        &self,
        select: impl Fn(&State) -> T,
    ) -> Result<Trace<T>, LogError> {
        self.check_log().await?;
        let select = &select;
        let page = self.options.fetch;
        let mut attempt = 1;
        loop {
            let found = self
                .read(|store| async move {
                    follow(store.as_ref(), self.dialect.empty_state(), page, select).await
                })
                .await;
            match found {
                // A snapshot has replaced rows since the last one was read.
                Err(LogError::Gap { .. }) if attempt < ATTEMPTS => attempt += 1,
                found => return found,
            }
        }
    }
}

pub(crate) async fn follow<T: PartialEq + Clone>(
    store: &dyn SqlBackend,
    empty: State,
    page: u32,
    select: &impl Fn(&State) -> T,
) -> Result<Trace<T>, LogError> {
    let (since, state) = match store.snapshot().await? {
        None => (0, empty),
        Some((index, payload)) => {
            let state = empty.restore(&payload);
            (
                index,
                state.map_err(|source| LogError::snapshot(index, source))?,
            )
        }
    };
    let first = select(&state);
    let mut trace = Trace {
        view: View {
            index: since,
            state,
        },
        since,
        first,
        changes: Vec::new(),
    };
    let mut time = None;
    loop {
        let fetch = store.fetch(trace.view.index + 1, page).await?;
        if fetch.rows.is_empty() {
            return match fetch.snapshot {
                Some(found) if found > trace.view.index => Err(LogError::Gap {
                    expected: trace.view.index + 1,
                    found,
                }),
                _ => Ok(trace),
            };
        }
        for (found, payload) in fetch.rows {
            let expected = trace.view.index + 1;
            if found != expected {
                return Err(LogError::Gap { expected, found });
            }
            trace.row(&payload, &mut time, select)?;
        }
    }
}

impl<T: PartialEq + Clone> Trace<T> {
    /// Apply the next row.
    fn row(
        &mut self,
        payload: &[u8],
        time: &mut Option<i64>,
        select: &impl Fn(&State) -> T,
    ) -> Result<(), LogError> {
        let index = self.view.index + 1;
        let entries = self
            .view
            .state
            .read_row(payload)
            .map_err(|source| LogError::row(index, source))?;
        let ours = entries.iter().any(is_nonce);
        for entry in entries {
            let _ = self.view.state.apply_entry(&entry);
            let Some(command) = entry.into_command() else {
                continue;
            };
            let named = time_of(&command);
            *time = named.max(*time);
            let now = select(&self.view.state);
            let before = self.changes.last().map_or(&self.first, |last| &last.now);
            if now != *before {
                self.changes.push(Change {
                    index,
                    time: *time,
                    timed: named.is_some() && named == *time,
                    command,
                    ours,
                    now,
                });
            }
        }
        self.view.index = index;
        Ok(())
    }
}

/// The command's timestamp, if it has one.
fn time_of(command: &Command) -> Option<i64> {
    match command {
        Command::PrepareObject { now_ms, .. }
        | Command::CommitStreamSetObject { now_ms, .. }
        | Command::CompactStreamObject { now_ms, .. }
        | Command::ExpirePreparedObjects { now_ms } => Some(*now_ms).filter(|&time| time > 0),
        _ => None,
    }
}

//! Writes a plugin's next revision.

use aedile_engine::Grant;
use aedile_log::{Answer, Log, LogError, pinned};
use aedile_state::{Command, State, Value};

use super::approval::requested_grants;
use super::group::Membership;
use super::local::Source;
use super::read::{first_number, read};
use super::repetition;
use super::stored::Annex;
use crate::failover::lost_commits::current_wait;
use crate::model::not_exercised::NotExercised;
use crate::model::run_limits::RunLimits;
use crate::runs::held::{approved_key, put_approval};
use crate::{
    Action, ChangeError, Damaged, MAX_RECORD_BYTES, MAX_REVISION, Record, Revision, is_job_name,
    latest, latest_number, revision, revision_key, uses_local_settings,
};

/// The result of writing a revision.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteOutcome {
    /// The revision was written.
    Written {
        /// The new revision number.
        number: u64,
    },
    /// A concurrent change took this revision number first.
    Lost {
        /// The conflicting revision.
        winner: Box<Result<Revision, Damaged>>,
    },
    /// The settings are already in effect, so nothing was written.
    Unchanged {
        /// The latest revision number; 0 if there is none.
        number: u64,
    },
}

/// Why a revision was not written.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The log write failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The plugin name is invalid.
    #[error(
        "`{0}` is not a valid job name: use 1 to 64 characters of a-z, 0-9 and `-`, \
         beginning with a letter. An instance adds a dot and more of those characters"
    )]
    Name(String),
    /// The settings are too large to store in the metadata.
    #[error(
        "the settings are {found} bytes as JSON and the limit is {MAX_RECORD_BYTES}; shorten the \
         configuration"
    )]
    TooLarge {
        /// The size in bytes.
        found: usize,
    },
    /// The revision that the change is based on does not exist.
    #[error("`{name}` has no revision {number} to base the change on")]
    NoPrevious {
        /// The plugin.
        name: String,
        /// The missing revision.
        number: u64,
    },
    /// The change is not valid for the plugin's current revision.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// The write of a request was not acknowledged.
    #[error("it is not known whether the request was written; try again")]
    Request,
    /// The log rejected the revision or did not acknowledge it.
    #[error(
        "it is not known whether the revision was written ({0}); check with `aedile plugin \
         history`"
    )]
    Unknown(String),
}

/// Writes the revision after `previous` (0 for the first revision), stamped with the
/// database time.
///
/// # Errors
/// The record is invalid or the log write fails. Nothing was written unless the error is
/// [`ControlError::Unknown`].
pub async fn write(
    log: &Log,
    name: &str,
    previous: u64,
    record: Record,
) -> Result<WriteOutcome, ControlError> {
    write_revision(log, name, previous, record, WriteOptions::default()).await
}

/// What a writer knows beyond the record.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteOptions<'a> {
    /// The grants that the module requests. By default, an earlier revision supplies them.
    pub requests: Option<&'a [Grant]>,
    /// Whether the module's manifest says `idempotent`. An earlier revision can supply that too.
    pub idempotent_module: bool,
    /// Whether to write even unchanged settings, so that the nodes load the module again.
    pub reloads: bool,
    /// For a promotion: what the canary could not exercise.
    pub not_exercised: &'a [NotExercised],
    /// The group of the jobs file that makes the change. By default, the job stays in its group.
    pub group: Option<&'a str>,
    /// The held run to approve in the same row, so that no run of the revision precedes that.
    pub approval: Option<&'a [u8]>,
}

/// [`write()`] with options.
///
/// # Errors
/// As for [`write()`].
pub async fn write_revision(
    log: &Log,
    name: &str,
    previous: u64,
    mut record: Record,
    options: WriteOptions<'_>,
) -> Result<WriteOutcome, ControlError> {
    if !is_job_name(name) {
        return Err(ControlError::Name(name.escape_debug().to_string()));
    }
    // The revision must not follow one that the database loses meanwhile.
    let log = &pinned(log);
    let state = &log.view().state;
    if let Some(lost) = overtaken(state, name, previous.max(1)) {
        return Ok(lost);
    }
    let before = match previous {
        0 => None,
        number => Some(revision(state, name, number).ok_or_else(|| {
            let name = name.to_owned();
            ControlError::NoPrevious { name, number }
        })?),
    };
    let is_newest = latest_number(state, name) == previous;
    let source = Source::of_next(state, name, &record);
    record.spec.run_limits = if record.removed {
        RunLimits::default()
    } else {
        record.spec.run_limits.applicable_to(&record.spec.schedule)
    };
    let ends_wait = record.action == Action::Disable && current_wait(state, name).is_some();
    let membership = Membership::of(state, name);
    let group = options.group.or(membership.inherited_by(&record));
    let changes_group = !record.removed && group != membership.group();
    if let Some(Ok(before)) = &before
        && is_newest
        && !changes_group
        && !options.reloads
        && !ends_wait
        && uses_local_settings(state, name, previous) == (source == Source::Local)
        && before.record.same_setting(&record)
    {
        return Ok(WriteOutcome::Unchanged { number: previous });
    }
    if before.is_none() && is_newest && record.removed {
        return Ok(WriteOutcome::Unchanged { number: 0 });
    }
    let number = previous + 1;
    if number > MAX_REVISION {
        return Err(ControlError::Unknown(format!(
            "{MAX_REVISION} is the last revision"
        )));
    }
    record.at_ms = log.database_now().await?.0;
    let key = revision_key(name, number);
    let requests = options.requests.map(<[Grant]>::to_vec);
    let requests = requests.or_else(|| requested_grants(state, name, &record));
    let value = storable(record.encode(Annex {
        settings: Some(source),
        requests: requests.as_deref().map(grant_names),
        not_exercised: options.not_exercised.to_vec(),
        idempotent_module: options.idempotent_module || repetition::is_stored(state, name, &record),
        group: group.map(str::to_owned),
        ..Annex::default()
    }))?;
    let put = Command::PutKvIfAbsent {
        key: key.clone(),
        value: value.clone(),
    };
    let approval = options.approval.filter(|_| is_newest);
    let approve = approval.map(|held| put_approval(name, held));
    let commands = std::iter::once(put).chain(approve).collect();
    let answer = log.propose(commands).await?.into_iter().next();
    // The log cannot make one write depend on another.
    if approval.is_some() && log.view().state.kv_get(&key) != Some(&value) {
        let key = approved_key(name);
        log.propose(vec![Command::DeleteKv { key }]).await?;
    }
    if let Some(lost) = overtaken(&log.view().state, name, number) {
        // Readers ignore the key. If this fails, the next prune deletes it.
        let _ = log.propose(vec![Command::DeleteKv { key }]).await;
        return Ok(lost);
    }
    match answer {
        Some(Answer::Applied(_)) => Ok(WriteOutcome::Written { number }),
        // An earlier attempt succeeded, but its reply was lost.
        Some(Answer::Redundant(Value::Bytes(Some(known)))) if known == value => {
            Ok(WriteOutcome::Written { number })
        }
        Some(Answer::Redundant(Value::Bytes(Some(known)))) => Ok(WriteOutcome::Lost {
            winner: Box::new(read(&log.view().state, name, &key, &known)),
        }),
        // A snapshot replaced the row before this client read it.
        Some(Answer::Unknown) if log.view().state.kv_get(&key) == Some(&value) => {
            Ok(WriteOutcome::Written { number })
        }
        other => Err(ControlError::Unknown(match other {
            Some(Answer::Rejected(rejection)) => rejection.to_string(),
            _ => "the write was not acknowledged".to_owned(),
        })),
    }
}

/// Checks that [`write_revision`] would accept the size and the nesting of a deploy's record.
///
/// # Errors
/// It would not.
pub fn check_storable(
    record: &Record,
    requests: &[Grant],
    group: Option<&str>,
) -> Result<(), ControlError> {
    let stamped = Record {
        at_ms: i64::MAX,
        ..record.clone()
    };
    let annex = Annex {
        requests: Some(grant_names(requests)),
        idempotent_module: true,
        group: group.map(str::to_owned),
        ..Annex::default()
    };
    storable(stamped.encode(annex)).map(drop)
}

fn grant_names(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(ToString::to_string).collect()
}

fn storable(encoded: Result<Vec<u8>, usize>) -> Result<Vec<u8>, ControlError> {
    let value = encoded.map_err(|found| ControlError::TooLarge { found })?;
    check_readable(&value).map_err(|reason| {
        ChangeError::Refused(format!(
            "the settings could not be read back ({reason}); simplify the configuration"
        ))
    })?;
    Ok(value)
}

/// Checks that an encoded record parses, also inside an export or an API response. A configuration
/// that is valid alone can exceed the parser's nesting limit there.
fn check_readable(value: &[u8]) -> Result<(), String> {
    const ENCLOSING_LEVELS: usize = 8;
    Record::decode(value).map_err(|damage| damage.to_string())?;
    let enclosed = [&[b'['; ENCLOSING_LEVELS], value, &[b']'; ENCLOSING_LEVELS]].concat();
    let parsed = serde_json::from_slice::<serde_json::Value>(&enclosed);
    parsed.map(drop).map_err(|error| error.to_string())
}

/// The lost race of a change that involves revision `number`, if that has been pruned.
fn overtaken(state: &State, name: &str, number: u64) -> Option<WriteOutcome> {
    if number >= first_number(state, name) {
        return None;
    }
    let winner = Box::new(latest(state, name)?);
    Some(WriteOutcome::Lost { winner })
}

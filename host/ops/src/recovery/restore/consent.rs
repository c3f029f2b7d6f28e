//! What an operator must agree to before a restore is written.

use std::fmt;

use super::report::{Consent, Restore};
use crate::{Error, format};

/// A way in which records are, or may be, dropped or filled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// A file of the archive may be newer than the base.
    UnreadableBackup(String),
    /// The database lacks rows of a backup that is now unusable.
    MissingRows(String),
    /// This many records were written after the cut, or to a stream that is deleted again.
    SetAside(u64),
    /// A fork has deleted the write-ahead log, and the store has no complete versions of it.
    DiscardedLog,
    /// This many offsets get fillers.
    Filled(u64),
    /// One of PicoMQ's own logs has a gap, which cannot be filled.
    InternalGap,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnreadableBackup(reason) => write!(f, "a backup is skipped: {reason}"),
            Self::MissingRows(evidence) => write!(
                f,
                "the database is outdated ({evidence}), so the streams, holds and other changes in \
                 those rows may be lost unless you put that backup's files back"
            ),
            Self::SetAside(count) => write!(f, "it sets aside {}", format::count(*count, "record")),
            Self::DiscardedLog => f.write_str("the fork may have discarded the newest records"),
            Self::Filled(count) => {
                write!(f, "it fills {}", format::count(*count, "missing offset"))
            }
            Self::InternalGap => f.write_str("it trims a consumer group's log past a gap"),
        }
    }
}

/// What a plan does beyond writing the database.
#[derive(Debug, Default)]
pub(super) struct Effects {
    pub(super) losses: Vec<Loss>,
    /// Whether it copies records, or saves what it sets aside.
    pub(super) writes_store: bool,
    /// Why `--trim-gaps` is needed.
    pub(super) unfillable: Option<String>,
}

impl Effects {
    pub(super) fn consent(&self) -> Option<Consent> {
        if self.losses.is_empty() {
            self.writes_store.then_some(Consent::CopyRecords)
        } else {
            Some(Consent::AcceptLoss)
        }
    }

    /// Fails unless the operator has agreed to all of it.
    pub(super) fn check(&self, request: &Restore) -> Result<(), Error> {
        let refusal = |reason: &str, flag| {
            format!(
                "nothing was restored, because {reason}. Preview it without --yes, then add {flag}. \
                 For a rehearsal, add --rehearsal instead"
            )
        };
        match self.consent() {
            _ if request.accept_loss => {}
            Some(Consent::AcceptLoss) => {
                let losses: Vec<_> = self.losses.iter().map(ToString::to_string).collect();
                let text = refusal(&losses.join(", and "), "--accept-loss");
                let is_unreadable =
                    |loss: &Loss| matches!(loss, Loss::UnreadableBackup(_) | Loss::MissingRows(_));
                return Err(if self.losses.iter().any(is_unreadable) {
                    Error::Unsafe(text)
                } else {
                    Error::Precondition(text)
                });
            }
            Some(Consent::CopyRecords) if !request.copy_records => {
                let reason = "it must write to the store, although no record is dropped";
                return Err(Error::Precondition(refusal(reason, "--copy-records")));
            }
            _ => {}
        }
        match &self.unfillable {
            Some(reason) if !request.trim_gaps => Err(Error::Precondition(reason.clone())),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_need_either_consent_and_a_loss_needs_its_own() {
        let effects = |losses: &[Loss], writes_store| Effects {
            losses: losses.to_vec(),
            writes_store,
            unfillable: None,
        };
        for (effects, expected) in [
            (effects(&[], false), [true, true, true]),
            (effects(&[], true), [false, true, true]),
            (effects(&[Loss::SetAside(1)], true), [false, false, true]),
        ] {
            let flags = [(false, false), (true, false), (false, true)];
            let allowed = flags.map(|(copy_records, accept_loss)| {
                let request = Restore {
                    copy_records,
                    accept_loss,
                    ..Restore::default()
                };
                effects.check(&request).is_ok()
            });
            assert_eq!(allowed, expected, "{effects:?}");
        }
    }
}

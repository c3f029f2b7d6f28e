//! Whether a standalone database and a store are the cluster, and may run its jobs.
//!
//! `id` and `presence` are the two files in the store. `contents` is what else the store has of the
//! cluster, and `occupancy` whether nodes use the database. `survey` gathers these as `facts`, and the
//! pure function `judge` decides. `confirm` lets an operator overrule it. `lost_commits` decides what
//! follows from rows that an accepted database has lost. `address` tells a copy from its original
//! without the store.

pub mod address;
mod advice;
pub mod confirm;
pub(crate) mod contents;
pub mod facts;
pub mod id;
pub mod judge;
pub mod lost_commits;
pub mod occupancy;
pub mod presence;
pub mod survey;

pub use address::forget_addresses;
use aedile_control::model::elapsed;
pub use aedile_control::model::refusal::{Refusal, RefusalKind};
use aedile_log::{LogError, Reader};
use aedile_state::{Mode, State};
use aedile_storage::{StorageError, Store};
use futures_util::future::BoxFuture;
pub use id::{assign_new_id, claim_store};

use self::facts::{Asker, Facts};
use self::id::StoreId;
use self::judge::{AdmissionVerdict, judge};
use self::occupancy::Database;
use self::presence::{OVERDUE, Phase, Presence};
use self::survey::{Depth, Survey};
use crate::archive::ArchiveError;
use crate::archive::head::Head;

/// What a database may do with a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// They are the cluster.
    Active,
    /// Nothing speaks against them, or the database is not standalone.
    Unverified,
    /// The database is a restore that has not been confirmed.
    Rehearsal,
    /// No job may run.
    Refused(Refusal),
}

impl Admission {
    fn of(facts: Option<&Facts>, depth: CheckDepth) -> Self {
        match facts.map(judge) {
            None | Some(AdmissionVerdict::Unverified) => Self::Unverified,
            Some(AdmissionVerdict::Active(_)) => Self::Active,
            Some(AdmissionVerdict::Rehearsal) => Self::Rehearsal,
            Some(AdmissionVerdict::Plausible(_)) if depth != CheckDepth::Conclusive => {
                Self::Unverified
            }
            Some(
                AdmissionVerdict::Plausible(refusal)
                | AdmissionVerdict::Doubtful(refusal)
                | AdmissionVerdict::Refused(refusal),
            ) => Self::Refused(refusal),
        }
    }

    /// Why no job may run, if none may.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            Self::Active | Self::Unverified | Self::Rehearsal => None,
        }
    }
}

/// How much effort a command spends on the [`Admission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckDepth {
    /// Replays the archive only if something looks wrong.
    Quick,
    /// Compares the database with the newest chain.
    Full,
    /// Also waits, for under a minute, to see whether other nodes are running or have crashed.
    Conclusive,
}

/// Finds out what the database behind `reader` may do with `store`. Writes nothing.
///
/// # Errors
/// The database fails. A store that does not answer is an error only for [`CheckDepth::Conclusive`].
pub async fn check_admission(
    reader: &Reader,
    store: &Store,
    depth: CheckDepth,
) -> Result<Admission, ArchiveError> {
    let (facts, _) = gather(reader, store, depth).await?;
    if depth == CheckDepth::Conclusive
        && let Some(reason) = facts.as_ref().and_then(|facts| facts.outage.clone())
    {
        let place = "the store's id".to_owned();
        return Err(StorageError::Unavailable { place, reason }.into());
    }
    Ok(Admission::of(facts.as_ref(), depth))
}

/// [`check_admission`] with [`CheckDepth::Full`], and the archive if it could be compared.
///
/// That serves a report. A command that writes or deletes compares the archive again.
///
/// # Errors
/// The database fails.
pub async fn admission_with_head(
    reader: &Reader,
    store: &Store,
) -> Result<(Admission, Option<Head>), LogError> {
    admission_of(reader, store).await
}

/// [`admission_with_head`] over any connection.
pub async fn admission_of(
    database: &dyn Database,
    store: &Store,
) -> Result<(Admission, Option<Head>), LogError> {
    let (facts, head) = gather(database, store, CheckDepth::Full).await?;
    Ok((Admission::of(facts.as_ref(), CheckDepth::Full), head))
}

/// The facts of a standalone database, and the archive as it was last compared.
type Gathered = (Option<Facts>, Option<Head>);

#[inline(never)]
fn gather<'a>(
    database: &'a dyn Database,
    store: &'a Store,
    depth: CheckDepth,
) -> BoxFuture<'a, Result<Gathered, LogError>> {
    Box::pin(async move {
        let mut survey = Survey::new(database, store);
        let facts = match depth {
            CheckDepth::Quick => survey.look(Asker::Command, Depth::Listing).await,
            CheckDepth::Full => survey.look(Asker::Command, Depth::Replay).await,
            CheckDepth::Conclusive => survey.conclude(Asker::Command).await,
        };
        Ok((facts?, survey.into_head()))
    })
}

/// The refusal that a standalone database's own notes show, for a command that has no store.
///
/// # Errors
/// The database fails.
pub async fn noted_refusal(reader: &Reader, state: &State) -> Result<Option<Refusal>, LogError> {
    if !Mode::of(state).pairs_with_store() {
        return Ok(None);
    }
    let reason = survey::noted_divergence(reader, state).await?;
    Ok(reason.as_deref().map(advice::outdated))
}

/// Whether nodes have marked the store as in use a moment ago, whichever database they have.
///
/// # Errors
/// The store fails.
pub async fn is_store_in_use(store: &Store) -> Result<bool, ArchiveError> {
    let Some(id) = StoreId::read(store).await? else {
        return Ok(false);
    };
    let now = store.clock().unix().0;
    let presence = Presence::read(store, &id).await?;
    Ok(presence.is_some_and(|presence| {
        presence.phase == Phase::Running && elapsed(presence.at, now) < OVERDUE
    }))
}

/// The refusal of a confirmation because another database's nodes are running, if they are. It waits
/// as [`CheckDepth::Conclusive`] does.
///
/// # Errors
/// The database fails.
pub async fn running_rival(reader: &Reader, store: &Store) -> Result<Option<Refusal>, LogError> {
    let facts = Box::pin(Survey::new(reader, store).conclude(Asker::Confirmation)).await?;
    let admission = Admission::of(facts.as_ref(), CheckDepth::Conclusive);
    Ok(admission
        .refusal()
        .filter(|refusal| refusal.kind == RefusalKind::Copy)
        .cloned())
}

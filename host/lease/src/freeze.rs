//! Suspends elections by assigning the shared row to a placeholder holder.
//!
//! Every contender, including PicoMQ, sees an unexpired lease, and the leader's next
//! renewal is refused. Named leases check the same row. No node has to be contacted, and
//! the freeze also applies to nodes that start later.
//!
//! If Aedile elects on [its own row](LeaseName::own_row), that row is frozen, and PicoMQ's
//! only if Aedile already holds it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;

use crate::holder::{frozen, frozen_by, is_native};
use crate::options::TTL;
use crate::protocol::{Claim, Request, Row};
use crate::store::{self, Session, StoreError};
use crate::url::mask;
use crate::{LeaseError, LeaseName, LeaseOptions};

/// The timeout of one database request.
const LIMIT: Duration = Duration::from_secs(5);
/// The timeout of one login.
const LOGIN_LIMIT: Duration = Duration::from_secs(10);
/// The timeout of a whole change, which logs in several times.
const TOTAL_LIMIT: Duration = Duration::from_secs(30);
/// The maximum number of attempts when the row changes concurrently.
const ATTEMPTS: usize = 10;
/// How many of them give way to a renewal, in order to learn the exact end of the holder's lease.
const EXACT_ATTEMPTS: usize = 3;

/// Freezes and unfreezes the leases of a database.
#[derive(Clone)]
pub struct Freezer {
    url: String,
    clock: SharedClock,
    /// The row that elects the leader; `None`: the own row if there is one.
    row: Option<LeaseName>,
    reserves: bool,
}

/// A current or just lifted freeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frozen {
    /// Who froze the lease.
    pub by: String,
    /// The epoch of the frozen row.
    pub epoch: u64,
    /// When the freeze ends, in Unix milliseconds on the database clock, or `None` if it is
    /// indefinite.
    pub until_ms: Option<i64>,
    /// The row that [`Freezer::freeze`] has replaced. Its holder can act until that row's expiry.
    pub replaced: Option<Row>,
}

impl Frozen {
    /// The maximum duration, which represents an indefinite freeze.
    pub const LONGEST: Duration = Duration::from_secs(200 * 365 * 86_400);

    /// The end of a freeze with this expiry, or `None` if it is indefinite.
    pub fn until(expires_ms: i64, now_ms: i64) -> Option<i64> {
        let half = i64::try_from(Self::LONGEST.as_millis() / 2).unwrap_or(i64::MAX);
        (expires_ms.saturating_sub(now_ms) < half).then_some(expires_ms)
    }

    fn of(row: &Row) -> Option<Self> {
        if row.expires_at_ms < row.now_ms {
            return None;
        }
        let by = frozen_by(&row.holder)?;
        Some(Self {
            by: by.to_owned(),
            epoch: row.epoch,
            until_ms: Self::until(row.expires_at_ms, row.now_ms),
            replaced: None,
        })
    }
}

impl Freezer {
    /// Creates a freezer for the database at `url`.
    pub fn new(url: impl Into<String>, clock: SharedClock) -> Self {
        let url = url.into();
        Self {
            url,
            clock,
            row: None,
            reserves: false,
        }
    }

    /// Freeze this row. By default it is Aedile's own row if that exists, else `meta_lease`.
    #[must_use]
    pub fn on(mut self, row: LeaseName) -> Self {
        self.row = Some(row);
        self
    }

    /// Whether unfreezing leaves `meta_lease` [reserved](crate::RESERVATION) for Aedile nodes.
    #[must_use]
    pub fn reserving(mut self, reserve: bool) -> Self {
        self.reserves = reserve;
        self
    }

    /// Prevents all nodes from holding a lease for `length`, or indefinitely if `None`.
    /// Replaces any existing freeze.
    ///
    /// # Errors
    /// The URL is invalid, or the update fails with [`LeaseError::Unchanged`].
    pub async fn freeze(&self, by: &str, length: Option<Duration>) -> Result<Frozen, LeaseError> {
        let holder = frozen(by);
        let length = length.unwrap_or(Frozen::LONGEST).min(Frozen::LONGEST);
        self.bounded(async {
            let name = match &self.row {
                Some(name) => name.clone(),
                None if self.read(&LeaseName::own_row()).await?.is_some() => LeaseName::own_row(),
                None => LeaseName::Shared,
            };
            if name != LeaseName::Shared {
                let mut session = self.session(&name, "", LIMIT).await?;
                session
                    .perform(&Request::Seed { epoch: 0 })
                    .await
                    .map_err(unchanged)?;
                let ours = |row: &Row| row.expires_at_ms >= row.now_ms && !is_native(&row.holder);
                self.take(&LeaseName::Shared, &holder, length, ours).await?;
            }
            self.take(&name, &holder, length, |_| true)
                .await?
                .ok_or_else(|| unchanged(StoreError::Missing))
        })
        .await
    }

    /// Unfreezes both rows and returns the lifted freeze, if there was one.
    ///
    /// # Errors
    /// The URL is invalid, or the update fails with [`LeaseError::Unchanged`].
    pub async fn unfreeze(&self) -> Result<Option<Frozen>, LeaseError> {
        self.bounded(async {
            let picomq = self.release(&LeaseName::Shared).await?;
            Ok(self.release(&LeaseName::own_row()).await?.or(picomq))
        })
        .await
    }

    /// Ends a [reservation](crate::RESERVATION) of `meta_lease`, so that PicoMQ can take it at once.
    ///
    /// # Errors
    /// As [`Freezer::unfreeze`].
    pub async fn end_reservation(&self) -> Result<(), LeaseError> {
        let freezer = self.clone().reserving(false);
        let name = LeaseName::Shared;
        self.bounded(async {
            if let Some(Row { epoch, .. }) = freezer.read(&name).await? {
                // Refused, harmlessly, if the row has another holder.
                let mut session = freezer.session(&name, crate::RESERVED, LIMIT).await?;
                session
                    .perform(&Request::Release { epoch })
                    .await
                    .map_err(unchanged)?;
            }
            Ok(())
        })
        .await
    }

    /// Freeze one row, if it exists and `wanted` accepts it.
    async fn take(
        &self,
        name: &LeaseName,
        holder: &str,
        length: Duration,
        wanted: impl Fn(&Row) -> bool,
    ) -> Result<Option<Frozen>, LeaseError> {
        let mut session = self.session(name, holder, length).await?;
        for attempt in 0..ATTEMPTS {
            let Some(seen) = read(session.as_mut()).await?.filter(&wanted) else {
                return Ok(None);
            };
            let not_after_ms = seen.now_ms.saturating_add(LIMIT.as_millis() as i64);
            let mut replaced = seen.clone();
            let claim = if attempt < EXACT_ATTEMPTS {
                Claim::Unchanged
            } else {
                replaced.expires_at_ms = not_after_ms.saturating_add(TTL.1.as_millis() as i64);
                Claim::Native
            };
            let request = Request::Acquire {
                claim,
                floor: seen.epoch,
                not_after_ms,
                seen,
            };
            // A refusal means that the row changed since the read, so retry.
            let row = session.perform(&request).await.map_err(unchanged)?;
            if let Some(frozen) = row.as_ref().and_then(Frozen::of) {
                let replaced = Some(replaced);
                return Ok(Some(Frozen { replaced, ..frozen }));
            }
        }
        Err(LeaseError::Unchanged(
            "other nodes acquired it concurrently on every attempt; try again".to_owned(),
        ))
    }

    /// Release one row, if it is frozen.
    async fn release(&self, name: &LeaseName) -> Result<Option<Frozen>, LeaseError> {
        for _ in 0..ATTEMPTS {
            let Some(found) = self.read(name).await?.as_ref().and_then(Frozen::of) else {
                return Ok(None);
            };
            let mut session = self.session(name, &frozen(&found.by), LIMIT).await?;
            let release = Request::Release { epoch: found.epoch };
            // Refused: it was frozen again.
            if session
                .perform(&release)
                .await
                .map_err(unchanged)?
                .is_some()
            {
                return Ok(Some(found));
            }
        }
        Err(LeaseError::Unchanged(
            "it was frozen again concurrently on every attempt; try again".to_owned(),
        ))
    }

    async fn read(&self, name: &LeaseName) -> Result<Option<Row>, LeaseError> {
        read(self.session(name, "", LIMIT).await?.as_mut()).await
    }

    async fn session(
        &self,
        name: &LeaseName,
        holder: &str,
        length: Duration,
    ) -> Result<Box<dyn Session>, LeaseError> {
        let options = LeaseOptions {
            name: name.clone(),
            ttl: length,
            timeout: Some(LIMIT),
            ..LeaseOptions::new(self.url.clone(), "freezer")
        };
        let reserves = self.reserves && *name == LeaseName::Shared;
        let connector = store::reserving::connector(&options, holder, Arc::new(reserves.into()))?;
        match self.clock.timeout(LOGIN_LIMIT, connector.connect()).await {
            Ok(connected) => connected.map_err(unchanged),
            Err(elapsed) => Err(LeaseError::Unchanged(elapsed.to_string())),
        }
    }

    async fn bounded<T>(
        &self,
        work: impl Future<Output = Result<T, LeaseError>>,
    ) -> Result<T, LeaseError> {
        match self.clock.timeout(TOTAL_LIMIT, work).await {
            Ok(done) => done,
            Err(elapsed) => Err(LeaseError::Unchanged(elapsed.to_string())),
        }
    }
}

async fn read(session: &mut dyn Session) -> Result<Option<Row>, LeaseError> {
    match session.perform(&Request::Read).await {
        Err(StoreError::Missing) => Ok(None),
        other => other.map_err(unchanged),
    }
}

fn unchanged(error: StoreError) -> LeaseError {
    LeaseError::Unchanged(match error {
        StoreError::Missing => "the lease row does not exist; `aedile run` creates it".to_owned(),
        StoreError::WrongRole(text) | StoreError::Busy(text) | StoreError::Lost(text) => text,
    })
}

impl fmt::Debug for Freezer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Freezer")
            .field("url", &mask(&self.url))
            .finish_non_exhaustive()
    }
}

//! Turns a release of `meta_lease` into a reservation for Aedile nodes.
//!
//! PicoMQ takes a released row within seconds, and its cleaner ignores holds. A reserved
//! row looks held to PicoMQ and free to Aedile, so a restart leaves no opening.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;

use super::{Connector, Session, StoreError};
use crate::protocol::{Claim, Request, Row};
use crate::{LeaseError, LeaseOptions, RESERVED};

/// How long a reserved lease is kept from PicoMQ.
// Longer than any TTL: an older Aedile then distrusts the expiry and takes the row too.
pub const RESERVATION: Duration = Duration::from_secs(600);

struct Reserver {
    enabled: Arc<AtomicBool>,
    holder: String,
    /// Acquires the row under the name [`RESERVED`].
    connector: Box<dyn Connector>,
}

/// A connector or session whose releases go through a [`Reserver`].
struct Reserving<T>(T, Arc<Reserver>);

/// Like [`super::connector`], but reserves instead of releasing while `enabled` is set.
pub(crate) fn connector(
    options: &LeaseOptions,
    holder: &str,
    enabled: Arc<AtomicBool>,
) -> Result<Box<dyn Connector>, LeaseError> {
    let reserved = LeaseOptions {
        ttl: RESERVATION,
        timeout: Some(options.attempt_limit()),
        ..options.clone()
    };
    let reserver = Reserver {
        enabled,
        holder: holder.to_owned(),
        connector: super::connector(&reserved, RESERVED)?,
    };
    Ok(Box::new(Reserving(
        super::connector(options, holder)?,
        Arc::new(reserver),
    )))
}

#[async_trait]
impl Connector for Reserving<Box<dyn Connector>> {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        Ok(Box::new(Reserving(self.0.connect().await?, self.1.clone())))
    }
}

#[async_trait]
impl Session for Reserving<Box<dyn Session>> {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let Self(session, reserver) = self;
        match *request {
            Request::Release { epoch } if reserver.enabled.load(Ordering::SeqCst) => {
                // Conditional on holder and epoch, exactly like the release it replaces.
                let seen = Row {
                    holder: reserver.holder.clone(),
                    epoch,
                    expires_at_ms: 0,
                    now_ms: 0,
                };
                let reserve = Request::Acquire {
                    seen,
                    claim: Claim::Own,
                    floor: epoch,
                    not_after_ms: i64::MAX,
                };
                reserver.connector.connect().await?.perform(&reserve).await
            }
            _ => session.perform(request).await,
        }
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        self.0.announced().await
    }
}

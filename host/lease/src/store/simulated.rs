//! A backend for simulations.

use std::sync::Arc;

use async_trait::async_trait;

use super::{Connector, Session, StoreError};
use crate::protocol::{Request, Row};

/// Why a simulated request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The database is read-only.
    WrongRole,
    /// The connection was lost. The request may have taken effect.
    Lost,
}

/// A simulated database with one lease row.
#[async_trait]
pub trait Database: Send + Sync + 'static {
    /// Opens a connection.
    async fn connect(&self) -> Result<(), Failure>;

    /// Executes a request and returns the row, or `None` if its condition did not hold. The
    /// request may take effect even if the future is dropped.
    async fn perform(&self, request: &Request) -> Result<Option<Row>, Failure>;

    /// Waits for a release notification.
    async fn announced(&self) -> Result<(), Failure>;
}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::WrongRole => Self::WrongRole("the database is read-only".to_owned()),
            Failure::Lost => Self::Lost("the connection was lost".to_owned()),
        }
    }
}

/// Adapts a [`Database`] to [`Connector`] and [`Session`].
pub(crate) struct Connected(pub(crate) Arc<dyn Database>);

#[async_trait]
impl Connector for Connected {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        self.0.connect().await?;
        Ok(Box::new(Self(self.0.clone())))
    }
}

#[async_trait]
impl Session for Connected {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        Ok(self.0.perform(request).await?)
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        Ok(self.0.announced().await?)
    }
}

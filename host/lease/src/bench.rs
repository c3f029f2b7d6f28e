//! A lease connection without a keeper, so that benchmarks can model many contenders over
//! few connections.

use crate::protocol::{Request, Row};
use crate::store::{self, StoreError};
use crate::{LeaseError, LeaseOptions, holder};

/// A connection that executes protocol requests.
pub struct Session(Box<dyn store::Session>);

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Session {
    /// Connects as the node named in `options`.
    ///
    /// # Errors
    /// The outer error reports invalid options, and the inner one a failed connection.
    pub async fn connect(options: &LeaseOptions) -> Result<Result<Self, String>, LeaseError> {
        options.validate()?;
        let holder = holder::unique(&options.node, &aedile_clock::SystemClock)?;
        let connector = store::connector(options, &holder)?;
        Ok(connector.connect().await.map(Self).map_err(describe))
    }

    /// Executes a request and returns the row, or `None` if its condition did not hold.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn perform(&mut self, request: &Request) -> Result<Option<Row>, String> {
        self.0.perform(request).await.map_err(describe)
    }
}

fn describe(error: StoreError) -> String {
    format!("{error:?}")
}

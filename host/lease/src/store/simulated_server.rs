//! A simulated database with any number of lease rows.
//!
//! It is found by URL, so keepers, groups and freezers start as they do in production.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;

use super::batch::NamedRequest;
use super::simulated::Failure;
use super::statements::Lease;
use super::{Connector, Session, StoreError};
use crate::LeaseName;
use crate::protocol::{Request, Row};

/// A request about one lease.
#[derive(Clone, Debug)]
pub struct Call {
    /// The row.
    pub lease: LeaseName,
    /// The requesting keeper.
    pub holder: String,
    /// How long an acquisition or a renewal lasts.
    pub ttl_ms: i64,
    /// The request.
    pub request: Request,
}

/// One machine's access to the lease tables.
#[async_trait]
pub trait Server: Send + Sync + 'static {
    /// Opens a connection.
    async fn connect(&self) -> Result<(), Failure>;

    /// Executes the calls as one statement, and returns each one's row. `None` means that the
    /// row does not exist, or that the request's condition did not hold.
    async fn perform(&self, calls: Vec<Call>) -> Result<Vec<Option<Row>>, Failure>;
}

thread_local! {
    static SERVERS: RefCell<BTreeMap<String, Arc<dyn Server>>> = RefCell::default();
}

/// Sets or removes the server that answers for `url` on this thread.
pub fn route(url: &str, server: Option<Arc<dyn Server>>) {
    SERVERS.with_borrow_mut(|servers| match server {
        Some(server) => servers.insert(url.to_owned(), server),
        None => servers.remove(url),
    });
}

pub(super) fn connector(url: &str, lease: &Lease) -> Option<Box<dyn Connector>> {
    let server = SERVERS.with_borrow(|servers| servers.get(url).cloned())?;
    let read = Call {
        lease: lease.name.clone(),
        holder: lease.holder.clone(),
        ttl_ms: lease.ttl_ms,
        request: Request::Read,
    };
    Some(Box::new(Connection { server, read }))
}

pub(super) async fn batch(
    server: &dyn Server,
    requests: &[NamedRequest],
    ttl_ms: i64,
) -> Result<Vec<(String, Row)>, StoreError> {
    let calls = requests.iter().map(|named| Call {
        lease: LeaseName::Named(named.name.clone()),
        holder: named.holder.clone(),
        ttl_ms,
        request: named.request.clone(),
    });
    let rows = server.perform(calls.collect()).await?;
    let rows = requests.iter().zip(rows);
    Ok(rows
        .filter_map(|(named, row)| Some((named.name.clone(), row?)))
        .collect())
}

#[derive(Clone)]
struct Connection {
    server: Arc<dyn Server>,
    /// The template for this connection's calls.
    read: Call,
}

#[async_trait]
impl Connector for Connection {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        self.server.connect().await?;
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl Session for Connection {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let call = Call {
            request: request.clone(),
            ..self.read.clone()
        };
        match self.server.perform(vec![call]).await?.pop().flatten() {
            None if *request == Request::Read => Err(StoreError::Missing),
            row => Ok(row),
        }
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        std::future::pending().await
    }

    fn simulated(&self) -> Option<Arc<dyn Server>> {
        Some(self.server.clone())
    }
}

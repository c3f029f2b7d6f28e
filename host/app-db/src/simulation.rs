//! Lets a simulation answer for a PostgreSQL server.

use std::cell::RefCell;
use std::rc::Rc;

use aedile_clock::SharedClock;
use async_trait::async_trait;

use crate::driver::{Begin, Connection, KEY_TABLE, Server};
use crate::rules::Kind;
use crate::{Column, Dialect, Error, Rows, Statement};

/// What a connection sends. A transaction begins with its first statement.
#[derive(Clone, Debug)]
pub enum Request {
    /// Runs a statement.
    Run(Statement),
    /// Commits.
    Commit,
    /// Rolls back.
    Rollback,
    /// Cancels a statement, rolls back and disconnects.
    Close,
}

/// Why a request has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The request or its reply was lost with the connection.
    Disconnected,
    /// The server has answered with this SQLSTATE.
    Sqlstate(&'static str),
}

/// The simulation's side of one connection.
#[async_trait]
pub trait Transport: Send {
    /// Sends a request, and waits for its reply.
    async fn send(&mut self, request: Request) -> Result<Rows, Failure>;
}

/// Opens a connection for the process that has this clock.
pub type Connector = Rc<dyn Fn(&SharedClock) -> Box<dyn Transport>>;

thread_local! {
    static CONNECTOR: RefCell<Option<Connector>> = const { RefCell::new(None) };
}

/// Sets or removes the server of all connections that this thread opens.
pub fn route(connector: Option<Connector>) {
    CONNECTOR.set(connector);
}

pub(crate) fn connect(clock: &SharedClock) -> Option<Box<dyn Connection>> {
    let connector = CONNECTOR.with_borrow(Clone::clone)?;
    Some(Box::new(Simulated {
        transport: connector(clock),
        server: Server {
            dialect: Dialect::Postgres,
            version: "simulated".to_owned(),
            key_table: KEY_TABLE.to_owned(),
            login: "jobs".to_owned(),
            replaced_limits: Vec::new(),
        },
        is_ready: true,
    }))
}

struct Simulated {
    transport: Box<dyn Transport>,
    server: Server,
    is_ready: bool,
}

impl Simulated {
    async fn exchange(&mut self, request: Request) -> Result<Rows, Error> {
        self.is_ready = false;
        let reply = self.transport.send(request).await;
        self.is_ready = !matches!(reply, Err(Failure::Disconnected));
        reply.map_err(|failure| match failure {
            Failure::Disconnected => Error::connection("the server has gone"),
            Failure::Sqlstate(sqlstate) => Error::of_sqlstate(sqlstate, sqlstate),
        })
    }
}

#[async_trait]
impl Connection for Simulated {
    fn server(&self) -> &Server {
        &self.server
    }

    fn is_ready(&self) -> bool {
        self.is_ready
    }

    async fn begin(&mut self, _: Begin) -> Result<(), Error> {
        Ok(())
    }

    async fn run(&mut self, statement: &Statement, _: Kind, _: usize) -> Result<Rows, Error> {
        self.exchange(Request::Run(statement.clone())).await
    }

    async fn prepare(&mut self, _: &Statement, _: Kind) -> Result<Vec<Column>, Error> {
        Ok(Vec::new())
    }

    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error> {
        if let Some(statement) = last {
            self.exchange(Request::Run(statement.clone())).await?;
        }
        self.exchange(Request::Commit).await.map(drop)
    }

    async fn rollback(&mut self) {
        if self.is_ready {
            // A failure shows in `is_ready`.
            let _ = self.exchange(Request::Rollback).await;
        }
    }

    async fn close(mut self: Box<Self>) {
        // A server that has gone needs no notice.
        let _ = self.exchange(Request::Close).await;
    }
}

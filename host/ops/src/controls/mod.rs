//! Holds, leases and parked objects.

mod confirm;
mod holds;
mod leases;
pub(crate) mod stopping;

use aedile_clock::SharedClock;
use aedile_control::parked::{Asked, ParkedList};
use aedile_control::{ControlError, parked};
use aedile_log::{Log, LogError, Reader};
use aedile_runtime::Observer;

pub use self::holds::{Held, Released};
pub use self::leases::{Frozen, StepDown, SteppedDown, Unfrozen, find_lease};
pub use self::stopping::STOP_TIMEOUT;
use crate::connection::with_reader;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Author, Cluster, Error};

/// An operator's actions on holds, leases and parked objects. They have the same preconditions
/// whether they go through a running node or straight to the database.
#[derive(Clone, Copy, Debug)]
pub struct Controls<'a> {
    access: Access<'a>,
    author: &'a Author,
}

#[derive(Clone, Copy, Debug)]
enum Access<'a> {
    /// Each action opens and closes its own connections.
    Database(&'a Cluster),
    Node(&'a Observer),
}

impl Cluster {
    /// Acts on this cluster in the name of `author`.
    pub fn controls<'a>(&'a self, author: &'a Author) -> Controls<'a> {
        let access = Access::Database(self);
        Controls { access, author }
    }
}

impl<'a> Controls<'a> {
    /// Acts through the connections of a node in this process.
    pub fn through(node: &'a Observer, author: &'a Author) -> Self {
        let access = Access::Node(node);
        Self { access, author }
    }

    /// The database's time in Unix milliseconds, against which holds and freezes end.
    ///
    /// # Errors
    /// The database fails.
    pub async fn now(&self) -> Result<i64, Error> {
        let now = match self.access {
            Access::Node(node) => node.log().database_now().await,
            Access::Database(cluster) => with_reader(cluster.reader(), Reader::database_now).await,
        };
        Ok(now.map_err(log_error)?.0)
    }

    /// Stores a request about parked objects for the current or next leader, and returns the
    /// number of objects that it concerns. If that is 0, nothing is stored.
    ///
    /// # Errors
    /// An object is not parked, or the database fails.
    pub async fn request(&self, asked: Asked) -> Result<usize, Error> {
        let log = self.open().await?;
        let result = async {
            let state = &log.view().state;
            asked.check(state).map_err(Error::Precondition)?;
            let count = match &asked {
                Asked::RetryAll => ParkedList::of(state).parked.len(),
                Asked::Retry { objects } | Asked::Forget { objects } => objects.len(),
            };
            if count > 0 {
                parked::ask(&log, self.clock(), asked, &self.author.who).await?;
            }
            Ok(count)
        };
        self.close(&log, result.await).await
    }

    fn clock(&self) -> &'a SharedClock {
        match self.access {
            Access::Database(cluster) => &cluster.clock,
            Access::Node(node) => node.clock(),
        }
    }

    fn by(&self) -> (&'a str, &'a str) {
        (&self.author.who, &self.author.why)
    }

    async fn open(&self) -> Result<Log, Error> {
        match self.access {
            Access::Database(cluster) => Ok(cluster.open_log().await?),
            Access::Node(node) => Ok(node.log().clone()),
        }
    }

    /// [`Controls::close`] for an action that a backup would hold.
    async fn close_changed<T>(&self, log: &Log, result: Result<T, Error>) -> Result<T, Error> {
        if let Access::Database(cluster) = self.access
            && result.is_ok()
        {
            log_notice(cluster, log, Effect::Changed).await;
        }
        self.close(log, result).await
    }

    /// Closes a log from [`Controls::open`] unless it is the node's, and passes `result` on.
    async fn close<T>(&self, log: &Log, result: Result<T, Error>) -> Result<T, Error> {
        if let Access::Database(_) = self.access {
            log.clone().close().await;
        }
        result
    }
}

fn log_error(error: LogError) -> Error {
    ControlError::Log(error).into()
}

//! Backups, restore and undelete in a scripted scenario.

use std::sync::Arc;
use std::time::Duration;

use aedile_log::{DialectOptions, LogOptions, simulation};
use aedile_ops::recovery::{self, Backups, Progress, RestoreReport, Undelete, UndeleteReport};
use aedile_state::{State, StreamId};
use aedile_storage::object_key;
use aedile_tests_support::records::{self, Batch};

use super::{Sim, TIMEOUT};
use crate::node;
use crate::topics::{self, Purpose};
use crate::world::Port;

impl Sim {
    /// Lets PicoMQ's random workload run for a while. Its last operation may be in flight.
    pub fn work(&mut self, time: Duration) {
        self.0.shared.lock().resting = false;
        self.advance(time);
        self.0.shared.lock().resting = true;
    }

    /// Stops PicoMQ's cleaner and its snapshots. Its heartbeats and expiries continue.
    pub fn stall_picomq(&mut self) {
        self.0.shared.lock().stalled = true;
    }

    /// Names a stream `/logs/<id>`.
    pub fn name(&mut self, stream: StreamId) {
        let dialect = self.0.plan.dialect;
        self.append(|_| topics::register(dialect, stream, Purpose::Logs));
        self.0
            .shared
            .lock()
            .truth
            .protections
            .expendable
            .insert(stream.0);
    }

    /// Removes a stream's name and then deletes it, as PicoMQ does.
    pub fn delete_named(&mut self, stream: StreamId) {
        let dialect = self.0.plan.dialect;
        let state = self.state();
        let mut commands = topics::unregister(dialect, stream);
        commands.retain(|command| matches!(command, aedile_state::Command::DeleteKv { key } if state.kv_get(key).is_some()));
        self.append(|_| commands);
        self.delete(stream);
    }

    /// Reads a stream through a catalog; see [`records::read`].
    pub fn read(&self, state: &State, stream: StreamId, from: u64) -> Vec<Batch> {
        let get = |id| Some(self.0.shared.lock().bucket.get(&object_key(id))?.to_vec());
        records::read(state, stream, from, &get)
    }

    /// Verifies the archive.
    pub fn backups(&mut self) -> Backups {
        let verify = async |port, clock| {
            let store = node::store(&port, &clock).expect("a store");
            Backups::read(&store, true, &Progress::default()).await
        };
        self.on_operator(TIMEOUT, verify)
            .expect("it ends")
            .expect("the store works")
    }

    /// The state that a restore would give a new database.
    pub fn restored(&mut self) -> (State, RestoreReport) {
        let dialect = self.0.plan.dialect;
        let restore = async move |port, clock| {
            let store = node::store(&port, &clock).expect("a store");
            recovery::rebuild_snapshot(&store, Some(dialect)).await
        };
        let (snapshot, report) = self
            .on_operator(TIMEOUT, restore)
            .expect("it ends")
            .expect("a restore");
        (
            State::in_dialect(dialect)
                .restore(&snapshot)
                .expect("a snapshot"),
            report,
        )
    }

    /// Runs an undelete with a trusted dialect. `None` if it was killed after `limit`.
    pub fn undelete(
        &mut self,
        request: &Undelete,
        limit: Duration,
    ) -> Option<Result<UndeleteReport, String>> {
        let (request, dialect) = (
            request.clone(),
            DialectOptions::trusted(self.0.plan.dialect),
        );
        self.on_operator(limit, async move |port: Port, clock| {
            let store = node::store(&port, &clock).expect("a store");
            let log = simulation::open_with(
                Arc::new(node::LogLink(port.shared)),
                LogOptions::default(),
                dialect,
                clock.clone(),
            )
            .await
            .expect("the log opens");
            let result =
                recovery::undelete(&log, &store, &clock, &request, &Progress::default()).await;
            log.close().await;
            result.map_err(|error| error.to_string())
        })
    }
}

//! The streams that a dry run has read, created or appended to.

use std::sync::Arc;

use aedile_engine::wit::StreamRecord;
use aedile_log::View;
use aedile_state::{Command, NodeId, Repair, State, Stream, StreamId, StreamState, names};

use super::World;

/// A stream as a dry run sees it: the real records up to a fixed end, then simulated ones.
#[derive(Clone, Debug, Default)]
pub struct SimulatedStream {
    /// Fixed at the first use, so that a plan ends although producers continue.
    pub real_end: u64,
    /// In order, and none is empty.
    batches: Vec<Arc<[StreamRecord]>>,
}

impl SimulatedStream {
    /// A stream whose real records end at this offset.
    pub fn new(real_end: u64) -> Self {
        Self {
            real_end,
            batches: Vec::new(),
        }
    }

    /// The offset after its last record, real or simulated.
    pub fn end(&self) -> u64 {
        let last = self.batches.last().and_then(|batch| batch.last());
        last.map_or(self.real_end, |record| record.offset + 1)
    }

    /// Adds records whose offsets ascend from the end or later.
    pub fn push(&mut self, batch: Vec<StreamRecord>) {
        self.batches.push(batch.into());
    }

    /// The simulated records from `offset` on.
    pub fn records_from(&self, offset: u64) -> impl Iterator<Item = &StreamRecord> {
        let batches = self.batches.iter();
        batches
            .flat_map(move |batch| &batch[batch.partition_point(|record| record.offset < offset)..])
    }
}

impl World {
    /// Adds an open, empty stream with a name that is not in use, as PicoMQ would.
    pub fn create_stream(&mut self, name: &str, content_type: &str) -> Result<StreamId, String> {
        let mut state = self.view.state.clone();
        if state.live_nodes().next().is_none() {
            let register = Command::RegisterNode {
                node: NodeId(1),
                node_epoch: 1,
                http_address: String::new(),
                slots: 1,
            };
            apply(&mut state, register)?;
        }
        let (node, node_epoch) = live_node(&state)?;
        let stream = state.next_stream_id();
        apply(&mut state, Command::CreateStream { node, node_epoch })?;
        apply(
            &mut state,
            Command::OpenStream {
                node,
                node_epoch,
                stream,
                epoch: 1,
            },
        )?;
        let mut records =
            names::new_name(&state, name, stream, u128::MAX - u128::from(stream.0), None)?;
        records.extend(names::renamed(records.clone(), name, Some(content_type))?);
        for (key, value) in records {
            apply(&mut state, Command::PutKv { key, value })?;
        }
        self.advance(state);
        self.created.insert(stream, name.to_owned());
        self.streams.insert(stream, SimulatedStream::default());
        Ok(stream)
    }

    /// Moves a stream's end in the catalog past all its known records, as PicoMQ's next upload would.
    pub fn commit_records(&mut self, id: StreamId) {
        if let (Some(stream), Some(known)) = (self.view.state.stream(id), self.streams.get(&id))
            && stream.end_offset < known.end()
        {
            let mut repair = Repair::new(&self.view.state);
            repair.set_stream(Stream {
                end_offset: known.end(),
                ..stream
            });
            self.advance(repair.state().clone());
        }
    }

    /// Frees a name, if it is in use.
    pub fn remove_name(&mut self, name: &str) {
        let mut repair = Repair::new(&self.view.state);
        for (key, _) in names::records_of(&self.view.state, name) {
            repair.set_key(&key, None);
        }
        self.advance(repair.state().clone());
    }

    /// Closes and deletes a stream, as its owner would.
    pub fn delete_stream(&mut self, id: StreamId) -> Result<(), String> {
        let Some(stream) = self.view.state.stream(id) else {
            return Ok(());
        };
        let (node, node_epoch) = live_node(&self.view.state)?;
        let mut repair = Repair::new(&self.view.state);
        repair.set_stream(Stream {
            state: StreamState::Closed,
            node,
            ..stream
        });
        let mut state = repair.state().clone();
        apply(
            &mut state,
            Command::DeleteStream {
                node,
                node_epoch,
                stream: id,
                epoch: stream.epoch,
            },
        )?;
        self.streams.remove(&id);
        self.advance(state);
        Ok(())
    }

    fn advance(&mut self, state: State) {
        let index = self.view.index + 1;
        self.view = Arc::new(View { index, state });
    }
}

fn apply(state: &mut State, command: Command) -> Result<(), String> {
    state
        .apply(&command)
        .map(drop)
        .map_err(|rejection| rejection.to_string())
}

/// A live node and its epoch.
fn live_node(state: &State) -> Result<(NodeId, i64), &'static str> {
    let (id, node) = state.live_nodes().next().ok_or("no PicoMQ node is live")?;
    Ok((id, node.epoch))
}

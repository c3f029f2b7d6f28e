//! Command application. All checks run first, and their order determines which error is
//! returned. The mutations that follow cannot fail, so no rollback is needed.

mod catalog;
mod commit;
mod compact;
mod kv;
mod nodes;
mod queue;
pub(crate) mod repair;
mod reservations;
mod streams;
mod transfers;

use crate::state::{State, StreamRow};
use crate::{
    Action, Applied, Changes, Command, Entry, NodeId, Outcome, Registration, Rejection, Sender,
    StreamId, Value,
};

impl State {
    /// Applies one command. On error the state is unchanged.
    ///
    /// The result is deterministic and matches PicoMQ's. A command that names no sender is
    /// assumed to have a live one.
    pub fn apply(&mut self, command: &Command) -> Outcome {
        if let Some(alternative) = &mut self.detection.alternative {
            let _ = alternative.apply(command);
        }
        self.apply_command(command)
    }

    /// Applies one entry of a log row. On error the state is unchanged.
    pub fn apply_entry(&mut self, entry: &Entry) -> Outcome {
        if let Some(alternative) = &mut self.detection.alternative {
            let _ = alternative.apply_entry(entry);
        }
        if let Some(Sender { node, epoch }) = entry.sender {
            self.check_node(node, epoch)?;
        }
        match &entry.action {
            Action::Common(command) => self.apply_command(command),
            Action::RegisterNode(registration) => self.register_node(registration),
            Action::PlaceStreamOn { stream, target } => {
                self.place_on_live_node(*stream, Some(*target))
            }
            Action::DeleteKvIfMatches { key, expected } => {
                self.check_value(key, expected)?;
                Ok(self.delete_kv(key))
            }
            Action::PutKvIfMatches {
                key,
                expected,
                value,
            } => {
                self.check_value(key, expected)?;
                Ok(self.put_kv(key, value))
            }
            Action::AllocateProducerIds { count } => self.allocate_producer_ids(*count),
            Action::Heartbeat => {
                self.heartbeat(entry.sender.map_or(NodeId::NONE, |sender| sender.node))
            }
            Action::FenceNode { target, heartbeats } => {
                self.fence_node(entry.sender, *target, *heartbeats)
            }
            Action::SetNodeSlots { target, slots } => self.set_node_slots(*target, *slots),
        }
    }

    fn apply_command(&mut self, command: &Command) -> Outcome {
        match *command {
            Command::CreateStream { node, node_epoch } => {
                self.check_node(node, node_epoch)?;
                self.create_stream()
            }
            Command::CreateStreams {
                node,
                node_epoch,
                count,
            } => {
                self.check_node(node, node_epoch)?;
                self.create_streams(count)
            }
            Command::OpenStream {
                node,
                node_epoch,
                stream,
                epoch,
            } => {
                self.check_node(node, node_epoch)?;
                self.open_stream(node, stream, epoch)
            }
            Command::TrimStream {
                node,
                node_epoch,
                stream,
                epoch,
                new_start_offset,
            } => {
                self.check_node(node, node_epoch)?;
                self.trim_stream(node, stream, epoch, new_start_offset)
            }
            Command::CloseStream {
                node,
                node_epoch,
                stream,
                epoch,
            } => {
                self.check_node(node, node_epoch)?;
                self.close_stream(node, stream, epoch)
            }
            Command::DeleteStream {
                node,
                node_epoch,
                stream,
                epoch,
            } => {
                self.check_node(node, node_epoch)?;
                self.delete_stream(node, stream, epoch)
            }
            Command::PlaceStream { stream } if self.dialect.has_senders() => {
                self.place_on_live_node(stream, None)
            }
            Command::PlaceStream { stream } => self.place_stream(stream),
            Command::TransferStream { stream, from, to } => self.transfer_stream(stream, from, to),
            Command::CompleteTransfer { stream, epoch } => self.complete_transfer(stream, epoch),
            Command::RegisterNode {
                node,
                node_epoch,
                ref http_address,
                slots,
            } => {
                let identity = Sender {
                    node,
                    epoch: node_epoch,
                };
                self.register_node(&Registration::new(identity, http_address, slots))
            }
            Command::PrepareObject {
                node,
                node_epoch,
                count,
                ttl_ms,
                now_ms,
            } => {
                self.check_node(node, node_epoch)?;
                self.prepare_objects(count, now_ms.wrapping_add(ttl_ms.max(0)))
            }
            Command::ExpirePreparedObjects { now_ms } => Ok(self.expire_prepared(now_ms)),
            Command::CommitStreamSetObject {
                node,
                node_epoch,
                now_ms,
                ref request,
            } => {
                self.check_node(node, node_epoch)?;
                self.commit(node, now_ms, request)
            }
            Command::CompactStreamObject {
                node,
                node_epoch,
                now_ms,
                ref request,
            } => {
                self.check_node(node, node_epoch)?;
                self.compact(now_ms, request)
            }
            Command::CleanDestroyedObjects { ref objects } => Ok(self.clean_destroyed(objects)),
            Command::PutKv { ref key, ref value } => Ok(self.put_kv(key, value)),
            Command::PutKvIfAbsent { ref key, ref value } => Ok(self.put_kv_if_absent(key, value)),
            Command::DeleteKv { ref key } => Ok(self.delete_kv(key)),
        }
    }

    /// Checks that the node is registered at `epoch`.
    fn check_node(&self, node: NodeId, epoch: i64) -> Result<(), Rejection> {
        match self.live_node(node) {
            Some(known) if known.epoch == epoch => Ok(()),
            _ => Err(Rejection::NodeEpochMismatch { node }),
        }
    }

    fn existing_stream(&self, stream: StreamId) -> Result<StreamRow, Rejection> {
        self.streams
            .get(&stream)
            .copied()
            .ok_or(Rejection::StreamNotExist { stream })
    }
}

fn unexpected<T>(what: &'static str) -> Result<T, Rejection> {
    Err(Rejection::Unexpected { what })
}

/// The result of a command that changed the state.
fn changed(value: Value) -> Applied {
    Applied {
        value,
        changes: Changes::All,
    }
}

/// The result of a command that was a no-op.
fn unchanged(value: Value) -> Applied {
    Applied {
        value,
        changes: Changes::None,
    }
}

fn changed_if(changed: bool, value: Value) -> Applied {
    Applied {
        value,
        changes: if changed { Changes::All } else { Changes::None },
    }
}

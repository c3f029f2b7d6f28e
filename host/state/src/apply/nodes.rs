//! Nodes: registration, heartbeats, fencing, and the producer ids they allocate.

use std::sync::Arc;

use super::{changed, changed_if, unexpected};
use crate::records::{Node, NodeDetails};
use crate::state::{NodeRow, State};
use crate::{NodeId, Outcome, Registration, Rejection, Sender, Value};

/// Producer ids that one command may allocate.
const MAX_PRODUCER_IDS: u32 = 4096;

impl State {
    pub(super) fn register_node(&mut self, request: &Registration) -> Outcome {
        let Sender { node: id, epoch } = request.identity;
        let known = self.nodes.get(&id);
        let epoch = match known {
            Some(known) if self.dialect.has_senders() => {
                epoch.max(known.node.epoch.wrapping_add(1))
            }
            Some(known) if known.node.epoch > epoch => {
                return Err(Rejection::NodeEpochMismatch { node: id });
            }
            _ => epoch,
        };
        let http_address = match known {
            Some(known) if request.http_address.is_empty() => known.node.http_address.clone(),
            _ => Arc::from(&*request.http_address),
        };
        let mut details = known.map_or_else(NodeDetails::default, |known| known.details.clone());
        details.fenced = false;
        if self.dialect.has_protocols() && !request.protocol_addresses.is_empty() {
            details.protocol_addresses = Arc::new(request.protocol_addresses.clone());
        }
        if self.dialect.has_senders() && !request.wal.is_empty() {
            details.wal = Arc::from(&*request.wal);
        }
        let node = Node {
            epoch,
            http_address,
            slots: request.slots,
        };
        let row = NodeRow { node, details };
        let changed = known != Some(&row);
        if changed {
            self.nodes.insert(id, row);
        }
        let value = if self.dialect.has_senders() {
            Value::Id(epoch as u64)
        } else {
            Value::Unit
        };
        Ok(changed_if(changed, value))
    }

    pub(super) fn heartbeat(&mut self, node: NodeId) -> Outcome {
        let details = &mut self.registered(node)?.details;
        details.heartbeats = details.heartbeats.wrapping_add(1);
        Ok(changed(Value::Unit))
    }

    pub(super) fn fence_node(
        &mut self,
        sender: Option<Sender>,
        target: Sender,
        heartbeats: u64,
    ) -> Outcome {
        let NodeRow { node, details } = self.registered(target.node)?;
        let heard_since = details.heartbeats != heartbeats && sender != Some(target);
        if details.fenced || node.epoch != target.epoch || heard_since {
            return Err(Rejection::Redundant);
        }
        details.fenced = true;
        Ok(changed(Value::Unit))
    }

    pub(super) fn set_node_slots(&mut self, node: NodeId, slots: u32) -> Outcome {
        let before = std::mem::replace(&mut self.registered(node)?.node.slots, slots);
        Ok(changed_if(before != slots, Value::Unit))
    }

    pub(super) fn allocate_producer_ids(&mut self, count: u32) -> Outcome {
        if !(1..=MAX_PRODUCER_IDS).contains(&count) {
            return unexpected("the number of producer ids must be from 1 to 4096");
        }
        let first = self.next_producer_id;
        self.next_producer_id = first.wrapping_add(count.into());
        Ok(changed(Value::Id(first)))
    }

    fn registered(&mut self, node: NodeId) -> Result<&mut NodeRow, Rejection> {
        self.nodes
            .get_mut(&node)
            .ok_or(Rejection::NodeEpochMismatch { node })
    }
}

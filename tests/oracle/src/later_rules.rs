//! The rules that the dialects after `base` add.

use crate::answer::StreamState::Opened;
use crate::machine::{Machine, Node, Stream};
use crate::rules::{Check, expect, id, mismatch, require};
use crate::{Action, Answer, Dialect, Entry, Operation, Outcome, Rejection};

impl Machine {
    pub(crate) fn run_entry(&mut self, entry: &Entry) -> Outcome {
        let sender = match entry.sender {
            Some((node, epoch)) => self.registered(node, epoch).map(|()| node)?,
            None => -1,
        };
        let matches = |key: &String, expected: &Vec<u8>| {
            require(self.kv.get(key) == Some(expected), Rejection::Redundant)
        };
        match &entry.action {
            Action::Common(command) => self.run(command),
            Action::RegisterNode {
                node_id,
                node_epoch,
                http_address,
                slots,
                protocols,
                wal,
            } => {
                let known = self.nodes.get(node_id).map(|node| node.epoch);
                let epoch = match known {
                    Some(known) if self.has_senders() => (known + 1).max(*node_epoch),
                    _ => *node_epoch,
                };
                self.register(*node_id, epoch, http_address, *slots)?;
                self.change_node(*node_id, |node| {
                    node.fenced = false;
                    if !protocols.is_empty() {
                        node.protocols.clone_from(protocols);
                    }
                    if !wal.is_empty() {
                        node.wal.clone_from(wal);
                    }
                })?;
                Ok(if self.has_senders() {
                    Answer::Id { v: epoch as u64 }
                } else {
                    Answer::Unit
                })
            }
            &Action::PlaceStream { stream_id, target } => self.place_on_live(stream_id, target),
            Action::DeleteKvIfMatches { key, expected } => {
                matches(key, expected)?;
                let hex = self.kv.remove(key);
                Ok(Answer::Value { hex })
            }
            Action::PutKvIfMatches {
                key,
                expected,
                value,
            } => {
                matches(key, expected)?;
                self.kv.set(key.clone(), value.clone());
                let hex = Some(value.clone());
                Ok(Answer::Value { hex })
            }
            &Action::AllocateProducerIds { count } => {
                expect((1..=4096).contains(&count))?;
                let first = self.next.producer;
                self.next.producer = first.wrapping_add(count.into());
                Ok(Answer::Id { v: first })
            }
            Action::Heartbeat => self.change_node(sender, |node| node.heartbeats += 1),
            &Action::FenceNode {
                target,
                target_epoch,
                heartbeats,
            } => {
                let node = self.nodes.get(&target).ok_or(mismatch(target))?;
                let silent = node.heartbeats == heartbeats || target == sender;
                let applies = !node.fenced && node.epoch == target_epoch && silent;
                require(applies, Rejection::Redundant)?;
                self.change_node(target, |node| node.fenced = true)
            }
            &Action::SetNodeSlots { target, slots } => {
                self.change_node(target, |node| node.slots = slots)
            }
        }
    }

    pub(crate) fn has_senders(&self) -> bool {
        self.dialect >= Dialect::Proposer
    }

    /// Whether the node is registered and not fenced.
    pub fn is_live_node(&self, node_id: i32) -> bool {
        self.nodes.get(&node_id).is_some_and(|node| !node.fenced)
    }

    fn change_node(&mut self, node_id: i32, change: impl FnOnce(&mut Node)) -> Outcome {
        let mut node = self.nodes.get(&node_id).ok_or(mismatch(node_id))?.clone();
        change(&mut node);
        self.nodes.set(node_id, node);
        Ok(Answer::Unit)
    }

    /// Refuses a sender while another live node owns the stream.
    pub(crate) fn owned_by(&self, sender: i32, stream_id: u64, row: Stream) -> Check {
        let foreign = self.has_senders() && row.node != sender && self.is_live_node(row.node);
        let epoch = row.epoch;
        require(!foreign, Rejection::StreamFenced { stream_id, epoch })
    }

    fn place_on_live(&mut self, stream_id: u64, target: Option<i32>) -> Outcome {
        let row = self.stream(stream_id)?;
        if row.state == Opened || self.is_live_node(row.node) {
            return Ok(id(row.node));
        }
        let candidates = self.nodes.iter().filter(|&(&node_id, node)| {
            !node.fenced && node.slots >= 1 && target.is_none_or(|target| target == node_id)
        });
        let scores = candidates.map(|(&node_id, node)| {
            let load = self.streams.values().filter(|row| row.node == node_id);
            (load.count() as u64 * 1000 / u64::from(node.slots), node_id)
        });
        let (_, node) = scores.min().ok_or(Rejection::NoLiveNode)?;
        self.streams.set(stream_id, Stream { node, ..row });
        Ok(id(node))
    }

    /// The entries of a stream in the epoch list, as (epoch, offset), oldest first.
    pub(crate) fn epochs_of(&self, stream_id: u64) -> Vec<(i64, u64)> {
        let entries = self.epochs.iter().filter(|((of, _), _)| *of == stream_id);
        entries.map(|(&(_, epoch), &at)| (epoch, at)).collect()
    }

    /// Forgets the epochs, and in `retention` destroys the objects, that end below `start`.
    pub(crate) fn trimmed(&mut self, stream_id: u64, start: u64) {
        let mut below = self.epochs_of(stream_id);
        below.truncate(below.iter().take_while(|&&(_, at)| at <= start).count());
        below.pop();
        for (epoch, _) in below {
            self.epochs.remove(&(stream_id, epoch));
        }
        if self.dialect >= Dialect::Retention {
            self.destroy_objects(stream_id, start);
        }
    }

    /// Marks the stream's own objects that end at or below `end`, in key order.
    pub(crate) fn destroy_objects(&mut self, stream_id: u64, end: u64) {
        let objects = self.stream_objects.iter();
        let objects = objects.filter(|(_, object)| object.ranges[0].2 <= end);
        let mut objects: Vec<_> = objects.map(|(&id, object)| (object.key(), id)).collect();
        objects.retain(|((of, _), _)| *of == stream_id);
        objects.sort_unstable();
        for (_, object) in objects {
            self.stream_objects.remove(&object);
            self.mark_destroyed(object, Operation::Delete);
        }
    }
}

//! The semantics of each command. A failed check rolls back all of the command's changes,
//! so the rules need not validate before they mutate.

use std::collections::BTreeMap;

use crate::answer::StreamState::{Closed, Opened};
use crate::command::NewStreamObject;
use crate::machine::{Machine, Node, Object, Stream};
use crate::{Answer, Command, Dialect, Entry, NOOP, Operation, Outcome, Rejection};

pub(crate) type Check<T = ()> = Result<T, Rejection>;

pub(crate) fn require(holds: bool, otherwise: Rejection) -> Check {
    if holds { Ok(()) } else { Err(otherwise) }
}

pub(crate) fn expect(holds: bool) -> Check {
    require(holds, Rejection::Unexpected)
}

/// Encodes a node id as a command result.
pub(crate) fn id(node: i32) -> Answer {
    Answer::Id {
        v: i64::from(node) as u64,
    }
}

fn shown(stream_id: u64, row: Stream) -> Answer {
    Answer::Stream {
        stream_id,
        epoch: row.epoch.max(0),
        start_offset: row.start,
        end_offset: row.end,
        state: row.state,
        node_id: row.node,
    }
}

/// The fields shared by all objects of one commit.
#[derive(Clone, Copy)]
struct Commit {
    now_ms: i64,
    data_ms: i64,
    last_write_ms: i64,
    compacts: bool,
}

impl Machine {
    pub(crate) fn apply(&mut self, entry: &Entry) -> Outcome {
        let next = self.next;
        let outcome = self.run_entry(entry);
        if outcome.is_err() {
            self.next = next;
        }
        self.settle(outcome.is_ok());
        outcome
    }

    pub(crate) fn run(&mut self, command: &Command) -> Outcome {
        match command {
            &Command::CreateStream {
                node_id,
                node_epoch,
            } => {
                self.registered(node_id, node_epoch)?;
                self.create(1)
            }
            &Command::CreateStreams {
                node_id,
                node_epoch,
                count,
            } => {
                self.registered(node_id, node_epoch)?;
                expect((1..=4096).contains(&count))?;
                self.create(count)
            }
            &Command::PlaceStream { stream_id } => self.place(stream_id),
            &Command::OpenStream {
                node_id,
                node_epoch,
                stream_id,
                epoch,
            } => {
                self.registered(node_id, node_epoch)?;
                self.open(node_id, stream_id, epoch)
            }
            &Command::TrimStream {
                node_id,
                node_epoch,
                stream_id,
                epoch,
                new_start_offset,
            } => {
                self.registered(node_id, node_epoch)?;
                let row = self.stream(stream_id)?;
                expect(row.state == Opened || self.dialect >= Dialect::Retention)?;
                require(row.epoch == epoch, expired(stream_id, epoch))?;
                self.owned_by(node_id, stream_id, row)?;
                expect((row.start..=row.end).contains(&new_start_offset))?;
                let start = new_start_offset;
                self.streams.set(stream_id, Stream { start, ..row });
                self.trimmed(stream_id, start);
                Ok(Answer::Unit)
            }
            &Command::CloseStream {
                node_id,
                node_epoch,
                stream_id,
                epoch,
            } => {
                self.registered(node_id, node_epoch)?;
                let row = self.stream(stream_id)?;
                if row.state == Closed && row.epoch == epoch {
                    return Ok(Answer::Unit);
                }
                self.owned_by(node_id, stream_id, row)?;
                expect(row.state == Opened)?;
                require(row.epoch == epoch, expired(stream_id, epoch))?;
                let state = Closed;
                self.streams.set(stream_id, Stream { state, ..row });
                Ok(Answer::Unit)
            }
            &Command::DeleteStream {
                node_id,
                node_epoch,
                stream_id,
                epoch,
            } => {
                self.registered(node_id, node_epoch)?;
                self.delete(node_id, stream_id, epoch)
            }
            &Command::TransferStream {
                stream_id,
                from_node,
                to_node,
            } => self.transfer(stream_id, from_node, to_node),
            &Command::CompleteTransfer { stream_id, epoch } => {
                let pending = self.transfers.remove(&stream_id);
                let (_, node) = pending.ok_or(Rejection::Redundant)?;
                let row = self.stream(stream_id)?;
                require(row.state == Closed, not_closed(stream_id))?;
                require(row.epoch == epoch, expired(stream_id, epoch))?;
                self.streams.set(stream_id, Stream { node, ..row });
                Ok(Answer::Unit)
            }
            Command::RegisterNode {
                node_id,
                node_epoch,
                http_address,
                slots,
            } => self.register(*node_id, *node_epoch, http_address, *slots),
            &Command::PrepareObject {
                node_id,
                node_epoch,
                count,
                ttl_ms,
                now_ms,
            } => {
                self.registered(node_id, node_epoch)?;
                expect(count > 0)?;
                let first = self.next.object;
                self.next.object = first.wrapping_add(count.into());
                for object in first..self.next.object {
                    self.reserved
                        .set(object, now_ms.wrapping_add(ttl_ms.max(0)));
                }
                Ok(Answer::Id { v: first })
            }
            &Command::ExpirePreparedObjects { now_ms } => {
                let reserved = self.reserved.iter();
                let lapsed = reserved.filter(|&(_, &deadline)| deadline <= now_ms);
                let lapsed: Vec<u64> = lapsed.map(|(&object, _)| object).collect();
                for object in &lapsed {
                    self.reserved.remove(object);
                }
                Ok(Answer::Count {
                    v: lapsed.len() as u64,
                })
            }
            Command::CommitStreamSetObject { .. } => self.commit(command),
            Command::CompactStreamObject { .. } => self.compact(command),
            Command::CleanDestroyedObjects { object_ids } => {
                for object in object_ids {
                    self.marks.remove(object);
                }
                Ok(Answer::Unit)
            }
            Command::PutKv { key, value } => {
                self.kv.set(key.clone(), value.clone());
                let hex = Some(value.clone());
                Ok(Answer::Value { hex })
            }
            Command::PutKvIfAbsent { key, value } => {
                if !self.kv.contains_key(key) {
                    self.kv.set(key.clone(), value.clone());
                }
                let hex = self.kv.get(key).cloned();
                Ok(Answer::Value { hex })
            }
            Command::DeleteKv { key } => {
                let hex = self.kv.remove(key);
                Ok(Answer::Value { hex })
            }
        }
    }

    pub(crate) fn registered(&self, node_id: i32, epoch: i64) -> Check {
        let live = self.nodes.get(&node_id).filter(|node| !node.fenced);
        let known = live.map(|node| node.epoch);
        require(known == Some(epoch), mismatch(node_id))
    }

    pub(crate) fn stream(&self, stream_id: u64) -> Check<Stream> {
        let row = self.streams.get(&stream_id).copied();
        row.ok_or(Rejection::StreamNotExist { stream_id })
    }

    pub(crate) fn register(
        &mut self,
        node_id: i32,
        epoch: i64,
        address: &str,
        slots: u32,
    ) -> Outcome {
        let known = self.nodes.get(&node_id);
        require(
            known.is_none_or(|known| known.epoch <= epoch),
            mismatch(node_id),
        )?;
        let address = match known {
            Some(known) if address.is_empty() => known.address.clone(),
            _ => address.to_owned(),
        };
        let node = Node {
            epoch,
            address,
            slots,
            ..known.cloned().unwrap_or_default()
        };
        self.nodes.set(node_id, node);
        Ok(Answer::Unit)
    }

    fn create(&mut self, count: u32) -> Outcome {
        let first = self.next.stream;
        self.next.stream = first.wrapping_add(count.into());
        for stream in first..self.next.stream {
            let row = Stream {
                epoch: -1,
                start: 0,
                end: 0,
                state: Closed,
                node: -1,
            };
            self.streams.set(stream, row);
        }
        Ok(Answer::Id { v: first })
    }

    fn place(&mut self, stream_id: u64) -> Outcome {
        let row = self.stream(stream_id)?;
        if row.node != -1 {
            return Ok(id(row.node));
        }
        expect(row.state == Closed && row.epoch == -1)?;
        let mut best = None;
        for (&node, known) in self.nodes.iter().filter(|(_, known)| known.slots >= 1) {
            let opened = |row: &&Stream| row.state == Opened && row.node == node;
            let opened = self.streams.values().filter(opened).count();
            let placed = self.placed.keys().filter(|(of, _)| *of == node).count();
            let score = (opened + placed) as u64 * 1000 / u64::from(known.slots);
            if best.is_none_or(|(lowest, _)| score < lowest) {
                best = Some((score, node));
            }
        }
        let (_, node) = best.ok_or(mismatch(-1))?;
        self.streams.set(stream_id, Stream { node, ..row });
        self.placed.set((node, stream_id), ());
        Ok(id(node))
    }

    fn open(&mut self, node: i32, stream_id: u64, epoch: i64) -> Outcome {
        let row = self.stream(stream_id)?;
        let fenced = Rejection::StreamFenced { stream_id, epoch };
        if row.epoch == epoch && row.state == Opened && row.node == node {
            return Ok(shown(stream_id, row));
        }
        require(row.epoch < epoch, fenced)?;
        require(row.state == Closed, not_closed(stream_id))?;
        let state = Opened;
        let opened = Stream {
            epoch,
            state,
            node,
            ..row
        };
        self.streams.set(stream_id, opened);
        self.placed.remove(&(row.node, stream_id));
        if self.has_senders() {
            self.epochs.set((stream_id, epoch), row.end);
        }
        Ok(shown(stream_id, opened))
    }

    fn delete(&mut self, sender: i32, stream_id: u64, epoch: i64) -> Outcome {
        let Some(row) = self.streams.remove(&stream_id) else {
            return Ok(Answer::Unit);
        };
        self.owned_by(sender, stream_id, row)?;
        require(row.state == Closed, not_closed(stream_id))?;
        require(row.epoch == epoch, expired(stream_id, epoch))?;
        let placed = self.placed.keys().copied();
        let placed: Vec<_> = placed.filter(|&(_, of)| of == stream_id).collect();
        for entry in placed {
            self.placed.remove(&entry);
        }
        self.transfers.remove(&stream_id);
        for (epoch, _) in self.epochs_of(stream_id) {
            self.epochs.remove(&(stream_id, epoch));
        }
        self.destroy_objects(stream_id, u64::MAX);
        Ok(Answer::Unit)
    }

    fn transfer(&mut self, stream_id: u64, from: i32, to: i32) -> Outcome {
        let row = self.stream(stream_id)?;
        if let Some(&pending) = self.transfers.get(&stream_id) {
            expect(pending == (from, to))?;
            return Ok(Answer::Unit);
        }
        expect(from != to)?;
        let target = self.nodes.get(&to).filter(|node| !node.fenced);
        require(target.is_some_and(|node| node.slots >= 1), mismatch(to))?;
        expect(row.state == Opened && row.node == from)?;
        self.transfers.set(stream_id, (from, to));
        Ok(Answer::Unit)
    }

    pub(crate) fn mark_destroyed(&mut self, object: u64, operation: Operation) {
        let seq = match self.marks.get(&object) {
            Some(&(seq, _)) => seq,
            None => {
                let seq = self.next.mark;
                self.next.mark = seq.wrapping_add(1);
                seq
            }
        };
        self.marks.set(object, (seq, operation));
    }

    /// The time of an object's last write: that of its newest source, or else `now_ms`.
    fn last_write<V>(
        &self,
        table: &BTreeMap<u64, V>,
        sources: &[u64],
        now_ms: i64,
        object: impl Fn(&V) -> &Object,
    ) -> i64 {
        let sources = sources.iter().filter_map(|id| table.get(id));
        let newest = sources.map(|source| object(source).last_write_ms).max();
        match self.dialect {
            Dialect::Retention => newest.unwrap_or(now_ms),
            _ => 0,
        }
    }

    fn is_stream_object_of(&self, object: u64, stream: u64) -> bool {
        let object = self.stream_objects.get(&object);
        object.is_some_and(|object| object.key().0 == stream)
    }

    fn advance(&mut self, stream_id: u64, start: u64, end: u64, compacts: bool) -> Check {
        let row = self.stream(stream_id)?;
        if compacts {
            return expect(row.end >= end && row.start <= start);
        }
        expect(row.end == start)?;
        self.streams.set(stream_id, Stream { end, ..row });
        Ok(())
    }

    fn insert_stream_object(&mut self, new: &NewStreamObject, commit: Commit) -> Check {
        expect(!self.stream_sets.contains_key(&new.object_id))?;
        let key = (new.stream_id, new.start_offset);
        let known = self.stream_objects.get(&new.object_id);
        expect(known.is_none_or(|known| known.key() == key))?;
        self.reserved.remove(&new.object_id);
        self.advance(
            new.stream_id,
            new.start_offset,
            new.end_offset,
            commit.compacts,
        )?;
        let object = Object {
            kind: 1,
            size: new.object_size,
            attributes: new.attributes,
            committed_ms: commit.now_ms,
            data_ms: commit.data_ms,
            ranges: vec![(new.stream_id, new.start_offset, new.end_offset)],
            range_sizes: Vec::new(),
            last_write_ms: commit.last_write_ms,
        };
        self.stream_objects.set(new.object_id, object);
        Ok(())
    }

    fn commit(&mut self, command: &Command) -> Outcome {
        let Command::CommitStreamSetObject {
            node_id,
            node_epoch,
            now_ms,
            object_id,
            object_size,
            attributes,
            stream_ranges,
            stream_objects,
            compacted_object_ids,
        } = command
        else {
            unreachable!("called for a commit only")
        };
        self.registered(*node_id, *node_epoch)?;
        let known = |new: &NewStreamObject| self.is_stream_object_of(new.object_id, new.stream_id);
        let done = if *object_id == NOOP {
            !stream_objects.is_empty() && stream_objects.iter().all(known)
        } else {
            self.stream_sets.contains_key(object_id)
        };
        require(!done, Rejection::Redundant)?;

        let mut commit = Commit {
            now_ms: *now_ms,
            data_ms: *now_ms,
            last_write_ms: self.last_write(
                &self.stream_sets,
                compacted_object_ids,
                *now_ms,
                |set| &set.1,
            ),
            compacts: !compacted_object_ids.is_empty(),
        };
        for compacted in compacted_object_ids {
            let known = self.stream_sets.get(compacted);
            let (_, object) = known.ok_or(Rejection::Unexpected)?;
            commit.data_ms = commit.data_ms.min(object.data_ms);
        }
        for &compacted in compacted_object_ids {
            self.stream_sets.remove(&compacted);
            self.mark_destroyed(compacted, Operation::Delete);
        }
        if *object_id != NOOP {
            expect(!self.is_live(*object_id))?;
            self.reserved.remove(object_id);
            let mut ranges = Vec::new();
            for range in stream_ranges {
                let (start, end) = (range.start_offset, range.end_offset);
                self.advance(range.stream_id, start, end, commit.compacts)?;
                ranges.push((range.stream_id, start, end));
            }
            let object = Object {
                kind: 0,
                size: *object_size,
                attributes: *attributes,
                committed_ms: commit.now_ms,
                data_ms: commit.data_ms,
                ranges,
                range_sizes: match self.dialect {
                    Dialect::Retention => stream_ranges.iter().map(|range| range.size).collect(),
                    _ => Vec::new(),
                },
                last_write_ms: commit.last_write_ms,
            };
            self.stream_sets.set(*object_id, (*node_id, object));
        }
        for new in stream_objects {
            self.insert_stream_object(new, commit)?;
        }
        Ok(Answer::Unit)
    }

    fn compact(&mut self, command: &Command) -> Outcome {
        let &Command::CompactStreamObject {
            node_id,
            node_epoch,
            now_ms,
            object_id,
            object_size,
            stream_id,
            stream_epoch,
            start_offset,
            end_offset,
            attributes,
            ref source_object_ids,
            ref operations,
        } = command
        else {
            unreachable!("called for a compaction only")
        };
        self.registered(node_id, node_epoch)?;
        let done = object_id != NOOP && self.is_stream_object_of(object_id, stream_id);
        require(!done, Rejection::Redundant)?;
        let row = self.stream(stream_id)?;
        let epoch = stream_epoch as i64;
        require(row.epoch == epoch, expired(stream_id, epoch))?;
        self.advance(stream_id, start_offset, end_offset, true)?;
        self.reserved.remove(&object_id);
        if object_id != NOOP {
            let new = NewStreamObject {
                object_id,
                object_size,
                stream_id,
                start_offset,
                end_offset,
                attributes,
            };
            let commit = Commit {
                now_ms,
                data_ms: now_ms,
                last_write_ms: self.last_write(
                    &self.stream_objects,
                    source_object_ids,
                    now_ms,
                    |object| object,
                ),
                compacts: true,
            };
            self.insert_stream_object(&new, commit)?;
        }
        for source in source_object_ids {
            if self.is_stream_object_of(*source, stream_id) {
                self.stream_objects.remove(source);
            }
        }
        let counts = (source_object_ids.len(), operations.len());
        expect(counts.0 == 0 || counts.1 == 0 || counts.0 == counts.1)?;
        for (at, &source) in source_object_ids.iter().enumerate() {
            let operation = operations.get(at).copied();
            self.mark_destroyed(source, operation.unwrap_or(Operation::Delete));
        }
        Ok(Answer::Unit)
    }
}

pub(crate) fn mismatch(node_id: i32) -> Rejection {
    Rejection::NodeEpochMismatch { node_id }
}

fn not_closed(stream_id: u64) -> Rejection {
    Rejection::StreamNotClosed { stream_id }
}

fn expired(stream_id: u64, epoch: i64) -> Rejection {
    Rejection::ExpiredEpoch { stream_id, epoch }
}

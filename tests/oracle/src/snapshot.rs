//! Snapshot encoding and decoding.

use crate::Dialect;
use crate::answer::StreamState::{Closed, Opened};
use crate::bytes::{Bytes, Undecodable};
use crate::command::operation;
use crate::machine::{Machine, Node, Object, Stream};

/// A sequential writer for little-endian fields.
#[derive(Default)]
struct Writer(Vec<u8>);

impl Writer {
    fn put<const N: usize>(&mut self, number: [u8; N]) {
        self.0.extend(number);
    }

    fn u64(&mut self, number: u64) {
        self.put(number.to_le_bytes());
    }

    fn count(&mut self, items: usize) {
        self.u64(items as u64);
    }

    fn blob(&mut self, blob: &[u8]) {
        self.put((blob.len() as u32).to_le_bytes());
        self.0.extend(blob);
    }

    fn object(&mut self, dialect: Dialect, id: u64, object: &Object) {
        self.u64(id);
        self.put([object.kind]);
        self.u64(object.size);
        self.put(object.attributes.to_le_bytes());
        self.put(object.committed_ms.to_le_bytes());
        self.put(object.data_ms.to_le_bytes());
        self.put((object.ranges.len() as u32).to_le_bytes());
        for &(stream, start, end) in &object.ranges {
            self.u64(stream);
            self.u64(start);
            self.u64(end);
        }
        if dialect >= Dialect::Retention {
            object.range_sizes.iter().for_each(|&size| self.u64(size));
            self.put(object.last_write_ms.to_le_bytes());
        }
    }

    fn node(&mut self, dialect: Dialect, node: &Node) {
        self.put(node.epoch.to_le_bytes());
        self.blob(node.address.as_bytes());
        self.put(node.slots.to_le_bytes());
        if dialect >= Dialect::Kafka {
            self.put((node.protocols.len() as u32).to_le_bytes());
            for (protocol, address) in &node.protocols {
                self.blob(protocol.as_bytes());
                self.blob(address.as_bytes());
            }
        }
        if dialect >= Dialect::Proposer {
            self.blob(node.wal.as_bytes());
            self.u64(node.heartbeats);
            self.put([u8::from(node.fenced)]);
        }
    }
}

fn object(b: &mut Bytes<'_>) -> Result<(u64, Object), Undecodable> {
    let id = b.u64()?;
    let object = Object {
        kind: b.u8()?,
        size: b.u64()?,
        attributes: b.u32()?,
        committed_ms: b.i64()?,
        data_ms: b.i64()?,
        ranges: b.short_list(|b| Ok((b.u64()?, b.u64()?, b.u64()?)))?,
        range_sizes: Vec::new(),
        last_write_ms: 0,
    };
    if object.kind > 1 {
        return Err(Undecodable::Corrupt("no such type of object"));
    }
    Ok((id, object))
}

fn stream(b: &mut Bytes<'_>) -> Result<(u64, Stream), Undecodable> {
    let id = b.u64()?;
    let row = Stream {
        epoch: b.i64()?,
        start: b.u64()?,
        end: b.u64()?,
        state: match b.u8()? {
            0 => Closed,
            1 => Opened,
            _ => return Err(Undecodable::Corrupt("no such state of a stream")),
        },
        node: b.i32()?,
    };
    Ok((id, row))
}

impl Machine {
    /// The canonical snapshot: equal states give equal bytes.
    pub fn snapshot(&self) -> Vec<u8> {
        let mut w = Writer::default();
        w.put([0]);
        w.u64(self.next.stream);
        w.count(self.streams.len());
        for (&id, row) in self.streams.iter() {
            w.u64(id);
            w.put(row.epoch.to_le_bytes());
            w.u64(row.start);
            w.u64(row.end);
            w.put([u8::from(row.state == Opened)]);
            w.put(row.node.to_le_bytes());
        }
        w.count(self.nodes.len());
        for (id, node) in self.nodes.iter() {
            w.put(id.to_le_bytes());
            w.node(self.dialect, node);
        }
        if self.dialect >= Dialect::Kafka {
            w.u64(self.next.producer);
        }
        w.u64(self.next.object);
        w.count(self.reserved.len());
        for (&id, deadline) in self.reserved.iter() {
            w.u64(id);
            w.put(deadline.to_le_bytes());
        }
        w.count(self.stream_sets.len());
        for (&id, (node, object)) in self.stream_sets.iter() {
            w.put(node.to_le_bytes());
            w.object(self.dialect, id, object);
        }
        let mut objects: Vec<_> = self.stream_objects.iter().collect();
        objects.sort_by_key(|(id, object)| (object.key(), **id));
        w.count(objects.len());
        for (&id, object) in objects {
            w.object(self.dialect, id, object);
        }
        w.count(self.marks.len());
        for (seq, id, operation) in self.queue() {
            w.u64(seq);
            w.u64(id);
            w.put([operation as u8]);
        }
        w.u64(self.next.mark);
        w.count(self.kv.len());
        for (key, value) in self.kv.iter() {
            w.blob(key.as_bytes());
            w.blob(value);
        }
        w.count(self.transfers.len());
        for (&stream, (from, to)) in self.transfers.iter() {
            w.u64(stream);
            w.put(from.to_le_bytes());
            w.put(to.to_le_bytes());
        }
        if self.has_senders() {
            w.count(self.epochs.len());
            for (&(stream, epoch), &offset) in self.epochs.iter() {
                w.u64(stream);
                w.put(epoch.to_le_bytes());
                w.u64(offset);
            }
        }
        w.0
    }

    /// Whether the state could be reached by commands, judging only by its ids: all
    /// allocated values are below their counters, and no two objects share an id.
    pub fn may_be(&self) -> bool {
        let below = |last: Option<&u64>, next: u64| last.is_none_or(|&last| last < next);
        let queue = self.queue();
        below(self.streams.keys().last(), self.next.stream)
            && below(self.reserved.keys().last(), self.next.object)
            && below(queue.last().map(|(seq, ..)| seq), self.next.mark)
            && !self
                .stream_sets
                .keys()
                .any(|id| self.stream_objects.contains_key(id))
    }

    /// Decodes a canonical snapshot of `base`. Rejects any other, even if its only defect is an
    /// unordered list or a duplicate entry.
    pub fn from_snapshot(payload: &[u8]) -> Result<Self, Undecodable> {
        let mut b = Bytes::after_version(payload)?;
        let mut machine = Self::default();
        machine.next.stream = b.u64()?;
        for (id, row) in b.long_list(stream)? {
            if row.state == Closed && row.epoch == -1 && row.node != -1 {
                machine.placed.set((row.node, id), ());
            }
            machine.streams.set(id, row);
        }
        for (id, node) in b.long_list(|b| {
            let (id, epoch, address, slots) = (b.i32()?, b.i64()?, b.text()?, b.u32()?);
            let node = Node {
                epoch,
                address,
                slots,
                ..Node::default()
            };
            Ok((id, node))
        })? {
            machine.nodes.set(id, node);
        }
        machine.next.object = b.u64()?;
        for (id, deadline) in b.long_list(|b| Ok((b.u64()?, b.i64()?)))? {
            machine.reserved.set(id, deadline);
        }
        for (node, (id, object)) in b.long_list(|b| Ok((b.i32()?, object(b)?)))? {
            machine.stream_sets.set(id, (node, object));
        }
        for (id, object) in b.long_list(object)? {
            if object.ranges.len() != 1 {
                return Err(Undecodable::Corrupt("a stream object has one range"));
            }
            machine.stream_objects.set(id, object);
        }
        for (seq, id, operation) in b.long_list(|b| Ok((b.u64()?, b.u64()?, operation(b)?)))? {
            machine.marks.set(id, (seq, operation));
        }
        machine.next.mark = b.u64()?;
        for (key, value) in b.long_list(|b| Ok((b.text()?, b.blob()?)))? {
            machine.kv.set(key, value);
        }
        for (stream, from, to) in b.long_list(|b| Ok((b.u64()?, b.i32()?, b.i32()?)))? {
            machine.transfers.set(stream, (from, to));
        }
        b.end()?;
        machine.settle(true);
        let queue = machine.queue();
        let one_place_twice = queue.windows(2).any(|pair| pair[0].0 == pair[1].0);
        if one_place_twice || machine.snapshot() != payload {
            return Err(Undecodable::NotCanonical);
        }
        Ok(machine)
    }
}

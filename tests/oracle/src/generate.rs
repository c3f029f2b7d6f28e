//! Generates commands from arbitrary bytes. Most commands refer to entities in the current
//! state, because purely random ones would fail their first check.

use aedile_state::codec::encode_batch;
use aedile_state::{
    Command, CommitRange, CommitRequest, CommitStreamObject, CompactRequest, NodeId, ObjectId,
    Operation, State, StreamId,
};

use crate::answer::StreamState::{self, Closed, Opened};
use crate::machine::Machine;
use crate::{NOOP, Outcome, product};

/// Input bytes, consumed in order to make the generator's choices. The same bytes give the
/// same choices, so a failing input can be replayed and shrunk.
#[derive(Clone, Copy, Debug)]
pub struct Choices<'a>(pub &'a [u8]);

impl Choices<'_> {
    /// Returns a number below `bound`, or 0 once the input is exhausted.
    fn below(&mut self, bound: usize) -> usize {
        let Some((&first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        usize::from(first) % bound.max(1)
    }

    fn one_of<T: Copy>(&mut self, from: &[T], otherwise: T) -> T {
        let at = self.below(from.len());
        from.get(at).copied().unwrap_or(otherwise)
    }

    /// Usually returns `number`, and occasionally a nearby or boundary value.
    fn near(&mut self, number: u64) -> u64 {
        match self.below(40) {
            1 => number.wrapping_add(1),
            2 => number.wrapping_sub(1),
            3 => 0,
            4 => u64::MAX,
            5 => i64::MAX as u64,
            6 => i64::MIN as u64,
            _ => number,
        }
    }

    fn near_signed(&mut self, number: i64) -> i64 {
        self.near(number as u64) as i64
    }

    fn few<T>(&mut self, most: usize, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(most + 1)).map(|_| item(self)).collect()
    }

    fn node(&mut self) -> i32 {
        match self.below(20) {
            0 => self.below(6) as i32 - 1,
            other => 1 + other as i32 % 3,
        }
    }

    fn time(&mut self) -> i64 {
        let time = self.below(20) as i64;
        self.near_signed(time)
    }

    fn operation(&mut self) -> Operation {
        let all = [
            Operation::Delete,
            Operation::KeepData,
            Operation::DeepDelete,
        ];
        self.one_of(&all, Operation::Delete)
    }

    fn attributes(&mut self) -> u32 {
        self.one_of(&[0, 1, 262_136, u32::MAX], 0)
    }

    fn text(&mut self) -> String {
        self.one_of(&["", "a", "clé", "aedile/x"], "").to_owned()
    }
}

/// Chooses command arguments from the machine's current state.
struct Aim<'a, 'b> {
    machine: &'a Machine,
    choices: &'a mut Choices<'b>,
}

impl Aim<'_, '_> {
    fn who(&mut self) -> (NodeId, i64) {
        let node = self.choices.node();
        let known = self.machine.nodes.get(&node).map_or(1, |known| known.epoch);
        (NodeId(node), self.choices.near_signed(known))
    }

    /// A stream, nearly always one that exists, with its epoch and offsets.
    fn stream(&mut self) -> (StreamId, i64, u64, u64) {
        let streams: Vec<u64> = self.machine.streams.keys().copied().collect();
        let stream = self.choices.one_of(&streams, 0);
        self.known(stream)
    }

    fn known(&mut self, stream: u64) -> (StreamId, i64, u64, u64) {
        let stream = self.choices.near(stream);
        let row = self.machine.streams.get(&stream);
        let (epoch, start, end) = row.map_or((0, 0, 0), |row| (row.epoch, row.start, row.end));
        (StreamId(stream), epoch, start, end)
    }

    /// Picks a stream that is being transferred and is in `state`, falling back to
    /// `stream`.
    fn moving(&mut self, stream: StreamId, state: StreamState) -> (StreamId, i64, u64, u64) {
        let is = |id: &&u64| {
            self.machine
                .streams
                .get(id)
                .is_some_and(|row| row.state == state)
        };
        let moving: Vec<u64> = self.machine.transfers.keys().filter(is).copied().collect();
        let stream = self.choices.one_of(&moving, stream.0);
        self.known(stream)
    }

    /// Picks an id for a new object: either an unused one or an arbitrary one.
    fn new_object(&mut self) -> ObjectId {
        let reserved: Vec<u64> = self.machine.reserved.keys().copied().collect();
        ObjectId(match self.choices.below(8) {
            0 => NOOP,
            1 => self.choices.below(24) as u64,
            2 => self.machine.next.object,
            _ => self.choices.one_of(&reserved, self.machine.next.object),
        })
    }

    fn object(&mut self, mut from: Vec<u64>) -> ObjectId {
        if self.choices.below(8) == 0 {
            from = self.machine.live_objects().into_iter().collect();
        }
        let any = self.choices.below(24) as u64;
        ObjectId(self.choices.one_of(&from, any))
    }

    fn commit(&mut self) -> CommitRequest {
        let sets: Vec<u64> = self.machine.stream_sets.keys().copied().collect();
        let object = self.new_object();
        let compacts = self.choices.below(3) == 0;
        let most = if compacts { 3 } else { 0 };
        let compacted = self.choices.few(most, |c| ObjectId(c.one_of(&sets, 0)));
        // Generate either consecutive ranges or ranges that are already committed.
        let mut ends = std::collections::BTreeMap::new();
        let mut part = |aim: &mut Self| {
            let (stream, _, start, end) = aim.stream();
            let length = aim.choices.below(4) as u64;
            let (from, to) = if compacted.is_empty() {
                let from = *ends.get(&stream).unwrap_or(&end);
                (from, from.wrapping_add(length))
            } else {
                (start, end.min(start.saturating_add(length)))
            };
            let part = (stream, aim.choices.near(from), aim.choices.near(to));
            ends.insert(stream, part.2);
            part
        };
        let mut ranges = Vec::new();
        for _ in 0..self.choices.below(4) {
            let (stream, start_offset, end_offset) = part(self);
            // Without an object, the range is ignored and no offset advances.
            if object.0 != NOOP {
                let (epoch, size) = (0, 1);
                ranges.push(CommitRange {
                    stream,
                    epoch,
                    start_offset,
                    end_offset,
                    size,
                });
            }
        }
        let mut stream_objects = Vec::new();
        for _ in 0..self.choices.below(3) {
            let (stream, start_offset, end_offset) = part(self);
            stream_objects.push(CommitStreamObject {
                object: self.new_object(),
                object_size: self.choices.near(7),
                stream,
                start_offset,
                end_offset,
                attributes: self.choices.attributes(),
            });
        }
        CommitRequest {
            object,
            object_size: self.choices.near(9),
            attributes: self.choices.attributes(),
            ranges,
            stream_objects,
            compacted,
        }
    }

    fn compact(&mut self) -> CompactRequest {
        let objects = self.machine.stream_objects.values();
        let streams: Vec<u64> = objects.map(|object| object.key().0).collect();
        let stream = self.choices.one_of(&streams, 0);
        let (stream, epoch, start, end) = self.known(stream);
        let objects = self.machine.stream_objects.iter();
        let own = objects.filter(|(_, object)| object.key().0 == stream.0);
        let own: Vec<u64> = own.map(|(&id, _)| id).collect();
        let sources: Vec<_> = (0..self.choices.below(4))
            .map(|_| self.object(own.clone()))
            .collect();
        let count = match self.choices.below(8) {
            0 => self.choices.below(4),
            1..4 => 0,
            _ => sources.len(),
        };
        CompactRequest {
            object: self.new_object(),
            object_size: self.choices.near(9),
            stream,
            stream_epoch: self.choices.near(epoch as u64),
            start_offset: self.choices.near(start),
            end_offset: self.choices.near(end),
            attributes: self.choices.attributes(),
            sources,
            operations: (0..count).map(|_| self.choices.operation()).collect(),
        }
    }

    fn of_streams(&mut self, kind: usize) -> Command {
        if kind == 0 {
            let (node, node_epoch) = self.who();
            return Command::RegisterNode {
                node,
                node_epoch,
                http_address: self.choices.text(),
                slots: self.choices.below(4) as u32,
            };
        }
        let (stream, epoch, start, end) = self.stream();
        match kind {
            1 => return Command::PlaceStream { stream },
            2 => {
                let open = |row: &crate::machine::Stream| row.state == Opened;
                let opened = self.machine.streams.iter().filter(|(_, row)| open(row));
                let opened: Vec<_> = opened.map(|(&id, row)| (id, row.node)).collect();
                let (stream, from) = self.choices.one_of(&opened, (stream.0, 1));
                return Command::TransferStream {
                    stream: StreamId(stream),
                    from: NodeId(from),
                    to: NodeId(self.choices.node()),
                };
            }
            3 => {
                let (stream, epoch, ..) = self.moving(stream, Closed);
                let epoch = self.choices.near_signed(epoch);
                return Command::CompleteTransfer { stream, epoch };
            }
            _ => {}
        }
        let (node, node_epoch) = self.who();
        match kind {
            4 => Command::CreateStream { node, node_epoch },
            5 => Command::CreateStreams {
                node,
                node_epoch,
                count: self.choices.one_of(&[1, 2, 3, 0, 4097], 1),
            },
            6 | 7 => Command::OpenStream {
                node,
                node_epoch,
                stream,
                epoch: self.choices.near_signed(epoch.wrapping_add(1)),
            },
            8 => Command::TrimStream {
                node,
                node_epoch,
                stream,
                epoch: self.choices.near_signed(epoch),
                new_start_offset: self
                    .choices
                    .one_of(&[start, end, end.wrapping_add(1)], start),
            },
            9 => Command::DeleteStream {
                node,
                node_epoch,
                stream,
                epoch: self.choices.near_signed(epoch),
            },
            _ => {
                let (stream, epoch, ..) = self.moving(stream, Opened);
                Command::CloseStream {
                    node,
                    node_epoch,
                    stream,
                    epoch: self.choices.near_signed(epoch),
                }
            }
        }
    }

    fn of_objects(&mut self, kind: usize) -> Command {
        let (node, node_epoch) = self.who();
        let now_ms = self.choices.time();
        match kind {
            0..4 => Command::CommitStreamSetObject {
                node,
                node_epoch,
                now_ms,
                request: self.commit(),
            },
            4..7 => Command::CompactStreamObject {
                node,
                node_epoch,
                now_ms,
                request: self.compact(),
            },
            7 | 8 => Command::PrepareObject {
                node,
                node_epoch,
                count: self.choices.below(4) as u32,
                ttl_ms: self.choices.time(),
                now_ms,
            },
            9 => Command::ExpirePreparedObjects { now_ms },
            _ => {
                let marked: Vec<u64> = self.machine.marks.keys().copied().collect();
                Command::CleanDestroyedObjects {
                    objects: (0..self.choices.below(5))
                        .map(|_| self.object(marked.clone()))
                        .collect(),
                }
            }
        }
    }

    fn of_keys(&mut self, kind: usize) -> Command {
        let key = self.choices.text();
        let value = self.choices.few(2, |choices| choices.below(3) as u8);
        match kind {
            0 => Command::PutKv { key, value },
            1 => Command::PutKvIfAbsent { key, value },
            _ => Command::DeleteKv { key },
        }
    }
}

/// Generates the next command from `choices` and the machine's current state.
pub fn command(choices: &mut Choices<'_>, machine: &Machine) -> Command {
    let kind = choices.below(25);
    let mut aim = Aim { machine, choices };
    match kind {
        0..11 => aim.of_streams(kind),
        11..22 => aim.of_objects(kind - 11),
        _ => aim.of_keys(kind - 22),
    }
}

/// Returns commands that create three nodes and four streams, three of them open. This is
/// enough state for generated commands to interact.
pub fn prelude() -> Vec<Command> {
    let register = |node| Command::RegisterNode {
        node: NodeId(node),
        node_epoch: 1,
        http_address: String::new(),
        slots: 1,
    };
    let (node, node_epoch) = (NodeId(1), 1);
    let open = |stream| Command::OpenStream {
        node,
        node_epoch,
        stream: StreamId(stream),
        epoch: 0,
    };
    let create = Command::CreateStreams {
        node,
        node_epoch,
        count: 4,
    };
    let (registered, opened) = ((1..4).map(register), (0..3).map(open));
    registered.chain([create]).chain(opened).collect()
}

/// The production state machine and the oracle, fed the same commands.
#[derive(Clone, Debug, Default)]
pub struct Pair {
    /// The production state machine.
    pub state: State,
    /// The oracle.
    pub machine: Machine,
}

impl Pair {
    /// Applies a command to both state machines and returns their common result.
    ///
    /// # Panics
    ///
    /// If their results or snapshots differ.
    pub fn apply(&mut self, command: &Command) -> Outcome {
        let row = encode_batch(std::slice::from_ref(command));
        let theirs = product::answer(&self.state.apply(command));
        let ours = self.machine.apply_row(&row).map(|mut all| all.pop());
        assert_eq!(ours, Ok(Some(theirs.clone())), "{command:?}");
        assert!(
            self.machine.snapshot() == self.state.encode_snapshot(),
            "the states differ after {command:?}: {:#?}\n{:#?}",
            self.machine,
            self.state
        );
        theirs
    }

    /// Applies the prelude, then generated commands until `choices` is exhausted.
    ///
    /// # Panics
    ///
    /// If the two state machines diverge.
    pub fn run(mut choices: Choices<'_>, mut see: impl FnMut(&Command, &Outcome)) -> Self {
        let mut pair = Self::default();
        for command in prelude() {
            let _ = pair.apply(&command);
        }
        while !choices.0.is_empty() {
            let command = command(&mut choices, &pair.machine);
            let outcome = pair.apply(&command);
            see(&command, &outcome);
        }
        pair
    }
}
